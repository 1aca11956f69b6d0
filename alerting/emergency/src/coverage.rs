//! Decides whether the gap between the stored and the temporary samples falsifies a result. It reads no clock and does no I/O.

use pharos_model::TimestampMs;
use pharos_rules::inputs::Input;

/// The time between the last stored sample of a series and its first one in the temporary head.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Gap {
    pub last_stored: TimestampMs,
    pub resumed_at: TimestampMs,
    /// The usual distance between samples, or 0 if it is unknown.
    pub interval_ms: i64,
}

impl Gap {
    /// Returns whether the samples that are missing can falsify what `input` contributes to an evaluation at `at`.
    pub(crate) fn distorts(self, input: &Input, at: TimestampMs) -> bool {
        let window = input.window(at);
        let first_missing = self.last_stored + self.interval_ms;
        let last_missing = self.resumed_at - self.interval_ms;
        // Half an interval allows for scrapes that are late.
        if self.resumed_at <= first_missing + self.interval_ms / 2 || window.end_ms < first_missing {
            return false;
        }
        let is_too_wide = input.needs_most_samples && self.resumed_at - first_missing > input.range_ms / 2;
        let is_bridged = !input.needs_all_samples && !is_too_wide && window.start_ms < self.last_stored;
        window.end_ms < self.resumed_at || window.start_ms < last_missing && !is_bridged
    }
}

#[cfg(test)]
mod tests {
    use pharos_rules::inputs::of_expression;

    use super::*;

    #[test]
    fn a_rule_waits_while_the_gap_distorts_its_window() {
        let gap = Gap { last_stored: 0, resumed_at: 30_000, interval_ms: 10_000 };
        for (expression, seconds) in [
            ("x", 0..0),
            ("x offset 1m", 70..90),
            ("rate(x[1m])", 60..80),
            ("max_over_time(x[35s])", 30..55),
            ("count_over_time(x[1m])", 30..80),
            ("min_over_time(rate(x[1m])[1m:])", 30..140),
        ] {
            let input = of_expression(expression).unwrap().remove(0);
            let waiting: Vec<i64> = (30..200).filter(|second| gap.distorts(&input, second * 1000)).collect();
            assert_eq!(waiting, Vec::from_iter(seconds), "{expression}");
        }
    }
}
