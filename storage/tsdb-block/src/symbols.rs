//! The texts of an index, which series name by number.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use crate::Reason;
use crate::bytes::Cursor;
use crate::crc32c::Crc32c;
use crate::read_at::ReadAt;

/// The place of every so many-th text is kept; the others are found from there.
const STRIDE: usize = 32;
/// Texts that are kept. When there are more, all are forgotten: neighbouring series have nearly the same.
const CACHED_MAX: usize = 1 << 16;
const READ_BYTES: usize = 1 << 20;
/// Longest text that a label set can have, with its length before it.
const TEXT_BYTES_MAX: usize = pharos_model::labels::LABEL_BYTES_MAX + 10;
const WHAT: &str = "the table of symbols";

/// Where texts are in the index.
#[derive(Debug)]
pub(crate) struct Symbols {
    /// In version 1 of an index, series name texts by their place.
    by_position: bool,
    len: usize,
    /// The place of each [`STRIDE`]th text, and of the end.
    positions: Vec<u64>,
    cached: Mutex<HashMap<u32, Arc<str>>>,
}

impl Symbols {
    /// Reads the table once, from its start to its end, and checks it.
    pub(crate) fn open(index: &impl ReadAt, table: u64, by_position: bool) -> Result<Self, (Reason, u64)> {
        let mut reader = Scanner { index, at: table, buffer: Vec::new(), used: 0, left: 8, crc: Crc32c::new() };
        let head = reader.ensure(8)?;
        let mut head = Cursor::new(head, WHAT);
        let (bytes, len) =
            (head.u32().map_err(|reason| (reason, table))?, head.u32().map_err(|reason| (reason, table))?);
        reader.skip(8);
        // The number of texts is a part of the table, its length is not.
        reader.crc.update(&len.to_be_bytes());
        reader.left = u64::from(bytes).checked_sub(4).ok_or((Reason::Truncated(WHAT), table))?;
        let mut positions = Vec::new();
        for i in 0..len as usize {
            if i % STRIDE == 0 {
                positions.push(reader.at);
            }
            reader.skip_text()?;
        }
        positions.push(reader.at);
        let (found, end) = (reader.finish()?, table + 4 + u64::from(bytes));
        let mut expected = [0; 4];
        index.read_exact_at(&mut expected, end).map_err(|error| (error.into(), end))?;
        if found != u32::from_be_bytes(expected) {
            return Err((Reason::Checksum(WHAT), table));
        }
        Ok(Self { by_position, len: len as usize, positions, cached: Mutex::default() })
    }

    pub(crate) fn get(&self, index: &impl ReadAt, symbol: u32) -> Result<Arc<str>, Reason> {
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

    fn by_number(&self, index: &impl ReadAt, symbol: u32) -> Result<Arc<str>, Reason> {
        let number = symbol as usize;
        if number >= self.len {
            return Err(Reason::Malformed("a series names a text that is not there"));
        }
        let (start, end) = (self.positions[number / STRIDE], self.positions[number / STRIDE + 1]);
        let mut bytes = vec![0; (end - start) as usize];
        index.read_exact_at(&mut bytes, start)?;
        let mut cursor = Cursor::new(&bytes, WHAT);
        for _ in 0..number % STRIDE {
            cursor.prefixed()?;
        }
        text(cursor.prefixed()?)
    }

    fn at_position(&self, index: &impl ReadAt, position: u32) -> Result<Arc<str>, Reason> {
        let (start, end) = (self.positions[0], *self.positions.last().expect("a table has an end"));
        if !(start..end).contains(&u64::from(position)) {
            return Err(Reason::Malformed("a series names a text that is not there"));
        }
        let mut bytes = vec![0; (end - u64::from(position)).min(10) as usize];
        index.read_exact_at(&mut bytes, position.into())?;
        let mut cursor = Cursor::new(&bytes, WHAT);
        let (length, behind) = (cursor.uvarint()?, bytes.len() - cursor.rest.len());
        let from = u64::from(position) + behind as u64;
        if length > end.saturating_sub(from) {
            return Err(Reason::Truncated(WHAT));
        }
        let mut bytes = vec![0; length as usize];
        index.read_exact_at(&mut bytes, from)?;
        text(&bytes)
    }
}

fn text(bytes: &[u8]) -> Result<Arc<str>, Reason> {
    std::str::from_utf8(bytes).map(Arc::from).map_err(|_| Reason::Malformed("a text is not UTF-8"))
}

/// Reads a table piece by piece.
struct Scanner<'a, R> {
    index: &'a R,
    /// The place of the next byte that was not looked at.
    at: u64,
    buffer: Vec<u8>,
    used: usize,
    /// Bytes of the table that were not looked at.
    left: u64,
    crc: Crc32c,
}

impl<R: ReadAt> Scanner<'_, R> {
    /// The next bytes: as many as asked for, or all that are left.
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
            return Err((Reason::Malformed("a text is longer than its table, or than a label may be"), at));
        }
        self.ensure(whole)?;
        self.crc.update(&self.buffer[self.used..self.used + whole]);
        self.skip(whole);
        Ok(())
    }

    /// The checksum of the whole table.
    fn finish(mut self) -> Result<u32, (Reason, u64)> {
        while self.left > 0 {
            let rest = self.ensure(1)?.to_vec();
            let rest = &rest[..rest.len().min(self.left as usize)];
            self.crc.update(rest);
            self.skip(rest.len());
        }
        Ok(self.crc.value())
    }
}
