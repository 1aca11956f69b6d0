//! Compares the series that recording rules have stored.
//!
//! Two evaluators run at different times and on different samples, so the values of one hour only have to stay near
//! those that the old system has around that hour.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::{BlockSpan, LabelSet, TimestampMs};

use super::expressions::Expressions;
use super::refusal::Unanswered;
use super::report::Findings;
use super::scope::Scope;
use super::shape::Shape;
use super::side::{Matrix, Reading, Side, Sides, number, number_at, points};
use super::windows::{DAY_MS, HOUR_MS, MINUTE_MS, Windows};
use super::{replicas, series_counts};
use crate::spans::Spans;
use crate::table::time;

/// How far all values of a window may be from those of the old system, as a fraction of the largest value.
const TOLERANCE: f64 = 0.05;
/// The same for their mean. It is wider, because only one scraper may have seen a spike.
const MEAN_TOLERANCE: f64 = 0.25;
/// Sums that agree so closely come from the same samples.
const ROUNDING: f64 = 1e-9;
/// The same for the sums of two replicas.
const REPLICA_NOISE: f64 = 0.01;
/// How much earlier the old system may have seen a value.
const LAG_MS: i64 = 10 * MINUTE_MS;
/// The number of hours for which one query may read `--max-series` series. Fewer series allow more hours.
const HOURS_AT_SERIES_MAX: usize = 6;
const HOURS_PER_QUERY_MAX: i64 = 96;

/// The lowest and the highest value of a series in a window.
#[derive(Clone, Copy, Debug)]
struct Band {
    low: f64,
    high: f64,
}

/// A window in which a series has other values in Pharos.
#[derive(Debug)]
struct Deviation {
    window: BlockSpan,
    text: String,
}

pub(super) async fn compare(
    sides: &Sides,
    scope: &Scope,
    expressions: &Expressions,
    has_uneven_start: bool,
    found: &mut Findings,
) {
    let mut compared = 0;
    for (name, queries) in expressions.recorded.iter().filter(|(name, _)| !scope.ignores(name)) {
        let shapes = Vec::from_iter(queries.iter().map(|query| Shape::from_query(query)));
        let reach_ms = shapes.iter().map(|shape| shape.reach_ms).max().unwrap_or_default();
        let metric = Metric {
            sides,
            scope,
            selector: series_counts::selector(std::slice::from_ref(name)),
            selects_by_value: shapes
                .iter()
                .any(|shape| shape.selects_by_value || shape.is_arbitrary || shape.reads_alerts),
            is_sensitive: shapes.iter().any(|shape| shape.is_sensitive),
            comparable_from_ms: scope.raw.start_ms.saturating_add(if has_uneven_start { reach_ms } else { 0 }),
        };

        let outcome = Box::pin(metric.compare(name, found)).await;
        compared += usize::from(found.record(&format!("the recorded series {name}"), outcome).is_some());
        if found.gives_up() {
            break;
        }
    }
    found.coverage.push(format!("the hourly values of {compared} recorded metrics, within {}%", TOLERANCE * 100.0));
}

struct Metric<'a> {
    sides: &'a Sides,
    scope: &'a Scope,
    selector: String,
    /// Whether the two sides may record different series from equally complete input.
    selects_by_value: bool,
    is_sensitive: bool,
    /// Before this time, its rule reads history that one side no longer has.
    comparable_from_ms: TimestampMs,
}

