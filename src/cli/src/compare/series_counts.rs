//! Compares the number of series of every metric, by job and window.
//!
//! Where both sides hold the same samples, the numbers must be equal. Two scrapers, or two replicas, may disagree about
//! a brief series, so there a difference counts only if lasting series confirm it.

mod slice;
mod tally;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use pharos_model::{BlockSpan, LabelSet, TimestampMs};

use super::expressions::Expressions;
use super::refusal::Unanswered;
use super::report::{Findings, some_of};
use super::scope::Scope;
use super::shape::ALERT_METRICS;
use super::side::{Matrix, Reading, Sides, number, number_at, points};
use super::windows::{HOUR_MS, MINUTE_MS, Windows};
use crate::eprint_line;
use crate::spans::Spans;
use crate::table::time;
use slice::Slice;
pub(super) use slice::selector;
use tally::{Count, Fault, Tally};

/// The length of a window where the old system has raw samples. Elsewhere it is an hour.
const WINDOW_MS: i64 = 15 * MINUTE_MS;
/// The number of windows for which the metrics are listed together.
const WINDOWS_PER_LISTING: i64 = 96;
/// The number of metrics of unknown size that one query measures.
const MEASURED_MAX: usize = 20;
/// A lasting series has this share of its job's scrapes. It exceeds a half, so that a renamed series counts only once.
const LASTING_SHARE: f64 = 0.6;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);

struct Comparison<'a> {
    sides: &'a Sides,
    scope: &'a Scope,
    expressions: &'a Expressions,
    /// The most series that each metric has had in one window of the old system.
    sizes: BTreeMap<String, usize>,
    /// The metrics that exceed a limit even in one window, and are not requested again.
    oversized: BTreeSet<String>,
    ignored: BTreeSet<String>,
    tally: Tally,
}

/// Before `raw_start_ms`, the old system has only downsampled blocks.
pub(super) async fn compare(
    sides: &Sides,
    scope: &Scope,
    expressions: &Expressions,
    raw_start_ms: TimestampMs,
    found: &mut Findings,
) -> Result<(), Unanswered> {
    let mut comparison = Comparison {
        sides,
        scope,
        expressions,
        sizes: BTreeMap::new(),
        oversized: BTreeSet::new(),
        ignored: BTreeSet::new(),
        tally: Tally::default(),
    };
    let outcome = comparison.run(raw_start_ms, found).await;

    if !comparison.ignored.is_empty() {
        found.not_checked.push(format!("--ignore-metrics names {}", some_of(&comparison.ignored)));
    }
    comparison.tally.report(found);
    outcome
}

