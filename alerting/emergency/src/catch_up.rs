//! Makes up for the scrapes and evaluations that were due before a session started. Waiting for their next slots would
//! delay alerts by whole intervals, which are a minute by default.

use std::time::Duration;

use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::gap::times::{LASTING_MS, duration};
use pharos_rules::group::Rule;
use pharos_rules::inputs::Input;
use pharos_rules::manager::EXTRA_EVALUATION_PAUSE_MS;

use crate::coverage::Gap;

/// The missed scrapes are made this many times as fast as they were due. A burst could make them time out.
const SPEED: u32 = 3;
/// For this long, rules are evaluated between their slots. It covers those scrapes, and a chain of recording rules.
pub(crate) const DURATION_MS: i64 = 23_000;

/// Returns how soon to make the scrape that was due `overdue` ago, unless a leader has made it before the outage.
pub(crate) fn scrape_delay(overdue: Duration) -> Option<Duration> {
    Some(duration(LASTING_MS).checked_sub(overdue)? / SPEED)
}

/// Rounds each `for` up to whole intervals, as the slots do. An alert could otherwise fire on a single sample.
pub(crate) fn with_whole_intervals(configured: &ConfiguredGroup) -> ConfiguredGroup {
    let mut rounded = configured.clone();
    for rule in &mut rounded.group.rules {
        if let Rule::Alerting(rule) = rule {
            rule.hold_ms = rule.hold_ms.saturating_add((-rule.hold_ms).rem_euclid(configured.interval_ms));
        }
    }
    rounded
}

/// Returns whether the extra evaluations of a rule can falsify an `input` that reads its series from the catch-up.
pub(crate) fn distorts_recorded(input: &Input, interval_ms: i64) -> bool {
    interval_ms > EXTRA_EVALUATION_PAUSE_MS && (input.needs_all_samples || input.weighs_samples)
}

/// Returns whether a scrape between the slots of a target can falsify an `input` whose window includes the catch-up.
pub(crate) fn distorts_scraped(input: &Input, gap: Gap) -> bool {
    if (1..=EXTRA_EVALUATION_PAUSE_MS).contains(&gap.interval_ms) {
        return false;
    }
    // A target has at most one such sample, which is its first. Half a second allows for scrapes that are late.
    let phase_ms = (gap.resumed_at - gap.last_stored + 500).checked_rem_euclid(gap.interval_ms);
    input.needs_all_samples && phase_ms.is_none_or(|ms| ms > 1000)
}

#[cfg(test)]
mod tests {
    use pharos_rules::inputs::of_expression;

    use super::*;

    #[test]
    fn extra_samples_pause_only_the_rules_that_they_can_falsify() {
        for (function, resumed_at, is_recorded, expected) in [
            ("count_over_time", 60_000, false, false),
            ("count_over_time", 70_000, false, true),
            ("count_over_time", 60_000, true, true),
            ("avg_over_time", 70_000, false, false),
            ("avg_over_time", 60_000, true, true),
            ("max_over_time", 70_000, true, false),
        ] {
            let input = &of_expression(&format!("{function}(x[5m])")).unwrap()[0];
            let gap = Gap { last_stored: 0, resumed_at, interval_ms: 60_000 };
            let distorts =
                if is_recorded { distorts_recorded(input, gap.interval_ms) } else { distorts_scraped(input, gap) };
            assert_eq!(distorts, expected, "{function} {resumed_at}");
            assert!(!distorts_recorded(input, EXTRA_EVALUATION_PAUSE_MS));
        }
    }
}