impl Metric<'_> {
    async fn compare(&self, name: &str, found: &mut Findings) -> Result<(), Unanswered> {
        let range = self.scope.raw;
        let count = self.sides.old.instant(&format!("count({})", self.selector), range.end_ms).await?;
        let series = count.values().find_map(number).unwrap_or(1.0) as usize;
        self.sides.old.check_series(series)?;

        if let Some(text) = self.lost_series().await? {
            found.differ(
                format!("the recorded series {name}: {text}"),
                "Give its rule the same labels, including the external labels of a Thanos Ruler, and wait for an evaluation.",
            );
            return Ok(());
        }

        let hours_max = self.sides.old.series_max * HOURS_AT_SERIES_MAX / series.max(1);
        let slices = Windows::cut(range, HOUR_MS, HOURS_PER_QUERY_MAX).into_iter();
        let mut deviations = Vec::new();
        let mut has_values = false;
        for windows in slices.flat_map(|windows| windows.lengthened(range).runs(hours_max)) {
            has_values |= self.compare_windows(windows, &mut deviations).await?;
        }

        match self.describe(&deviations)? {
            Some(text) => found.differ(
                format!("the recorded series {name} {text}"),
                "Resolve the other differences first. Then run `pharos rules backfill --replace` for this time.",
            ),
            None if has_values => found.equal += 1,
            None => found.empty += 1,
        }
        Ok(())
    }

    /// Describes a series that lasts until the end in the old system, and that Pharos no longer records.
    async fn lost_series(&self) -> Result<Option<String>, Unanswered> {
        if self.selects_by_value {
            return Ok(None);
        }
        let selector = &self.selector;
        let end_ms = self.scope.raw.end_ms;
        let old = self.sides.old.instant(&format!("{selector} and {selector} offset 5m"), end_ms).await?;
        let new = self.sides.new.instant(&format!("{selector} or last_over_time({selector}[5m])"), end_ms).await?;

        Ok(old.keys().find(|labels| !new.contains_key(*labels)).map(|lost| {
            let instead = new.keys().find(|labels| !old.contains_key(*labels));
            let instead = instead.map(|labels| format!(", and only Pharos has {labels}")).unwrap_or_default();
            format!("at {}, only the old system has {lost}{instead}", time(end_ms))
        }))
    }

    /// Returns whether both sides have values in these windows.
    async fn compare_windows(&self, windows: Windows, deviations: &mut Vec<Deviation>) -> Result<bool, Unanswered> {
        let means = |length_ms: i64| format!("avg_over_time({}[{length_ms}ms])", self.selector);
        let read = async |old_query: String, new_query: String| -> Result<[Matrix; 2], Unanswered> {
            let old = self.sides.old.over(&old_query, windows, Reading::RAW).await?;
            Ok([old, self.sides.new.over(&new_query, windows, Reading::RAW).await?])
        };

        // Imported history is the same on both sides, and its sums show that with a much smaller response.
        if windows.ends.end_ms < self.scope.raw.end_ms - DAY_MS {
            let sum = |length_ms| format!("sum({} >= -Inf)", means(length_ms));
            let [old, new] = read(sum(windows.old_length_ms()), sum(windows.length_ms)).await?;
            let tolerance = if self.scope.has_replicas { REPLICA_NOISE } else { ROUNDING };
            // An infinite sum hides its other series, and a missing one may stand for series that are all NaN.
            let is_finite = |(at, labels)| number_at(&old, at, labels).is_some_and(f64::is_finite);
            let are_comparable = points(&old).eq(points(&new)) && points(&old).all(is_finite);
            if are_comparable && !old.is_empty() && differing(&old, &new, tolerance).is_empty() {
                return Ok(true);
            }
        }

        let [old, new] = read(means(windows.old_length_ms()), means(windows.length_ms)).await?;
        let suspects = differing(&old, &new, TOLERANCE);
        if !suspects.is_empty() {
            let old_bands = self.bands(&self.sides.old, windows, windows.length_ms + LAG_MS, &old).await?;
            let new_bands = self.bands(&self.sides.new, windows, windows.length_ms, &new).await?;
            for key @ (end_ms, labels) in &suspects {
                let (Some(theirs), Some(ours)) = (old_bands.get(key), new_bands.get(key)) else { continue };
                let mean = number_at(&new, *end_ms, labels).unwrap_or_default();
                if deviates(*theirs, *ours, mean) {
                    let Band { low, high } = theirs;
                    let text = format!("{labels} averages {mean} in Pharos, but is {low} to {high} in the old system");
                    deviations.push(Deviation { window: windows.ending_at(*end_ms), text });
                }
            }
            // One series of each window is enough for the report.
            deviations.dedup_by_key(|deviation| deviation.window);
        }
        Ok(points(&old).any(|(end_ms, labels)| number_at(&new, end_ms, labels).is_some()))
    }

    /// Returns the bands of the series in `means`. A band covers the values of all replicas.
    async fn bands(
        &self,
        side: &Side,
        windows: Windows,
        length_ms: i64,
        means: &Matrix,
    ) -> Result<BTreeMap<(TimestampMs, LabelSet), Band>, Unanswered> {
        let mut bands = BTreeMap::new();
        for function in ["min_over_time", "max_over_time"] {
            let query = format!("{function}({}[{length_ms}ms])", self.selector);
            let extremes = side.over(&query, windows, Reading::RAW.of_each_replica()).await?;
            for (key, values) in replicas::values_by_series(&extremes, means) {
                let band = bands.entry(key).or_insert(Band { low: f64::INFINITY, high: f64::NEG_INFINITY });
                for value in values.into_iter().filter_map(number) {
                    *band = Band { low: band.low.min(value), high: band.high.max(value) };
                }
            }
        }
        Ok(bands)
    }

    /// Fails if the deviations have a cause that no user can remove.
    fn describe(&self, deviations: &[Deviation]) -> Result<Option<String>, Unanswered> {
        let Some(first) = deviations.first() else { return Ok(None) };
        let text = |first: &Deviation| {
            let windows = deviations.iter().map(|deviation| deviation.window).filter(|window| *window >= first.window);
            format!("differs {}: {}", Spans::from_iter(windows), first.text)
        };
        let undecided = |reason: &str| Err(Unanswered::Unsupported(format!("it {}, but {reason}", text(first))));

        if self.is_sensitive || self.selects_by_value {
            return undecided("its rule depends on single samples, and each side may have its own");
        }
        match deviations.iter().find(|deviation| deviation.window.start_ms >= self.comparable_from_ms) {
            Some(first) => Ok(Some(text(first))),
            None => undecided("its rule reads history that only one side still has"),
        }
    }
}

