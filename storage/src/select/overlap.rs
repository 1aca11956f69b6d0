//! Merges a series from sources that overlap in time, where at least one has only downsampled samples left.
//!
//! Raw samples are deduplicated by timestamp. That is impossible for a downsampled sample, which represents the raw
//! samples of an interval without their timestamps. Samples of other sources in that interval are therefore taken to be
//! the same samples, and the source that has the most of them is read. If the sources differ, the reader is told.
//!
//! Invariant: no raw sample is counted twice, and no minimum or maximum is lost.

use pharos_model::sample::is_stale;
use pharos_model::{TimeRange, TimestampMs};

use super::batch::DecodedSeries;
use crate::downsample::window_end;
use crate::read::{Aggregate, SampleColumns, histograms};

/// A source whose next sample is overdue by this long has ended. It is the default lookback delta.
const OVERDUE_MS: i64 = 5 * 60_000;

/// Sums of the same samples differ by less than this fraction, whatever the order of their terms.
const SUM_TOLERANCE: f64 = 1e-12;

/// The samples of one series from one source.
#[derive(Debug, Default)]
pub(super) struct Layer {
    pub series: DecodedSeries,
    /// The resolution of the samples, or 0 if each is to be treated as a point in time.
    pub resolution_ms: i64,
    /// For imported windows, the time of the series' first sample in the file. Their samples have estimated times, so
    /// each stands for its whole window. Interleaving them with others could make a counter appear to reset.
    pub imported_from_ms: Option<TimestampMs>,
}

/// One sample of a layer and the time that it represents.
#[derive(Clone, Copy, Debug)]
struct Interval {
    layer: usize,
    /// The inclusive start. The interval ends at `ts`.
    from_ms: TimestampMs,
    ts: TimestampMs,
    /// The value of a float, or 0 for a histogram.
    value: f64,
    start_ts: TimestampMs,
    left_out: i64,
    /// The number of represented samples within the requested range.
    weight: i64,
}

/// Merges `layers`, which were read for `range`, into the series being built. On a tie, the earlier layer wins.
pub(super) fn merge_layers(layers: &[Layer], aggregate: Aggregate, range: TimeRange, batch: &mut DecodedSeries) {
    let condensed_samples = layers.iter().map(|layer| layer.series.open_omissions.condensed_samples);
    batch.open_omissions.condensed_samples += condensed_samples.sum::<u64>();

    let mut floats = SampleColumns::default();
    for group in groups(&sorted_intervals(layers, range, Column::floats)) {
        append_fullest(group, layers, aggregate, &mut floats);
        batch.open_omissions.may_undercount |= aggregate == Aggregate::Sum && sums_differ(group, layers);
    }
    for optional in [&mut floats.start_ts, &mut floats.left_out] {
        if optional.iter().all(|value| *value == 0) {
            optional.clear();
        }
    }
    batch.merge(floats.slices());

    let mut chosen_ts = vec![Vec::new(); layers.len()];
    for group in groups(&sorted_intervals(layers, range, Column::histograms)) {
        let fullest = fullest_layer(group, layers, aggregate);
        chosen_ts[fullest].extend(group.iter().filter(|it| it.layer == fullest).map(|it| it.ts));
        batch.open_omissions.may_undercount |= aggregate == Aggregate::Sum && sums_differ(group, layers);
    }
    for (layer, chosen_ts) in layers.iter().zip(chosen_ts) {
        let mut chosen = layer.series.first_open().slices().copy_histograms();
        histograms::retain(&mut chosen, |ts| chosen_ts.binary_search(&ts).is_ok());
        batch.merge(chosen.slices());
    }
}

/// The floats or the histograms of a layer. All lists but `ts` may be empty.
#[derive(Clone, Copy, Debug)]
struct Column<'a> {
    ts: &'a [TimestampMs],
    values: &'a [f64],
    start_ts: &'a [TimestampMs],
    left_out: &'a [i64],
}

impl<'a> Column<'a> {
    fn floats(samples: &'a SampleColumns) -> Self {
        Self { ts: &samples.ts, values: &samples.values, start_ts: &samples.start_ts, left_out: &samples.left_out }
    }

    fn histograms(samples: &'a SampleColumns) -> Self {
        Self { ts: &samples.histogram_ts, values: &[], start_ts: &[], left_out: &samples.histogram_left_out }
    }
}

/// Returns the intervals of one column of all layers, sorted by their starts.
fn sorted_intervals<'a>(
    layers: &'a [Layer],
    range: TimeRange,
    column_of: fn(&'a SampleColumns) -> Column<'a>,
) -> Vec<Interval> {
    let mut all = Vec::new();
    for (at, layer) in layers.iter().enumerate() {
        all.extend(intervals(at, layer, column_of(layer.series.first_open()), range));
    }

    // An imported window has the raw sample at its start. Beside our own windows, that would join all into one group.
    if layers.iter().all(|layer| layer.resolution_ms == 0 || layer.imported_from_ms.is_some()) {
        all.iter_mut().filter(|it| layers[it.layer].imported_from_ms.is_some()).for_each(|it| it.from_ms -= 1);
    }
    all.sort_by_key(|interval| interval.from_ms);
    all
}

