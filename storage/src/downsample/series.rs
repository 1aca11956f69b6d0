//! Downsamples one series.

use pharos_model::labels::METRIC_NAME;
use pharos_model::sample::is_stale;
use pharos_model::{CounterResetHint, FloatHistogram, LabelSet, TimestampMs};

use crate::datafile::Aggregates;
use crate::read::{SampleColumns, histograms};

/// Name suffixes of counters, including the series of classic histograms and summaries.
const COUNTER_SUFFIXES: [&str; 4] = ["_total", "_count", "_sum", "_bucket"];
/// A series without a counter suffix is treated as a counter if it decreases at most once per this many windows.
const WINDOWS_PER_RESET_MIN: usize = 12;
/// A series is a state if it has at most this many values, and keeps each for this long on average.
const STATE_VALUES_MAX: usize = 8;
const STATE_MS_MIN: i64 = 4 * 60_000;
/// A series without a sample for this long is absent. It is the default lookback delta.
const ABSENT_AFTER_MS: i64 = 5 * 60_000;

/// The kept samples of one series and their aggregates. Reused from series to series.
#[derive(Debug, Default)]
pub(crate) struct Downsampled {
    pub samples: SampleColumns,
    pub aggregates: Aggregates,
    /// Whether the samples around counter resets are kept.
    is_counter: bool,
    /// Whether the samples around all changes are kept.
    is_state: bool,
}

impl Downsampled {
    /// Wraps a series that another system has downsampled. It is a counter if it has durations.
    pub(crate) fn from_imported(samples: SampleColumns, aggregates: Aggregates) -> Self {
        Self { is_counter: !aggregates.durations_ms.is_empty(), is_state: false, samples, aggregates }
    }

    /// Downsamples the raw samples of a series into `self`.
    pub(crate) fn take(&mut self, labels: &LabelSet, samples: &SampleColumns, resolution_ms: i64) {
        self.is_counter = is_counter(labels, samples, resolution_ms);
        self.is_state = is_state(labels, samples);
        self.fill(samples, None, resolution_ms);
    }

    /// Downsamples `finer` further into `self`. The resolution of `finer` must divide `resolution_ms`.
    pub(crate) fn take_from(&mut self, finer: &Self, resolution_ms: i64) {
        self.is_counter = finer.is_counter;
        self.is_state = finer.is_state;
        self.fill(&finer.samples, Some(&finer.aggregates), resolution_ms);
    }

    fn fill(&mut self, from: &SampleColumns, parts: Option<&Aggregates>, resolution_ms: i64) {
        self.samples.clear();
        self.aggregates.clear();
        // Floats and histograms may interleave, so a series that has both keeps all its samples. A staleness marker is
        // stored as a float even if it ends a histogram, but has no value that an aggregate could miss.
        let is_mixed = !from.histogram_ts.is_empty() && from.values.iter().any(|value| !is_stale(*value));
        let resolution_ms = if is_mixed { 1 } else { resolution_ms };
        self.fill_floats(from, parts, resolution_ms);
        self.fill_histograms(from, parts, resolution_ms);
    }

    fn fill_floats(&mut self, from: &SampleColumns, parts: Option<&Aggregates>, resolution_ms: i64) {
        let SampleColumns { ts, values, start_ts, .. } = from;
        let is_break = |a: usize, b: usize| {
            let before = values[a];
            let value = values[b];
            value < before || before.is_nan() != value.is_nan() || !start_ts.is_empty() && start_ts[a] != start_ts[b]
        };
        let is_change = |a: usize, b: usize| values[a].to_bits() != values[b].to_bits();
        let is_break = |a, b| self.is_counter && is_break(a, b) || self.is_state && is_change(a, b);
        let kept = kept(ts, resolution_ms, |i| is_stale(values[i]), is_break);

        let samples = &mut self.samples;
        let aggregates = &mut self.aggregates;
        if self.is_counter && from.histogram_ts.is_empty() {
            fill_durations(from, parts, &kept, resolution_ms, aggregates);
        }

        let mut next = 0;
        for at in kept {
            samples.ts.push(ts[at]);
            samples.values.push(values[at]);
            samples.start_ts.extend(start_ts.get(at));

            let mut all = Window::default();
            for (i, value) in values.iter().enumerate().take(at + 1).skip(next) {
                match parts {
                    None => all.add(*value),
                    Some(parts) => all.add_part(parts, i),
                }
            }
            next = at + 1;
            all.finish(values[at], aggregates);
        }
    }

