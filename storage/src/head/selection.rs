//! Reads from a head: a set of selected series and their samples.
//!
//! While holding the partition's lock, a selection copies the mutable state (labels, open chunks and out-of-order
//! samples), which is a few hundred bytes per series. Full chunks are immutable, so it records only their locations.
//! Decoding happens later, without a lock.

mod copied;
mod copying;
mod decoding;
mod full_chunks;
mod label_order;
mod late;
mod salvage;

use std::collections::HashMap;
use std::sync::OnceLock;

use pharos_model::{LabelSet, Periods, TimeRange, TimestampMs};

use super::histograms::OutOfOrderHistograms;
use super::lookup::{ChunkWalk, first_ts};
use crate::chunk::chunk_file::{ChunkBytes, ChunkDamage, ChunkKind, ChunkPtr};
use crate::chunk::files::{ChunkFileList, RecoveredChunks};
use crate::copy_budget::CopyCharge;
use crate::read::histograms::{self, HistogramDetail, HistogramRequest};
use crate::read::{Estimate, Projection, ReadError, SampleColumns, share_within};
use crate::record::SeriesRef;
use crate::start_timestamps;

pub use copied::{HEAD_COPY_BYTES_MAX, HeadCopy};
pub(crate) use salvage::Loss;

use copied::CopiedSeries;
use decoding::{SelectedStartTimestamps, StoredChunk, decode_into, push};
use late::LateSelections;

/// Maximum number of series whose chunks are sampled to estimate the cost of a whole selection.
const ESTIMATED_FROM_MAX: usize = 32;
/// Estimated size of a buffered out-of-order histogram, in bytes.
const OUT_OF_ORDER_HISTOGRAM_BYTES: usize = 512;

/// A point-in-time view of some series of one head: their labels, open chunks and the locations of their full chunks.
/// It owns everything it needs, so later appends, drops and checkpoints do not affect its results. It is `Send + Sync`.
#[derive(Debug)]
pub struct HeadSelection {
    segments: ChunkFileList,
    range: TimeRange,
    projection: Projection,
    /// Whether histogram buckets may be omitted.
    totals_only: bool,
    complete_from_ms: TimestampMs,
    min_ts: Option<TimestampMs>,
    series: Vec<SelectedSeries>,
    /// The canonical label bytes of all series, concatenated. Open chunks and buffered out-of-order samples follow in
    /// the same form.
    labels: Vec<u8>,
    streams: Vec<u8>,
    out_of_order: Vec<(TimestampMs, u64)>,
    out_of_order_histograms: HashMap<SeriesRef, OutOfOrderHistograms>,
    start_timestamps: HashMap<SeriesRef, SelectedStartTimestamps>,
    /// Whether start timestamps were requested and the head may have any.
    has_start_timestamps: bool,
    tombstones: HashMap<SeriesRef, Periods>,
    /// The result of a full scan, computed only if a chunk is corrupt.
    found: OnceLock<RecoveredChunks>,
    late: LateSelections,
    /// Holds all samples if the selection was made from copies of heads.
    copied: CopiedSeries,
    /// Set for the input of a data file. Queries charge their selections to their own budget.
    _charge: Option<CopyCharge>,
}

#[derive(Clone, Copy, Debug)]
struct SelectedSeries {
    series: SeriesRef,
    last_chunk: ChunkPtr,
    labels_at: usize,
    stream_at: usize,
    out_of_order_at: usize,
    labels_len: u32,
    out_of_order_len: u16,
    stream_len: u16,
    open_count: u8,
    open_kind: ChunkKind,
}

impl HeadSelection {
    /// Returns the selection of an empty head.
    pub(crate) fn empty(range: TimeRange) -> Self {
        Self {
            segments: ChunkFileList::default(),
            range,
            projection: Projection::ALL,
            totals_only: false,
            complete_from_ms: TimestampMs::MIN,
            min_ts: None,
            series: Vec::new(),
            labels: Vec::new(),
            streams: Vec::new(),
            out_of_order: Vec::new(),
            out_of_order_histograms: HashMap::new(),
            start_timestamps: HashMap::new(),
            has_start_timestamps: false,
            tombstones: HashMap::new(),
            found: OnceLock::new(),
            late: LateSelections::default(),
            copied: CopiedSeries::default(),
            _charge: None,
        }
    }

