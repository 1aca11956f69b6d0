//! Looks behind the deduplication of Thanos.
//!
//! Thanos switches between replicas within each query, and an import chooses one for each series. The results of both
//! are right although they differ, so Pharos only has to agree with the samples of some replica.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::{BlockSpan, LabelSet, TimestampMs};
use serde_json::Value;

use super::refusal::Unanswered;
use super::side::{Matrix, Reading, Side, Sides, number, points};
use super::windows::HOUR_MS;
use crate::table::time;

/// The number of times at which the range is searched for replicas.
const PROBES: i64 = 24;

pub(super) async fn exist(old: &Side, range: BlockSpan) -> Result<bool, Unanswered> {
    let step_ms = ((range.end_ms - range.start_ms) / PROBES).max(HOUR_MS);
    for at in (range.start_ms + 1..=range.end_ms).rev().step_by(step_ms as usize) {
        if are_merged(old, "last_over_time(up[1h])", at, Reading::HOURLY).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether deduplication reduces the number of series of an expression.
pub(super) async fn are_merged(old: &Side, query: &str, at: TimestampMs, reading: Reading) -> Result<bool, Unanswered> {
    if old.is_strict {
        return Ok(false);
    }
    let query = format!("count({query})");
    let count = |matrix: Matrix| matrix.values().flat_map(BTreeMap::values).find_map(number).unwrap_or_default();
    let separate = count(old.evaluate(&query, at, reading.of_each_replica()).await?);
    Ok(separate > count(old.evaluate(&query, at, reading).await?))
}

/// Returns the values of all replicas, by time and by the labels that `merged` has too.
pub(super) fn values_by_series<'a>(
    separate: &'a Matrix,
    merged: &Matrix,
) -> BTreeMap<(TimestampMs, LabelSet), Vec<&'a Value>> {
    let kept: BTreeSet<&str> = points(merged).flat_map(|(_, labels)| labels.iter()).map(|label| label.name).collect();
    let mut values = BTreeMap::<_, Vec<_>>::new();
    for (at, vector) in separate {
        for (labels, value) in vector {
            values.entry((*at, labels.filter(|name| kept.contains(name)))).or_default().push(value);
        }
    }
    values
}

/// Describes a recent sample of Pharos that has the time of a replica's sample, but the value of none.
pub(super) async fn altered_sample(
    sides: &Sides,
    selector: &str,
    at: TimestampMs,
) -> Result<Option<String>, Unanswered> {
    let query = format!("{selector}[5m]");
    let separate = sides.old.evaluate(&query, at, Reading::RAW.of_each_replica()).await?;
    let new = sides.new.evaluate(&query, at, Reading::RAW).await?;

    for ((at, labels), values) in values_by_series(&separate, &new) {
        let Some(ours) = new.get(&at).and_then(|vector| vector.get(&labels)) else { continue };
        let is_same = |value: &&Value| *value == ours || number(value) == number(ours);
        if !values.iter().any(is_same) {
            return Ok(Some(format!("at {}, {labels} is {ours} in Pharos, but in no replica", time(at))));
        }
    }
    Ok(None)
}
