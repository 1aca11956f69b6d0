//! The periods in which Pharos could not store samples, and how far each reaches into the input of a rule.
//! `docs/adr/0093-outages.md` has the reasons for the bounds. Nothing here reads a clock or does I/O.

mod delays;
mod outage;
mod starvation;
mod timeline;
pub mod times;
mod tracker;

use pharos_model::time::rfc3339;
use pharos_model::{LabelSet, TimeRange, TimestampMs};
use serde::{Deserialize, Serialize};

pub use self::delays::Delay;
pub(crate) use self::delays::is_overtaken;
pub use self::outage::Outage;
pub(crate) use self::starvation::failed_targets;
pub use self::starvation::{Starvations, StarvedTarget};
pub use self::timeline::{ClusterState, Timeline};
use self::times::{
    CATCH_UP_MS, DETECTION_MS, HOLD_MAX_MS, LASTING_MS, ONGOING_MS, RELAPSE_MS, RESUMPTION_MS, SAMPLE_DISTANCE_MS,
};
pub use self::tracker::{GapTracker, SharedPeriods};
use crate::doubt::Effect;
use crate::inputs::Input;

/// A gap that covers at most this fraction of a range does not count.
pub(crate) const NEGLIGIBLE_SHARE_DIVISOR: i64 = 10;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    pub cause: Cause,
    pub from_ms: TimestampMs,
    /// The end of the gap, or the current time while it lasts.
    pub to_ms: TimestampMs,
    /// Whether its cause is known to last. A query that succeeds meanwhile reads only partitions that work.
    pub is_open: bool,
    /// When the last fault of the gap began: the delays that may follow an outage, or a loss of the quorum for
    /// [`LASTING_MS`] after a moment of contact.
    #[serde(skip)]
    pub last_onset_ms: Option<TimestampMs>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// An outage or a series of failed writes that is shorter than [`LASTING_MS`].
    Interruption,
    /// Partitions had no quorum or no leader, or no node was running.
    Outage,
    FailedWrites,
    /// A node lacked the memory or the CPU to scrape a target, which therefore seems to be down.
    FailedScrapes {
        tenant: String,
        job: String,
        instance: String,
    },
    /// A node kept pushes waiting or told their senders to retry. `None` stands for all tenants.
    DelayedPushes {
        tenant: Option<String>,
    },
}

impl Cause {
    /// Returns whether the samples of a tenant may be missing for this cause.
    pub fn concerns(&self, tenant: &str) -> bool {
        match self {
            Self::FailedScrapes { tenant: own, .. } | Self::DelayedPushes { tenant: Some(own) } => own == tenant,
            Self::Interruption | Self::Outage | Self::FailedWrites | Self::DelayedPushes { tenant: None } => true,
        }
    }
}

impl Gap {
    pub fn closed(cause: Cause, from_ms: TimestampMs, to_ms: TimestampMs) -> Self {
        Self { cause, from_ms, to_ms, is_open: false, last_onset_ms: None }
    }

    /// Returns what is left of the gap without the loss of a quorum that began at `onset_ms`. An outage that has relapsed
    /// keeps its earlier losses.
    pub fn without_loss_since(self, onset_ms: TimestampMs) -> Option<Self> {
        match self.cause {
            Cause::FailedScrapes { .. } => Some(self),
            _ if !self.is_lasting() || self.from_ms + LASTING_MS > onset_ms => None,
            _ => Some(Self::closed(self.cause, self.from_ms, self.to_ms.min(onset_ms))),
        }
    }

    /// Returns the time after which the gap holds nothing back, unless it is still open.
    pub(crate) fn end_of_holds(&self) -> Option<TimestampMs> {
        (!self.is_open).then_some(self.to_ms + HOLD_MAX_MS)
    }

    /// Returns a clause that says what has happened.
    pub fn describe(&self) -> String {
        let what = match self.cause {
            Cause::Interruption | Cause::Outage => "Pharos could not store all samples",
            Cause::FailedWrites => "writes failed",
            Cause::FailedScrapes { .. } => "Pharos lacked the memory or the CPU for scrapes",
            Cause::DelayedPushes { .. } => "Pharos delayed pushes for lack of capacity",
        };
        let from = rfc3339(self.from_ms);
        if self.is_open {
            format!("{what} since {from}")
        } else {
            format!("{what} from {from} to {}", rfc3339(self.to_ms))
        }
    }

