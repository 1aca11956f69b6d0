//! Shows the results of replayed rules to the queries of other rules.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use pharos_model::sample::{is_stale, stale_nan};
use pharos_model::vector::Point;
use pharos_model::{CounterResetHint, LabelSet, Sample, TimestampMs};
use pharos_query::source::{RemoteMemory, RemoteSelector, SeriesOverlay};
use pharos_query::{HistogramSample, QueryError, Series};
use pharos_rules::replay::{MARKER_SHIFT_MS, Overlay};

/// Maximum number of series that [`HiddenSeries`] checks. It remembers one more, which shows that there were others.
const HIDDEN_SERIES_MAX: usize = 10_000;

#[derive(Debug)]
pub(super) struct RuleOverlay {
    pub outputs: Overlay,
    /// `None` in a backfill, which leaves stored series visible.
    pub hidden: Option<Arc<HiddenSeries>>,
}

impl SeriesOverlay for RuleOverlay {
    fn select(&self, selector: &RemoteSelector, memory: &RemoteMemory) -> Result<Vec<Series>, QueryError> {
        let parts = self.outputs.select(&selector.matchers, selector.range);
        memory.try_grow(parts.iter().map(|(_, samples)| size_of::<Series>() + size_of_val(*samples)).sum())?;
        if let Some(hidden) = &self.hidden {
            parts.iter().for_each(|(labels, _)| hidden.note(labels, Origin::Rule));
        }
        Ok(parts.into_iter().map(|(labels, samples)| as_stored(labels, samples)).collect())
    }

    fn may_affect(&self, selector: &RemoteSelector) -> bool {
        self.outputs.may_match(&selector.matchers)
    }

    fn adjust(&self, stored: &mut Series) {
        let Some(range) = self.outputs.range_of(&stored.labels) else { return };
        let Some(hidden) = &self.hidden else {
            restore_displaced(stored);
            if self.outputs.is_replacing() {
                end_surplus(stored, &self.outputs);
            }
            stored.samples.retain(|sample| !self.outputs.replaces(&stored.labels, sample.ts));
            stored.histograms.retain(|sample| !self.outputs.replaces(&stored.labels, sample.ts));
            // A rule that reads itself must not see what an earlier run has stored for the current slot.
            return keep_until(stored, range.end_ms);
        };
        let before = stored.samples.len() + stored.histograms.len();
        keep_until(stored, range.start_ms - 1);
        if stored.samples.len() + stored.histograms.len() < before {
            hidden.note(&stored.labels, Origin::Storage);
        }
    }
}

/// The stored series that a backtest has hidden, and whether a rule has computed each of them.
#[derive(Debug, Default)]
pub(super) struct HiddenSeries(Mutex<HashMap<LabelSet, Origin>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    Storage,
    Rule,
}

impl HiddenSeries {
    fn note(&self, labels: &LabelSet, origin: Origin) {
        let mut all = self.0.lock();
        if let Some(known) = all.get_mut(labels) {
            *known = origin.max(*known);
        } else if all.len() <= HIDDEN_SERIES_MAX {
            all.insert(labels.clone(), origin);
        }
    }

    pub(super) fn warning(&self) -> Option<String> {
        let all = self.0.lock();
        let example = all.iter().filter(|(_, origin)| **origin == Origin::Storage).map(|(labels, _)| labels).min();
        let Some(example) = example else {
            return (all.len() > HIDDEN_SERIES_MAX).then(|| format!(
                "rules read more than {HIDDEN_SERIES_MAX} series of replayed rules, and only that many were checked: \
                 stored series with the same names may have been ignored"
            ));
        };
        Some(format!(
            "stored series such as {example} were ignored, because they have the name of a replayed rule that does \
             not produce them: the result is incomplete unless an earlier version of that rule wrote them"
        ))
    }
}

fn keep_until(stored: &mut Series, end_ms: TimestampMs) {
    stored.samples.retain(|sample| sample.ts <= end_ms);
    stored.histograms.retain(|sample| sample.ts <= end_ms);
}

/// Moves the samples that an earlier backfill stored behind staleness markers back to their slots, so that a rule does
/// not see them in addition to the same samples in the overlay.
fn restore_displaced(stored: &mut Series) {
    let markers: Vec<TimestampMs> =
        stored.samples.iter().filter(|sample| is_stale(sample.value)).map(|sample| sample.ts).collect();
    let floats = stored.samples.iter_mut().map(|sample| &mut sample.ts);
    let mut restored = Vec::new();
    for ts in floats.chain(stored.histograms.iter_mut().map(|sample| &mut sample.ts)) {
        if markers.binary_search(&(*ts - MARKER_SHIFT_MS)).is_ok() {
            *ts -= MARKER_SHIFT_MS;
            restored.push(*ts);
        }
    }
    stored.samples.retain(|sample| !(is_stale(sample.value) && restored.contains(&sample.ts)));
}

/// Puts staleness markers in place of the stored samples that a replacement removes.
fn end_surplus(stored: &mut Series, outputs: &Overlay) {
    let floats = stored.samples.iter().map(|sample| sample.ts);
    let mut times: Vec<TimestampMs> = floats.chain(stored.histograms.iter().map(|sample| sample.ts)).collect();
    times.sort_unstable();
    let surplus: Vec<TimestampMs> =
        times.iter().copied().filter(|ts| outputs.removes(&stored.labels, *ts, &times)).collect();

    stored.samples.retain(|sample| surplus.binary_search(&sample.ts).is_err());
    stored.histograms.retain(|sample| surplus.binary_search(&sample.ts).is_err());
    stored.samples.extend(surplus.into_iter().map(|ts| Sample { ts, value: stale_nan() }));
    stored.samples.sort_by_key(|sample| sample.ts);
}

fn as_stored(labels: &LabelSet, samples: &[(TimestampMs, Point)]) -> Series {
    let mut series = Series { labels: labels.clone(), ..Series::default() };
    for (ts, point) in samples.iter().cloned() {
        match point {
            Point::Float(value) => series.samples.push(Sample { ts, value }),
            Point::Histogram(mut histogram) => {
                // The hint was about the previous sample of the rule's input, not about the rule's previous result.
                if histogram.counter_reset_hint == CounterResetHint::NotCounterReset {
                    Arc::make_mut(&mut histogram).counter_reset_hint = CounterResetHint::Unknown;
                }
                series.histograms.push(HistogramSample { ts, histogram });
            }
        }
    }
    series
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_check_is_reported() {
        let hidden = HiddenSeries::default();
        let note = |id: usize| hidden.note(&LabelSet::from_pairs([("id", id.to_string().as_str())]), Origin::Rule);
        (0..HIDDEN_SERIES_MAX).for_each(note);
        assert_eq!(hidden.warning(), None);
        note(HIDDEN_SERIES_MAX);
        assert!(hidden.warning().unwrap().contains("only that many were checked"));
    }
}
