//! One node's record of the gaps. Nodes share the periods in which they saw the cluster work, and an outage is a time for
//! which none of them vouches. A restart or a cut link of one node therefore is no outage, and merging needs no quorum.
//! Format: `docs/format/gaps.md`.

use pharos_model::{Periods, TimeRange, TimestampMs};
use serde::{Deserialize, Serialize};

use super::delays::{Delay, Delays};
use super::outage::Outage;
use super::timeline::{ClusterState, Timeline};
use super::times::{DETECTION_MS, KEPT_MS, LASTING_MS, ONGOING_MS, RELAPSE_MS, SILENCE_MS};
use super::{Cause, Gap, Starvations, StarvedTarget};

/// Maximum number of periods. Beyond it, the shortest ones count as part of their outage.
const PERIODS_MAX: usize = 64;

/// A period in a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Period {
    from_ms: TimestampMs,
    to_ms: TimestampMs,
}

/// What a node tells its peers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedPeriods {
    now_ms: TimestampMs,
    working: Vec<Period>,
    failed_writes: Vec<Period>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    delayed_pushes: Vec<Delay>,
}

#[derive(Debug, Default)]
pub struct GapTracker {
    /// The periods in which some node saw a quorum and a leader of every partition.
    working: Periods,
    timeline: Timeline,
    /// The failed writes that nodes have reported.
    failures: Vec<Gap>,
    starvations: Starvations,
    delays: Delays,
    /// The outages from this node's disk, and the time up to which it had stored samples when it started. They count only
    /// for the time before the first period.
    saved_outages: Vec<Gap>,
    stored_until: Option<TimestampMs>,
}

impl GapTracker {
    /// `saved` is what [`Self::to_save`] returned in an earlier process, and `newest_sample` the newest on the disk.
    pub fn restored(saved: Vec<Gap>, newest_sample: Option<TimestampMs>) -> Self {
        let starvations = Starvations::restored(&saved, newest_sample);
        let delays = Delays::restored(&saved, newest_sample);
        let lasting = saved.into_iter().filter(Gap::is_lasting);
        let (outages, failures): (Vec<_>, Vec<_>) = lasting.partition(|gap| gap.cause == Cause::Outage);
        let (open, saved_outages): (Vec<_>, Vec<_>) = outages.into_iter().partition(|gap| gap.is_open);
        let stored_until = open.iter().map(|gap| gap.from_ms).chain(newest_sample).min();
        Self { failures, starvations, delays, saved_outages, stored_until, ..Self::default() }
    }

    /// Adds an observation of this node to its timeline, which vouches for the cluster while that works.
    pub fn observe(&mut self, state: ClusterState, is_node_missing: bool, now: TimestampMs) {
        self.timeline.observe(state, is_node_missing, now);
        self.working.insert_all(self.timeline.period_of(ClusterState::Working, now));
        self.tidy(now);
    }

    pub fn timeline(&self) -> &Timeline {
        &self.timeline
    }

    /// Records that something has been failing since `from_ms`, and still does.
    pub fn record_failure(&mut self, cause: Cause, from_ms: TimestampMs, now: TimestampMs) {
        self.add_failure(cause, Period { from_ms: from_ms.min(now), to_ms: now });
    }

    pub fn record_starved(&mut self, targets: &[StarvedTarget], now: TimestampMs) {
        self.starvations.record(targets, now);
    }

    pub fn record_delays(&mut self, delays: impl IntoIterator<Item = Delay>, now: TimestampMs) {
        self.delays.tidy(now);
        delays.into_iter().for_each(|delay| self.delays.record(delay, now));
    }

    /// Returns the number of delays after which senders may still be catching up.
    pub fn recent_delays(&self, now: TimestampMs) -> usize {
        self.delays.recent(now).count()
    }

    /// See [`Starvations::orphaned`].
    pub fn orphaned_starvations(&self, now: TimestampMs) -> Vec<StarvedTarget> {
        self.starvations.orphaned(now)
    }

    pub fn shared(&self, now: TimestampMs) -> SharedPeriods {
        let failed_writes = self.failures.iter().filter(|gap| gap.cause == Cause::FailedWrites);
        let failed_writes = failed_writes.map(|gap| Period { from_ms: gap.from_ms, to_ms: gap.to_ms }).collect();
        let working =
            self.working.iter().map(|range| Period { from_ms: range.start_ms, to_ms: range.end_ms }).collect();
        SharedPeriods { now_ms: now, working, failed_writes, delayed_pushes: self.delays.0.clone() }
    }

    /// The history of a peer whose clock differs by much is ignored, because it would hide an outage.
    pub fn merge(&mut self, peer: &SharedPeriods, now: TimestampMs) {
        if (peer.now_ms - now).abs() <= DETECTION_MS {
            self.working.insert_all(peer.working.iter().map(|period| TimeRange::new(period.from_ms, period.to_ms)));
            peer.failed_writes.iter().for_each(|period| self.add_failure(Cause::FailedWrites, *period));
            peer.delayed_pushes.iter().for_each(|delay| self.delays.record(delay.clone(), now));
            self.tidy(now);
        }
    }