    pub(crate) fn with_charge(self, charge: CopyCharge) -> Self {
        Self { _charge: Some(charge), ..self }
    }

    /// Returns this selection, changed to read all histogram buckets.
    pub(crate) fn with_buckets(self) -> Self {
        Self { totals_only: false, ..self }
    }

    pub fn len(&self) -> usize {
        self.series.len()
    }

    pub fn is_empty(&self) -> bool {
        self.series.is_empty()
    }

    /// Returns whether labels may have been left out, so that the series cannot be matched with those of other sources.
    pub(crate) fn is_projected(&self) -> bool {
        self.projection != Projection::ALL && !self.is_empty()
    }

    /// Returns whether reading the samples needs neither a chunk file nor any decoding.
    pub(crate) fn is_decoded(&self) -> bool {
        let has_no_chunks = |series: &SelectedSeries| series.last_chunk == ChunkPtr::NONE && series.open_count == 0;
        self.late.heads.is_empty() && self.copied.is_empty() && self.series.iter().all(has_no_chunks)
    }

    /// Returns the canonical label bytes of series `i`.
    pub fn label_bytes(&self, i: usize) -> &[u8] {
        let series = &self.series[i];
        &self.labels[series.labels_at..][..series.labels_len as usize]
    }

    pub fn labels(&self, i: usize) -> LabelSet {
        LabelSet::from_canonical_trusted(self.label_bytes(i))
    }

    /// Returns a time before which samples are only in data files.
    pub fn complete_from_ms(&self) -> TimestampMs {
        if self.late.heads.is_empty() { self.complete_from_ms } else { TimestampMs::MIN }
    }

    /// Returns a lower bound on all timestamps, or `None` if no series was selected.
    pub fn min_ts(&self) -> Option<TimestampMs> {
        self.min_ts.filter(|_| !self.is_empty())
    }

    /// Returns whether start timestamps were requested and the head may have any.
    pub fn has_start_timestamps(&self) -> bool {
        self.has_start_timestamps
    }

    /// Sorts the series by label set, which is the order of rows in a data file.
    pub fn sort_by_labels(&mut self) {
        let labels = self.labels.as_slice();
        label_order::sort_by_labels(&mut self.series, |series| {
            &labels[series.labels_at..][..series.labels_len as usize]
        });
    }

    /// Returns the memory usage in bytes, which counts against the query's memory limit.
    pub fn memory_bytes(&self) -> usize {
        self.series.len() * size_of::<SelectedSeries>()
            + self.labels.len()
            + self.streams.len()
            + self.out_of_order.len() * size_of::<(TimestampMs, u64)>()
            + self
                .out_of_order_histograms
                .values()
                .map(|out_of_order| out_of_order.len() * OUT_OF_ORDER_HISTOGRAM_BYTES)
                .sum::<usize>()
            + self.start_timestamps.values().map(SelectedStartTimestamps::memory_bytes).sum::<usize>()
            + self.late.memory_bytes()
            + self.copied.memory_bytes()
    }

    /// Estimates the cost of reading the whole selection from the chunks of evenly spaced series.
    pub fn estimate(&self) -> Estimate {
        if !self.copied.is_empty() {
            return self.copied.estimate();
        }
        let every = self.series.len().div_ceil(ESTIMATED_FROM_MAX).max(1);
        let mut seen = Estimate::default();
        for series in self.series.iter().step_by(every) {
            let (samples, bytes) = self.estimate_series(series);
            seen = Estimate { series: seen.series + 1, samples: seen.samples + samples, bytes: seen.bytes + bytes };
        }
        let all = self.series.len() as u64;
        let scaled = |figure: u64| figure.saturating_mul(all) / seen.series.max(1);
        let own = Estimate { series: all, samples: scaled(seen.samples), bytes: scaled(seen.bytes) };
        self.late.heads.iter().map(Self::estimate).fold(own, |sum, late| Estimate {
            samples: sum.samples + late.samples,
            bytes: sum.bytes + late.bytes,
            ..sum
        })
    }

