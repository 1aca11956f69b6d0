//! Compares the number of samples of `up` by job and hour, and then the [series of all metrics](series_counts).
//!
//! In downsampled blocks, Thanos counts windows instead of samples, so there Pharos only has to have each job.

use std::collections::BTreeMap;

use pharos_model::{BlockSpan, LabelSet};

use super::expressions::Expressions;
use super::refusal::Unanswered;
use super::report::Findings;
use super::scope::Scope;
use super::series_counts;
use super::side::{Matrix, Reading, Side, Sides, number_at, points};
use super::windows::{HOUR_MS, Windows};
use crate::spans::Spans;
use crate::table::time;

const HOURS_PER_QUERY: i64 = 24;
/// By how many scrapes of each target two scrapers may differ, because of their phases and of a restart.
const SLACK_SCRAPES: f64 = 3.0;
/// In a window of this length, the phases cannot explain that half of the samples are missing.
const LONG_WINDOW_MS: i64 = HOUR_MS / 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Missing,
    Doubled,
}

/// The numbers of samples in some windows, by job.
#[derive(Debug, Default)]
struct Counts {
    old: Matrix,
    /// The numbers of targets in the old system.
    targets: Matrix,
    /// The hours that the old system has only in downsampled blocks.
    downsampled: Matrix,
    new: Matrix,
}

/// What the samples of `up` show about the old system's blocks.
#[derive(Debug)]
struct Blocks {
    /// The first window with raw samples.
    first_raw: Option<BlockSpan>,
    has_downsampled: bool,
}

/// Narrows the raw range of the scope to the old system's raw samples.
pub(super) async fn compare(sides: &Sides, scope: &mut Scope, expressions: &Expressions, found: &mut Findings) {
    let range = scope.range;
    let Blocks { first_raw, has_downsampled } = compare_scrapes(sides, range, found).await;
    if found.gives_up() {
        return;
    }

    match first_raw {
        Some(first) => scope.raw.start_ms = first.start_ms,
        None => found.not_checked.push("the samples of up: the old system has no raw ones in the range".to_owned()),
    }
    if scope.raw.start_ms - range.start_ms >= HOUR_MS {
        found.not_checked.push(format!(
            "the samples and results before {}: the old system has returned no older raw samples of up",
            time(scope.raw.start_ms)
        ));
    }

    let raw_start_ms = if has_downsampled { first_raw.map_or(range.end_ms, |it| it.start_ms) } else { range.start_ms };
    let outcome = Box::pin(series_counts::compare(sides, scope, expressions, raw_start_ms, found)).await;
    found.record("the numbers of series", outcome);
}

async fn compare_scrapes(sides: &Sides, range: BlockSpan, found: &mut Findings) -> Blocks {
    let mut faults = BTreeMap::<(Fault, LabelSet), Vec<BlockSpan>>::new();
    let mut first_raw = None;
    let mut downsampled_hours = Vec::new();
    for windows in Windows::cut(range, HOUR_MS, HOURS_PER_QUERY) {
        if found.gives_up() {
            break;
        }
        let span = windows.span();
        let counts = found.record(&format!("the time {}", Spans::from(span)), Box::pin(counts(sides, windows)).await);
        let Counts { old, targets, downsampled, new } = counts.unwrap_or_default();
        for (end_ms, job) in points(&downsampled) {
            let hour = BlockSpan::new(end_ms - HOUR_MS, end_ms);
            downsampled_hours.push(hour);
            if new.get(&end_ms).is_some_and(|jobs| jobs.contains_key(job)) {
                found.equal += 1;
            } else {
                faults.entry((Fault::Missing, job.clone())).or_default().push(hour);
            }
        }
        for (end_ms, job) in points(&old) {
            let window = windows.ending_at(end_ms);
            first_raw.get_or_insert(window);
            let value = |of: &Matrix| number_at(of, end_ms, job).unwrap_or_default();
            match judge(value(&old), value(&new), value(&targets), windows.length_ms) {
                Some(fault) => faults.entry((fault, job.clone())).or_default().push(window),
                None => found.equal += 1,
            }
        }
    }
    for ((fault, job), spans) in faults {
        let (state, remedy) = match fault {
            Fault::Missing => (
                "missing",
                "Run `pharos import` again, with a retention that covers this time. The newest hours need a snapshot.",
            ),
            Fault::Doubled => (
                "doubled",
                "Unless the old system was down, remove this time with `pharos series delete`, and import it with --replica-label or --until.",
            ),
        };
        found.differ(format!("samples of up{job} are {state} in Pharos {}", Spans::from_iter(spans)), remedy);
    }
    let has_downsampled = !downsampled_hours.is_empty();
    if has_downsampled {
        let hours = Spans::from_iter(downsampled_hours);
        found.not_checked.push(format!("the number of samples {hours}: the old system has only downsampled blocks, so only the series of each hour were compared"));
    }
    found.coverage.extend(first_raw.map(|first| format!("the samples of up since {}", time(first.start_ms))));
    Blocks { first_raw, has_downsampled }
}

async fn counts(sides: &Sides, windows: Windows) -> Result<Counts, Unanswered> {
    let old = count(&sides.old, "sum", windows).await?;
    let mut downsampled = Matrix::new();
    if windows.length_ms == HOUR_MS && windows.end_times().any(|end_ms| !old.contains_key(&end_ms)) {
        downsampled = sides.old.over(&expression("sum", HOUR_MS), windows, Reading::HOURLY).await?;
        downsampled.retain(|end_ms, _| !old.contains_key(end_ms));
    }
    if old.is_empty() && downsampled.is_empty() {
        return Ok(Counts::default());
    }
    let targets = if old.is_empty() { Matrix::new() } else { count(&sides.old, "count", windows).await? };
    let new = count(&sides.new, "sum", windows).await?;
    Ok(Counts { old, targets, downsampled, new })
}

fn expression(aggregation: &str, length_ms: i64) -> String {
    format!("{aggregation} by (job) (count_over_time(up[{length_ms}ms]))")
}

async fn count(side: &Side, aggregation: &str, windows: Windows) -> Result<Matrix, Unanswered> {
    side.over(&expression(aggregation, windows.length_ms), windows, Reading::RAW).await
}

fn judge(old: f64, new: f64, targets: f64, length_ms: i64) -> Option<Fault> {
    let slack = SLACK_SCRAPES * targets;
    // Prometheus 2 also counts the sample at the start of a window, so one sample per target proves nothing.
    let slack = if length_ms >= LONG_WINDOW_MS { (old / 2.0).min(slack).max(targets) } else { slack };
    if old - new > slack { Some(Fault::Missing) } else { (new - old > slack.max(old / 4.0)).then_some(Fault::Doubled) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_phase_of_a_scraper_is_no_difference() {
        let verdicts = [0.0, 2300.0, 2390.0, 2410.0, 4800.0].map(|new| judge(2400.0, new, 10.0, HOUR_MS));
        assert_eq!(verdicts, [Some(Fault::Missing), Some(Fault::Missing), None, None, Some(Fault::Doubled)]);
        assert_eq!([judge(2.0, 0.0, 1.0, 20_000), judge(2.0, 0.0, 1.0, HOUR_MS)], [None, Some(Fault::Missing)]);
    }
}
