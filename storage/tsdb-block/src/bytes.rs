//! Decodes numbers and strings as they appear in Prometheus' files: big-endian integers and Go's varints.

use pharos_model::binary::{Reader, unzigzag};

use crate::Reason;

const VARINT_BYTES_MAX: usize = 10;

/// A cursor that reads a slice from its start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor<'a> {
    pub(crate) rest: &'a [u8],
    /// The name of the structure that is being read, for error messages.
    what: &'static str,
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(bytes: &'a [u8], what: &'static str) -> Self {
        Self { rest: bytes, what }
    }

    pub(crate) fn take(&mut self, bytes: usize) -> Result<&'a [u8], Reason> {
        let (taken, rest) = self.rest.split_at_checked(bytes).ok_or(Reason::Truncated(self.what))?;
        self.rest = rest;
        Ok(taken)
    }

    pub(crate) fn byte(&mut self) -> Result<u8, Reason> {
        Ok(self.take(1)?[0])
    }

    pub(crate) fn u32(&mut self) -> Result<u32, Reason> {
        Ok(u32::from_be_bytes(self.take(4)?.try_into().expect("four bytes")))
    }

    pub(crate) fn u64(&mut self) -> Result<u64, Reason> {
        Ok(u64::from_be_bytes(self.take(8)?.try_into().expect("eight bytes")))
    }

    pub(crate) fn uvarint(&mut self) -> Result<u64, Reason> {
        let mut reader = Reader::new(self.rest);
        let number = reader.varint(self.what).map_err(|_| match self.rest.len() {
            ..VARINT_BYTES_MAX => Reason::Truncated(self.what),
            _ => Reason::Malformed("a number has more than 64 bits"),
        })?;
        self.rest = reader.rest();
        Ok(number)
    }

    pub(crate) fn varint(&mut self) -> Result<i64, Reason> {
        self.uvarint().map(unzigzag)
    }

    /// Reads a byte string with a varint length prefix.
    pub(crate) fn prefixed(&mut self) -> Result<&'a [u8], Reason> {
        let bytes = self.uvarint()?;
        self.take(usize::try_from(bytes).unwrap_or(usize::MAX))
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::binary::{put_prefixed, put_signed};

    use super::*;

    #[test]
    fn varints_and_prefixed_bytes_round_trip() {
        for number in [0, 1, -1, 63, -64, 64, 300, i64::MAX, i64::MIN] {
            let mut out = Vec::new();
            put_signed(&mut out, number);
            put_prefixed(&mut out, b"text");
            let mut cursor = Cursor::new(&out, "a test");
            assert_eq!((cursor.varint().unwrap(), cursor.prefixed().unwrap()), (number, &b"text"[..]));
            assert!(cursor.rest.is_empty());
        }
    }

    #[test]
    fn varints_are_gos() {
        let read = |bytes: &[u8]| Cursor::new(bytes, "a test").varint().ok();
        assert_eq!(read(&[0]), Some(0));
        assert_eq!(read(&[1]), Some(-1));
        assert_eq!(read(&[0xac, 2]), Some(150));
        assert_eq!(read(&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1]), Some(i64::MIN));
        assert_eq!(read(&[0xff; 10]), None);
        assert_eq!(read(&[0x80]), None);
    }
}