impl Comparison<'_> {
    async fn run(&mut self, raw_start_ms: TimestampMs, found: &mut Findings) -> Result<(), Unanswered> {
        let range = self.scope.range;
        let downsampled = Windows::cut(BlockSpan::new(range.start_ms, raw_start_ms), HOUR_MS, WINDOWS_PER_LISTING);
        let raw = Windows::cut(BlockSpan::new(raw_start_ms, range.end_ms), WINDOW_MS, WINDOWS_PER_LISTING);

        let mut shown_at = Instant::now();
        for windows in downsampled.into_iter().chain(raw).map(|windows| windows.lengthened(range)) {
            let subject = format!("the series {}", Spans::from(windows.span()));
            let mut pending = match self.plan(windows).await {
                Err(error @ Unanswered::Unsupported(_)) => return Err(error),
                slices => found.record(&subject, slices).unwrap_or_default(),
            };
            pending.reverse();

            while !found.has_failed_often()
                && let Some(slice) = pending.pop()
            {
                if slice.names.iter().all(|name| self.oversized.contains(name)) {
                    continue;
                }
                match Box::pin(self.compare(&slice)).await {
                    Err(error @ Unanswered::Unsupported(_)) => return Err(error),
                    Err(error @ (Unanswered::TooLarge(_) | Unanswered::Rejected(_))) => {
                        pending.extend(self.shrink(&slice, error, found).into_iter().rev());
                    }
                    outcome => drop(found.record(&subject, outcome)),
                }
                if shown_at.elapsed() >= PROGRESS_INTERVAL {
                    eprint_line(format_args!("The count of series has reached {}.", time(windows.span().start_ms)));
                    shown_at = Instant::now();
                }
            }
            if found.gives_up() {
                break;
            }
        }
        Ok(())
    }

    /// Returns the halves of a slice that exceeds a limit. If it has none, its metric is given up.
    fn shrink(&mut self, slice: &Slice, error: Unanswered, found: &mut Findings) -> Vec<Slice> {
        let halves = slice.halves();
        if halves.is_empty() {
            let since = time(slice.windows.span().start_ms);
            found.record::<()>(&format!("the series of {} since {since}", some_of(&slice.names)), Err(error));
            self.oversized.extend(slice.names.iter().cloned());
        }
        halves
    }

    /// Lists the metrics of these windows, and packs them into slices by their sizes.
    async fn plan(&mut self, windows: Windows) -> Result<Vec<Slice>, Unanswered> {
        let old = &self.sides.old;
        let listed = old.metric_names(windows.span()).await?;
        if listed.is_empty() {
            let up = count_query(&["up".to_owned()], windows.old_length_ms());
            if points(&old.over(&up, windows, reading(windows)).await?).next().is_some() {
                return Err(Unanswered::Failed("the old system lists no metrics, although it has samples".to_owned()));
            }
        }

        let (ignored, mut names): (Vec<_>, Vec<_>) = listed.into_iter().partition(|name| self.scope.ignores(name));
        self.ignored.extend(ignored);
        names.retain(|name| !self.oversized.contains(name));

        // Google's service selects metrics only by their exact names.
        let names_max = if old.is_strict { 1 } else { slice::NAMES_MAX };
        let unmeasured = Vec::from_iter(names.iter().filter(|name| !self.sizes.contains_key(*name)).cloned());
        let last = Windows::single(windows.ending_at(windows.ends.end_ms));
        for names in unmeasured.chunks(MEASURED_MAX.min(names_max)) {
            match old.over(&count_query(names, last.length_ms), last, reading(last)).await {
                Err(Unanswered::TooLarge(_)) => {
                    self.sizes.extend(names.iter().map(|name| (name.clone(), old.series_max)));
                }
                counts => self.learn_sizes(&counts?),
            }
        }

        let sized = names.into_iter().map(|name| {
            let size = self.sizes.get(&name).copied().unwrap_or(1);
            (name, size)
        });
        Ok(Slice::pack(sized, windows, names_max, old.series_max))
    }

    fn learn_sizes(&mut self, counts: &Matrix) {
        for vector in counts.values() {
            let mut sums = BTreeMap::<&str, f64>::new();
            for (labels, count) in vector {
                *sums.entry(metric_of(labels)).or_default() += number(count).unwrap_or_default();
            }
            for (name, sum) in sums {
                let size = self.sizes.entry(name.to_owned()).or_default();
                *size = (sum as usize).max(*size);
            }
        }
    }

    async fn compare(&mut self, Slice { names, windows }: &Slice) -> Result<(), Unanswered> {
        let windows = *windows;
        let old = self.sides.old.over(&count_query(names, windows.old_length_ms()), windows, reading(windows)).await?;
        let new = self.sides.new.over(&count_query(names, windows.length_ms), windows, Reading::RAW).await?;
        self.learn_sizes(&old);

        let counts = Vec::from_iter(points(&old).map(|(end_ms, series)| Count {
            series: series.clone(),
            window: windows.ending_at(end_ms),
            old: number_at(&old, end_ms, series).unwrap_or_default(),
            new: number_at(&new, end_ms, series).unwrap_or_default(),
        }));
        let confirmed = self.confirm(&counts, windows).await?;

        // The tally changes only after the last request, because a slice that fails is repeated in halves.
        for (count, is_confirmed) in counts.iter().zip(confirmed) {
            self.tally.add(count, is_confirmed);
        }
        Ok(())
    }

    /// Returns for each count whether it has a fault that two scrapers or two evaluators cannot explain.
    async fn confirm(&self, counts: &[Count], windows: Windows) -> Result<Vec<bool>, Unanswered> {
        if counts.iter().all(|count| count.fault().is_none()) {
            return Ok(vec![false; counts.len()]);
        }
        let inexact = self.windows_with_own_samples(windows).await?;

        let mut lasting = BTreeMap::<(&str, Fault), Matrix>::new();
        let mut confirmed = Vec::new();
        for count in counts {
            let name = metric_of(&count.series);
            let end_ms = count.window.end_ms;
            let is_exact = !inexact.contains(&end_ms) && !self.expressions.recorded.contains_key(name);
            confirmed.push(match count.fault() {
                None => false,
                Some(_) if ALERT_METRICS.contains(&name) => false,
                Some(fault) if is_exact || self.tally.has(fault, &count.series) => true,
                Some(fault) => {
                    let key = (name, fault);
                    let numbers = match lasting.remove(&key) {
                        Some(numbers) => numbers,
                        None => self.lasting_series(name, fault, windows).await?,
                    };
                    let job = count.series.filter(|label| label == "job");
                    let number = number_at(&numbers, end_ms, &job).unwrap_or_default();
                    lasting.insert(key, numbers);
                    count.is_confirmed_by(number)
                }
            });
        }
        Ok(confirmed)
    }

    /// Returns the ends of the windows in which the two sides may hold different samples of the same target.
    async fn windows_with_own_samples(&self, windows: Windows) -> Result<BTreeSet<TimestampMs>, Unanswered> {
        if self.scope.has_replicas {
            return Ok(windows.end_times().collect());
        }
        let query =
            format!("max by (job) (timestamp(up)) or max by (job) (timestamp(up offset {}ms))", windows.length_ms);
        let old = self.sides.old.over(&query, windows, Reading::RAW).await?;
        let new = self.sides.new.over(&query, windows, Reading::RAW).await?;
        let differs = |(end_ms, job): &(TimestampMs, &LabelSet)| {
            number_at(&new, *end_ms, job).is_some_and(|ours| Some(ours) != number_at(&old, *end_ms, job))
        };
        Ok(points(&old).filter(differs).map(|(end_ms, _)| end_ms).collect())
    }

    /// Counts by job the series that no scraper can overlook, on the side that has more.
    async fn lasting_series(&self, name: &str, fault: Fault, windows: Windows) -> Result<Matrix, Unanswered> {
        let side = if fault == Fault::Missing { &self.sides.old } else { &self.sides.new };
        let selector = selector(&[name.to_owned()]);
        let range = format!("[{}ms]", windows.length_ms);
        let lasting = if windows.length_ms == HOUR_MS {
            // Downsampled blocks do not show the number of samples, so the series must also be in both adjacent hours.
            let present = |offset: &str| format!("last_over_time({selector}{range}{offset})");
            ["", " offset 1h", " offset -1h"].map(present).join(" and ")
        } else {
            let samples = format!("count_over_time({selector}{range})");
            let scrapes = format!("max by (job) (count_over_time(up{range}))");
            format!("{samples} >= 3 unless {samples} < on (job) group_left () {scrapes} * {LASTING_SHARE}")
        };
        let reading = if windows.length_ms == HOUR_MS { Reading::HOURLY } else { Reading::RAW };
        side.over(&format!("count by (job) ({lasting})"), windows, reading).await
    }
}

/// Unlike other functions, `last_over_time` keeps the names of the metrics.
fn count_query(names: &[String], length_ms: i64) -> String {
    format!("count by (__name__, job) (last_over_time({}[{length_ms}ms]))", selector(names))
}

/// Returns the cheapest resolution that is exact for these windows.
fn reading(windows: Windows) -> Reading {
    match windows.length_ms {
        HOUR_MS => Reading::HOURLY,
        WINDOW_MS => Reading::FIVE_MINUTES,
        _ => Reading::RAW,
    }
}

fn metric_of(series: &LabelSet) -> &str {
    series.metric_name().unwrap_or_default()
}