/// Returns the points that both sides have, and whose values differ by more than a fraction of the larger one.
fn differing(old: &Matrix, new: &Matrix, tolerance: f64) -> BTreeSet<(TimestampMs, LabelSet)> {
    let differs = |(at, labels): &(TimestampMs, &LabelSet)| {
        let values = number_at(old, *at, labels).zip(number_at(new, *at, labels));
        values.is_some_and(|(old, new)| match old.is_finite() && new.is_finite() {
            true => (old - new).abs() > tolerance * old.abs().max(new.abs()),
            false => old != new && !(old.is_nan() && new.is_nan()),
        })
    };
    points(old).filter(differs).map(|(at, labels)| (at, labels.clone())).collect()
}

/// The band of a series that is NaN throughout is empty, and so infinitely far from any other.
fn deviates(old: Band, new: Band, new_mean: f64) -> bool {
    let bounds = [old.low, old.high, new.low, new.high].into_iter().filter(|bound| bound.is_finite());
    let scale = bounds.map(f64::abs).fold(0.0, f64::max);
    let distance = |low: f64, high: f64| (old.low - high).max(low - old.high);
    distance(new.low, new.high) > TOLERANCE * scale
        || (new_mean.is_finite() && distance(new_mean, new_mean) > MEAN_TOLERANCE * scale)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dip_deviates_and_a_spike_does_not() {
        let band = |low, high| Band { low, high };
        assert!(deviates(band(864_000.0, 864_000.0), band(200.0, 300.0), 250.0));
        assert!(deviates(band(100.0, 100.0), band(0.0, 100.0), 50.0));
        assert!(deviates(band(100.0, 101.0), band(110.0, 111.0), 110.5));
        assert!(!deviates(band(100.0, 101.0), band(103.0, 104.0), 103.5));
        assert!(!deviates(band(0.0, 0.0), band(0.0, 60.0), 1.0));
    }
}
