//! The chunk segments of one partition: appending, rotation and removal.
//!
//! Invariant: segments are removed oldest first. Each chunk points to the previously cut chunk of its series, so a
//! reader can stop at a pointer into a removed segment: no chunk beyond it is still needed.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pharos_fs::FileSystem;
use pharos_model::TimestampMs;

use super::chunk_file::{ChunkBytes, ChunkDamage, ChunkFile, ChunkHeader, ChunkPtr, SEGMENT_HEADER_BYTES, chunk_bytes};
use crate::record::SeriesRef;

/// A summary of one tenant's chunks in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Coverage {
    /// The index of the tenant's head in the partition.
    pub(crate) head: u32,
    pub(crate) newest_ts: TimestampMs,
    pub(crate) chunks: u32,
}

/// A reader's view of the live segments, which have consecutive ids. It is cheap to clone and keeps its segments
/// readable.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChunkFileList(Arc<Vec<Arc<ChunkFile>>>);

impl ChunkFileList {
    /// Returns the segment with this id, or `None` if it was removed.
    pub(crate) fn get(&self, id: u32) -> Option<&Arc<ChunkFile>> {
        let first = self.0.first()?.id();
        self.0.get(id.checked_sub(first)? as usize)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<ChunkFile>> {
        self.0.iter()
    }

    /// Returns the number of segments in which a read has failed.
    pub(crate) fn damaged(&self) -> usize {
        self.iter().filter(|segment| segment.is_damaged()).count()
    }

    /// Reads all segments in full and returns the locations of the intact chunks.
    pub(crate) fn scan(&self) -> RecoveredChunks {
        let mut found = RecoveredChunks::default();
        self.iter().for_each(|segment| segment.scan(|series, at| found.0.entry(series).or_default().push(at)));
        found
    }

    /// Reads a chunk. Returns `None` for the null pointer or a removed segment, in which case all earlier chunks are
    /// gone too.
    pub(crate) fn read(&self, at: ChunkPtr, chunk: &mut ChunkBytes) -> Option<Result<ChunkHeader, ChunkDamage>> {
        if at == ChunkPtr::NONE || self.0.first().is_none_or(|first| at.segment() < first.id()) {
            return None;
        }
        let Some(segment) = self.get(at.segment()) else {
            return Some(Err(ChunkDamage { at, reason: "segment does not exist" }));
        };
        Some(segment.read(at.offset(), chunk))
    }
}

/// The chunk locations of each series, found by a full scan. Used for series whose linked list of chunks is broken.
#[derive(Debug, Default)]
pub(crate) struct RecoveredChunks(HashMap<SeriesRef, Vec<ChunkPtr>>);

impl RecoveredChunks {
    /// Returns the chunks of a series up to `last`, most recently cut first. Later chunks were cut after the series was
    /// selected, so the selection already has their samples.
    pub(crate) fn of(&self, series: SeriesRef, last: ChunkPtr) -> impl Iterator<Item = ChunkPtr> + '_ {
        self.0.get(&series).into_iter().flatten().rev().copied().skip_while(move |at| *at > last)
    }
}

/// The segments of one partition, owned by its writer.
#[derive(Debug)]
pub(crate) struct ChunkFiles {
    dir: PathBuf,
    segment_bytes_max: usize,
    segments: ChunkFileList,
    /// One list for each segment, sorted by head.
    coverage: Vec<Vec<Coverage>>,
    next_id: u32,
    /// Number of appended bytes that are not yet written to a file.
    tail_bytes: usize,
    /// An upper bound of the timestamps in out-of-order chunks.
    out_of_order_until_ms: Option<TimestampMs>,
}

impl ChunkFiles {
    /// Creates an empty set of segments. `dir` must exist before the first flush.
    pub(crate) fn new(dir: PathBuf, segment_bytes_max: usize) -> Self {
        let segments = ChunkFileList::default();
        Self {
            dir,
            segment_bytes_max,
            segments,
            coverage: Vec::new(),
            next_id: 1,
            tail_bytes: 0,
            out_of_order_until_ms: None,
        }
    }

