//! Estimates the times of the raw samples that one kept sample represents.

use pharos_model::TimestampMs;
use pharos_storage::downsample::window_end;

use super::Column;
use crate::source::DownsampledSpan;

/// The omitted samples before a kept one. They are numbered from 1, evenly spaced, and all in the kept sample's window.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stretch {
    pub omitted: i64,
    first_ms: TimestampMs,
    last_ms: TimestampMs,
    pub kept_ms: TimestampMs,
    /// The time of the previous sample, if the series has gone on from it without a gap.
    pub continues_ms: Option<TimestampMs>,
    /// The position of the last value before the stretch, unless that is too old to say anything about it.
    pub base: Option<usize>,
    /// The position of the first value after the kept sample, if that is in the same window or in the next.
    pub following: Option<usize>,
    pub is_stored_as_counter: bool,
}

impl Stretch {
    /// Returns the stretch before the sample at `at`, which must represent others, or `None` if there is no room for them.
    pub(super) fn before<V>(
        at: usize,
        kept: &Column<'_, V>,
        span: &DownsampledSpan,
        is_marker: impl Fn(&V) -> bool,
    ) -> Option<Self> {
        let omitted = kept.left_out_at(at);
        let kept_ms = kept.ts[at];
        let end_ms = window_end(kept_ms, span.resolution_ms);
        let start_ms = end_ms.saturating_sub(span.resolution_ms);

        let is_near = |other: &usize| {
            let ts = kept.ts[*other];
            ts > start_ms.saturating_sub(span.resolution_ms) && ts <= end_ms.saturating_add(span.resolution_ms)
        };
        let is_live = |other: &usize| !is_marker(&kept.values[*other]);
        let base = (0..at).rev().take_while(is_near).find(is_live);
        let following = Some(at + 1).filter(|next| *next < kept.ts.len() && is_near(next) && is_live(next));

        // The omitted samples are all later than this.
        let previous_ms = kept.ts[..at].last().copied();
        let floor_ms = previous_ms.unwrap_or(start_ms).max(start_ms).max(span.times.start_ms.saturating_sub(1));
        if omitted >= kept_ms - floor_ms {
            return None;
        }

        let spacing_ms = |from: usize, to: usize| (kept.ts[to] - kept.ts[from]) / (kept.left_out_at(to).max(0) + 1);
        let continued = base.filter(|base| base + 1 == at && kept.ts[*base] + spacing_ms(*base, at) > floor_ms);
        let first_ms = match (continued, following.filter(|next| kept.left_out_at(*next) > 0)) {
            (Some(base), _) => kept.ts[base] + spacing_ms(base, at),
            // The series has returned after a gap, and its next samples show its scrape interval. An imported
            // sample has the time of its window's end, which is up to one interval too late.
            (None, Some(next)) => {
                kept_ms.saturating_sub((omitted + i64::from(span.is_imported)) * spacing_ms(at, next))
            }
            (None, None) => floor_ms,
        };
        let first_ms = first_ms.clamp(floor_ms + 1, kept_ms - omitted);

        // Respecting the tail keeps those results exact whose range begins in it.
        let tail_start_ms = end_ms - i64::from(span.tail_secs.unwrap_or(0)) * 1_000;
        let last_ms = (kept_ms - (kept_ms - first_ms) / omitted).min(tail_start_ms).max(floor_ms + omitted);
        Some(Self {
            omitted,
            first_ms: first_ms.min(last_ms - (omitted - 1)),
            last_ms,
            kept_ms,
            continues_ms: continued.map(|base| kept.ts[base]),
            base,
            following,
            is_stored_as_counter: span.tail_secs.is_some(),
        })
    }

    /// Returns the time of an omitted sample.
    pub(super) fn time_of(&self, number: i64) -> TimestampMs {
        self.first_ms + (self.last_ms - self.first_ms) * (number - 1) / (self.omitted - 1).max(1)
    }

    /// Returns how many of the omitted samples are at or before a time.
    pub(super) fn count_until(&self, ts: TimestampMs) -> i64 {
        if ts < self.first_ms {
            0
        } else if ts >= self.last_ms {
            self.omitted
        } else {
            1 + ((ts - self.first_ms + 1) * (self.omitted - 1) - 1) / (self.last_ms - self.first_ms)
        }
    }
}