    /// Returns the recent gaps. An outage that reaches up to `now` is open if `is_down`. Otherwise it may just have ended.
    pub fn gaps(&self, now: TimestampMs, is_down: bool) -> Vec<Gap> {
        let outages = self.outages(now).into_iter().map(|outage| outage.gap(is_down && outage.range.end_ms == now));
        let failures = self.failures.iter().map(|gap| Gap { is_open: now - gap.to_ms <= ONGOING_MS, ..gap.clone() });
        let known_from = self.working.first().map_or(now, |period| period.start_ms);
        let saved = self.saved_outages.iter().filter(|gap| gap.to_ms <= known_from).cloned();
        let all = saved.chain(outages).chain(failures).chain(self.starvations.gaps(now));

        let mut gaps: Vec<Gap> = all.filter(|gap| now - gap.to_ms <= KEPT_MS).collect();
        gaps.extend(self.delays.gaps(&gaps, now));
        gaps
    }

    /// Returns whether a lasting outage has not ended yet. A moment of contact does not end it.
    pub fn is_in_outage(&self, now: TimestampMs) -> bool {
        self.outages(now).iter().any(|outage| outage.may_go_on(now))
    }

    /// Returns the gaps that must survive a restart of all nodes. They change only when a gap begins, ends or expires.
    pub fn to_save(&self, now: TimestampMs) -> Vec<Gap> {
        let lasting = self.gaps(now, false).into_iter().filter(Gap::is_lasting);
        let stable = |gap: Gap| match now - gap.to_ms {
            ..RELAPSE_MS => Gap { to_ms: gap.from_ms, is_open: true, last_onset_ms: None, ..gap },
            _ => gap,
        };
        let delay = |it: &Delay| {
            let cause = Cause::DelayedPushes { tenant: it.tenant.clone() };
            Gap { is_open: true, ..Gap::closed(cause, it.from_ms, it.to_ms) }
        };
        let others = self.starvations.gaps(now).chain(self.delays.recent(now).map(delay));
        let without_end = |gap: Gap| if gap.is_open { Gap { to_ms: gap.from_ms, ..gap } } else { gap };
        lasting.map(stable).chain(others.map(without_end)).collect()
    }

    fn outages(&self, now: TimestampMs) -> Vec<Outage> {
        let known_from = self.working.first().map_or(now, |period| period.start_ms);
        // The newest sample is older than a quick restart, so a short distance shows nothing.
        let before = self.stored_until.filter(|at| known_from - at >= LASTING_MS).map(|at| (at, known_from));
        let between = self.working.windows(2).map(|pair| (pair[0].end_ms, pair[1].start_ms));
        let between = between.filter(|(from_ms, to_ms)| to_ms - from_ms >= SILENCE_MS);
        // Until this node has seen the cluster work, it takes the word of its peers.
        let is_known = |last: &TimeRange| self.timeline.has_worked_before(now) || now - last.end_ms > ONGOING_MS;
        let has_ended = |last: &&TimeRange| self.timeline.led_for_ms(now).is_none() && is_known(last);
        let after = self.working.last().filter(has_ended).map(|last| (last.end_ms.min(now), now));

        let mut outages: Vec<Outage> = Vec::new();
        for (from_ms, to_ms) in before.into_iter().chain(between).chain(after) {
            let loss = TimeRange::new(from_ms, to_ms);
            if !outages.last_mut().is_some_and(|outage| outage.absorb(loss)) {
                outages.push(Outage::from_loss(loss));
            }
        }
        outages
    }

    fn add_failure(&mut self, cause: Cause, Period { from_ms, to_ms }: Period) {
        let continues =
            |gap: &Gap| gap.cause == cause && from_ms <= gap.to_ms + ONGOING_MS && gap.from_ms <= to_ms + ONGOING_MS;
        if let Some(gap) = self.failures.iter_mut().find(|gap| continues(gap)) {
            gap.from_ms = gap.from_ms.min(from_ms);
            gap.to_ms = gap.to_ms.max(to_ms);
        } else {
            self.failures.push(Gap::closed(cause, from_ms, to_ms));
        }
    }

    /// Drops what is old. Times in the future are from before the clock was set back.
    fn tidy(&mut self, now: TimestampMs) {
        self.failures.retain(|gap| (-DETECTION_MS..=KEPT_MS).contains(&(now - gap.to_ms)));
        self.delays.tidy(now);

        let until_now = self.working.iter().map(|it| TimeRange::new(it.start_ms, it.end_ms.min(now)));
        let mut working: Vec<TimeRange> = until_now.filter(|it| !it.is_empty()).collect();

        let length = |it: &TimeRange| it.end_ms - it.start_ms;
        let oldest = working.iter().rposition(|it| now - it.start_ms > KEPT_MS && length(it) >= RELAPSE_MS);
        working.drain(..oldest.unwrap_or(0));
        while working.len() > PERIODS_MAX {
            let shortest = (1..working.len() - 1).min_by_key(|at| length(&working[*at]));
            working.remove(shortest.expect("there are more than two periods"));
        }
        self.working = working.into_iter().collect();
    }
}

#[cfg(test)]
mod tests;
