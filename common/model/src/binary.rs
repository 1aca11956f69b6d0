//! The binary encoding of integers and byte strings in the WAL, files and messages: LEB128 varints, zigzag for signed
//! values, and little-endian for fixed widths. Decoding is bounded by the available bytes and never panics.

use thiserror::Error;

use crate::labels::LabelSet;

/// The error for invalid encoded bytes. The string names the field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("malformed {0}")]
pub struct Malformed(pub &'static str);

/// A cursor over bytes that may come from a disk or a peer.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    #[inline]
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    #[inline]
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    #[inline]
    pub fn bytes(&mut self, len: usize, field: &'static str) -> Result<&'a [u8], Malformed> {
        let (head, tail) = self.rest.split_at_checked(len).ok_or(Malformed(field))?;
        self.rest = tail;
        Ok(head)
    }

    pub fn array<const N: usize>(&mut self, field: &'static str) -> Result<[u8; N], Malformed> {
        let (head, tail) = self.rest.split_first_chunk::<N>().ok_or(Malformed(field))?;
        self.rest = tail;
        Ok(*head)
    }

    #[inline]
    pub fn u8(&mut self, field: &'static str) -> Result<u8, Malformed> {
        self.array::<1>(field).map(|[byte]| byte)
    }

    #[inline]
    pub fn bool(&mut self, field: &'static str) -> Result<bool, Malformed> {
        match self.u8(field)? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(Malformed(field)),
        }
    }

    #[inline]
    pub fn u32(&mut self, field: &'static str) -> Result<u32, Malformed> {
        self.array(field).map(u32::from_le_bytes)
    }

    #[inline]
    pub fn u64(&mut self, field: &'static str) -> Result<u64, Malformed> {
        self.array(field).map(u64::from_le_bytes)
    }

    #[inline]
    pub fn i64(&mut self, field: &'static str) -> Result<i64, Malformed> {
        self.array(field).map(i64::from_le_bytes)
    }

    #[inline]
    pub fn f64(&mut self, field: &'static str) -> Result<f64, Malformed> {
        self.array(field).map(f64::from_le_bytes)
    }

    #[inline]
    pub fn varint(&mut self, field: &'static str) -> Result<u64, Malformed> {
        if let [byte @ 0..0x80, tail @ ..] = self.rest {
            self.rest = tail;
            return Ok(u64::from(*byte));
        }
        self.long_varint(field)
    }

    fn long_varint(&mut self, field: &'static str) -> Result<u64, Malformed> {
        let mut value = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = self.u8(field)?;
            if shift == 63 && byte > 1 {
                break;
            }
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(Malformed(field))
    }

    /// Reads a varint that must fit in 32 bits.
    #[inline]
    pub fn varint32(&mut self, field: &'static str) -> Result<u32, Malformed> {
        u32::try_from(self.varint(field)?).map_err(|_| Malformed(field))
    }

    /// Reads a varint that is a length or an offset.
    #[inline]
    pub fn size(&mut self, field: &'static str) -> Result<usize, Malformed> {
        usize::try_from(self.varint(field)?).map_err(|_| Malformed(field))
    }

    #[inline]
    pub fn signed(&mut self, field: &'static str) -> Result<i64, Malformed> {
        self.varint(field).map(unzigzag)
    }

    /// Reads a byte string with a varint length prefix.
    #[inline]
    pub fn prefixed(&mut self, field: &'static str) -> Result<&'a [u8], Malformed> {
        let len = self.size(field)?;
        self.bytes(len, field)
    }

    #[inline]
    pub fn prefixed_str(&mut self, field: &'static str) -> Result<&'a str, Malformed> {
        std::str::from_utf8(self.prefixed(field)?).map_err(|_| Malformed(field))
    }

    /// Reads a byte string with a four-byte length prefix.
    #[inline]
    pub fn prefixed32(&mut self, field: &'static str) -> Result<&'a [u8], Malformed> {
        let len = self.u32(field)? as usize;
        self.bytes(len, field)
    }

    #[inline]
    pub fn prefixed32_str(&mut self, field: &'static str) -> Result<&'a str, Malformed> {
        std::str::from_utf8(self.prefixed32(field)?).map_err(|_| Malformed(field))
    }

    /// Reads a length-prefixed label set in its canonical encoding.
    pub fn labels(&mut self, field: &'static str) -> Result<LabelSet, Malformed> {
        LabelSet::from_canonical(self.prefixed(field)?).map_err(|_| Malformed(field))
    }

    /// Reads an optional value that is preceded by a presence byte.
    pub fn option<T>(
        &mut self,
        field: &'static str,
        read: impl FnOnce(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Option<T>, Malformed> {
        self.bool(field)?.then(|| read(self)).transpose()
    }

    /// Reads a list with a four-byte count prefix. Each value takes at least `bytes_min` bytes, which bounds the
    /// allocation by the input size even if the count is corrupt.
    pub fn list32<T>(
        &mut self,
        bytes_min: usize,
        mut read: impl FnMut(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Vec<T>, Malformed> {
        let count = self.u32("count")? as usize;
        let mut values = Vec::with_capacity(count.min(self.rest.len() / bytes_min.max(1)));
        for _ in 0..count {
            values.push(read(self)?);
        }
        Ok(values)
    }

    /// Fails if any bytes are left.
    #[inline]
    pub fn end(&self) -> Result<(), Malformed> {
        require(self.is_empty(), "end")
    }
}

/// Fails with an error for `field` unless `is_valid` is true. This validates a field after it was read.
#[inline]
pub fn require(is_valid: bool, field: &'static str) -> Result<(), Malformed> {
    if is_valid { Ok(()) } else { Err(Malformed(field)) }
}

#[inline]
pub fn put_u32(out: &mut Vec<u8>, value: u32) {
    out.extend_from_slice(&value.to_le_bytes());
}

#[inline]
pub fn put_u64(out: &mut Vec<u8>, value: u64) {
    out.extend_from_slice(&value.to_le_bytes());
}

/// Appends a count or a length as four bytes.
#[inline]
pub fn put_len32(out: &mut Vec<u8>, len: usize) {
    put_u32(out, u32::try_from(len).expect("counts and lengths of what one message holds fit 32 bits"));
}

#[inline]
pub fn put_prefixed32(out: &mut Vec<u8>, bytes: &[u8]) {
    put_len32(out, bytes.len());
    out.extend_from_slice(bytes);
}

/// Returns the number of bytes that [`put_varint`] writes for the value.
#[inline]
pub fn varint_len(value: u64) -> usize {
    (64 - (value | 1).leading_zeros() as usize).div_ceil(7)
}

#[inline]
pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

#[inline]
pub fn put_signed(out: &mut Vec<u8>, value: i64) {
    put_varint(out, zigzag(value));
}

#[inline]
pub fn put_prefixed(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Zigzag-encodes a value, which maps small magnitudes of either sign to small unsigned numbers.
#[inline]
pub fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

#[inline]
pub fn unzigzag(value: u64) -> i64 {
    (value >> 1) as i64 ^ -((value & 1) as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_of_every_size_round_trip() {
        for value in [0, 1, 0x7f, 0x80, 0x3fff, 0x4000, u64::from(u32::MAX), u64::MAX - 1, u64::MAX] {
            let mut bytes = Vec::new();
            put_varint(&mut bytes, value);
            assert_eq!(bytes.len(), varint_len(value));
            put_signed(&mut bytes, value as i64);
            let mut reader = Reader::new(&bytes);
            assert_eq!(reader.varint("v"), Ok(value));
            assert_eq!(reader.signed("v"), Ok(value as i64));
            assert!(reader.is_empty());
        }
    }

    #[test]
    fn a_false_count_is_an_error_and_no_allocation() {
        let bytes = [0xff, 0xff, 0xff, 0xff, 1];
        assert_eq!(Reader::new(&bytes).list32(8, |reader| reader.u64("x")), Err(Malformed("x")));
    }

    #[test]
    fn only_0_and_1_say_whether_there_is_a_value() {
        let read = |bytes| Reader::new(bytes).option("there", |reader| reader.u8("x"));
        assert_eq!([read(&[0]), read(&[1, 7]), read(&[2, 7])], [Ok(None), Ok(Some(7)), Err(Malformed("there"))]);
    }

    #[test]
    fn endless_and_cut_varints_are_refused() {
        assert_eq!(Reader::new(&[0x80; 11]).varint("x"), Err(Malformed("x")));
        assert_eq!(
            Reader::new(&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 2]).varint("x"),
            Err(Malformed("x"))
        );
        assert_eq!(Reader::new(&[0x80]).varint("x"), Err(Malformed("x")));
        assert_eq!(Reader::new(&[5, 1]).prefixed("x"), Err(Malformed("x")));
    }
}