    /// Estimates the samples and bytes of one series. Counting stops at a corrupt chunk, which the actual read reports.
    fn estimate_series(&self, series: &SelectedSeries) -> (u64, u64) {
        // Earlier samples are read from data files.
        let requested = TimeRange::new(self.range.start_ms.max(self.complete_from_ms), self.range.end_ms);
        let out_of_order_histograms = self.out_of_order_histograms.get(&series.series).map_or(0, Vec::len);
        let mut samples = u64::from(series.out_of_order_len) + out_of_order_histograms as u64;
        let mut bytes = u64::from(series.out_of_order_len) * size_of::<(TimestampMs, u64)>() as u64
            + (out_of_order_histograms * OUT_OF_ORDER_HISTOGRAM_BYTES) as u64;

        let open = &self.streams[series.stream_at..][..usize::from(series.stream_len)];
        let mut decoded = SampleColumns::default();
        let wanted = HistogramRequest { range: requested, form: HistogramDetail::Whole };
        if decode_into(open, series.open_count, series.open_kind, wanted, &mut decoded).is_ok() {
            samples += decoded.len() as u64;
            bytes += decoded.len() as u64 * u64::from(series.stream_len) / u64::from(series.open_count.max(1));
        }

        let mut found = ChunkBytes::default();
        let mut walk = ChunkWalk::new(&self.segments, series.series, series.last_chunk, requested.start_ms);
        while let Some(Ok(header)) = walk.next(&mut found) {
            let Some(first) = first_ts(found.stream()) else { break };
            let chunk = TimeRange::new(first, header.max_ts);
            samples += share_within(requested, chunk, u64::from(header.count));
            bytes += share_within(requested, chunk, found.stream().len() as u64);
        }

        (samples, bytes)
    }

    /// Replaces `out` with the samples of series `i` that are in both `range` and the selected range. Timestamps are
    /// ascending and unique, and deleted samples are omitted. A corrupt chunk causes an error, and the caller must then
    /// discard `out`.
    pub fn read(&self, i: usize, range: TimeRange, out: &mut SampleColumns) -> Result<(), ReadError> {
        if !self.copied.is_empty() {
            return self.copied.read(self.series[i].series, range, out);
        }
        self.preload_after(i);
        self.read_chunks(i, range, None, out)?;
        if self.late.heads.is_empty() { Ok(()) } else { self.late.read(self.series[i].series, range, out) }
    }

    /// Reads the samples of series `i`. If `found` is given, its chunks are read instead of following the linked list.
    fn read_chunks(
        &self,
        i: usize,
        range: TimeRange,
        found: Option<&RecoveredChunks>,
        out: &mut SampleColumns,
    ) -> Result<(), ReadError> {
        out.clear();
        let start_ms = range.start_ms.max(self.range.start_ms).max(self.complete_from_ms);
        let range = TimeRange::new(start_ms, range.end_ms.min(self.range.end_ms));
        let series = &self.series[i];
        if range.is_empty() {
            return Ok(());
        }

        let mut out_of_order =
            self.read_full_chunks(series, range, found, out).map_err(|damage| self.damaged(i, damage))?;

        let start_timestamps = self.start_timestamps.get(&series.series);
        let open = StoredChunk {
            stream: &self.streams[series.stream_at..][..usize::from(series.stream_len)],
            start_timestamps: start_timestamps.map_or(&[], |start_timestamps| &start_timestamps.open),
            count: series.open_count,
            kind: series.open_kind,
        };
        let form = self.form(series, out_of_order);
        open.decode(HistogramRequest { range, form }, out)
            .map_err(|reason| self.damaged(i, ChunkDamage { at: ChunkPtr::NONE, reason }))?;

        let floats_before = out.ts.len();
        let histograms_before = out.histogram_ts.len();
        out_of_order.floats |= self.read_out_of_order(series, range, out);
        out_of_order.histograms |= self.read_out_of_order_histograms(series, range, out);
        if let Some(start_timestamps) = start_timestamps {
            start_timestamps.read_out_of_order(floats_before, histograms_before, out);
        }
        out.complete_start_timestamps();

        if out_of_order.floats && out.ts.len() > 1 {
            sort_columns(out);
        }
        if out_of_order.histograms && out.histogram_ts.len() > 1 {
            histograms::sort(out);
        }

        // The preceding sample comes from data files, which may have lost it, so the counter reset hint must not rely
        // on it.
        if start_ms == self.complete_from_ms
            && let Some(first) = out.histograms.first_mut()
        {
            histograms::forget_before(first);
        }

        if let Some(deleted) = self.tombstones.get(&series.series) {
            remove_deleted(out, deleted);
        }
        Ok(())
    }