    fn fill_histograms(&mut self, from: &SampleColumns, parts: Option<&Aggregates>, resolution_ms: i64) {
        let SampleColumns { histogram_ts: ts, histograms: list, histogram_start_ts: start_ts, .. } = from;
        if ts.is_empty() {
            return;
        }

        let is_marker = |i: usize| is_stale(list[i].sum);
        let is_break =
            |a: usize, b: usize| is_reset(&list[a], &list[b]) || !start_ts.is_empty() && start_ts[a] != start_ts[b];
        let kept = kept(ts, resolution_ms, is_marker, is_break);

        let mut next = 0;
        for &at in &kept {
            let count = |i: usize| parts.map_or(i64::from(!is_marker(i)), |parts| parts.histogram_counts[i]);
            self.aggregates.histogram_counts.push((next..=at).map(count).sum());
            next = at + 1;
        }

        let samples = &mut self.samples;
        samples.histogram_ts.clone_from(ts);
        samples.histograms.clone_from(list);
        samples.histogram_start_ts.clone_from(start_ts);
        let kept: Vec<TimestampMs> = kept.into_iter().map(|at| ts[at]).collect();
        histograms::retain(samples, |ts| kept.binary_search(&ts).is_ok());
    }
}

/// Computes the durations and the tail of a counter, which locate the represented samples in time.
fn fill_durations(
    from: &SampleColumns,
    parts: Option<&Aggregates>,
    kept: &[usize],
    resolution_ms: i64,
    out: &mut Aggregates,
) {
    let is_live = |i: &usize| !is_stale(from.values[*i]);
    // Each window ends with a window of the finer resolution, so the finer tail is an upper bound.
    let mut tail_ms = i64::from(parts.map_or(u8::MAX, |parts| parts.tail_secs)) * 1_000;

    let mut next = 0;
    for &at in kept {
        let first = (next..at).find(is_live).unwrap_or(at);
        out.durations_ms.push(from.ts[at] - from.ts[first] + parts.map_or(0, |parts| parts.durations_ms[first]));
        if let Some(left_out_ms) = (next..at).rfind(is_live).map(|i| from.ts[i]) {
            tail_ms = tail_ms.min(window_end(left_out_ms, resolution_ms) - left_out_ms);
        }
        next = at + 1;
    }

    out.tail_secs = (tail_ms / 1_000) as u8;
}

/// Returns the positions of the samples to keep, ascending: the first sample, the last of each window, the first of a
/// window at whose start the series was absent, a staleness marker that ends a window, and both sides of each break.
fn kept(
    ts: &[TimestampMs],
    resolution_ms: i64,
    is_marker: impl Fn(usize) -> bool,
    is_break: impl Fn(usize, usize) -> bool,
) -> Vec<usize> {
    let mut kept = Vec::new();
    let mut start = 0;
    let mut before = None;
    while let Some(first) = ts.get(start) {
        let end_ms = window_end(*first, resolution_ms);
        let end = start + ts[start..].iter().take_while(|ts| **ts <= end_ms).count();

        for at in (start..end).filter(|at| !is_marker(*at)) {
            match before.replace(at) {
                None => kept.push(at),
                Some(before) if is_break(before, at) => {
                    // If `before` is in an earlier window, it was already kept as the last sample there.
                    if before >= start && kept.last() != Some(&before) {
                        kept.push(before);
                    }
                    kept.push(at);
                }
                Some(before) if end_ms.saturating_sub(ts[before]) >= resolution_ms + ABSENT_AFTER_MS => kept.push(at),
                Some(_) => {}
            }
        }

        let last = before.filter(|last| *last >= start && kept.last() != Some(last));
        kept.extend(last);
        kept.extend(Some(end - 1).filter(|last| is_marker(*last)));
        start = end;
    }
    kept
}

