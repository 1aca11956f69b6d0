//! The symbol table of an index, which holds the strings that series refer to by number.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use crate::Reason;
use crate::bytes::Cursor;
use crate::read_at::ReadAt;

/// The interval at which symbol offsets are kept in memory. Other symbols are found by scanning from the preceding
/// offset.
const STRIDE: usize = 32;
/// The maximum number of cached symbols. The cache is simply cleared when it is full, because adjacent series use
/// nearly the same symbols.
const CACHED_MAX: usize = 1 << 16;
const READ_BYTES: usize = 1 << 20;
/// The maximum size of a symbol: the longest label name or value, plus its length prefix.
const TEXT_BYTES_MAX: usize = pharos_model::labels::LABEL_BYTES_MAX + 10;
const WHAT: &str = "the symbol table";

/// The locations of the symbols in an index.
#[derive(Debug)]
pub(crate) struct Symbols {
    /// Whether series refer to symbols by file offset, as in version 1 of the index.
    by_position: bool,
    len: usize,
    /// The offset of every [`STRIDE`]th symbol, followed by the end offset of the table.
    positions: Vec<u64>,
    cached: Mutex<HashMap<u32, Arc<[u8]>>>,
}

impl Symbols {
    /// Scans the whole table once and verifies its checksum.
    pub(crate) fn open(index: &impl ReadAt, table: u64, by_position: bool) -> Result<Self, (Reason, u64)> {
        let mut reader = Scanner { index, at: table, buffer: Vec::new(), used: 0, left: 8, crc: 0 };
        let head = reader.ensure(8)?;
        let mut head = Cursor::new(head, WHAT);
        let bytes = head.u32().map_err(|reason| (reason, table))?;
        let len = head.u32().map_err(|reason| (reason, table))?;
        reader.skip(8);

        // The checksum covers the symbol count, but not the table's length.
        reader.crc = crc32c::crc32c_append(reader.crc, &len.to_be_bytes());
        reader.left = u64::from(bytes).checked_sub(4).ok_or((Reason::Truncated(WHAT), table))?;

        let mut positions = Vec::new();
        for i in 0..len as usize {
            if i % STRIDE == 0 {
                positions.push(reader.at);
            }
            reader.skip_text()?;
        }
        positions.push(reader.at);

        let found = reader.finish()?;
        let end = table + 4 + u64::from(bytes);
        let mut expected = [0; 4];
        index.read_exact_at(&mut expected, end).map_err(|error| (error.into(), end))?;
        if found != u32::from_be_bytes(expected) {
            return Err((Reason::Checksum(WHAT), table));
        }

        Ok(Self { by_position, len: len as usize, positions, cached: Mutex::default() })
    }

    /// Returns the bytes of a symbol, which Prometheus does not require to be UTF-8.
    pub(crate) fn get(&self, index: &impl ReadAt, symbol: u32) -> Result<Arc<[u8]>, Reason> {
        let cached = || self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(text) = cached().get(&symbol) {
            return Ok(Arc::clone(text));
        }
        let text = if self.by_position { self.at_position(index, symbol)? } else { self.by_number(index, symbol)? };
        let mut cached = cached();
        if cached.len() >= CACHED_MAX {
            cached.clear();
        }
        cached.insert(symbol, Arc::clone(&text));
        Ok(text)
    }

    fn by_number(&self, index: &impl ReadAt, symbol: u32) -> Result<Arc<[u8]>, Reason> {
        let number = symbol as usize;
        if number >= self.len {
            return Err(Reason::Malformed("a series refers to a symbol that does not exist"));
        }
        let start = self.positions[number / STRIDE];
        let end = self.positions[number / STRIDE + 1];
        let mut bytes = vec![0; (end - start) as usize];
        index.read_exact_at(&mut bytes, start)?;
        let mut cursor = Cursor::new(&bytes, WHAT);
        for _ in 0..number % STRIDE {
            cursor.prefixed()?;
        }
        Ok(cursor.prefixed()?.into())
    }

    fn at_position(&self, index: &impl ReadAt, position: u32) -> Result<Arc<[u8]>, Reason> {
        let start = self.positions[0];
        let end = *self.positions.last().expect("a table has an end");
        if !(start..end).contains(&u64::from(position)) {
            return Err(Reason::Malformed("a series refers to a symbol that does not exist"));
        }
        let mut bytes = vec![0; (end - u64::from(position)).min(10) as usize];
        index.read_exact_at(&mut bytes, position.into())?;
        let mut cursor = Cursor::new(&bytes, WHAT);
        let length = cursor.uvarint()?;
        let behind = bytes.len() - cursor.rest.len();
        let from = u64::from(position) + behind as u64;
        if length > end.saturating_sub(from) {
            return Err(Reason::Truncated(WHAT));
        }
        let mut bytes = vec![0; length as usize];
        index.read_exact_at(&mut bytes, from)?;
        Ok(bytes.into())
    }
}

/// A buffered sequential reader for the symbol table.
struct Scanner<'a, R> {
    index: &'a R,
    /// The offset of the next unread byte.
    at: u64,
    buffer: Vec<u8>,
    used: usize,
    /// The number of unread bytes in the table.
    left: u64,
    crc: u32,
}

impl<R: ReadAt> Scanner<'_, R> {
    /// Returns the next buffered bytes: at least `bytes` of them, or all that remain.
    fn ensure(&mut self, bytes: usize) -> Result<&[u8], (Reason, u64)> {
        let wanted = (bytes as u64).min(self.left) as usize;
        if self.buffer.len() - self.used < wanted {
            let size = (wanted.max(READ_BYTES) as u64).min(self.left) as usize;
            self.buffer.resize(size, 0);
            self.used = 0;
            self.index.read_exact_at(&mut self.buffer, self.at).map_err(|error| (error.into(), self.at))?;
        }
        Ok(&self.buffer[self.used..])
    }

    fn skip(&mut self, bytes: usize) {
        self.used += bytes;
        self.at += bytes as u64;
        self.left -= bytes as u64;
    }

    fn skip_text(&mut self) -> Result<(), (Reason, u64)> {
        let at = self.at;
        let mut cursor = Cursor::new(self.ensure(10)?, WHAT);
        let before = cursor.rest.len();
        let length = cursor.uvarint().map_err(|reason| (reason, at))?;
        let prefix = before - cursor.rest.len();
        let whole = usize::try_from(length).unwrap_or(usize::MAX).saturating_add(prefix);
        if whole > TEXT_BYTES_MAX || whole as u64 > self.left {
            return Err((Reason::Malformed("a symbol exceeds the symbol table or the maximum label length"), at));
        }
        self.ensure(whole)?;
        self.crc = crc32c::crc32c_append(self.crc, &self.buffer[self.used..self.used + whole]);
        self.skip(whole);
        Ok(())
    }

    /// Reads the rest of the table and returns the checksum of all of it.
    fn finish(mut self) -> Result<u32, (Reason, u64)> {
        while self.left > 0 {
            let rest = self.ensure(1)?.to_vec();
            let rest = &rest[..rest.len().min(self.left as usize)];
            self.crc = crc32c::crc32c_append(self.crc, rest);
            self.skip(rest.len());
        }
        Ok(self.crc)
    }
}
