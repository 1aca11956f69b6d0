//! The file `index`: labels of all series, and where their chunks are.

use std::path::{Path, PathBuf};

use pharos_model::{LabelSet, TimestampMs};

use crate::bytes::Cursor;
use crate::read_at::ReadAt;
use crate::symbols::Symbols;
use crate::{BlockError, Reason, crc32c};

pub(crate) const MAGIC: u32 = 0xbaaa_d700;
const HEADER_BYTES: usize = 5;
const CONTENTS_BYTES: usize = 52;
/// Since version 2, series begin at multiples of this, and are named by them.
pub(crate) const ALIGNMENT: u64 = 16;
/// Read at once: many series.
const READ_BYTES: u64 = 1 << 18;
const CHECKSUM_BYTES: u64 = 4;
/// Longest entry of one series: some millions of chunks.
const ENTRY_BYTES_MAX: u64 = 1 << 28;
const WHAT: &str = "a series";

/// A series as tombstones name it. They ascend as the labels do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SeriesRef(pub u64);

/// Where a chunk is, and when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkMeta {
    /// First and last sample.
    pub min_ts: TimestampMs,
    pub max_ts: TimestampMs,
    /// The number of the file in the upper half, the place in it in the lower.
    pub reference: u64,
}

/// One series of the index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Series {
    pub labels: LabelSet,
    /// In the order of time.
    pub chunks: Vec<ChunkMeta>,
}

/// An open index. What it keeps in memory is in [`crate`].
#[derive(Debug)]
pub struct Index<R> {
    file: R,
    path: PathBuf,
    symbols: Symbols,
    /// 1 where series are named by their place.
    alignment: u64,
    series: (u64, u64),
}

impl<R: ReadAt> Index<R> {
    /// `path` is for errors.
    pub fn open(file: R, path: &Path) -> Result<Self, BlockError> {
        let fail = |(reason, offset): (Reason, u64)| reason.at(path, offset);
        let size = file.size().map_err(|error| fail((error.into(), 0)))?;
        let Some(contents_at) = size.checked_sub((CONTENTS_BYTES + HEADER_BYTES) as u64) else {
            return Err(fail((Reason::Truncated("its header"), 0)));
        };
        let contents_at = contents_at + HEADER_BYTES as u64;
        let mut header = [0; HEADER_BYTES];
        file.read_exact_at(&mut header, 0).map_err(|error| fail((error.into(), 0)))?;
        let version = version(&header).map_err(|reason| fail((reason, 0)))?;
        let mut contents = [0; CONTENTS_BYTES];
        file.read_exact_at(&mut contents, contents_at).map_err(|error| fail((error.into(), contents_at)))?;
        let contents = Contents::decode(&contents).map_err(|reason| fail((reason, contents_at)))?;
        let symbols = Symbols::open(&file, contents.symbols, version == 1).map_err(fail)?;
        let series = (contents.series, contents.series_end.unwrap_or(contents_at).min(contents_at));
        let alignment = if version == 1 { 1 } else { ALIGNMENT };
        Ok(Self { file, path: path.to_owned(), symbols, alignment, series })
    }

    /// From the first series on.
    pub fn series(&self) -> SeriesReader<'_, R> {
        SeriesReader { index: self, at: self.series.0, buffer: Vec::new(), buffer_at: 0 }
    }

    fn decode(&self, entry: &[u8]) -> Result<Series, Reason> {
        let mut cursor = Cursor::new(entry, WHAT);
        let labels = self.labels(&mut cursor)?;
        Ok(Series { labels, chunks: chunks(&mut cursor)? })
    }

    fn labels(&self, cursor: &mut Cursor<'_>) -> Result<LabelSet, Reason> {
        let mut bytes = Vec::new();
        for _ in 0..cursor.uvarint()? {
            let mut text = || {
                let symbol = u32::try_from(cursor.uvarint()?);
                self.symbols
                    .get(&self.file, symbol.map_err(|_| Reason::Malformed("a series names a text that is not there"))?)
            };
            let (name, value) = (text()?, text()?);
            // An empty value means that the label is not there.
            if !value.is_empty() {
                pharos_model::labels::push_label(&mut bytes, &name, &value);
            }
        }
        Ok(LabelSet::from_canonical(&bytes)?)
    }
}

fn version(header: &[u8]) -> Result<u8, Reason> {
    let mut header = Cursor::new(header, "its header");
    if header.u32()? != MAGIC {
        return Err(Reason::Magic("index of a block"));
    }
    match header.byte()? {
        // The third differs in nothing that is read here.
        version @ 1..=3 => Ok(version),
        other => Err(Reason::Version { what: "the index", found: other.into() }),
    }
}

