//! The gaps in which nodes kept pushes waiting or told their senders to retry. The samples are late rather than lost, and
//! scrapes go on, so such a gap concerns only the series that have fallen behind.

use pharos_model::{TimeRange, TimestampMs};
use serde::{Deserialize, Serialize};

use super::times::{CATCH_UP_MS, DETECTION_MS, HOLD_MAX_MS, KEPT_MS, LASTING_MS, RESUMPTION_MS, SAMPLE_DISTANCE_MS};
use super::{Cause, Gap, age_max_ms, effect_of_old_samples};
use crate::doubt::Effect;
use crate::inputs::Input;

/// Maximum number of delays that name their tenant. Further ones count for all tenants.
const NAMED_MAX: usize = 128;

/// A period in which pushes were delayed again and again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delay {
    /// `None` stands for all tenants.
    pub tenant: Option<String>,
    pub from_ms: TimestampMs,
    pub to_ms: TimestampMs,
}

#[derive(Debug, Default)]
pub(super) struct Delays(pub(super) Vec<Delay>);

impl Delays {
    /// Takes the delays that went on when this node stopped, which was after it had stored `newest_sample`.
    pub(super) fn restored(saved: &[Gap], newest_sample: Option<TimestampMs>) -> Self {
        let delay = |gap: &Gap| {
            let Cause::DelayedPushes { tenant } = gap.cause.clone() else { return None };
            Some(Delay { tenant, from_ms: gap.from_ms, to_ms: gap.from_ms.max(newest_sample?) })
        };
        Self(saved.iter().filter_map(delay).collect())
    }

    pub(super) fn record(&mut self, mut delay: Delay, now: TimestampMs) {
        let is_continued = |delay: &Delay, known: &Delay| known.tenant == delay.tenant && known.is_near(delay);
        if !self.0.iter().any(|known| is_continued(&delay, known)) && !self.make_room(now) {
            delay.tenant = None;
        }

        match self.0.iter_mut().find(|known| is_continued(&delay, known)) {
            Some(known) => {
                known.from_ms = known.from_ms.min(delay.from_ms);
                known.to_ms = known.to_ms.max(delay.to_ms);
            }
            None => self.0.push(delay),
        }
    }

    /// Drops what is old. Times in the future are from before the clock was set back.
    pub(super) fn tidy(&mut self, now: TimestampMs) {
        self.0.retain(|delay| (-DETECTION_MS..=KEPT_MS).contains(&(now - delay.to_ms)));
    }

    /// Returns the delays after which senders may still be catching up.
    pub(super) fn recent(&self, now: TimestampMs) -> impl Iterator<Item = &Delay> {
        self.0.iter().filter(move |delay| now - delay.to_ms <= CATCH_UP_MS)
    }

    /// A delay that begins before the senders have caught up on one of the `earlier` gaps reaches back to the start of that.
    pub(super) fn gaps(&self, earlier: &[Gap], now: TimestampMs) -> Vec<Gap> {
        let gap = |delay: &Delay| {
            let is_pending = |gap: &&Gap| {
                gap.is_lasting() && !gap.is_chronic(delay.from_ms) && delay.from_ms <= gap.to_ms + CATCH_UP_MS
            };
            Gap {
                cause: Cause::DelayedPushes { tenant: delay.tenant.clone() },
                from_ms: earlier.iter().filter(is_pending).map(|gap| gap.from_ms).fold(delay.from_ms, i64::min),
                to_ms: delay.to_ms,
                is_open: now - delay.to_ms <= RESUMPTION_MS,
                last_onset_ms: Some(delay.from_ms),
            }
        };
        self.0.iter().map(gap).collect()
    }

    /// Returns whether another delay can be named.
    fn make_room(&mut self, now: TimestampMs) -> bool {
        if self.0.len() >= NAMED_MAX {
            self.0.retain(|delay| now - delay.to_ms <= CATCH_UP_MS);
        }
        self.0.len() < NAMED_MAX
    }
}

impl Delay {
    /// Returns whether a sender may still be behind from one of the two when the other begins.
    fn is_near(&self, other: &Self) -> bool {
        self.from_ms <= other.to_ms + CATCH_UP_MS && other.from_ms <= self.to_ms + CATCH_UP_MS
    }
}

