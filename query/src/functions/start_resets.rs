//! Detection of counter resets from the start timestamps of two consecutive samples, either floats or histograms. An
//! unknown start timestamp is 0.

use pharos_model::TimestampMs;

/// The start timestamp and the timestamp of a sample.
pub(super) type Started = (TimestampMs, TimestampMs);

/// Returns whether the counter of `sample` started after `before`.
///
/// A start timestamp equal to the previous sample's timestamp is ambiguous. It marks either a delta sample, which is a
/// reset, or OpenTelemetry's unknown start of a cumulative counter, which is not. The previous sample decides: if its
/// start timestamp is unknown or invalid, this one is treated as unknown too.
pub(super) fn is_start_reset(before: Started, sample: Started) -> bool {
    let (before_start, before_ts) = before;
    let (start, ts) = sample;
    if start == before_start || start == 0 || start >= ts || start < before_ts {
        return false;
    }
    start > before_ts || (before_start != 0 && before_start < before_ts)
}

/// Returns whether a sample's counter started before the previous sample `before`, but at a different time than that
/// sample's counter.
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
            // A cumulative counter keeps its start timestamp.
            ((1, 60), (1, 120), false),
            ((61, 60), (61, 120), false),
            ((1, 60), (61, 120), true),
            // A delta sample starts at the previous sample.
            ((1, 60), (60, 120), true),
            // These start timestamps are unknown or invalid.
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
