//! Bits one after the other, the highest of a number first.

/// What is written so far. The last byte is filled up with zeros.
#[derive(Debug, Default)]
pub(super) struct BitWriter {
    bytes: Vec<u8>,
    /// Bits of the last byte that are not used yet.
    free: u32,
}

impl BitWriter {
    /// Begins behind a header of whole bytes.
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

    /// In bytes of seven bits, the lowest first.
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

    /// Small numbers in few bits: as many ones as there are smaller sizes, a zero, then the number.
    pub(super) fn put_varbit(&mut self, number: i64) {
        self.put_sized(number as u64, |bits| is_within(number, bits));
    }

    /// The same for numbers that are never negative.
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
        // `size + 1` ones and a zero.
        self.put((1 << (size + 2)) - 2, size as u32 + 2);
        self.put(number, SIZES[size]);
    }
}

/// Whether readers get a signed number back from so many bits: the largest positive one is in, the negative one beside it is not.
pub(super) fn is_within(number: i64, bits: u32) -> bool {
    let max = 1i64 << (bits - 1);
    -max < number && number <= max
}

/// A float that is written as its difference to the one before.
#[derive(Debug)]
pub(super) struct XorFloat {
    before: u64,
    /// Zeros around the difference that was written last in full.
    window: Option<(u32, u32)>,
}

impl XorFloat {
    /// After a first value, which was written as it is.
    pub(super) fn after(first: f64) -> Self {
        Self { before: first.to_bits(), window: None }
    }

    pub(super) fn put(&mut self, out: &mut BitWriter, value: f64) {
        let difference = value.to_bits() ^ std::mem::replace(&mut self.before, value.to_bits());
        if difference == 0 {
            return out.put(0, 1);
        }
        out.put(1, 1);
        // Five bits have room for no more.
        let (leading, trailing) = (difference.leading_zeros().min(31), difference.trailing_zeros());
        if let Some((before, behind)) = self.window.filter(|(before, behind)| leading >= *before && trailing >= *behind)
        {
            out.put(0, 1);
            return out.put(difference >> behind, 64 - before - behind);
        }
        self.window = Some((leading, trailing));
        let length = 64 - leading - trailing;
        out.put(1, 1);
        out.put(leading.into(), 5);
        // 64 is written as 0: there is no difference without bits.
        out.put(length.into(), 6);
        out.put(difference >> trailing, length);
    }
}
