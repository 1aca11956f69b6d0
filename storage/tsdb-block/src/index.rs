//! Reads the `index` file, which holds the labels of all series and the locations of their chunks.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use pharos_model::{LabelSet, LabelsError, TimestampMs};

use crate::bytes::Cursor;
use crate::read_at::ReadAt;
use crate::symbols::Symbols;
use crate::{BlockError, Reason, crc32c};

pub(crate) const MAGIC: u32 = 0xbaaa_d700;
const HEADER_BYTES: usize = 5;
const CONTENTS_BYTES: usize = 52;
/// Since version 2, series entries are aligned to this many bytes, and a series reference is the offset divided by it.
pub(crate) const ALIGNMENT: u64 = 16;
/// The read-ahead size. It covers many series, and is small enough for a reader that skips most of them.
const READ_BYTES: u64 = 1 << 15;
const CHECKSUM_BYTES: u64 = 4;
/// The maximum size of one series entry, which allows millions of chunks.
const ENTRY_BYTES_MAX: u64 = 1 << 28;
/// The maximum size of an entry that is looked for behind a damaged one, where any bytes may pass for a length.
const SOUGHT_BYTES_MAX: u64 = 1 << 20;
const WHAT: &str = "a series";

/// The name and the value of a label, as the index has them.
type RawLabel = [Arc<[u8]>; 2];

/// A reference to a series, as used by tombstones. References ascend in label order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SeriesRef(pub u64);

/// The location and time range of a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkMeta {
    /// The timestamps of the first and the last sample.
    pub min_ts: TimestampMs,
    pub max_ts: TimestampMs,
    /// The index of the chunk file in the upper 32 bits, and the offset within that file in the lower 32 bits.
    pub reference: u64,
}

/// One series of the index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Series {
    pub labels: LabelSet,
    /// The chunks, in time order.
    pub chunks: Vec<ChunkMeta>,
}

/// An open index. The [`crate`] documentation describes what it keeps in memory.
#[derive(Debug)]
pub struct Index<R> {
    file: R,
    path: PathBuf,
    symbols: Symbols,
    /// The alignment of series entries. It is 1 in version 1, where a series reference is the offset itself.
    alignment: u64,
    series: (u64, u64),
}

impl<R: ReadAt> Index<R> {
    /// Opens an index. `path` is used only in errors.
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

    /// Returns a reader that starts at the first series.
    pub fn series(&self) -> SeriesReader<'_, R> {
        SeriesReader { index: self, at: self.series.0, buffer: Vec::new(), buffer_at: 0, damaged_at: None }
    }

    fn decode(&self, entry: &[u8]) -> Result<Series, Reason> {
        let mut cursor = Cursor::new(entry, WHAT);
        let labels = self.labels(&mut cursor)?;
        let flawed = |reason| Reason::Series { labels: describe(&labels), source: Box::new(reason) };
        Ok(Series { labels: label_set(&labels).map_err(flawed)?, chunks: chunks(&mut cursor).map_err(flawed)? })
    }

    /// Returns the labels in the order of their names, in which some releases of Prometheus and Mimir did not write them.
    fn labels(&self, cursor: &mut Cursor<'_>) -> Result<Vec<RawLabel>, Reason> {
        let mut labels = Vec::new();
        for _ in 0..cursor.uvarint()? {
            let mut text = || {
                let symbol = u32::try_from(cursor.uvarint()?);
                self.symbols.get(
                    &self.file,
                    symbol.map_err(|_| Reason::Malformed("a series refers to a symbol that does not exist"))?,
                )
            };
            labels.push([text()?, text()?]);
        }

        // An empty value means that the label is absent.
        labels.retain(|[_, value]| !value.is_empty());
        labels.sort_unstable();
        labels.dedup();
        Ok(labels)
    }
}

fn label_set(labels: &[RawLabel]) -> Result<LabelSet, Reason> {
    let text = |bytes| std::str::from_utf8(bytes).map_err(|_| LabelsError::InvalidUtf8);
    let mut bytes = Vec::new();
    for [name, value] in labels {
        pharos_model::labels::push_label(&mut bytes, text(&name[..])?, text(&value[..])?);
    }
    Ok(LabelSet::from_canonical(&bytes)?)
}

fn describe(labels: &[RawLabel]) -> String {
    let label = |[name, value]: &RawLabel| format!("{}=\"{}\"", name.escape_ascii(), value.escape_ascii());
    format!("{{{}}}", Vec::from_iter(labels.iter().map(label)).join(", "))
}

fn version(header: &[u8]) -> Result<u8, Reason> {
    let mut header = Cursor::new(header, "its header");
    if header.u32()? != MAGIC {
        return Err(Reason::Magic("a block index"));
    }
    match header.byte()? {
        // Version 3 does not differ from version 2 in anything that is read here.
        version @ 1..=3 => Ok(version),
        other => Err(Reason::Version { what: "the index", found: other.into() }),
    }
}

