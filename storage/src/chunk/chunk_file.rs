//! One append-only file of full chunks, also called a segment.
//!
//! Chunks are buffered in an in-memory tail and then written sequentially. Written chunks are read through a memory
//! map. A full disk therefore never fails an append: the tail grows until there is space again, and proposers of
//! samples get backpressure. Layout: `docs/format/chunk.md`.

use std::fmt;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use pharos_fs::{File, FileSystem, Map};
use pharos_model::TimestampMs;
use tracing::error;

use super::codec::{CHUNK_BYTES_MAX, CHUNK_SAMPLES_MAX};
use super::histogram::HISTOGRAM_CHUNK_BYTES_MAX;
use crate::record::SeriesRef;

pub(crate) const CHUNK_HEADER_BYTES: usize = 28;
pub(crate) const SEGMENT_HEADER_BYTES: usize = 16;
const SEGMENT_MAGIC: &[u8; 8] = b"PHCHUNK1";
const FLAG_OUT_OF_ORDER: u8 = 1;
const FLAG_HISTOGRAM: u8 = 2;
const FLAG_START_TIMESTAMPS: u8 = 4;
const START_TIMESTAMPS_LEN_BYTES: usize = 2;
/// The unit in which a disk read succeeds or fails.
const SECTOR_BYTES: usize = 4096;

/// The location of a full chunk: segment id and byte offset.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChunkPtr(u64);

impl ChunkPtr {
    /// The null pointer. Segment ids start at 1.
    pub(crate) const NONE: Self = Self(0);

    fn new(segment: u32, offset: usize) -> Self {
        Self(u64::from(segment) << 32 | offset as u64)
    }

    pub(crate) fn segment(self) -> u32 {
        (self.0 >> 32) as u32
    }

    pub(crate) fn offset(self) -> usize {
        self.0 as u32 as usize
    }

    pub(crate) fn to_bits(self) -> u64 {
        self.0
    }

    pub(crate) fn from_bits(bits: u64) -> Self {
        Self(bits)
    }
}

impl fmt::Debug for ChunkPtr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.segment(), self.offset())
    }
}

/// The header that precedes the stream of a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChunkHeader {
    pub(crate) series: SeriesRef,
    /// The previous chunk of the same series, in the order in which chunks were cut.
    pub(crate) prev: ChunkPtr,
    pub(crate) max_ts: TimestampMs,
    pub(crate) count: u8,
    /// Whether the chunk holds out-of-order samples, which may overlap other chunks in time.
    pub(crate) out_of_order: bool,
    pub(crate) kind: ChunkKind,
}

/// The sample type of a chunk, which determines its encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChunkKind {
    Float,
    Histogram,
}

impl ChunkKind {
    fn stream_bytes_max(self) -> usize {
        match self {
            Self::Float => CHUNK_BYTES_MAX,
            Self::Histogram => HISTOGRAM_CHUNK_BYTES_MAX,
        }
    }
}

/// A reusable buffer that holds one chunk in its on-disk format.
#[derive(Debug, Default)]
pub(crate) struct ChunkBytes {
    bytes: Vec<u8>,
    stream_len: usize,
}

impl ChunkBytes {
    fn stream_end(&self) -> usize {
        CHUNK_HEADER_BYTES + self.stream_len
    }

    pub(crate) fn stream(&self) -> &[u8] {
        &self.bytes[CHUNK_HEADER_BYTES..self.stream_end()]
    }

    /// Returns the encoded start timestamps, which are empty if no sample has one.
    pub(crate) fn start_timestamps(&self) -> &[u8] {
        self.bytes.get(self.stream_end() + START_TIMESTAMPS_LEN_BYTES..).unwrap_or_default()
    }

    /// Returns the size of the chunk in its file, in bytes.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }
}

/// Returns the size in bytes that a chunk with these contents has in its file.
pub(crate) fn chunk_bytes(stream: &[u8], start_timestamps: &[u8]) -> usize {
    let start_timestamps_len =
        if start_timestamps.is_empty() { 0 } else { START_TIMESTAMPS_LEN_BYTES + start_timestamps.len() };
    CHUNK_HEADER_BYTES + stream.len() + start_timestamps_len
}

/// The location of a corrupt or unreadable chunk, and the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChunkDamage {
    pub(crate) at: ChunkPtr,
    pub(crate) reason: &'static str,
}