    /// Returns whether no alert of any rule is resolved at `now`. Any series may be affected, and short ranges are empty
    /// before anyone is paged.
    pub fn holds_all_resolutions(&self, now: TimestampMs) -> bool {
        let until = self.to_ms + (self.to_ms - self.from_ms).min(CATCH_UP_MS);
        let concerns_all_series = self.is_lasting() || self.cause == Cause::Interruption;
        concerns_all_series && (self.is_open || now <= until)
    }

    /// Returns whether samples of any series may be missing for long enough to start an alert.
    pub fn is_lasting(&self) -> bool {
        matches!(self.cause, Cause::Outage | Cause::FailedWrites)
    }

    pub(crate) fn is_delay(&self) -> bool {
        matches!(self.cause, Cause::DelayedPushes { .. })
    }

    /// Returns whether writes have kept failing, or pushes have been delayed, for longer than any hold. Such a fault can
    /// last for hours, and any series that ended meanwhile would hold its rules as long.
    pub(crate) fn is_chronic(&self, at: TimestampMs) -> bool {
        let goes_on = self.is_delay() || self.cause == Cause::FailedWrites && self.is_open;
        goes_on && at > self.last_onset_ms.unwrap_or(self.from_ms) + HOLD_MAX_MS
    }

    /// Returns whether an evaluation at `at` draws no conclusion if its series cannot be checked.
    pub(crate) fn holds_unchecked(&self, at: TimestampMs) -> bool {
        self.is_lasting() && !self.is_open && (self.from_ms..=self.to_ms + RELAPSE_MS).contains(&at)
    }

    /// Returns the times in which to look for the newest sample of each series of `input`, unless all have had the time
    /// to get a current one.
    pub(crate) fn lookup(&self, input: &Input, at: TimestampMs) -> Option<TimeRange> {
        if self.is_delay() {
            return delays::lookup(self, input, at);
        }

        let end_ms = input.window(at).end_ms.saturating_sub(input.lag_ms);
        let is_recent = end_ms > self.from_ms && at <= self.to_ms + CATCH_UP_MS;
        (self.is_lasting() && is_recent && !self.is_chronic(at))
            .then(|| TimeRange::new(self.from_ms - CATCH_UP_MS, end_ms))
    }

    /// Like [`Self::lookup`], but up to the middle of the range, if that lies in this open gap. A series that was not current
    /// then has only just resumed, in a partition that this node still takes to be down.
    pub(crate) fn midway_lookup(&self, input: &Input, at: TimestampMs) -> Option<TimeRange> {
        let whole = self.lookup(input, at).filter(|_| self.is_lasting() && self.is_open && input.range_ms > 0)?;
        let end_ms = whole.end_ms.saturating_sub(input.range_ms / 2);
        let is_in_gap = end_ms > self.from_ms + DETECTION_MS + age_max_ms(input);
        (is_in_gap && !input.is_tested_for_absence).then(|| TimeRange::new(whole.start_ms, end_ms))
    }

    /// Returns the effect of a series of `input` whose newest sample up to `end_ms` is at `newest_ms`, unless that is current.
    pub(crate) fn effect_of_series(
        &self,
        input: &Input,
        newest_ms: TimestampMs,
        end_ms: TimestampMs,
    ) -> Option<Effect> {
        if self.is_delay() {
            return delays::effect_of_series(self, input, newest_ms, end_ms);
        }

        let has_resumed = !self.is_open && newest_ms > self.to_ms;
        // A sample from a moment of contact does not show that its series has gone on through a later loss.
        let onset_ms = self.last_onset_ms.filter(|onset_ms| *onset_ms < end_ms).unwrap_or(self.from_ms);
        let has_gone_on = newest_ms > onset_ms + DETECTION_MS && end_ms - newest_ms <= age_max_ms(input);
        (!has_resumed && !has_gone_on).then(|| effect_of_old_samples(input))
    }