fn chunks(cursor: &mut Cursor<'_>) -> Result<Vec<ChunkMeta>, Reason> {
    let mut chunks: Vec<ChunkMeta> = Vec::new();
    for _ in 0..cursor.uvarint()? {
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
        if max_ts < min_ts {
            return Err(Reason::Malformed("a chunk ends before it begins"));
        }
        chunks.push(ChunkMeta { min_ts, max_ts, reference });
    }
    chunks.sort_by_key(|chunk| chunk.min_ts);
    Ok(chunks)
}

/// The table of contents, which holds the offsets of the sections of an index.
struct Contents {
    symbols: u64,
    series: u64,
    /// The offset of the section that follows the series.
    series_end: Option<u64>,
}

impl Contents {
    fn decode(bytes: &[u8; CONTENTS_BYTES]) -> Result<Self, Reason> {
        const WHAT: &str = "the table of contents";
        let (body, checksum) = bytes.split_last_chunk::<4>().expect("longer than a checksum");
        if crc32c(body) != u32::from_be_bytes(*checksum) {
            return Err(Reason::Checksum(WHAT));
        }
        let mut cursor = Cursor::new(body, WHAT);
        let symbols = cursor.u64()?;
        let series = cursor.u64()?;
        let mut others = Vec::new();
        while !cursor.rest.is_empty() {
            others.push(cursor.u64()?);
        }
        // Missing sections have the offset 0.
        let series_end = others.into_iter().filter(|start| *start >= series && *start > 0).min();
        Ok(Self { symbols, series, series_end })
    }
}

/// Reads all series in label order, or individual series by reference. Lookups are fast if the references ascend.
#[derive(Debug)]
pub struct SeriesReader<'a, R> {
    index: &'a Index<R>,
    /// The offset at which to look for the next series.
    at: u64,
    buffer: Vec<u8>,
    buffer_at: u64,
    /// The offset of the last entry that was read, if its length cannot be trusted.
    damaged_at: Option<u64>,
}

impl<R: ReadAt> SeriesReader<'_, R> {
    /// Reads the series with a reference that an earlier iteration returned.
    pub fn get(&mut self, series: SeriesRef) -> Result<Series, BlockError> {
        self.at = series.0.saturating_mul(self.index.alignment);
        self.read()
    }

    /// Reads the series at the current offset.
    fn read(&mut self) -> Result<Series, BlockError> {
        let index = self.index;
        let at = self.at;
        let fail = |reason: Reason| reason.at(&index.path, at);
        let length = self.entry_bytes(ENTRY_BYTES_MAX);
        self.damaged_at = length.is_err().then_some(at);
        let length = length.map_err(fail)?;
        let decoded = index.decode(self.bytes(length).map_err(fail)?).map_err(fail);
        self.at += length + CHECKSUM_BYTES;
        decoded
    }

    /// Verifies the entry at the current offset, advances past its length prefix, and returns its length.
    fn entry_bytes(&mut self, bytes_max: u64) -> Result<u64, Reason> {
        let left = self.index.series.1.saturating_sub(self.at);
        let head = self.bytes(left.min(10))?;
        let mut cursor = Cursor::new(head, WHAT);
        let length = cursor.uvarint()?;
        let prefix = (head.len() - cursor.rest.len()) as u64;
        if length > bytes_max || prefix + length + CHECKSUM_BYTES > left {
            return Err(Reason::Truncated(WHAT));
        }
        self.at += prefix;
        let (entry, expected) = self.bytes(length + CHECKSUM_BYTES)?.split_at(length as usize);
        if crc32c(entry).to_be_bytes() != *expected {
            return Err(Reason::Checksum(WHAT));
        }
        Ok(length)
    }

    /// Returns `bytes` bytes from the current offset. The caller must ensure that they exist.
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

    /// Advances to the next entry, skipping any zero padding between sections. Returns whether there is one.
    /// Behind a damaged entry, the next one is the first whose checksum matches.
    fn find(&mut self) -> Result<bool, BlockError> {
        let index = self.index;
        let end = self.index.series.1;
        let damaged_at = self.damaged_at.take();
        self.at = damaged_at.map_or(self.at, |at| at + 1);
        loop {
            self.at = self.at.saturating_add(index.alignment - 1) / index.alignment * index.alignment;
            if self.at >= end {
                return Ok(false);
            }
            let at = self.at;
            let is_padding = self.bytes(1).map_err(|reason| reason.at(&index.path, at))? == [0];
            if !is_padding && (damaged_at.is_none() || self.entry_bytes(SOUGHT_BYTES_MAX).is_ok()) {
                self.at = at;
                return Ok(true);
            }
            self.at = at + 1;
        }
    }
}

impl<R: ReadAt> Iterator for SeriesReader<'_, R> {
    type Item = Result<(SeriesRef, Series), BlockError>;

    /// Returns the next series. Iteration continues after a flawed one, and ends only if the file cannot be read.
    fn next(&mut self) -> Option<Self::Item> {
        let found = self.find().and_then(|found| {
            let series = SeriesRef(self.at / self.index.alignment);
            Ok(if found { Some((series, self.read()?)) } else { None })
        });
        if matches!(found, Err(BlockError { reason: Reason::Io(_), .. })) {
            self.at = u64::MAX;
            self.damaged_at = None;
        }
        found.transpose()
    }
}