fn chunks(cursor: &mut Cursor<'_>) -> Result<Vec<ChunkMeta>, Reason> {
    let mut chunks: Vec<ChunkMeta> = Vec::new();
    for i in 0..cursor.uvarint()? {
        let before = chunks.last().copied();
        let min_ts = match before {
            None => cursor.varint()?,
            Some(before) => before.max_ts.wrapping_add(cursor.uvarint()? as i64),
        };
        let max_ts = min_ts.wrapping_add(cursor.uvarint()? as i64);
        let reference = match before {
            None => cursor.uvarint()?,
            Some(before) => before.reference.wrapping_add_signed(cursor.varint()?),
        };
        if max_ts < min_ts || (i > 0 && before.is_some_and(|before| min_ts < before.min_ts)) {
            return Err(Reason::Malformed("chunks of a series are not in the order of time"));
        }
        chunks.push(ChunkMeta { min_ts, max_ts, reference });
    }
    Ok(chunks)
}

/// Where the parts of an index begin.
struct Contents {
    symbols: u64,
    series: u64,
    /// Where the part behind the series begins.
    series_end: Option<u64>,
}

impl Contents {
    fn decode(bytes: &[u8; CONTENTS_BYTES]) -> Result<Self, Reason> {
        const WHAT: &str = "the table of contents";
        let (body, checksum) = bytes.split_last_chunk::<4>().expect("longer than a checksum");
        if crc32c::of(body) != u32::from_be_bytes(*checksum) {
            return Err(Reason::Checksum(WHAT));
        }
        let mut cursor = Cursor::new(body, WHAT);
        let (symbols, series) = (cursor.u64()?, cursor.u64()?);
        let mut others = Vec::new();
        while !cursor.rest.is_empty() {
            others.push(cursor.u64()?);
        }
        // Parts that are missing begin at 0.
        let series_end = others.into_iter().filter(|start| *start >= series && *start > 0).min();
        Ok(Self { symbols, series, series_end })
    }
}

/// Reads all series in the order of their labels, or one after another by their references: quickly where these ascend.
#[derive(Debug)]
pub struct SeriesReader<'a, R> {
    index: &'a Index<R>,
    /// Where the next series is looked for.
    at: u64,
    buffer: Vec<u8>,
    buffer_at: u64,
}

impl<R: ReadAt> SeriesReader<'_, R> {
    /// The series that was once found under this reference.
    pub fn get(&mut self, series: SeriesRef) -> Result<Series, BlockError> {
        self.at = series.0.saturating_mul(self.index.alignment);
        self.read()
    }

    /// The series that begins at the current place.
    fn read(&mut self) -> Result<Series, BlockError> {
        let (index, at) = (self.index, self.at);
        let fail = |reason: Reason| reason.at(&index.path, at);
        let length = self.entry_bytes().map_err(fail)?;
        let decoded = index.decode(self.bytes(length).map_err(fail)?).map_err(fail);
        self.at += length + CHECKSUM_BYTES;
        decoded
    }

    /// Goes to the bytes of the entry that begins here, and says how many they are.
    fn entry_bytes(&mut self) -> Result<u64, Reason> {
        let left = self.index.series.1.saturating_sub(self.at);
        let head = self.bytes(left.min(10))?;
        let mut cursor = Cursor::new(head, WHAT);
        let length = cursor.uvarint()?;
        let prefix = (head.len() - cursor.rest.len()) as u64;
        if length > ENTRY_BYTES_MAX || prefix + length + CHECKSUM_BYTES > left {
            return Err(Reason::Truncated(WHAT));
        }
        self.at += prefix;
        let (entry, expected) = self.bytes(length + CHECKSUM_BYTES)?.split_at(length as usize);
        if crc32c::of(entry).to_be_bytes() != *expected {
            return Err(Reason::Checksum(WHAT));
        }
        Ok(length)
    }

    /// Bytes from the current place on, which are there.
    fn bytes(&mut self, bytes: u64) -> Result<&[u8], Reason> {
        let held = self.buffer_at..self.buffer_at + self.buffer.len() as u64;
        if self.at < held.start || self.at + bytes > held.end {
            let left = self.index.series.1.saturating_sub(self.at);
            self.buffer.resize(bytes.max(READ_BYTES).min(left) as usize, 0);
            self.buffer_at = self.at;
            self.index.file.read_exact_at(&mut self.buffer, self.at)?;
        }
        let from = (self.at - self.buffer_at) as usize;
        Ok(&self.buffer[from..from + bytes as usize])
    }

    /// Goes to the next entry. Between two parts of the file there may be zeros.
    fn find(&mut self) -> Result<bool, BlockError> {
        let (index, end) = (self.index, self.index.series.1);
        loop {
            self.at = self.at.saturating_add(index.alignment - 1) / index.alignment * index.alignment;
            if self.at >= end {
                return Ok(false);
            }
            let at = self.at;
            if self.bytes(1).map_err(|reason| reason.at(&index.path, at))? != [0] {
                return Ok(true);
            }
            self.at += 1;
        }
    }
}

impl<R: ReadAt> Iterator for SeriesReader<'_, R> {
    type Item = Result<(SeriesRef, Series), BlockError>;

    /// Ends after the first error.
    fn next(&mut self) -> Option<Self::Item> {
        let found = self.find().and_then(|found| {
            let series = SeriesRef(self.at / self.index.alignment);
            Ok(if found { Some((series, self.read()?)) } else { None })
        });
        if found.is_err() {
            self.at = u64::MAX;
        }
        found.transpose()
    }
}
