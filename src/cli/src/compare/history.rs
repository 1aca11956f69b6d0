//! Compares the number of samples of `up`, by job and hour.
//!
//! In downsampled blocks, Thanos counts windows instead of samples, so there Pharos only has to have each job.

use std::collections::BTreeMap;

use pharos_model::{BlockSpan, LabelSet, TimeRange, TimestampMs};

use super::report::Findings;
use super::side::{Matrix, Side, Sides, Unanswered, number};
use crate::spans::Spans;

pub(super) const HOUR_MS: i64 = 3_600_000;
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

/// Windows of one length, which end at each step of `ends`.
#[derive(Clone, Copy, Debug)]
struct Windows {
    ends: TimeRange,
    length_ms: i64,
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

/// Returns the time at which the old system's raw samples begin within the range.
pub(super) async fn compare(sides: &Sides, range: BlockSpan, found: &mut Findings) -> Result<TimestampMs, Unanswered> {
    let mut faults = BTreeMap::<(Fault, LabelSet), Vec<BlockSpan>>::new();
    let mut start_ms = None;
    let mut downsampled_hours = Vec::new();
    for windows in windows(range) {
        let span = BlockSpan::new(windows.ends.start_ms - windows.length_ms, windows.ends.end_ms);
        let counts = found.record(&format!("the time {}", Spans::from(span)), Box::pin(counts(sides, windows)).await);
        if found.gives_up() {
            break;
        }
        let Counts { old, targets, downsampled, new } = counts.unwrap_or_default();
        for (end_ms, job) in entries(&downsampled) {
            let hour = BlockSpan::new(end_ms - HOUR_MS, end_ms);
            downsampled_hours.push(hour);
            if new.get(&end_ms).is_some_and(|jobs| jobs.contains_key(job)) {
                found.equal += 1;
            } else {
                faults.entry((Fault::Missing, job.clone())).or_default().push(hour);
            }
        }
        for (end_ms, job) in entries(&old) {
            let window = BlockSpan::new(end_ms - windows.length_ms, end_ms);
            start_ms.get_or_insert(window.start_ms);
            let value = |of: &Matrix| of.get(&end_ms).and_then(|jobs| number(jobs.get(job)?)).unwrap_or_default();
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
    if !downsampled_hours.is_empty() {
        let hours = Spans::from_iter(downsampled_hours);
        found.not_checked.push(format!("the number of samples {hours}: the old system has only downsampled blocks, so only the jobs of each hour were compared"));
    }
    start_ms.ok_or_else(|| {
        Unanswered::Unsupported(
            "the old system has returned no raw samples of up between --since and --until".to_owned(),
        )
    })
}

fn entries(matrix: &Matrix) -> impl Iterator<Item = (TimestampMs, &LabelSet)> {
    matrix.iter().flat_map(|(end_ms, jobs)| jobs.keys().map(move |job| (*end_ms, job)))
}

async fn counts(sides: &Sides, windows: Windows) -> Result<Counts, Unanswered> {
    let old = count(&sides.old, "sum", windows).await?;
    let Windows { ends, length_ms } = windows;
    let mut downsampled = Matrix::new();
    if length_ms == HOUR_MS
        && (ends.start_ms..=ends.end_ms).step_by(HOUR_MS as usize).any(|end_ms| !old.contains_key(&end_ms))
    {
        downsampled = sides.old.downsampled_range(&expression("sum", HOUR_MS), ends, HOUR_MS).await?;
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

async fn count(side: &Side, aggregation: &str, Windows { ends, length_ms }: Windows) -> Result<Matrix, Unanswered> {
    let query = expression(aggregation, length_ms);
    if length_ms == HOUR_MS {
        return side.range(&query, ends, HOUR_MS).await;
    }
    let jobs = side.instant(&query, ends.end_ms).await?;
    Ok(Matrix::from_iter((!jobs.is_empty()).then_some((ends.end_ms, jobs))))
}

/// Cuts a range into whole hours, and a shorter window at each end.
fn windows(BlockSpan { mut start_ms, end_ms }: BlockSpan) -> Vec<Windows> {
    let mut all = Vec::new();
    while start_ms < end_ms {
        let length_ms = BlockSpan::aligned(start_ms, HOUR_MS).end_ms.min(end_ms) - start_ms;
        let count = if length_ms == HOUR_MS { ((end_ms - start_ms) / HOUR_MS).min(HOURS_PER_QUERY) } else { 1 };
        all.push(Windows { ends: TimeRange::new(start_ms + length_ms, start_ms + count * length_ms), length_ms });
        start_ms += count * length_ms;
    }
    all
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