/// A segment: its file and the buffered bytes that are not yet written to it.
#[derive(Debug)]
pub(crate) struct ChunkFile {
    id: u32,
    path: PathBuf,
    capacity: usize,
    backing: OnceLock<Backing>,
    /// Number of bytes written to the file, which are read through the map. Changes only while `tail` is locked.
    written: AtomicUsize,
    /// Number of bytes that are synced to disk.
    synced: AtomicUsize,
    /// Whether a sync has failed. The kernel may have dropped the dirty pages and would report the next sync as
    /// successful.
    sync_failed: AtomicBool,
    /// Whether reading a chunk has failed.
    damaged: AtomicBool,
    tail: Mutex<Vec<u8>>,
}

#[derive(Debug)]
struct Backing {
    file: Arc<dyn File>,
    map: Box<dyn Map>,
}

impl ChunkFile {
    /// Creates an empty segment. The first [`Self::flush`] creates its file.
    pub(crate) fn create(id: u32, path: PathBuf, capacity: usize) -> Self {
        Self {
            id,
            path,
            capacity,
            backing: OnceLock::new(),
            written: AtomicUsize::new(0),
            synced: AtomicUsize::new(0),
            sync_failed: AtomicBool::new(false),
            damaged: AtomicBool::new(false),
            tail: Mutex::new(segment_header(id)),
        }
    }

    /// Opens a segment that has `len` bytes according to a checkpoint, without modifying its contents. [`Self::check`]
    /// verifies that the bytes exist. Call [`Self::truncate`] before the first append.
    pub(crate) fn reopen(
        files: &dyn FileSystem,
        id: u32,
        path: PathBuf,
        capacity: usize,
        len: usize,
    ) -> io::Result<Self> {
        let file = files.open_or_create(&path)?;
        let capacity = capacity.max(len);
        let map = file.map(capacity)?;

        let segment = Self {
            id,
            path,
            capacity,
            backing: OnceLock::new(),
            written: AtomicUsize::new(len),
            synced: AtomicUsize::new(len),
            sync_failed: AtomicBool::new(false),
            damaged: AtomicBool::new(false),
            tail: Mutex::new(Vec::new()),
        };
        segment.backing.set(Backing { file, map }).expect("the segment was just made");
        Ok(segment)
    }

    /// Verifies the length and the header of a reopened segment against the checkpoint.
    pub(crate) fn check(&self) -> io::Result<()> {
        self.check_file().inspect_err(|_| self.damaged.store(true, Ordering::Relaxed))
    }

