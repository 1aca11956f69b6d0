//! Writes a block: series one after another, in the order of their labels.
//!
//! Memory is what the index needs of all series: their texts once, and four bytes for each label. Samples are written as they come.
//! Invariant: a folder with the name of a block has all of it, on disk.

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

/// Behind the name of a block that is not complete. Prometheus deletes folders that end so when it starts.
const UNFINISHED: &str = "tmp-for-creation";

/// A block was not written.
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
    fn of(file: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Io { file: file.to_owned(), source }
    }
}

/// A block in the making.
#[derive(Debug)]
pub struct BlockWriter {
    folder: PathBuf,
    unfinished: PathBuf,
    ulid: String,
    index: IndexWriter,
    segments: SegmentWriter,
    written: WrittenBlock,
    /// Of the last series.
    chunks: Vec<ChunkMeta>,
}

/// What a block has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WrittenBlock {
    pub stats: Stats,
    /// First and last sample; the first is after the last where there are none.
    pub min_ts: TimestampMs,
    pub max_ts: TimestampMs,
}

impl BlockWriter {
    /// Begins the block `ulid` in a folder. `texts` are the names and values of all labels that series will have; further ones do no harm.
    pub fn create(folder: &Path, ulid: String, texts: BTreeSet<String>) -> Result<Self, WriteError> {
        let unfinished = folder.join(format!("{ulid}.{UNFINISHED}"));
        // Of an attempt that was cut off.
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

    /// Writes the next series. One without samples is left out.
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

    /// Puts the block in its place. Without samples there is none.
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
