//! Writes a block, one series at a time in label order.
//!
//! Samples are written as they arrive. Memory holds only what the index needs for all series: each symbol once, and
//! four bytes per label.
//!
//! Invariant: a directory with a block's final name is complete and durable.

mod file;
mod index;
mod segments;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use pharos_model::{LabelSet, TimestampMs};
use serde_json::json;

use crate::chunk::{self, SeriesSamples};
use crate::{ChunkMeta, Stats};
use index::IndexWriter;
use segments::SegmentWriter;

/// The name suffix of an incomplete block. Prometheus deletes directories with this suffix at startup.
const UNFINISHED: &str = "tmp-for-creation";

/// An error in writing a block.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    #[error("cannot write {}", file.display())]
    Io {
        file: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("{} would be larger than Prometheus can read: write fewer series into a block", file.display())]
    TooLarge { file: PathBuf },
}

impl WriteError {
    pub(crate) fn of(file: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Io { file: file.to_owned(), source }
    }
}

/// A writer for one block.
#[derive(Debug)]
pub struct BlockWriter {
    folder: PathBuf,
    unfinished: PathBuf,
    ulid: String,
    index: IndexWriter,
    segments: SegmentWriter,
    written: WrittenBlock,
    /// The chunks of the most recent series.
    chunks: Vec<ChunkMeta>,
}

/// The statistics and the time range of a written block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WrittenBlock {
    pub stats: Stats,
    /// The timestamps of the first and the last sample. If there are no samples, `min_ts` is greater than `max_ts`.
    pub min_ts: TimestampMs,
    pub max_ts: TimestampMs,
}

impl BlockWriter {
    /// Starts the block `ulid` in a directory. `texts` must contain the names and values of all labels that its series
    /// will have. Extra strings are harmless.
    pub fn create(folder: &Path, ulid: String, texts: BTreeSet<String>) -> Result<Self, WriteError> {
        let unfinished = folder.join(format!("{ulid}.{UNFINISHED}"));
        // Remove the leftovers of an interrupted attempt.
        match fs::remove_dir_all(&unfinished) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(WriteError::of(&unfinished)(error)),
            _ => {}
        }
        let chunks = unfinished.join("chunks");
        fs::create_dir_all(&chunks).map_err(WriteError::of(&chunks))?;
        Ok(Self {
            folder: folder.join(&ulid),
            index: IndexWriter::create(&unfinished.join("index"), texts)?,
            segments: SegmentWriter::new(chunks),
            unfinished,
            ulid,
            written: WrittenBlock { stats: Stats::default(), min_ts: TimestampMs::MAX, max_ts: TimestampMs::MIN },
            chunks: Vec::new(),
        })
    }

    /// Writes the next series. A series without samples is skipped.
    pub fn append(&mut self, labels: &LabelSet, samples: SeriesSamples<'_>) -> Result<(), WriteError> {
        self.chunks.clear();
        for chunk in chunk::encode(samples) {
            let reference = self.segments.append(&chunk)?;
            self.chunks.push(ChunkMeta { min_ts: chunk.min_ts, max_ts: chunk.max_ts, reference });
        }
        let (Some(first), Some(last)) = (self.chunks.first(), self.chunks.last()) else { return Ok(()) };
        let WrittenBlock { stats, min_ts, max_ts } = &mut self.written;
        (*min_ts, *max_ts) = (first.min_ts.min(*min_ts), last.max_ts.max(*max_ts));
        stats.num_series += 1;
        stats.num_chunks += self.chunks.len() as u64;
        stats.num_samples += (samples.ts.len() + samples.histogram_ts.len()) as u64;
        self.index.append(labels, &self.chunks)
    }

    /// Completes the block and renames it to its final name. No block is created if there are no samples.
    pub fn finish(self) -> Result<WrittenBlock, WriteError> {
        let Self { folder, unfinished, ulid, index, segments, written, .. } = self;
        if written.stats.num_series == 0 {
            fs::remove_dir_all(&unfinished).map_err(WriteError::of(&unfinished))?;
            return Ok(written);
        }
        segments.finish()?;
        index.finish()?;
        let meta = unfinished.join("meta.json");
        fs::write(&meta, meta_json(&ulid, &written)).map_err(WriteError::of(&meta))?;
        for path in [&meta, &unfinished.join("chunks"), &unfinished] {
            sync(path)?;
        }
        fs::rename(&unfinished, &folder).map_err(WriteError::of(&folder))?;
        sync(folder.parent().unwrap_or(&folder))?;
        Ok(written)
    }
}

fn meta_json(ulid: &str, WrittenBlock { stats, min_ts, max_ts }: &WrittenBlock) -> String {
    let meta = json!({
        "ulid": ulid,
        "minTime": min_ts,
        "maxTime": max_ts.saturating_add(1),
        "stats": {"numSamples": stats.num_samples, "numSeries": stats.num_series, "numChunks": stats.num_chunks},
        "compaction": {"level": 1, "sources": [ulid]},
        "version": 1,
    });
    format!("{meta:#}\n")
}

fn sync(path: &Path) -> Result<(), WriteError> {
    File::open(path).and_then(|file| file.sync_all()).map_err(WriteError::of(path))
}

#[cfg(test)]
mod tests;