/// Returns the inclusive end of the window that contains `ts`.
pub fn window_end(ts: TimestampMs, resolution_ms: i64) -> TimestampMs {
    let over_ms = ts.rem_euclid(resolution_ms);
    if over_ms == 0 { ts } else { ts.saturating_add(resolution_ms - over_ms) }
}

/// Returns whether the resets of a series are worth keeping. They are not for gauges, which decrease all the time.
fn is_counter(labels: &LabelSet, samples: &SampleColumns, resolution_ms: i64) -> bool {
    let falls = || samples.values.windows(2).map(|pair| usize::from(pair[1] < pair[0])).sum::<usize>();
    let span_ms = samples.ts.last().zip(samples.ts.first()).map_or(0, |(last, first)| last - first);
    may_be_counter(labels, falls, (span_ms / resolution_ms) as usize)
}

/// Returns whether a series alternates between a few values, rarely enough that the times of all changes can be kept.
fn is_state(labels: &LabelSet, samples: &SampleColumns) -> bool {
    if has_counter_name(labels.get(METRIC_NAME).unwrap_or_default()) {
        return false;
    }

    let mut known = Vec::new();
    let mut runs = 0;
    let mut before = None;
    for bits in samples.values.iter().filter(|value| !is_stale(**value)).map(|value| value.to_bits()) {
        if before.replace(bits) == Some(bits) {
            continue;
        }
        runs += 1;
        if !known.contains(&bits) {
            known.push(bits);
        }
        if known.len() > STATE_VALUES_MAX {
            return false;
        }
    }

    let span_ms = samples.ts.last().zip(samples.ts.first()).map_or(0, |(last, first)| last - first);
    runs * STATE_MS_MIN <= span_ms && 2 * runs <= samples.values.len() as i64
}

/// Guesses the type of a series from its name, or else from how often it falls in this many windows.
pub fn may_be_counter(labels: &LabelSet, falls: impl FnOnce() -> usize, windows: usize) -> bool {
    let name = labels.get(METRIC_NAME).unwrap_or_default();
    has_counter_name(name) || falls() <= windows / WINDOWS_PER_RESET_MIN
}

pub fn has_counter_name(metric_name: &str) -> bool {
    COUNTER_SUFFIXES.iter().any(|suffix| metric_name.ends_with(suffix))
}

fn is_reset(before: &FloatHistogram, histogram: &FloatHistogram) -> bool {
    histogram.counter_reset_hint != CounterResetHint::Gauge && histogram.detect_reset(before)
}

/// An accumulator for the floats that one kept sample represents.
#[derive(Debug, Default)]
struct Window {
    count: i64,
    sum: f64,
    /// The accumulated rounding error of `sum`, for compensated summation.
    lost: f64,
    extremes: Option<(f64, f64)>,
}

impl Window {
    fn add(&mut self, value: f64) {
        if !is_stale(value) {
            self.add_some(1, value, value, value);
        }
    }

    fn add_part(&mut self, parts: &Aggregates, i: usize) {
        if parts.counts[i] > 0 {
            self.add_some(parts.counts[i], parts.sums[i], parts.mins[i], parts.maxs[i]);
        }
    }

    fn add_some(&mut self, count: i64, value: f64, min: f64, max: f64) {
        self.count += count;
        let sum = self.sum + value;
        if sum.is_finite() {
            let (large, small) = if self.sum.abs() >= value.abs() { (self.sum, value) } else { (value, self.sum) };
            self.lost += large - sum + small;
        }
        self.sum = sum;
        let (low, high) = self.extremes.unwrap_or((f64::NAN, f64::NAN));
        // NaN is the minimum or maximum only if there is no other value.
        let low = if min < low || low.is_nan() { min } else { low };
        let high = if max > high || high.is_nan() { max } else { high };
        self.extremes = Some((low, high));
    }

    /// Appends the aggregates to `out`. `own` is the value of the kept sample. A staleness marker represents no
    /// samples.
    fn finish(self, own: f64, out: &mut Aggregates) {
        let (min, max) = self.extremes.unwrap_or((own, own));
        out.counts.push(self.count);
        out.sums.push(if self.count == 0 {
            own
        } else if self.sum.is_finite() {
            self.sum + self.lost
        } else {
            self.sum
        });
        out.mins.push(min);
        out.maxs.push(max);
    }
}
