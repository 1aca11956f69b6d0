//! Keeps the bounded list of the periods that a backfill has skipped.

use pharos_cluster::meta::SkippedPeriod;
use pharos_model::time::rfc3339;
use pharos_rules::replay::{IncompletePeriod, Plan};

/// Maximum number of periods that name their rule. The others are joined into one for each reason.
const NAMED_PERIODS_MAX: usize = 50;
const RULE_CHARS_MAX: usize = 200;

/// Adds a period to the list, or extends the one that it continues.
pub(super) fn add(list: &mut Vec<SkippedPeriod>, plan: &Plan, period: &IncompletePeriod) {
    let planned = &plan.rules[period.rule];
    let mut new = SkippedPeriod {
        rule: planned.rule().name().chars().take(RULE_CHARS_MAX).collect(),
        start_ms: period.slots.start_ms,
        end_ms: period.slots.end_ms,
        reason: period.kind.to_string(),
    };

    let interval_ms = planned.group.interval_ms;
    let mut known = list.iter().position(|old| {
        let is_adjacent = new.start_ms <= old.end_ms + interval_ms && old.start_ms <= new.end_ms + interval_ms;
        old.rule == new.rule && old.reason == new.reason && is_adjacent
    });
    if known.is_none() && list.len() >= NAMED_PERIODS_MAX {
        new.rule.clear();
        known = list.iter().position(|old| old.rule.is_empty() && old.reason == new.reason);
    }

    match known {
        Some(at) => {
            list[at].start_ms = list[at].start_ms.min(new.start_ms);
            list[at].end_ms = list[at].end_ms.max(new.end_ms);
        }
        None => list.push(new),
    }
}

/// Describes the first period, for the clients that do not know the list.
pub(super) fn summary(list: &[SkippedPeriod]) -> Option<String> {
    let SkippedPeriod { rule, start_ms, end_ms, reason } = list.first()?;
    let others = if list.len() > 1 { "; there are more such periods" } else { "" };
    Some(format!("{rule}: skipped from {} to {}, because {reason}{others}", rfc3339(*start_ms), rfc3339(*end_ms)))
}