fn intervals(at: usize, layer: &Layer, samples: Column<'_>, range: TimeRange) -> impl Iterator<Item = Interval> {
    let resolution_ms = layer.resolution_ms;
    samples.ts.iter().enumerate().map(move |(i, &ts)| {
        let value = samples.values.get(i).copied().unwrap_or(0.0);
        let left_out = samples.left_out.get(i).copied().unwrap_or(0);
        let start_ts = samples.start_ts.get(i).copied().unwrap_or(0);
        let point = Interval { layer: at, from_ms: ts, ts, value, start_ts, left_out, weight: 1 + left_out };
        if (left_out == 0 && layer.imported_from_ms.is_none()) || resolution_ms == 0 {
            return point;
        }
        let window_start_ms = window_end(ts, resolution_ms).saturating_sub(resolution_ms - 1);
        let from_ms = samples.ts[..i].last().map_or(window_start_ms, |before| window_start_ms.max(before + 1));
        // The other layers were read only within the range, so samples before it must not count for this one.
        let within_ms = ts - from_ms.max(range.start_ms) + 1;
        let weight = point.weight.saturating_mul(within_ms) / (ts - from_ms + 1);
        let from_ms = layer.imported_from_ms.map_or(from_ms, |first_ts| window_start_ms.max(first_ts));
        Interval { from_ms, weight, ..point }
    })
}

/// Divides sorted intervals into groups that overlap each other.
fn groups(mut rest: &[Interval]) -> impl Iterator<Item = &[Interval]> {
    std::iter::from_fn(move || {
        rest.first()?;
        let (group, later) = rest.split_at(count_overlapping(rest));
        rest = later;
        Some(group)
    })
}

/// Returns how many leading intervals overlap each other, directly or transitively. They must be sorted by start.
fn count_overlapping(intervals: &[Interval]) -> usize {
    let mut end_ms = intervals[0].ts;
    let overlaps = |interval: &&Interval| {
        let overlaps = interval.from_ms <= end_ms;
        end_ms = end_ms.max(interval.ts);
        overlaps
    };
    intervals.iter().take_while(overlaps).count()
}

/// Returns the layer that has the most samples in `group`.
fn fullest_layer(group: &[Interval], layers: &[Layer], aggregate: Aggregate) -> usize {
    let of = |layer: usize| group.iter().filter(move |interval| interval.layer == layer);
    let weight = |layer: &usize| of(*layer).map(|interval| interval.weight).reduce(i64::saturating_add);

    // Last values may lack counts, so a few raw samples before an outage would outweigh a whole imported window.
    let lacks_counts = matches!(aggregate, Aggregate::Last | Aggregate::Ends { .. });
    let imported = group.iter().filter(|it| lacks_counts && layers[it.layer].imported_from_ms.is_some());
    let end_ms = imported.map(|it| it.ts).max();
    let rank = |layer: &usize| (end_ms.is_some_and(|end_ms| lasts_until(of(*layer), end_ms)), weight(layer));
    (0..layers.len()).rev().max_by_key(rank).expect("a series has a layer")
}

/// Appends the floats of the fullest layer of `group`.
fn append_fullest(group: &[Interval], layers: &[Layer], aggregate: Aggregate, out: &mut SampleColumns) {
    let fullest = fullest_layer(group, layers, aggregate);
    let start = out.ts.len();
    for interval in group.iter().filter(|interval| interval.layer == fullest) {
        out.ts.push(interval.ts);
        out.values.push(interval.value);
        out.start_ts.push(interval.start_ts);
        out.left_out.push(interval.left_out);
    }

    // Duplicates do not change an extreme, so all layers contribute to it.
    let pick: fn(f64, f64) -> f64 = match aggregate {
        Aggregate::Min => f64::min,
        Aggregate::Max => f64::max,
        Aggregate::Last | Aggregate::Sum | Aggregate::Ends { .. } => return,
    };

    let values = &mut out.values[start..];
    let extreme = group.iter().map(|interval| interval.value).filter(|value| !value.is_nan()).reduce(pick);
    if let Some(extreme) = extreme.filter(|extreme| !values.contains(extreme))
        && let Some(last) = values.iter_mut().rfind(|value| !is_stale(**value))
    {
        *last = extreme;
    }
}

/// Returns whether the layers that have samples in `group` disagree on their last timestamp, their count or their sum.
fn sums_differ(group: &[Interval], layers: &[Layer]) -> bool {
    let live = |layer: usize| group.iter().filter(move |it| it.layer == layer && !is_stale(it.value));
    let count = |layer: usize| live(layer).map(|it| 1 + it.left_out).sum::<i64>();
    let sum = |layer: usize| live(layer).map(|it| it.value).sum::<f64>();
    // The times of imported windows are only estimates.
    let last_ts = |layer: usize| live(layer).map(|it| it.ts).max().filter(|_| layers[layer].imported_from_ms.is_none());
    let mut present = (0..layers.len()).filter(|layer| count(*layer) > 0);
    let Some(first) = present.next() else { return false };
    present.any(|other| {
        last_ts(first).zip(last_ts(other)).is_some_and(|(first, other)| first != other)
            || count(first) != count(other)
            || (sum(first) - sum(other)).abs() > sum(first).abs() * SUM_TOLERANCE
    })
}

fn lasts_until<'a>(mut intervals: impl DoubleEndedIterator<Item = &'a Interval>, end_ms: TimestampMs) -> bool {
    let Some(last) = intervals.next_back() else { return false };
    let spacing_ms = intervals.next_back().map_or(0, |before| last.ts - before.ts);
    end_ms - last.ts < spacing_ms + OVERDUE_MS
}