    fn check_file(&self) -> io::Result<()> {
        let Some(Backing { file, map }) = self.backing.get() else { return Ok(()) };
        let found = file.size()?;
        let len = self.written.load(Ordering::Acquire);
        if found < len as u64 {
            let text = format!("{} has {found} bytes, but the checkpoint expects {len}", self.path.display());
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, text));
        }
        let mut header = Vec::new();
        map.copy_to(0..len.min(SEGMENT_HEADER_BYTES), &mut header);
        if !is_segment_header(&header, self.id) {
            let text = format!("{} does not start with the header of chunk segment {}", self.path.display(), self.id);
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        Ok(())
    }

    /// Truncates a reopened segment to its length in the checkpoint. Replaying the Raft log restores the rest.
    pub(crate) fn truncate(&self) -> io::Result<()> {
        let Some(backing) = self.backing.get() else { return Ok(()) };
        backing.file.set_len(self.written.load(Ordering::Acquire) as u64)
    }

    pub(crate) fn id(&self) -> u32 {
        self.id
    }

    pub(crate) fn path(&self) -> &PathBuf {
        &self.path
    }

    /// Returns the length in bytes, including the unwritten tail.
    pub(crate) fn len(&self) -> usize {
        let tail = self.tail.lock();
        self.written.load(Ordering::Acquire) + tail.len()
    }

    pub(crate) fn tail_len(&self) -> usize {
        self.tail.lock().len()
    }

    pub(crate) fn has_space_for(&self, bytes: usize) -> bool {
        self.len() + bytes <= self.capacity
    }

    /// Appends a chunk to the tail. The caller must have checked [`Self::has_space_for`].
    pub(crate) fn append(&self, header: &ChunkHeader, stream: &[u8], start_timestamps: &[u8]) -> ChunkPtr {
        let mut tail = self.tail.lock();
        let offset = self.written.load(Ordering::Acquire) + tail.len();
        let start = tail.len();

        tail.extend_from_slice(&[0; 4]);
        tail.extend_from_slice(&(stream.len() as u16).to_le_bytes());
        tail.push(header.count);
        tail.push(flags(header) | if start_timestamps.is_empty() { 0 } else { FLAG_START_TIMESTAMPS });
        tail.extend_from_slice(&header.series.0.to_le_bytes());
        tail.extend_from_slice(&header.prev.to_bits().to_le_bytes());
        tail.extend_from_slice(&header.max_ts.to_le_bytes());

        tail.extend_from_slice(stream);
        if !start_timestamps.is_empty() {
            tail.extend_from_slice(&(start_timestamps.len() as u16).to_le_bytes());
            tail.extend_from_slice(start_timestamps);
        }

        let crc = crc32fast::hash(&tail[start + 4..]);
        tail[start..start + 4].copy_from_slice(&crc.to_le_bytes());
        ChunkPtr::new(self.id, offset)
    }

    /// Writes the tail to the file. After a failure the tail is intact, and the next flush writes it at the same
    /// offset.
    pub(crate) fn flush(&self, files: &dyn FileSystem) -> io::Result<()> {
        let mut tail = self.tail.lock();
        if tail.is_empty() {
            return Ok(());
        }

        let backing = match self.backing.get() {
            Some(backing) => backing,
            None => {
                let file = files.open_or_create(&self.path)?;
                // Any existing content is left over from before a crash, and no checkpoint refers to it.
                file.set_len(0)?;
                let map = file.map(self.capacity)?;
                self.backing.get_or_init(|| Backing { file, map })
            }
        };

        let written = self.written.load(Ordering::Acquire);
        backing.file.write_all_at(&tail, written as u64)?;
        self.written.store(written + tail.len(), Ordering::Release);
        *tail = Vec::new();
        Ok(())
    }

    /// Syncs the flushed bytes to disk, unless they are already synced. After one failure every later call fails too.
    /// Only a new process, which rewrites everything after the last checkpoint, can continue to use the file.
    pub(crate) fn sync(&self) -> io::Result<()> {
        if self.sync_failed.load(Ordering::Acquire) {
            return Err(io::Error::other(format!("an earlier sync of {} failed", self.path.display())));
        }
        let written = self.written.load(Ordering::Acquire);
        if written > self.synced.load(Ordering::Acquire)
            && let Some(backing) = self.backing.get()
        {
            backing.file.sync_data().inspect_err(|_| self.sync_failed.store(true, Ordering::Release))?;
            self.synced.fetch_max(written, Ordering::AcqRel);
        }
        Ok(())
    }

    /// Appends the first `len` bytes to `out` and verifies every chunk in them.
    pub(crate) fn export(&self, len: usize, out: &mut Vec<u8>) -> Result<(), ChunkDamage> {
        let start = out.len();
        self.copy_prefix(len, out);
        // The header can be rebuilt without the disk, and the receiver rejects a segment with any other header.
        out[start..start + SEGMENT_HEADER_BYTES].copy_from_slice(&segment_header(self.id));
        let bytes = &out[start..];
        let mut chunk = ChunkBytes::default();
        let mut at = SEGMENT_HEADER_BYTES;
        while at < len {
            let read = read_chunk(|range, out| take(bytes, at, range, out), &mut chunk);
            read.map_err(|reason| self.record_damage(at, reason))?;
            at += chunk.len();
        }
        Ok(())
    }

    /// Appends the first `len` bytes to `out`. Unreadable sectors become zeros, which a reader detects as corruption.
    pub(crate) fn copy_prefix(&self, len: usize, out: &mut Vec<u8>) {
        let tail = self.tail.lock();
        let written = self.written.load(Ordering::Acquire).min(len);
        if let Some(backing) = self.backing.get() {
            let at = out.len();
            backing.map.copy_to(0..written, out);
            if backing.map.has_unreadable_pages() {
                backing.salvage_sectors(&mut out[at..]);
            }
        }
        out.extend_from_slice(&tail[..len - written]);
    }

    /// Reads the chunk at `offset` into `chunk`.
    pub(crate) fn read(&self, offset: usize, chunk: &mut ChunkBytes) -> Result<ChunkHeader, ChunkDamage> {
        self.read_somewhere(offset, chunk).map_err(|reason| self.record_damage(offset, reason))
    }

    /// Reads only the header of the chunk at `offset`, without verifying its checksum.
    pub(crate) fn unverified_header(&self, offset: usize, scratch: &mut ChunkBytes) -> Option<ChunkHeader> {
        let bytes = &mut scratch.bytes;
        let range = offset..offset + CHUNK_HEADER_BYTES;
        bytes.clear();
        if range.end > self.written.load(Ordering::Acquire) {
            return self.read_somewhere(offset, scratch).ok();
        }
        self.backing.get()?.map.copy_to(range, bytes);
        bytes.first_chunk().map(parse_header)
    }

    /// Loads the chunk at `offset` into the CPU cache, if it is in the file and of the usual size.
    pub(crate) fn preload(&self, offset: usize, scratch: &mut ChunkBytes) {
        let range = offset..offset + CHUNK_HEADER_BYTES + CHUNK_BYTES_MAX;
        if let Some(backing) = self.backing.get().filter(|_| range.end <= self.written.load(Ordering::Acquire)) {
            scratch.bytes.clear();
            backing.map.copy_to(range, &mut scratch.bytes);
        }
    }

    fn record_damage(&self, offset: usize, reason: &'static str) -> ChunkDamage {
        if !self.damaged.swap(true, Ordering::Relaxed) {
            error!(file = %self.path.display(), offset, reason, "cannot read a chunk: queries that need it fail. Check the disk");
        }
        ChunkDamage { at: ChunkPtr::new(self.id, offset), reason }
    }

    /// Returns whether any read of this segment has failed.
    pub(crate) fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::Relaxed)
    }

    fn read_somewhere(&self, offset: usize, chunk: &mut ChunkBytes) -> Result<ChunkHeader, &'static str> {
        if offset < self.written.load(Ordering::Acquire) {
            return self.read_written(offset, chunk);
        }
        let tail = self.tail.lock();
        let written = self.written.load(Ordering::Acquire);
        if offset < written {
            drop(tail);
            return self.read_written(offset, chunk);
        }
        read_chunk(|range, out| take(&tail, offset - written, range, out), chunk)
    }

    /// Calls `found` for every intact chunk in offset order, skipping corrupt bytes between chunks.
    pub(crate) fn scan(&self, mut found: impl FnMut(SeriesRef, ChunkPtr)) {
        let mut bytes = Vec::new();
        self.copy_prefix(self.len(), &mut bytes);
        let mut chunk = ChunkBytes::default();
        let mut at = SEGMENT_HEADER_BYTES;
        while at < bytes.len() {
            match read_chunk(|range, out| take(&bytes, at, range, out), &mut chunk) {
                Ok(header) => {
                    found(header.series, ChunkPtr::new(self.id, at));
                    at += chunk.len();
                }
                Err(_) => at += 1,
            }
        }
    }

    fn read_written(&self, offset: usize, chunk: &mut ChunkBytes) -> Result<ChunkHeader, &'static str> {
        let backing = self.backing.get().ok_or("segment without a file")?;
        let written = self.written.load(Ordering::Acquire);
        let within = |range: Range<usize>| {
            let range = offset + range.start..offset + range.end;
            (range.end <= written).then_some(range)
        };
        let read = read_chunk(|range, out| within(range).map(|range| backing.map.copy_to(range, out)), chunk);
        if read.is_err() && backing.map.has_unreadable_pages() {
            let read = read_chunk(|range, out| backing.read(within(range)?, out).ok(), chunk);
            return read.map_err(|_| "the disk cannot read it");
        }
        read
    }
}