    /// Returns how much of each histogram to read for a series. `out_of_order` describes its full chunks.
    fn form(&self, series: &SelectedSeries, out_of_order: NeedsSort) -> HistogramDetail {
        let in_order = !out_of_order.histograms && !self.out_of_order_histograms.contains_key(&series.series);
        let complete = !self.tombstones.contains_key(&series.series);
        if self.totals_only && in_order && complete { HistogramDetail::Totals } else { HistogramDetail::Whole }
    }

    /// Appends the buffered out-of-order floats in `range`. Returns whether there were any.
    fn read_out_of_order(&self, series: &SelectedSeries, range: TimeRange, out: &mut SampleColumns) -> bool {
        let before = out.ts.len();
        for &(ts, bits) in &self.out_of_order[series.out_of_order_at..][..usize::from(series.out_of_order_len)] {
            if range.contains(ts) {
                push(out, ts, bits);
            }
        }
        out.ts.len() > before
    }

    /// Appends the buffered out-of-order histograms, like [`Self::read_out_of_order`].
    fn read_out_of_order_histograms(&self, series: &SelectedSeries, range: TimeRange, out: &mut SampleColumns) -> bool {
        let before = out.histogram_ts.len();
        let waiting = self.out_of_order_histograms.get(&series.series).map_or(&[][..], Vec::as_slice);
        // A single histogram is not compared with any other, so its buckets are not needed.
        let is_alone = waiting.len() == 1 && series.last_chunk == ChunkPtr::NONE && series.open_count == 0;
        let form = if self.totals_only && is_alone { HistogramDetail::Totals } else { HistogramDetail::Whole };
        for (ts, histogram) in waiting.iter().filter(|(ts, _)| range.contains(*ts)) {
            histograms::push(out, form, *ts, histogram);
        }
        out.histogram_ts.len() > before
    }

    fn damaged(&self, i: usize, ChunkDamage { at, reason }: ChunkDamage) -> ReadError {
        let file = match self.segments.get(at.segment()) {
            Some(segment) => segment.path().display().to_string(),
            None if at == ChunkPtr::NONE => "memory".to_owned(),
            None => format!("chunk segment {}", at.segment()),
        };
        let series = format!("{}{}", self.labels(i), if self.is_projected() { " (not all labels shown)" } else { "" });
        ReadError::DamagedChunk { series, file, offset: at.offset() as u64, reason }
    }
}

/// Whether the floats and the histograms need sorting because some were out of order.
#[derive(Clone, Copy, Default)]
struct NeedsSort {
    floats: bool,
    histograms: bool,
}

/// Sorts the floats by time. Among equal timestamps the first stored sample wins. Duplicates exist only if a chunk was
/// unreadable when an out-of-order sample arrived.
fn sort_columns(out: &mut SampleColumns) {
    let SampleColumns { ts, values, start_ts, .. } = out;
    start_timestamps::sort_by_time(ts, values, start_ts);
}

fn remove_deleted(out: &mut SampleColumns, deleted: &[TimeRange]) {
    let is_kept = |ts: TimestampMs| {
        let next = deleted.partition_point(|range| range.end_ms < ts);
        deleted.get(next).is_none_or(|range| !range.contains(ts))
    };
    retain_samples(out, is_kept);
}

fn retain_samples(out: &mut SampleColumns, is_kept: impl Fn(TimestampMs) -> bool + Copy) {
    histograms::retain(out, is_kept);
    let SampleColumns { ts, values, start_ts, .. } = out;
    if start_ts.is_empty() {
        retain(ts, values, is_kept);
    } else {
        start_timestamps::paired(values, start_ts, |pairs| retain(ts, pairs, is_kept));
    }
}

fn retain<V: Copy>(ts: &mut Vec<TimestampMs>, values: &mut Vec<V>, is_kept: impl Fn(TimestampMs) -> bool) {
    let mut kept = 0;
    for at in 0..ts.len() {
        let time = ts[at];
        if is_kept(time) {
            ts[kept] = time;
            values[kept] = values[at];
            kept += 1;
        }
    }
    ts.truncate(kept);
    values.truncate(kept);
}
