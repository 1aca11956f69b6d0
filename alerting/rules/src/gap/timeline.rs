//! What this process has seen of the cluster. It is the only observer of outages on a node: whether there are leaders,
//! since when the quorum is lost, and which failed appends that explains are functions of it.
//!
//! Times are those of the wall clock, which also runs while a machine is suspended.

use pharos_model::{TimeRange, TimestampMs};

use super::outage::Outage;
use super::times::{DETECTION_MS, LASTING_MS, PAUSE_MS, RELAPSE_MS, SILENCE_MS};

/// Maximum number of spans. In a crash loop, they cover several minutes.
const SPANS_MAX: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterState {
    /// Every partition has a quorum and a leader.
    Working,
    /// Every partition has a quorum, but not all have shown a leader since the start or the last outage.
    Leaderless,
    NoQuorum,
}

#[derive(Debug, Default)]
pub struct Timeline {
    spans: Vec<Span>,
    /// Whether some node could not be reached at the last observation.
    is_node_missing: bool,
}

/// Observations of one state, without a pause between them.
#[derive(Clone, Copy, Debug)]
struct Span {
    state: ClusterState,
    range: TimeRange,
    /// Since when the state has held, including earlier spans whose pauses cannot have hidden an outage.
    since_ms: TimestampMs,
}

impl Timeline {
    pub(super) fn observe(&mut self, state: ClusterState, is_node_missing: bool, now: TimestampMs) {
        // Times in the future are from before the clock was set back.
        self.spans.retain(|span| span.range.start_ms <= now);
        self.is_node_missing |= is_node_missing;
        let since_ms = self.period_of(state, now).map_or(now, |period| period.start_ms);
        self.is_node_missing = is_node_missing;

        match self.spans.last_mut() {
            Some(last) if last.state == state && now - last.range.end_ms <= PAUSE_MS => last.range.end_ms = now,
            _ => self.spans.push(Span { state, range: TimeRange::new(now, now), since_ms }),
        }
        if self.spans.len() > SPANS_MAX {
            self.spans.remove(0);
        }
    }

    /// Returns the period for which the cluster has been in `state`, if it is known to be so at `now`. While another node is
    /// missing, even a short pause of this one may have cost the quorum.
    pub(super) fn period_of(&self, state: ClusterState, now: TimestampMs) -> Option<TimeRange> {
        let pause_max_ms = if self.is_node_missing { PAUSE_MS } else { LASTING_MS };
        let last = self.spans.last().filter(|span| span.state == state && now - span.range.end_ms <= pause_max_ms)?;
        Some(TimeRange::new(last.since_ms, last.range.end_ms))
    }

    /// Returns for how long all partitions have had leaders, or `None` if that is not known to be so.
    pub fn led_for_ms(&self, now: TimestampMs) -> Option<i64> {
        self.period_of(ClusterState::Working, now).map(|period| period.end_ms - period.start_ms)
    }

    /// Returns whether partitions have no leader, although their replicas have long been in contact.
    pub fn are_leaders_overdue(&self, now: TimestampMs) -> bool {
        self.period_of(ClusterState::Leaderless, now).is_some_and(|it| it.end_ms - it.start_ms >= RELAPSE_MS)
    }

    pub fn has_worked_before(&self, at: TimestampMs) -> bool {
        self.spans.iter().any(|span| span.state == ClusterState::Working && span.range.start_ms <= at)
    }

    /// Returns whether to report that the quorum is lost. Unlike a gap, that goes only by what this process has seen,
    /// because a node that has just started or woken up cannot tell yet who is missing.
    pub fn is_quorum_lost(&self) -> bool {
        self.last_outage().zip(self.spans.last()).is_some_and(|(outage, last)| outage.is_reported(last.range.end_ms))
    }

    /// Returns the last losses of the quorum that belong together.
    pub fn last_outage(&self) -> Option<Outage> {
        let mut newest: Option<Outage> = None;
        for loss in self.spans.iter().filter(|span| span.state == ClusterState::NoQuorum).map(|span| span.range) {
            // A relapse began before the previous observation, because a silent peer counts as alive at first.
            let counted_until_ms = newest.map_or(loss.start_ms, |outage| outage.range.end_ms);
            let relapse = TimeRange::new(counted_until_ms.max(loss.start_ms - PAUSE_MS), loss.end_ms);
            if !newest.as_mut().is_some_and(|outage| outage.absorb(relapse)) {
                newest = Some(Outage::from_loss(loss));
            }
        }
        newest
    }

    /// Returns whether the process has woken up after `at` from a pause that its peers have noticed.
    pub fn has_woken_since(&self, at: TimestampMs, now: TimestampMs) -> bool {
        let resumptions = self.spans.iter().skip(1).map(|span| span.range.start_ms).chain([now]);
        self.spans
            .iter()
            .zip(resumptions)
            .any(|(span, next_ms)| next_ms > at && next_ms - span.range.end_ms > DETECTION_MS)
    }

    /// Returns since when failed appends are explained by losses of the quorum or pauses, if the last of those appends has
    /// failed between `checked_ms` and `now`. That happens once, so failures that go on are still reported.
    pub fn explains_failures_since(&self, checked_ms: TimestampMs, now: TimestampMs) -> Option<TimestampMs> {
        let mut explained: Option<TimeRange> = None;
        let mut previous_ms = self.spans.first()?.range.start_ms;
        for Span { state, range, .. } in &self.spans {
            let is_lost = *state == ClusterState::NoQuorum;
            if is_lost || range.start_ms - previous_ms > PAUSE_MS {
                let going_on = explained.filter(|earlier| previous_ms < earlier.end_ms);
                let start_ms = going_on.map_or(previous_ms - SILENCE_MS, |earlier| earlier.start_ms);
                let end_ms = if is_lost { range.end_ms } else { range.start_ms };
                explained = Some(TimeRange::new(start_ms, end_ms + DETECTION_MS));
            }
            previous_ms = range.end_ms;
        }
        explained.filter(|it| checked_ms < it.end_ms && it.end_ms <= now).map(|it| it.start_ms)
    }
}

#[cfg(test)]
mod tests;