    /// Restores the segments that a checkpoint lists, oldest first, and the id of the next segment.
    pub(crate) fn restore(
        dir: PathBuf,
        segment_bytes_max: usize,
        segments: Vec<(ChunkFile, Vec<Coverage>)>,
        next_id: u32,
    ) -> Self {
        let (segments, mut coverage): (Vec<_>, Vec<Vec<Coverage>>) =
            segments.into_iter().map(|(segment, coverage)| (Arc::new(segment), coverage)).unzip();
        coverage.iter_mut().for_each(|coverage| coverage.sort_unstable_by_key(|c| c.head));
        let segments = ChunkFileList(Arc::new(segments));
        // A checkpoint does not say which of its chunks are out of order.
        let out_of_order_until_ms = coverage.iter().flatten().map(|c| c.newest_ts).max();
        Self { dir, segment_bytes_max, segments, coverage, next_id, tail_bytes: 0, out_of_order_until_ms }
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn next_id(&self) -> u32 {
        self.next_id
    }

    pub(crate) fn list(&self) -> &ChunkFileList {
        &self.segments
    }

    /// Returns `true` if it is certain that no out-of-order chunk has a sample at or after `from_ms`.
    pub(crate) fn is_in_order_from(&self, from_ms: TimestampMs) -> bool {
        self.out_of_order_until_ms < Some(from_ms)
    }

    /// Returns each segment with its per-tenant coverage, oldest first.
    pub(crate) fn with_coverage(&self) -> impl Iterator<Item = (&Arc<ChunkFile>, &[Coverage])> {
        self.segments.iter().zip(self.coverage.iter().map(Vec::as_slice))
    }

    /// Returns the number of buffered bytes that are waiting to be written to disk.
    pub(crate) fn tail_bytes(&self) -> usize {
        self.tail_bytes
    }

    /// Returns the number of full chunks of one tenant.
    pub(crate) fn chunks_of(&self, head: u32) -> usize {
        let in_segment = |coverage: &Vec<Coverage>| {
            coverage.binary_search_by_key(&head, |c| c.head).map_or(0, |at| coverage[at].chunks as usize)
        };
        self.coverage.iter().map(in_segment).sum()
    }

    /// Returns the number of full chunks of all tenants.
    pub(crate) fn chunks(&self) -> usize {
        self.coverage.iter().flatten().map(|c| c.chunks as usize).sum()
    }

    /// Buffers a chunk of the given head in memory until [`Self::flush`] writes it. `start_timestamps` is empty if no
    /// sample has a start timestamp.
    pub(crate) fn append(
        &mut self,
        head: u32,
        header: &ChunkHeader,
        stream: &[u8],
        start_timestamps: &[u8],
    ) -> ChunkPtr {
        let bytes = chunk_bytes(stream, start_timestamps);
        let last = match self.segments.0.last() {
            Some(last) if last.has_space_for(bytes) => last,
            _ => self.rotate(bytes),
        };

        let at = last.append(header, stream, start_timestamps);
        self.tail_bytes += bytes;
        self.out_of_order_until_ms = self.out_of_order_until_ms.max(header.out_of_order.then_some(header.max_ts));

        let coverage = self.coverage.last_mut().expect("there is a coverage for each segment");
        match coverage.binary_search_by_key(&head, |c| c.head) {
            Ok(position) => {
                let found = &mut coverage[position];
                found.newest_ts = found.newest_ts.max(header.max_ts);
                found.chunks += 1;
            }
            Err(position) => coverage.insert(position, Coverage { head, newest_ts: header.max_ts, chunks: 1 }),
        }

        at
    }

    /// Starts the next segment. It has room for a chunk of `chunk_bytes` even if that exceeds the size limit.
    fn rotate(&mut self, chunk_bytes: usize) -> &Arc<ChunkFile> {
        let id = self.next_id;
        self.next_id += 1;
        let capacity = self.segment_bytes_max.max(SEGMENT_HEADER_BYTES + chunk_bytes);
        let segment = ChunkFile::create(id, segment_path(&self.dir, id), capacity);
        self.coverage.push(Vec::new());
        let segments = Arc::make_mut(&mut self.segments.0);
        segments.push(Arc::new(segment));
        segments.last().expect("a segment was just pushed")
    }

    /// Writes all tails, oldest first, and stops at the first failure.
    pub(crate) fn flush(&mut self, files: &dyn FileSystem) -> io::Result<()> {
        let result = self.segments.iter().try_for_each(|segment| segment.flush(files));
        self.tail_bytes = self.segments.iter().map(|segment| segment.tail_len()).sum();
        result
    }

    /// Records that a head no longer needs any of its chunks.
    pub(crate) fn forget_head(&mut self, head: u32) {
        self.coverage.iter_mut().for_each(|coverage| coverage.retain(|c| c.head != head));
    }

    /// Removes the oldest segments as long as all their samples are before the floor of their tenant. The files stay on
    /// disk because checkpoints may still refer to them.
    pub(crate) fn remove_covered(&mut self, floor_of: impl Fn(u32) -> TimestampMs) {
        let covered = |coverage: &Vec<Coverage>| coverage.iter().all(|c| c.newest_ts < floor_of(c.head));
        let count = self.coverage.iter().take_while(|coverage| covered(coverage)).count();
        if count > 0 {
            self.coverage.drain(..count);
            Arc::make_mut(&mut self.segments.0).drain(..count);
            self.tail_bytes = self.segments.iter().map(|segment| segment.tail_len()).sum();
        }
    }
}

pub(crate) fn segment_path(dir: &Path, id: u32) -> PathBuf {
    dir.join(format!("{id:08}.chunks"))
}