    /// Returns the effect on all results of `input`, even if its series have current samples.
    pub(crate) fn effect_on_window(&self, input: &Input, at: TimestampMs) -> Option<Effect> {
        if self.is_delay() {
            return delays::effect_on_window(self, input, at);
        }
        if !self.is_lasting() || self.is_open || at > self.to_ms + HOLD_MAX_MS {
            return None;
        }

        let window = input.window(at);
        let resumed_ms = self.to_ms + RESUMPTION_MS;
        // A recorded value may have been computed before the samples that a lookup finds had arrived.
        let is_recorded_early =
            input.lag_ms > 0 && window.end_ms > self.from_ms && window.end_ms.saturating_sub(input.lag_ms) < resumed_ms;
        if is_recorded_early {
            return Some(effect_of_old_samples(input));
        }

        let start_ms = window.start_ms.saturating_sub(input.lag_ms);
        let missing_ms = window.end_ms.min(resumed_ms).saturating_sub(start_ms.max(self.from_ms));
        let is_bridged = start_ms < self.from_ms - SAMPLE_DISTANCE_MS
            && !input.needs_all_samples
            && !(input.needs_most_samples && missing_ms > input.range_ms / 2);
        let is_thin = input.range_ms > 0 && missing_ms > input.range_ms / NEGLIGIBLE_SHARE_DIVISOR && !is_bridged;
        (is_thin && !input.is_tested_for_absence).then(|| effect_of_thin_range(input))
    }

    /// Returns the job and the instance of a target whose failed scrapes an evaluation of `input` at `at` reads.
    pub(crate) fn failed_target(&self, input: &Input, at: TimestampMs) -> Option<(&str, &str)> {
        let Cause::FailedScrapes { job, instance, .. } = &self.cause else { return None };
        let window = input.window(at);
        let start_ms = window.start_ms.saturating_sub(input.lag_ms);
        let missing_ms = window.end_ms.min(self.to_ms).saturating_sub(start_ms.max(self.from_ms));
        let is_read = window.end_ms >= self.from_ms
            && (self.is_open || missing_ms >= input.range_ms / NEGLIGIBLE_SHARE_DIVISOR)
            && input.allows("job", job)
            && input.allows("instance", instance);
        (is_read && at <= self.from_ms + HOLD_MAX_MS).then_some((job.as_str(), instance.as_str()))
    }

    /// Returns whether an evaluation of `input` at `at` may lack samples because of this gap.
    pub(crate) fn may_affect(&self, input: &Input, at: TimestampMs) -> bool {
        self.lookup(input, at).is_some()
            || self.effect_on_window(input, at).is_some()
            || self.failed_target(input, at).is_some()
    }

    /// Returns whether this gap has held `input` so long ago that no gap of its kind may withhold a result at `at`. Faults
    /// that recur would otherwise do so for ever. An outage counts only once it has ended, because its hold follows it.
    pub(crate) fn has_used_up_hold(&self, input: &Input, at: TimestampMs) -> bool {
        let then = at - HOLD_MAX_MS;
        match &self.cause {
            Cause::DelayedPushes { .. } => self.may_affect(input, then),
            Cause::FailedScrapes { job, instance, .. } => {
                let is_lately = self.from_ms < then && self.to_ms > then - HOLD_MAX_MS;
                is_lately && input.allows("job", job) && input.allows("instance", instance)
            }
            _ => self.to_ms < then && self.effect_on_window(input, then).is_some(),
        }
    }

    /// Returns the times in which only a series without a hole has samples.
    pub(crate) fn hole(&self) -> TimeRange {
        TimeRange::new(self.from_ms + DETECTION_MS, self.to_ms - ONGOING_MS)
    }
}

/// Returns the job and the instance of a series.
pub(crate) fn target_of(series: &LabelSet) -> (&str, &str) {
    (series.get_or_empty("job"), series.get_or_empty("instance"))
}

/// Returns how old the newest sample of a series that has gone on through a gap can be.
fn age_max_ms(input: &Input) -> i64 {
    if input.range_ms > 0 { SAMPLE_DISTANCE_MS.min(input.range_ms / 2) } else { SAMPLE_DISTANCE_MS }
}

/// Returns the effect of a range that has current samples, but lacks earlier ones.
pub(crate) fn effect_of_thin_range(input: &Input) -> Effect {
    if input.fires_when_low && !input.is_ratio { Effect::HoldsAll } else { Effect::HoldsEnd }
}

/// Returns the effect of a series that lacks its newest samples. A count that is too high even without them is proven.
pub(crate) fn effect_of_old_samples(input: &Input) -> Effect {
    let is_lower_bound = input.accumulates && !input.fires_when_low && !input.is_ratio;
    if is_lower_bound { Effect::HoldsEnd } else { Effect::HoldsAll }
}

#[cfg(test)]
mod tests;
