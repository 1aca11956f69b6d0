//! Widens the lookback of instant selectors where only downsampled data is left.
//!
//! Such data may have only the last sample of each window, so the usual lookback finds nothing for most of a window.
//! A sample therefore stays valid until the next one, if that one represents the samples in between. The last sample of
//! a series, raw samples and gaps that span a window keep the usual lookback.
//!
//! The decision depends only on two neighboring samples of one file. A step therefore has the same result whichever
//! node evaluates it, and whichever other steps are evaluated with it.

use pharos_model::TimestampMs;

use crate::source::DownsampledSpan;

/// The parts of one series in which the lookback may widen.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WideLookback<'a> {
    pub spans: &'a [DownsampledSpan],
    /// The lookback delta of the query, without the window that an explicit resolution adds to it.
    pub lookback_ms: i64,
}

impl WideLookback<'_> {
    /// Returns whether the sample at `previous` stays valid until the next sample, which is at `next`. That requires
    /// the series to have been alive when the window of `next` began.
    pub(crate) fn reaches(&self, previous: TimestampMs, next: TimestampMs) -> bool {
        self.spans.iter().filter(|span| span.times.contains(previous) && span.times.contains(next)).any(|span| {
            // Windows are open on the left.
            let window_start = (next - 1).saturating_sub((next - 1).rem_euclid(span.resolution_ms));
            previous > window_start.saturating_sub(self.lookback_ms)
        })
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::TimeRange;

    use super::*;

    const MINUTE_MS: i64 = 60_000;

    #[test]
    fn a_sample_reaches_the_next_only_within_a_file_and_if_the_series_was_alive_when_its_window_began() {
        let spans = [DownsampledSpan {
            times: TimeRange::new(0, 600 * MINUTE_MS),
            resolution_ms: 60 * MINUTE_MS,
            tail_secs: None,
            is_imported: false,
            is_past_raw: true,
        }];
        let wide = WideLookback { spans: &spans, lookback_ms: 5 * MINUTE_MS };
        for (previous, next, reaches) in [
            (60, 120, true),
            (56, 120, true),
            (61, 90, true),
            (55, 120, false),
            (60, 121, false),
            (-1, 60, false),
            (600, 660, false),
        ] {
            assert_eq!(wide.reaches(previous * MINUTE_MS, next * MINUTE_MS), reaches, "{previous} to {next}");
        }
    }
}