/// See [`Gap::lookup`]. It ignores the lag of recording rules, because the samples that they lacked may have arrived since.
pub(super) fn lookup(gap: &Gap, input: &Input, at: TimestampMs) -> Option<TimeRange> {
    let end_ms = input.window(at).end_ms;
    let mut start_ms = gap.from_ms - CATCH_UP_MS;
    if gap.is_chronic(end_ms) {
        // A sender that has more of a backlog cannot be told from one that has ended.
        let outage_ms = onset_ms(gap) - gap.from_ms;
        start_ms = start_ms.max(end_ms - outage_ms - KEPT_MS);
    }

    let is_recent = end_ms > onset_ms(gap) && at <= gap.to_ms + CATCH_UP_MS;
    is_recent.then(|| TimeRange::new(start_ms, end_ms))
}

/// See [`Gap::effect_of_series`]. A series with a recent sample may start an alert, so that scraped targets page on time.
pub(super) fn effect_of_series(
    gap: &Gap,
    input: &Input,
    newest_ms: TimestampMs,
    end_ms: TimestampMs,
) -> Option<Effect> {
    if newest_ms > gap.to_ms {
        None
    } else if end_ms - newest_ms > age_max_ms(input) {
        Some(effect_of_old_samples(input))
    } else {
        (newest_ms <= onset_ms(gap) + DETECTION_MS).then_some(Effect::HoldsEnd)
    }
}

/// See [`Gap::effect_on_window`]. Once the senders have caught up, only the values that were recorded meanwhile are wrong.
/// A chronic delay has no such effect, because each of its pauses would hold all alerts on recorded series.
pub(super) fn effect_on_window(gap: &Gap, input: &Input, at: TimestampMs) -> Option<Effect> {
    let end_ms = input.window(at).end_ms;
    let is_recorded_early =
        input.lag_ms > 0 && end_ms > onset_ms(gap) && end_ms.saturating_sub(input.lag_ms) < gap.to_ms + RESUMPTION_MS;
    let counts = !gap.is_open && (LASTING_MS..=HOLD_MAX_MS).contains(&(gap.to_ms - onset_ms(gap)));
    (is_recorded_early && counts && at <= gap.to_ms + HOLD_MAX_MS).then(|| effect_of_old_samples(input))
}

/// Returns whether senders have got so far beyond the newest sample of a series that a delay no longer explains its silence.
pub(crate) fn is_overtaken(input: &Input, newest_ms: TimestampMs, progress_ms: TimestampMs) -> bool {
    let lead_max_ms = if input.range_ms > 0 { input.range_ms.saturating_add(LASTING_MS) } else { SAMPLE_DISTANCE_MS };
    progress_ms.saturating_sub(input.offset_ms).saturating_sub(newest_ms) > lead_max_ms
}

