//! Finds out what the checks of samples have to cover: the old system's whole history, and whether it has replicas.

use pharos_model::matcher::Matcher;
use pharos_model::{BlockSpan, TimestampMs};

use super::refusal::{Unanswered, optional};
use super::report::Findings;
use super::side::{Reading, Side, Sides};
use super::stores::Stores;
use super::windows::{DAY_MS, HOUR_MS, Windows};
use super::{replicas, settings};
use crate::fields::text;
use crate::table::time;

pub(super) const RANGE_MAX_MS: i64 = 20 * 366 * DAY_MS;
/// The longest time for which one request lists the metrics. VictoriaMetrics ignores the times of much longer ones.
const SEARCH_STEP_MS: i64 = 30 * DAY_MS;
/// The range if the start of the history is unknown.
const FALLBACK_MS: i64 = 30 * DAY_MS;

#[derive(Debug)]
pub(super) struct Scope {
    pub range: BlockSpan,
    /// Whether the range begins where the old system's history does.
    pub is_whole_history: bool,
    /// Whether it leaves out the oldest blocks, which are past the retention of both systems.
    is_cut_by_retention: bool,
    /// The part of the range from the old system's first raw sample of `up` on. The check of the history narrows it.
    pub raw: BlockSpan,
    /// Whether Thanos merges the series of several replicas, and may choose other samples than Pharos has.
    pub has_replicas: bool,
    /// Selects the metrics of `--ignore-metrics`.
    pub ignored: Option<Matcher>,
}

impl Scope {
    /// `found` gets what stands in the way of finding the scope.
    pub(super) async fn find(
        sides: &Sides,
        since: Option<TimestampMs>,
        until: TimestampMs,
        ignored: Option<Matcher>,
        found: &mut Findings,
    ) -> Self {
        let old = &sides.old;
        found.record("the stores of Thanos", Stores::read(old).await);

        let fallback_ms = (until - FALLBACK_MS).max(0);
        let history_start = match since {
            Some(_) => None,
            None => found.record(&format!("the time before {}", time(fallback_ms)), history_start(old, until).await),
        };
        let mut range = BlockSpan::new(since.or(history_start).unwrap_or(fallback_ms), until);

        let mut is_cut_by_retention = false;
        if history_start.is_some()
            && let Some(Some(retention_ms)) = found.record("the retention", longer_retention(sides).await)
            && let Some(start_ms) = first_kept_hour(range, retention_ms)
        {
            found.not_checked.push(format!("the time before {}: it is past both retentions", time(start_ms)));
            range.start_ms = start_ms;
            is_cut_by_retention = true;
        }

        let has_replicas = found.record("the replicas", replicas::exist(old, range).await).unwrap_or_default();
        let is_whole_history = history_start.is_some() && !is_cut_by_retention;
        Self { range, is_whole_history, is_cut_by_retention, raw: range, has_replicas, ignored }
    }

    pub(super) fn ignores(&self, metric: &str) -> bool {
        self.ignored.as_ref().is_some_and(|ignored| ignored.matches(metric))
    }

    /// Returns whether a retention may have left the samples before the raw range to only one side. Expressions that
    /// read so far back then differ for good.
    pub(super) async fn has_uneven_start(&self, sides: &Sides) -> Result<bool, Unanswered> {
        if self.is_cut_by_retention {
            return Ok(true);
        }
        let before = Windows::single(BlockSpan::new(self.raw.start_ms - HOUR_MS, self.raw.start_ms - 1));
        let query = "count(last_over_time(up[1h]))";
        Ok(!sides.new.over(query, before, Reading::RAW).await?.is_empty()
            && sides.old.over(query, before, Reading::RAW).await?.is_empty())
    }
}

/// Returns the longer of the two retention times, if both sides report one.
async fn longer_retention(sides: &Sides) -> Result<Option<i64>, Unanswered> {
    let Some(infos) = optional(sides.get("status/runtimeinfo").await)? else { return Ok(None) };
    let [old, new] = infos.map(|info| settings::retention_ms(text(&info["storageRetention"])));
    Ok(old.zip(new).map(|(old, new)| old.max(new)))
}

/// Both systems delete whole blocks, up to a tenth of the retention late, and not at the same time. Returns a later
/// start of the history if it begins with such blocks.
fn first_kept_hour(history: BlockSpan, retention_ms: i64) -> Option<TimestampMs> {
    let kept_ms = history.end_ms.saturating_sub(retention_ms).min(history.start_ms + retention_ms / 10);
    let hour_ms = BlockSpan::aligned(kept_ms, HOUR_MS).end_ms;
    (kept_ms > history.start_ms && hour_ms < history.end_ms).then_some(hour_ms)
}

/// Returns the hour of the old system's first block. The search goes forward, because a time without blocks is cheap.
async fn history_start(old: &Side, until: TimestampMs) -> Result<TimestampMs, Unanswered> {
    let unknown =
        || Unanswered::Unsupported("the old system does not show where its history begins: pass --since".to_owned());
    let has_metrics = async |start_ms: TimestampMs, end_ms: TimestampMs| -> Result<bool, Unanswered> {
        Ok(!optional(old.metric_names(BlockSpan::new(start_ms, end_ms)).await)?.ok_or_else(unknown)?.is_empty())
    };
    let hour_of = |at: TimestampMs| BlockSpan::aligned(at, HOUR_MS).start_ms;

    let earliest_ms = hour_of((until - RANGE_MAX_MS).max(0));
    let mut start_ms = earliest_ms;
    while !has_metrics(start_ms, (start_ms + SEARCH_STEP_MS).min(until)).await? {
        start_ms += SEARCH_STEP_MS;
        if start_ms >= until {
            return Ok(hour_of(until - 1));
        }
    }

    let mut end_ms = (start_ms + SEARCH_STEP_MS).min(until);
    while end_ms - start_ms > HOUR_MS {
        let middle_ms = hour_of(start_ms.midpoint(end_ms)).max(start_ms + HOUR_MS);
        if has_metrics(start_ms, middle_ms).await? {
            end_ms = middle_ms;
        } else {
            start_ms = middle_ms;
        }
    }
    // A server that ignores the times has metrics in every span.
    if start_ms == earliest_ms { Err(unknown()) } else { Ok(start_ms) }
}
