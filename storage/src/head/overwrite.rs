//! Rewrites series, to replace their samples or to store samples at times that a tombstone hides.
//!
//! A deletion covers only what was written before it, but a tombstone hides a whole time range. When a new sample falls
//! into one, the series is therefore rewritten without its deleted samples, and its tombstones are dropped.

use std::collections::BTreeMap;

use pharos_model::TimestampMs;
use pharos_model::histogram::packed::PackedHistogram;

use super::lookup::{ChunkWalk, SampleValue};
use super::{Head, Shared};
use crate::chunk::chunk_file::{ChunkBytes, ChunkKind, ChunkPtr};
use crate::chunk::codec::{self, OpenChunk};
use crate::chunk::files::{ChunkFileList, ChunkFiles};
use crate::chunk::histogram;
use crate::index::Slot;
use crate::record::{NewValue, ReplaceCommand, ReplacedSeries};
use crate::start_timestamps;

#[derive(Debug)]
enum OwnedValue {
    Float(u64),
    Histogram(PackedHistogram),
}

/// The values and start timestamps of a series, by timestamp.
#[derive(Debug, Default)]
struct StoredSamples(BTreeMap<TimestampMs, (OwnedValue, TimestampMs)>);

impl StoredSamples {
    /// Adds the samples of a chunk. Returns `None` if it is corrupt.
    fn add_chunk(&mut self, stream: &[u8], count: u8, kind: ChunkKind, encoded_starts: &[u8]) -> Option<()> {
        let starts = match encoded_starts {
            [] => Vec::new(),
            encoded => start_timestamps::decode(encoded, count.into()).ok()?,
        };
        let mut starts = starts.into_iter();
        let mut add = |ts, value| drop(self.0.insert(ts, (value, starts.next().unwrap_or(0))));
        let decoded = match kind {
            ChunkKind::Float => codec::decode(stream, count, |ts, bits| add(ts, OwnedValue::Float(bits))),
            ChunkKind::Histogram => {
                histogram::decode(stream, count, |ts, value, _| add(ts, OwnedValue::Histogram(value.clone())))
            }
        };
        decoded.ok()
    }

    /// Changes the samples that exist, and returns whether there were any.
    fn replace(&mut self, changes: &[(TimestampMs, NewValue)]) -> bool {
        let mut has_changed = false;
        for (ts, new) in changes {
            let Some((_, start_ts)) = self.0.remove(ts) else { continue };
            has_changed = true;
            let value = match new {
                NewValue::Removed => continue,
                NewValue::Float(bits) => OwnedValue::Float(*bits),
                NewValue::Histogram(histogram) => OwnedValue::Histogram(histogram.clone()),
            };
            self.0.insert(*ts, (value, start_ts));
        }
        has_changed
    }
}

impl Head {
    /// Returns whether a tombstone of the series covers `ts`.
    #[inline]
    pub(super) fn is_deleted(&self, slot: Slot, ts: TimestampMs) -> bool {
        !self.tombstones.is_empty()
            && self.tombstones.get(&self.series_at(slot)).is_some_and(|ranges| ranges.contains(ts))
    }

    /// Rewrites a series without its deleted samples. The series may be left empty, so the caller must then append to
    /// it. Returns false, and changes nothing, if one of its chunks is corrupt.
    pub(super) fn purge_deleted(&mut self, slot: Slot, files: &mut ChunkFiles) -> bool {
        let Some(samples) = self.visible_samples(slot, files.list()) else { return false };
        self.rewrite(slot, &samples, files);
        true
    }

    /// Changes those samples of the command that this head has, and removes the series that lose all their samples. A
    /// series with a corrupt chunk stays as it is, and its readers get the error.
    pub(crate) fn replace(&mut self, command: &ReplaceCommand, shared: &mut Shared<'_>) {
        let mut emptied = Vec::new();
        for ReplacedSeries { labels, samples: changes } in &command.series {
            let Some(slot) = self.index.find(labels.as_bytes()) else { continue };
            let Some(mut samples) = self.visible_samples(slot, shared.files.list()) else { continue };
            if !samples.replace(changes) {
                continue;
            }

            if samples.0.is_empty() {
                emptied.push(slot);
            } else {
                self.rewrite(slot, &samples, shared.files);
            }
        }
        self.remove_all(&emptied, shared);
    }

    /// Returns the samples that are neither deleted nor dropped, or `None` if a chunk is corrupt.
    fn visible_samples(&self, slot: Slot, files: &ChunkFileList) -> Option<StoredSamples> {
        let mut samples = self.stored_samples(slot, files)?;
        samples.0.retain(|ts, _| *ts >= self.dropped_until_ms && !self.is_deleted(slot, *ts));
        Some(samples)
    }

    fn rewrite(&mut self, slot: Slot, StoredSamples(samples): &StoredSamples, files: &mut ChunkFiles) {
        self.clear_samples(slot);
        let series = &mut self.series[slot.0 as usize];
        (series.chunk, series.last_chunk) = (OpenChunk::EMPTY, ChunkPtr::NONE);
        for (ts, (value, start_ts)) in samples {
            let value = match value {
                OwnedValue::Float(bits) => SampleValue::Float(*bits),
                OwnedValue::Histogram(histogram) => SampleValue::Histogram(histogram),
            };
            self.push_newest(slot, *ts, value, *start_ts, files);
        }
    }

    fn stored_samples(&self, slot: Slot, files: &ChunkFileList) -> Option<StoredSamples> {
        let series = &self.series[slot.0 as usize];
        let mut samples = StoredSamples::default();
        let mut walk = ChunkWalk::new(files, series.series, series.last_chunk, self.dropped_until_ms);
        let mut chunk = ChunkBytes::default();
        while let Some(header) = walk.next(&mut chunk).transpose().ok()? {
            samples.add_chunk(chunk.stream(), header.count, header.kind, chunk.start_timestamps())?;
        }

        let count = self.open_count(slot);
        let starts = self.start_timestamps.open.get(&slot);
        let starts = starts.map_or_else(Vec::new, |column| column.clone().into_bytes(count.into()));
        if let Some(open) = self.histograms.get(&slot) {
            samples.add_chunk(open.stream(), count, ChunkKind::Histogram, &starts)?;
        } else {
            let mut stream = Vec::new();
            series.chunk.copy_to(&self.pool, &mut stream);
            samples.add_chunk(&stream, count, ChunkKind::Float, &starts)?;
        }

        let floats = self.out_of_order.get(&slot).into_iter().flatten();
        let floats = floats.map(|(ts, bits)| (*ts, OwnedValue::Float(*bits)));
        let histograms = self.out_of_order_histograms.get(&slot).into_iter().flatten();
        let histograms = histograms.map(|(ts, histogram)| (*ts, OwnedValue::Histogram(histogram.clone())));
        let starts = self.start_timestamps.out_of_order.get(&slot);
        let start_of = |ts| starts.and_then(|starts| starts.get(&ts).copied()).unwrap_or(0);
        samples.0.extend(floats.chain(histograms).map(|(ts, value)| (ts, (value, start_of(ts)))));
        Some(samples)
    }
}

#[cfg(test)]
mod tests;
