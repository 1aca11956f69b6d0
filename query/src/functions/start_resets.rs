//! What start timestamps say about two samples of a counter, of floats or of histograms. Those of samples that have none are 0.

use pharos_model::TimestampMs;

/// Start timestamp and time of a sample.
pub(super) type Started = (TimestampMs, TimestampMs);

/// Whether the counter of `sample` began after `before`.
///
/// A start at the time of the sample before is either that of a delta, which is a reset, or OpenTelemetry's unknown start
/// of a cumulative counter, which is none. They are told apart by the start of the sample before: if that is unknown,
/// or no sensible time, so is this one's.
pub(super) fn is_start_reset(before: Started, sample: Started) -> bool {
    let ((before_start, before_ts), (start, ts)) = (before, sample);
    if start == before_start || start == 0 || start >= ts || start < before_ts {
        return false;
    }
    start > before_ts || (before_start != 0 && before_start < before_ts)
}

/// Whether the counter of a sample began before `before` and yet is not the counter of that.
pub(super) fn is_start_overlap(before: Started, start: TimestampMs) -> bool {
    let (before_start, before_ts) = before;
    start != 0 && start < before_ts && start != before_start
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_at_the_sample_before_is_a_reset_of_deltas_only() {
        for (before, sample, expected) in [
            ((0, 60), (0, 120), false),
            // Cumulative: the start stays.
            ((1, 60), (1, 120), false),
            ((61, 60), (61, 120), false),
            ((1, 60), (61, 120), true),
            // Delta.
            ((1, 60), (60, 120), true),
            // Unknown starts.
            ((0, 60), (60, 120), false),
            ((60, 60), (60, 120), false),
            ((90, 60), (60, 120), false),
            ((1, 60), (120, 120), false),
            ((1, 60), (130, 120), false),
        ] {
            assert_eq!(is_start_reset(before, sample), expected, "{before:?} {sample:?}");
        }
    }

    #[test]
    fn only_another_counter_overlaps() {
        assert!(is_start_overlap((10, 60), 20));
        for (before, start) in [((20, 60), 20), ((0, 60), 0), ((0, 60), 60), ((0, 60), 70)] {
            assert!(!is_start_overlap(before, start), "{before:?} {start}");
        }
    }
}