/// After one failed read, a page stays zero-filled in the map. These methods read from the file instead.
impl Backing {
    fn read(&self, range: Range<usize>, out: &mut Vec<u8>) -> io::Result<()> {
        let at = out.len();
        out.resize(at + range.len(), 0);
        self.file.read_exact_at(&mut out[at..], range.start as u64)
    }

    /// Overwrites `bytes`, a prefix of the file, with every sector that is still readable.
    fn salvage_sectors(&self, bytes: &mut [u8]) {
        let mut page = Vec::new();
        for (i, known) in bytes.chunks_mut(SECTOR_BYTES).enumerate() {
            page.clear();
            if self.read(i * SECTOR_BYTES..i * SECTOR_BYTES + known.len(), &mut page).is_ok() {
                known.copy_from_slice(&page);
            }
        }
    }
}

/// Appends `range` of `bytes`, relative to `offset`, to `out`. Returns `None` if the range is out of bounds.
fn take(bytes: &[u8], offset: usize, range: Range<usize>, out: &mut Vec<u8>) -> Option<()> {
    out.extend_from_slice(bytes.get(offset + range.start..offset + range.end)?);
    Some(())
}

/// Returns the file header of segment `id`.
fn segment_header(id: u32) -> Vec<u8> {
    let mut header = SEGMENT_MAGIC.to_vec();
    header.extend_from_slice(&id.to_le_bytes());
    header.extend_from_slice(&crc32fast::hash(&header).to_le_bytes());
    header
}

