//! A bit stream writer, most significant bit first.

/// A buffer of written bits. The last byte is padded with zeros.
#[derive(Debug, Default)]
pub(super) struct BitWriter {
    bytes: Vec<u8>,
    /// The number of unused bits in the last byte.
    free: u32,
}

impl BitWriter {
    /// Creates a writer that appends to a byte-aligned header.
    pub(super) fn behind(header: &[u8]) -> Self {
        Self { bytes: header.to_vec(), free: 0 }
    }

    pub(super) fn finish(self) -> Vec<u8> {
        self.bytes
    }

    /// Writes the lowest `count` bits of a number, at most 64.
    pub(super) fn put(&mut self, bits: u64, mut count: u32) {
        while count > 0 {
            if self.free == 0 {
                self.bytes.push(0);
                self.free = 8;
            }
            let taken = count.min(self.free);
            count -= taken;
            self.free -= taken;
            let part = (bits >> count) as u8 & (0xff >> (8 - taken));
            *self.bytes.last_mut().expect("a byte was added") |= part << self.free;
        }
    }

    /// Writes a LEB128 varint.
    pub(super) fn put_uvarint(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.put(number | 0x80, 8);
            number >>= 7;
        }
        self.put(number, 8);
    }

    pub(super) fn put_varint(&mut self, number: i64) {
        self.put_uvarint((number << 1 ^ number >> 63) as u64);
    }

    pub(super) fn put_float(&mut self, value: f64) {
        self.put(value.to_bits(), 64);
    }

    /// Writes a signed varbit number, which is short for small values. It consists of one 1 bit for each smaller size
    /// class, a zero, and the number.
    pub(super) fn put_varbit(&mut self, number: i64) {
        self.put_sized(number as u64, |bits| is_within(number, bits));
    }

    /// Writes an unsigned varbit number.
    pub(super) fn put_uvarbit(&mut self, number: u64) {
        self.put_sized(number, |bits| number >> bits == 0);
    }

    fn put_sized(&mut self, number: u64, fits: impl Fn(u32) -> bool) {
        const SIZES: [u32; 7] = [3, 6, 9, 12, 18, 25, 56];
        if number == 0 {
            return self.put(0, 1);
        }
        let Some(size) = SIZES.iter().position(|size| fits(*size)) else {
            self.put(0xff, 8);
            return self.put(number, 64);
        };
        // The prefix is `size + 1` ones and a zero.
        self.put((1 << (size + 2)) - 2, size as u32 + 2);
        self.put(number, SIZES[size]);
    }
}

/// Returns whether a signed number can be decoded from `bits` bits. The range includes `2^(bits-1)` but not its
/// negation.
pub(super) fn is_within(number: i64, bits: u32) -> bool {
    let max = 1i64 << (bits - 1);
    -max < number && number <= max
}

/// The encoder state for Gorilla XOR floats, which stores each value as its XOR with the previous value.
#[derive(Debug)]
pub(super) struct XorFloat {
    before: u64,
    /// The leading and trailing zero counts of the last window that was written.
    window: Option<(u32, u32)>,
}

impl XorFloat {
    /// Creates the state after a first value that was written uncompressed.
    pub(super) fn after(first: f64) -> Self {
        Self { before: first.to_bits(), window: None }
    }

    pub(super) fn put(&mut self, out: &mut BitWriter, value: f64) {
        self.put_behind(out, value, [(0b10, 2), (0b11, 2)]);
    }

    /// Writes a value with the given prefixes and their lengths: one for the previous window, and one for a new window.
    pub(super) fn put_behind(&mut self, out: &mut BitWriter, value: f64, [same, new]: [(u64, u32); 2]) {
        let difference = value.to_bits() ^ std::mem::replace(&mut self.before, value.to_bits());
        if difference == 0 {
            return out.put(0, 1);
        }

        // The count of leading zeros is capped, because it is stored in five bits.
        let leading = difference.leading_zeros().min(31);
        let trailing = difference.trailing_zeros();
        if let Some((before, behind)) = self.window.filter(|(before, behind)| leading >= *before && trailing >= *behind)
        {
            out.put(same.0, same.1);
            return out.put(difference >> behind, 64 - before - behind);
        }

        self.window = Some((leading, trailing));
        let length = 64 - leading - trailing;
        out.put(new.0, new.1);
        out.put(leading.into(), 5);
        // A length of 64 is written as 0, which is unambiguous because a non-zero XOR has at least one bit.
        out.put(length.into(), 6);
        out.put(difference >> trailing, length);
    }
}
