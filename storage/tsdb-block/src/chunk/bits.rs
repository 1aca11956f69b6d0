//! A bit stream reader, most significant bit first.

/// The error for a chunk that is truncated or contains an invalid value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Damaged;

#[derive(Clone, Copy, Debug)]
pub(super) struct BitReader<'a> {
    data: &'a [u8],
    at: usize,
}

/// The payload size in bits of a varbit number, indexed by the number of ones in its prefix.
const VARBIT_SIZES: [u32; 9] = [0, 3, 6, 9, 12, 18, 25, 56, 64];

impl<'a> BitReader<'a> {
    pub(super) fn new(data: &'a [u8]) -> Self {
        Self { data, at: 0 }
    }

    pub(super) fn left(&self) -> usize {
        self.data.len() * 8 - self.at
    }

    /// Reads `count` bits, at most 64.
    pub(super) fn bits(&mut self, count: u32) -> Result<u64, Damaged> {
        if count as usize > self.left() {
            return Err(Damaged);
        }
        if count == 0 {
            return Ok(0);
        }

        let byte = self.at / 8;
        let shift = (self.at % 8) as u32;
        self.at += count as usize;
        let word = match self.data[byte..].first_chunk::<8>() {
            Some(word) => u64::from_be_bytes(*word),
            None => self.data[byte..].iter().chain(&[0; 8]).take(8).fold(0, |word, byte| word << 8 | u64::from(*byte)),
        };

        let high = (word << shift) >> (64 - count);
        // An unaligned read may need its last bits from a ninth byte.
        match (count + shift).checked_sub(64) {
            None | Some(0) => Ok(high),
            Some(missing) => Ok(high | u64::from(self.data[byte + 8]) >> (8 - missing)),
        }
    }

    pub(super) fn bit(&mut self) -> Result<bool, Damaged> {
        Ok(self.bits(1)? == 1)
    }

    pub(super) fn byte(&mut self) -> Result<u8, Damaged> {
        Ok(self.bits(8)? as u8)
    }

    pub(super) fn float(&mut self) -> Result<f64, Damaged> {
        Ok(f64::from_bits(self.bits(64)?))
    }

    /// Reads up to `max` one bits and returns their count. If there are fewer, the terminating zero is also consumed.
    pub(super) fn ones(&mut self, max: u32) -> Result<u32, Damaged> {
        for ones in 0..max {
            if !self.bit()? {
                return Ok(ones);
            }
        }
        Ok(max)
    }

    /// Reads a Go varint, which need not be byte-aligned.
    pub(super) fn uvarint(&mut self) -> Result<u64, Damaged> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(Damaged)
    }

    pub(super) fn varint(&mut self) -> Result<i64, Damaged> {
        let number = self.uvarint()?;
        Ok((number >> 1) as i64 ^ -((number & 1) as i64))
    }

    /// Reads an unsigned varbit number, an encoding that is short for values near zero.
    pub(super) fn uvarbit(&mut self) -> Result<u64, Damaged> {
        let size = self.ones(8)?;
        self.bits(VARBIT_SIZES[size as usize])
    }

    pub(super) fn varbit(&mut self) -> Result<i64, Damaged> {
        let size = VARBIT_SIZES[self.ones(8)? as usize];
        let bits = self.bits(size)?;
        Ok(signed_high(bits, size))
    }
}

/// Interprets `size` bits as a signed number. Unlike in two's complement, the pattern with only the top bit set is
/// positive. Prometheus uses this form everywhere except where [`signed`] is used.
pub(super) fn signed_high(bits: u64, size: u32) -> i64 {
    if size == 0 || size == 64 || bits <= 1 << (size - 1) { bits as i64 } else { bits.wrapping_sub(1 << size) as i64 }
}

/// Interprets `size` bits as a two's complement number.
pub(super) fn signed(bits: u64, size: u32) -> i64 {
    (bits << (64 - size)) as i64 >> (64 - size)
}

/// The decoder state for Gorilla XOR floats. Each value is stored as its XOR with the previous value, without the
/// leading and trailing zeros.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct XorFloat {
    pub(super) value: f64,
    /// The number of leading and trailing zeros in the current window.
    leading: u32,
    trailing: u32,
}

impl XorFloat {
    pub(super) fn of(value: f64) -> Self {
        Self { value, ..Self::default() }
    }

    pub(super) fn read(&mut self, bits: &mut BitReader<'_>) -> Result<f64, Damaged> {
        match bits.ones(2)? {
            0 => Ok(self.value),
            1 => self.read_same_window(bits),
            _ => self.read_new_window(bits),
        }
    }

    pub(super) fn read_same_window(&mut self, bits: &mut BitReader<'_>) -> Result<f64, Damaged> {
        let changed = bits.bits(64 - self.leading - self.trailing)?;
        self.value = f64::from_bits(self.value.to_bits() ^ changed << self.trailing);
        Ok(self.value)
    }

    pub(super) fn read_new_window(&mut self, bits: &mut BitReader<'_>) -> Result<f64, Damaged> {
        self.leading = bits.bits(5)? as u32;
        // A length of 64 does not fit in six bits and is stored as 0, which never occurs otherwise.
        let size = match bits.bits(6)? as u32 {
            0 => 64,
            size => size,
        };
        self.trailing = 64u32.checked_sub(self.leading + size).ok_or(Damaged)?;
        self.read_same_window(bits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bits_are_read_from_any_place() {
        let data: Vec<u8> = (0..40u8).map(|byte| byte.wrapping_mul(197).wrapping_add(13)).collect();
        let bit = |at: usize| u64::from(data[at / 8] >> (7 - at % 8) & 1);
        for start in 0..80 {
            for count in 0..=64 {
                let mut reader = BitReader { data: &data, at: start };
                let expected = (start..start + count).fold(0, |number, at| number << 1 | bit(at));
                assert_eq!(reader.bits(count as u32), Ok(expected), "{count} at {start}");
            }
        }
        let mut reader = BitReader::new(&data[..2]);
        assert_eq!((reader.bits(9).is_ok(), reader.bits(8), reader.left()), (true, Err(Damaged), 7));
    }

    #[test]
    fn signs_are_where_prometheus_has_them() {
        assert_eq!((signed_high(0b100, 3), signed_high(0b101, 3), signed_high(0b111, 3)), (4, -3, -1));
        assert_eq!((signed(0b100, 3), signed(0b011, 3)), (-4, 3));
        assert_eq!((signed_high(u64::MAX, 64), signed(u64::MAX, 64)), (-1, -1));
    }
}
