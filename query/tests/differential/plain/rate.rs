//! `rate`, `increase` and `delta`, for plain windows and for anchored or smoothed ones.

use pharos_model::{Sample, TimestampMs};

use super::range::Window;

/// Interpolates linearly between two samples. A counter that was reset in between starts at zero.
pub(super) fn interpolate(a: Sample, b: Sample, ts: TimestampMs, is_counter: bool) -> f64 {
    let from = if is_counter && b.value < a.value { 0.0 } else { a.value };
    from + (b.value - from) * (ts - a.ts) as f64 / (b.ts - a.ts) as f64
}

/// Returns the increase over the window, extrapolated towards its edges. With `per_second`, returns it as a rate.
pub(super) fn change(window: &Window<'_>, is_counter: bool, per_second: bool) -> Option<f64> {
    if window.anchored || window.smoothed {
        return edge_to_edge(window, is_counter, per_second);
    }
    let samples = window.samples;
    let first = samples.first()?;
    let last = samples.last()?;
    if samples.len() < 2 {
        return None;
    }
    let mut increase = last.value - first.value;
    if is_counter {
        let resets = samples.windows(2).filter(|pair| pair[1].value < pair[0].value);
        resets.for_each(|pair| increase += pair[0].value);
    }
    let edges = Edges { start_ms: window.start_ms, end_ms: window.end_ms };
    let factor = edges.stretch(first.ts, last.ts, samples.len(), is_counter.then_some((first.value, increase)));
    Some(increase * if per_second { factor / window.range_secs() } else { factor })
}

/// The start and end of a window.
pub(super) struct Edges {
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
}

impl Edges {
    /// Returns the extrapolation factor from the time that the samples cover to the window. There must be at least two
    /// samples. For a counter, the first value and the increase are given.
    pub(super) fn stretch(
        &self,
        first: TimestampMs,
        last: TimestampMs,
        samples: usize,
        counter: Option<(f64, f64)>,
    ) -> f64 {
        let covered = (last - first) as f64 / 1000.0;
        let gap = covered / (samples - 1) as f64;
        // If an edge is further away than a slightly late sample explains, the series starts or ends inside the window.
        let reach = |distance: f64| if distance >= gap * 1.1 { gap / 2.0 } else { distance };
        let mut before = reach((first - self.start_ms) as f64 / 1000.0);
        let after = reach((self.end_ms - last) as f64 / 1000.0);
        if let Some((value, increase)) = counter.filter(|(value, increase)| *increase > 0.0 && *value >= 0.0) {
            // A counter is not extrapolated below zero.
            let to_zero = covered * (value / increase);
            if to_zero < before {
                before = to_zero;
            }
        }
        (covered + before + after) / covered
    }
}

/// Returns the change between the values at the two edges. Each is the value of the last sample before the edge, or is
/// interpolated across it.
fn edge_to_edge(window: &Window<'_>, is_counter: bool, per_second: bool) -> Option<f64> {
    let samples = window.samples;
    let first = samples.first()?;
    let last = samples.last()?;
    if last.ts <= window.start_ms || first.ts > window.end_ms {
        return None;
    }
    let across = |ts: TimestampMs| {
        let after = samples.iter().position(|sample| sample.ts > ts)?;
        Some(interpolate(*samples.get(after.checked_sub(1)?)?, samples[after], ts, is_counter))
    };
    let newest = |ts: TimestampMs| samples.iter().rfind(|sample| sample.ts <= ts);
    let left = match newest(window.start_ms) {
        Some(before) if before.ts == window.start_ms || !window.smoothed => before.value,
        Some(_) => across(window.start_ms)?,
        None => first.value,
    };
    let right = match newest(window.end_ms) {
        Some(before) if before.ts == window.end_ms || !window.smoothed => before.value,
        Some(before) => across(window.end_ms).unwrap_or(before.value),
        None => return None,
    };
    let mut change = right - left;
    if is_counter {
        let within = samples.iter().filter(|sample| window.start_ms < sample.ts && sample.ts < window.end_ms);
        let mut previous = left;
        let mut lost = 0.0;
        for value in within.map(|sample| sample.value).chain([right]) {
            if value < previous {
                lost += previous;
            }
            previous = value;
        }
        change += lost;
    }
    Some(if per_second { change / window.range_secs() } else { change })
}

/// Returns the change between the last two samples, per second if `is_rate`. After a reset, the change is the last
/// value itself.
pub(super) fn last_change(samples: &[Sample], is_rate: bool) -> Option<f64> {
    let [.., before, last] = samples else { return None };
    let is_reset = is_rate && last.value < before.value;
    let change = if is_reset { last.value } else { last.value - before.value };
    Some(if is_rate { change / ((last.ts - before.ts) as f64 / 1000.0) } else { change })
}