/// Returns whether `bytes` starts with the header of segment `id`.
fn is_segment_header(bytes: &[u8], id: u32) -> bool {
    let Some((head, crc)) = bytes.get(..SEGMENT_HEADER_BYTES).and_then(|header| header.split_last_chunk::<4>()) else {
        return false;
    };
    head.starts_with(SEGMENT_MAGIC)
        && head.ends_with(&id.to_le_bytes())
        && crc32fast::hash(head) == u32::from_le_bytes(*crc)
}

fn flags(header: &ChunkHeader) -> u8 {
    let out_of_order = if header.out_of_order { FLAG_OUT_OF_ORDER } else { 0 };
    let histogram = if header.kind == ChunkKind::Histogram { FLAG_HISTOGRAM } else { 0 };
    out_of_order | histogram
}

fn parse_header(bytes: &[u8; CHUNK_HEADER_BYTES]) -> ChunkHeader {
    let [_, _, _, _, _, _, count, flags, ref fields @ ..] = *bytes;
    let (series, fields) = fields.split_first_chunk().expect("a header has 28 bytes");
    let (prev, max_ts) = fields.split_first_chunk().expect("a header has 28 bytes");
    let kind = if flags & FLAG_HISTOGRAM != 0 { ChunkKind::Histogram } else { ChunkKind::Float };
    ChunkHeader {
        series: SeriesRef(u32::from_le_bytes(*series)),
        prev: ChunkPtr::from_bits(u64::from_le_bytes(*prev)),
        max_ts: i64::from_le_bytes(max_ts.try_into().expect("a header has 28 bytes")),
        count,
        out_of_order: flags & FLAG_OUT_OF_ORDER != 0,
        kind,
    }
}

/// Reads and verifies one chunk into `chunk`. `take` appends a byte range, relative to the start of the chunk, and
/// returns `None` if the range is out of bounds. The checksum is computed over the copied bytes because the source may
/// change.
fn read_chunk(
    take: impl Fn(Range<usize>, &mut Vec<u8>) -> Option<()>,
    chunk: &mut ChunkBytes,
) -> Result<ChunkHeader, &'static str> {
    const CUT_OFF: &str = "cut off";
    let bytes = &mut chunk.bytes;
    bytes.clear();
    chunk.stream_len = 0;

    take(0..CHUNK_HEADER_BYTES, bytes).ok_or(CUT_OFF)?;
    let header: [u8; CHUNK_HEADER_BYTES] = bytes[..].try_into().expect("as many bytes were taken");
    let [c0, c1, c2, c3, l0, l1, count, flags, ..] = header;
    let header = parse_header(&header);
    let stream_len = usize::from(u16::from_le_bytes([l0, l1]));
    if stream_len > header.kind.stream_bytes_max() || count > CHUNK_SAMPLES_MAX || count == 0 {
        return Err("impossible header");
    }

    let mut end = CHUNK_HEADER_BYTES + stream_len;
    take(CHUNK_HEADER_BYTES..end, bytes).ok_or(CUT_OFF)?;
    if flags & FLAG_START_TIMESTAMPS != 0 {
        take(end..end + START_TIMESTAMPS_LEN_BYTES, bytes).ok_or(CUT_OFF)?;
        let start_timestamps_len = usize::from(u16::from_le_bytes([bytes[end], bytes[end + 1]]));
        end += START_TIMESTAMPS_LEN_BYTES;
        take(end..end + start_timestamps_len, bytes).ok_or(CUT_OFF)?;
    }

    if crc32fast::hash(&bytes[4..]) != u32::from_le_bytes([c0, c1, c2, c3]) {
        return Err("checksum mismatch");
    }
    chunk.stream_len = stream_len;
    Ok(header)
}
