//! Rewrites series, to replace their samples or to store samples at times that a tombstone hides.
//!
//! A deletion covers only what was written before it, but a tombstone hides a whole time range. When a new sample falls
//! into one, the series is therefore rewritten without its deleted samples, and its tombstones are dropped.

use std::collections::BTreeMap;

use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::{TimeRange, TimestampMs};

use super::Head;
use super::lookup::{ChunkWalk, SampleValue};
use crate::chunk::chunk_file::{ChunkBytes, ChunkKind, ChunkPtr};
use crate::chunk::codec::{self, OpenChunk};
use crate::chunk::files::{ChunkFileList, ChunkFiles};
use crate::chunk::histogram;
use crate::index::Slot;
use crate::record::{NewValue, ReplaceCommand};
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

    /// Changes the samples that exist, but does not remove the newest.
    fn replace(&mut self, changes: &[(TimestampMs, NewValue)], newest_ms: TimestampMs) {
        for (ts, new) in changes {
            let Some((value, _)) = self.0.get_mut(ts) else { continue };
            match new {
                NewValue::Removed if *ts == newest_ms => {}
                NewValue::Removed => _ = self.0.remove(ts),
                NewValue::Float(bits) => *value = OwnedValue::Float(*bits),
                NewValue::Histogram(histogram) => *value = OwnedValue::Histogram(histogram.clone()),
            }
        }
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
        let Some(mut samples) = self.stored_samples(slot, files.list()) else { return false };
        samples.0.retain(|ts, _| !self.is_deleted(slot, *ts));
        self.rewrite(slot, &samples, files);
        true
    }

    /// Changes those samples of the command that this head has.
    pub(crate) fn replace(&mut self, command: &ReplaceCommand, files: &mut ChunkFiles) {
        for series in &command.series {
            let Some(slot) = self.index.find(series.labels.as_bytes()) else { continue };
            let newest_ms = self.series[slot.0 as usize].chunk.newest_ts();
            let changes = series.within(TimeRange::new(self.min_ts.unwrap_or(TimestampMs::MAX), newest_ms));
            if !changes.is_empty() {
                self.replace_in_series(slot, changes, newest_ms, files);
            }
        }
    }

    /// A full chunk may be corrupt on one replica. Whether the series exists, and what its newest sample is, decides
    /// the results of later commands, so neither may depend on those chunks. A tombstone therefore hides a newest sample
    /// that is removed.
    fn replace_in_series(
        &mut self,
        slot: Slot,
        changes: &[(TimestampMs, NewValue)],
        newest_ms: TimestampMs,
        files: &mut ChunkFiles,
    ) {
        let series = self.series_at(slot);
        let mut deleted = self.tombstones.remove(&series).unwrap_or_default();
        if changes.contains(&(newest_ms, NewValue::Removed)) {
            deleted.insert(TimeRange::new(newest_ms, newest_ms));
        }

        if let Some(mut samples) = self.stored_samples(slot, files.list()) {
            samples.replace(changes, newest_ms);
            self.rewrite(slot, &samples, files);
        } else if let Some(mut samples) = self.open_samples(slot) {
            // The corrupt chunk stays, so that readers get its error.
            samples.replace(changes, newest_ms);
            self.clear_open_chunk(slot);
            self.push_all(slot, &samples, files);
        }

        if !deleted.is_empty() {
            self.tombstones.insert(series, deleted);
        }
    }

    /// Makes these the only samples of a series, and drops its tombstones.
    fn rewrite(&mut self, slot: Slot, samples: &StoredSamples, files: &mut ChunkFiles) {
        self.clear_samples(slot);
        self.series[slot.0 as usize].last_chunk = ChunkPtr::NONE;
        self.push_all(slot, samples, files);
    }

    /// Starts the open chunk of a series again, which must have been cleared.
    fn push_all(&mut self, slot: Slot, StoredSamples(samples): &StoredSamples, files: &mut ChunkFiles) {
        self.series[slot.0 as usize].chunk = OpenChunk::EMPTY;
        for (ts, (value, start_ts)) in samples {
            let value = match value {
                OwnedValue::Float(bits) => SampleValue::Float(*bits),
                OwnedValue::Histogram(histogram) => SampleValue::Histogram(histogram),
            };
            self.push_newest(slot, *ts, value, *start_ts, files);
        }
    }

    fn open_samples(&self, slot: Slot) -> Option<StoredSamples> {
        let count = self.open_count(slot);
        let starts = self.start_timestamps.open.get(&slot);
        let starts = starts.map_or_else(Vec::new, |column| column.clone().into_bytes(count.into()));

        let mut samples = StoredSamples::default();
        if let Some(open) = self.histograms.get(&slot) {
            samples.add_chunk(open.stream(), count, ChunkKind::Histogram, &starts)?;
        } else {
            let mut stream = Vec::new();
            self.series[slot.0 as usize].chunk.copy_to(&self.pool, &mut stream);
            samples.add_chunk(&stream, count, ChunkKind::Float, &starts)?;
        }
        Some(samples)
    }

    /// Returns the samples that are not dropped, including deleted ones. Returns `None` if a chunk is corrupt.
    fn stored_samples(&self, slot: Slot, files: &ChunkFileList) -> Option<StoredSamples> {
        let series = &self.series[slot.0 as usize];
        let mut samples = StoredSamples::default();
        let mut walk = ChunkWalk::new(files, series.series, series.last_chunk, self.dropped_until_ms);
        let mut chunk = ChunkBytes::default();
        while let Some(header) = walk.next(&mut chunk).transpose().ok()? {
            samples.add_chunk(chunk.stream(), header.count, header.kind, chunk.start_timestamps())?;
        }
        samples.0.extend(self.open_samples(slot)?.0);

        let floats = self.out_of_order.get(&slot).into_iter().flatten();
        let floats = floats.map(|(ts, bits)| (*ts, OwnedValue::Float(*bits)));
        let histograms = self.out_of_order_histograms.get(&slot).into_iter().flatten();
        let histograms = histograms.map(|(ts, histogram)| (*ts, OwnedValue::Histogram(histogram.clone())));
        let starts = self.start_timestamps.out_of_order.get(&slot);
        let start_of = |ts| starts.and_then(|starts| starts.get(&ts).copied()).unwrap_or(0);
        samples.0.extend(floats.chain(histograms).map(|(ts, value)| (ts, (value, start_of(ts)))));
        samples.0.retain(|ts, _| *ts >= self.dropped_until_ms);
        Some(samples)
    }
}

#[cfg(test)]
mod tests;