/// Returns when the first push was delayed.
fn onset_ms(gap: &Gap) -> TimestampMs {
    gap.last_onset_ms.unwrap_or(gap.from_ms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inputs::of_expression;

    fn delay(tenant: &str, from: i64, to: i64) -> Delay {
        Delay { tenant: Some(tenant.to_owned()), from_ms: from * 1000, to_ms: to * 1000 }
    }

    fn gap(earlier: &[Gap], from: i64, to: i64, now: i64) -> Gap {
        Delays(vec![delay("a", from, to)]).gaps(earlier, now * 1000).remove(0)
    }

    fn input(expression: &str) -> Input {
        of_expression(expression).unwrap().remove(0)
    }

    /// Returns the effect at the second `at` of a series whose newest sample is from the second `newest`.
    fn effect(gap: &Gap, expression: &str, newest: i64, at: i64) -> Option<Effect> {
        let input = input(expression);
        let range = gap.lookup(&input, at * 1000).filter(|range| range.contains(newest * 1000))?;
        gap.effect_of_series(&input, newest * 1000, range.end_ms)
    }

    #[test]
    fn only_the_series_that_have_fallen_behind_hold_back_a_page() {
        for (expression, newest, at, expected) in [
            ("absent_over_time(x[45s])", 995, 1045, Some(Effect::HoldsAll)),
            // The sender gets a part of its backlog through.
            ("absent_over_time(x[45s])", 1100, 1150, Some(Effect::HoldsAll)),
            // The range has begun to empty, which could resolve the alert.
            ("rate(x[1m]) > 7", 995, 1015, Some(Effect::HoldsEnd)),
            // A target is scraped as usual.
            ("up == 0", 1002, 1015, Some(Effect::HoldsEnd)),
            ("up == 0", 1030, 1045, None),
            // The host was silent long before.
            ("absent_over_time(x[45s])", 870, 1045, None),
        ] {
            let open = gap(&[], 1000, at - 5, at);
            assert_eq!(effect(&open, expression, newest, at), expected, "{expression} {newest}");
            assert!(!open.holds_all_resolutions(at * 1000));
        }
    }

    #[test]
    fn a_silent_host_is_in_doubt_for_a_bounded_time() {
        let ends_at = |newest: i64, until: i64| {
            let is_held = |at: &i64| {
                let gap = gap(&[], 1000, until.min(*at), *at);
                effect(&gap, "absent_over_time(x[45s])", newest, *at) == Some(Effect::HoldsAll)
            };
            (newest + 45..).find(|at| !is_held(at))
        };
        assert_eq!(ends_at(995, 1030), Some(1151));
        assert_eq!(ends_at(5000, 9000), Some(5901));
        assert_eq!(ends_at(1031, 1030), Some(1076), "the sender had caught up");
    }

    #[test]
    fn a_delay_after_an_outage_concerns_the_series_that_stopped_with_the_outage() {
        let outage = [Gap::closed(Cause::Outage, 100_000, 1_000_000)];
        let effect_of = |from: i64| effect(&gap(&outage, from, 1200, 1200), "absent_over_time(x[45s])", 95, 1200);
        assert_eq!([1010, 1130].map(effect_of), [Some(Effect::HoldsAll), None]);
    }

    #[test]
    fn a_sender_may_lag_by_the_length_of_the_outage_before_a_long_delay() {
        let outage = [Gap::closed(Cause::Outage, 100_000, 1_300_000)];
        let effect_at = |at: i64| effect(&gap(&outage, 1310, at, at), "x == 0", 200, at);
        assert_eq!([1700, 2400].map(effect_at), [Some(Effect::HoldsAll), None]);
    }

    #[test]
    fn a_delay_does_not_reach_back_through_writes_that_have_failed_for_hours() {
        let failing = [Gap { is_open: true, ..Gap::closed(Cause::FailedWrites, 0, 20_000_000) }];
        assert_eq!(gap(&failing, 19_990, 20_000, 20_000).from_ms, 19_990_000);
    }

    #[test]
    fn a_value_that_was_recorded_during_a_delay_is_not_trusted_after_it() {
        let recorded = Input { lag_ms: 70_000, ..input("x < 7") };
        let last_held = |input: &Input, to: i64| {
            (to..to + 1000).rfind(|at| gap(&[], 1000, to, *at).effect_on_window(input, at * 1000).is_some())
        };
        assert_eq!([1005, 1060, 5000].map(|to| last_held(&recorded, to)), [None, Some(1144), None]);
        assert_eq!(last_held(&input("rate(x[2m]) < 7"), 1060), None, "late samples leave no hole");
    }

    #[test]
    fn delays_of_a_tenant_merge_and_those_beyond_the_limit_count_for_all_tenants() {
        let mut delays = Delays::default();
        delays.record(delay("a", 0, 10), 10_000);
        delays.record(delay("a", 100, 110), 110_000);
        delays.record(delay("a", 300, 310), 310_000);
        assert_eq!(delays.0, [delay("a", 0, 110), delay("a", 300, 310)]);

        for number in 0..NAMED_MAX + 5 {
            delays.record(delay(&number.to_string(), 320, 330), 330_000);
        }
        assert_eq!(delays.0.len(), NAMED_MAX + 1);
        assert_eq!(delays.0[0], delay("a", 300, 310));
        assert_eq!(delays.0[NAMED_MAX], Delay { tenant: None, ..delay("", 320, 330) });
    }
}
