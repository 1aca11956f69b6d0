//! The replicated progress of a tenant's sources, which are the values of its `source_label` (ADR 68).
//!
//! It is part of the state of [`Elections`](super::Elections), and changes only by reports. Those carry the time and the
//! settings, so all replicas decide alike. `docs/format/sources.md` describes the encoding.

mod periods;
mod pushed;
mod repair;

use std::collections::BTreeMap;

use pharos_model::TimestampMs;
use prost::Message;

pub(super) use self::periods::{Period, add_period};
pub use self::pushed::PushedName;
use self::repair::Backlog;
pub use self::repair::Repair;
use super::settings::SourceTimes;

/// Samples that are in order are accepted for this long, even without an out-of-order window.
const IN_ORDER_SLACK_MS: i64 = 3_600_000;
/// How much of a gap in the progress is repaired although no late sample has been reported for it.
const UNREPORTED_MAX_MS: i64 = 3_600_000;

#[derive(Clone, PartialEq, Message)]
pub struct Sources {
    #[prost(string, tag = "1")]
    pub label: String,
    #[prost(btree_map = "string, message", tag = "2")]
    pub by_name: BTreeMap<String, Source>,
    #[prost(int64, tag = "3")]
    late_after_ms: i64,
    /// The time of the last report, at which the states of the sources hold.
    #[prost(int64, tag = "4")]
    pub observed_ms: TimestampMs,
    /// Until this time, Pharos itself may be what holds the senders up.
    #[prost(int64, tag = "5")]
    stalled_until_ms: TimestampMs,
    /// The last time at which a new source found no room.
    #[prost(int64, optional, tag = "6")]
    overflowed_ms: Option<TimestampMs>,
    #[prost(message, optional, tag = "7")]
    backlog: Option<Backlog>,
    /// The repair that has begun and not ended.
    #[prost(message, optional, tag = "8")]
    pub repair: Option<Repair>,
    #[prost(int64, tag = "9")]
    next_repair_ms: TimestampMs,
    /// The names of recording rules that senders have pushed.
    #[prost(btree_map = "string, message", tag = "10")]
    pub pushed: BTreeMap<String, PushedName>,
    /// The periods that are repaired after `repair`, without a pause.
    #[prost(message, repeated, tag = "11")]
    queued: Vec<Period>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct Source {
    /// The newest stored timestamp, but not beyond the time at which it arrived.
    #[prost(int64, tag = "1")]
    pub progress_ms: TimestampMs,
    /// The part of the age of its progress for which Pharos is not to blame.
    #[prost(int64, tag = "2")]
    overdue_ms: i64,
    #[prost(bool, tag = "3")]
    is_late: bool,
    /// The last time at which it was late.
    #[prost(int64, tag = "4")]
    late_ms: TimestampMs,
    /// Until this time, more of the samples from before `late_ms` are expected.
    #[prost(int64, tag = "5")]
    settles_ms: TimestampMs,
    /// Its progress when it was last current.
    #[prost(int64, tag = "6")]
    gap_from_ms: TimestampMs,
    /// The age that its progress has recently reached between arrivals.
    #[prost(int64, tag = "7")]
    usual_lag_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceState {
    Current,
    Late,
    /// It was late, and some of its shards may still be.
    CatchingUp,
}

/// What one node has stored since its last report.
#[derive(Clone, PartialEq, Message)]
pub(super) struct SourceReport {
    #[prost(string, tag = "1")]
    pub label: String,
    #[prost(btree_map = "string, message", tag = "2")]
    pub arrivals: BTreeMap<String, Arrival>,
    #[prost(int64, tag = "3")]
    pub now_ms: TimestampMs,
    #[prost(int64, tag = "4")]
    pub late_after_ms: i64,
    #[prost(uint64, tag = "5")]
    pub sources_max: u64,
    #[prost(int64, tag = "6")]
    pub out_of_order_window_ms: i64,
    /// Whether the node finds that Pharos cannot store all samples.
    #[prost(bool, tag = "7")]
    pub is_stalled: bool,
    /// Whether the node has left out sources for lack of room.
    #[prost(bool, tag = "8")]
    pub has_overflowed: bool,
    #[prost(btree_map = "string, message", tag = "9")]
    pub pushed: BTreeMap<String, PushedName>,
    /// Whether a source that gets through ends the excuse of the others, and whether `late_periods` counts. Replicas of
    /// protocol version 10 know neither.
    #[prost(bool, tag = "10")]
    pub compares_sources: bool,
    /// The times of the samples that arrived after rules had passed them.
    #[prost(message, repeated, tag = "11")]
    pub late_periods: Vec<Period>,
}

impl SourceReport {
    pub(super) fn has_samples(&self) -> bool {
        !self.arrivals.is_empty() || !self.pushed.is_empty()
    }
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Arrival {
    #[prost(int64, tag = "1")]
    pub newest_ms: TimestampMs,
    /// The oldest timestamp among the samples that arrived after rules had passed it.
    #[prost(int64, optional, tag = "2")]
    pub oldest_late_ms: Option<TimestampMs>,
}

impl Arrival {
    pub(super) fn merge(&mut self, other: Self) {
        self.newest_ms = self.newest_ms.max(other.newest_ms);
        self.oldest_late_ms = self.oldest_late_ms.into_iter().chain(other.oldest_late_ms).min();
    }
}

impl SourceState {
    pub const ALL: [Self; 3] = [Self::Current, Self::Late, Self::CatchingUp];

    pub fn name(self) -> &'static str {
        match self {
            Self::Current => "current",
            Self::Late => "late",
            Self::CatchingUp => "catching_up",
        }
    }
}

impl Sources {
    pub fn times(&self) -> SourceTimes {
        SourceTimes { late_after_ms: self.late_after_ms }
    }

    /// Returns the sources in the order of their names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Source, SourceState)> {
        self.by_name.iter().map(|(name, source)| (name.as_str(), source, self.state_of(source)))
    }

    /// Returns whether sources have recently been left untracked, because the limit was reached.
    pub fn is_full(&self) -> bool {
        self.overflowed_ms.is_some_and(|at| self.observed_ms - at < self.late_after_ms)
    }

    /// Returns the sources whose samples a rule may lack if it reads `read_ms`, each with the time from which they are
    /// missing. A short range empties before its source is late, so this includes those that are unusually far behind.
    pub fn lacking(&self, now_ms: TimestampMs, read_ms: TimestampMs) -> impl Iterator<Item = (&str, TimestampMs)> {
        let times = self.times();
        self.iter().filter_map(move |(name, source, state)| {
            let is_behind = now_ms.saturating_sub(source.progress_ms) > times.tolerated_lag_ms(source.usual_lag_ms);
            let from_ms = match state {
                SourceState::Current => is_behind.then_some(source.progress_ms)?,
                SourceState::Late | SourceState::CatchingUp => source.gap_from_ms,
            };
            (from_ms < read_ms).then_some((name, from_ms))
        })
    }

    fn state_of(&self, source: &Source) -> SourceState {
        if source.is_late {
            SourceState::Late
        } else if self.observed_ms < source.settles_ms {
            SourceState::CatchingUp
        } else {
            SourceState::Current
        }
    }

    /// Applies a report. The partition has room for `room` more sources.
    pub(super) fn apply(&mut self, report: SourceReport, room: usize) {
        if self.label != report.label {
            self.label.clone_from(&report.label);
            self.by_name.clear();
        }
        self.late_after_ms = report.late_after_ms;
        let now_ms = report.now_ms;
        let times = self.times();

        let watched_ms = self.observe(&report);
        let is_stalled = now_ms < self.stalled_until_ms;
        let gets_through = |source: &Source| now_ms.saturating_sub(source.progress_ms) <= times.pause_max_ms();
        let any_gets_through = report.compares_sources && self.by_name.values().any(gets_through);
        for source in self.by_name.values_mut() {
            // Refusals that recur would otherwise hide a dead sender for ever.
            if !is_stalled || (any_gets_through && !gets_through(source)) {
                source.overdue_ms += watched_ms;
            }
        }

        let sources_max = (self.by_name.len() + room).min(usize::try_from(report.sources_max).unwrap_or(usize::MAX));
        let repairable_from_ms = now_ms.saturating_sub(report.out_of_order_window_ms.max(IN_ORDER_SLACK_MS));
        let mut has_overflowed = report.has_overflowed;
        for (name, arrival) in report.arrivals {
            if self.by_name.len() >= sources_max && !self.by_name.contains_key(&name) {
                has_overflowed = true;
                continue;
            }
            let new = Source { progress_ms: arrival.newest_ms, ..Source::default() };
            let source = self.by_name.entry(name).or_insert(new);

            // A node that crashes forgets the late samples that it has not reported, but the gap still shows.
            let has_gap = arrival.newest_ms > source.progress_ms
                && now_ms.saturating_sub(source.progress_ms) >= times.late_after_ms;
            let gap_ms = has_gap.then_some(source.progress_ms);
            source.advance(arrival, now_ms, times);
            if !report.compares_sources {
                for oldest_ms in arrival.oldest_late_ms.into_iter().chain(gap_ms) {
                    self.add_to_backlog(oldest_ms.max(repairable_from_ms), None);
                }
            } else if let Some(gap_ms) = gap_ms {
                let from_ms = gap_ms.max(arrival.newest_ms.saturating_sub(UNREPORTED_MAX_MS));
                self.add_to_backlog(from_ms.max(repairable_from_ms), Some(arrival.newest_ms));
            }
        }
        for Period { from_ms, to_ms } in report.late_periods {
            self.add_to_backlog(from_ms.max(repairable_from_ms), Some(to_ms));
        }

        self.add_pushed(report.pushed);
        if has_overflowed {
            self.overflowed_ms = Some(now_ms);
        }
        self.by_name.values_mut().for_each(|source| source.judge(now_ms, times));
        self.begin_repair_if_due();
    }

    /// Moves the time on, and returns how much has passed, unless the pause was long enough to be an outage.
    fn observe(&mut self, report: &SourceReport) -> i64 {
        let pause_max_ms = self.times().pause_max_ms();
        let elapsed_ms = report.now_ms - std::mem::replace(&mut self.observed_ms, report.now_ms);
        if elapsed_ms < -pause_max_ms {
            self.rewind();
        }
        if report.is_stalled {
            self.stalled_until_ms = self.stalled_until_ms.max(report.now_ms + pause_max_ms);
        }

        if (0..=pause_max_ms).contains(&elapsed_ms) { elapsed_ms } else { 0 }
    }

    /// Takes back the times that a clock has left which was ahead. No source would become late before they have passed.
    fn rewind(&mut self) {
        let now_ms = self.observed_ms;
        let times = self.times();
        self.stalled_until_ms = self.stalled_until_ms.min(now_ms + times.pause_max_ms());
        self.overflowed_ms = self.overflowed_ms.filter(|at| *at <= now_ms);
        for source in self.by_name.values_mut() {
            source.progress_ms = source.progress_ms.min(now_ms);
            source.late_ms = source.late_ms.min(now_ms);
            source.settles_ms = source.settles_ms.min(now_ms);
        }
        self.rewind_repairs();
    }
}

impl Source {
    fn advance(&mut self, arrival: Arrival, now_ms: TimestampMs, times: SourceTimes) {
        let gain_ms = arrival.newest_ms.saturating_sub(self.progress_ms).max(0);
        let lag_ms = now_ms.saturating_sub(self.progress_ms);
        self.progress_ms = self.progress_ms.max(arrival.newest_ms);
        if gain_ms > 0 && lag_ms < times.late_after_ms {
            self.usual_lag_ms = lag_ms.max(self.usual_lag_ms - self.usual_lag_ms / 16);
        }

        // After an outage of Pharos, a source that sends its backlog at twice the speed of time never becomes late.
        if !self.is_late {
            self.overdue_ms = (self.overdue_ms - gain_ms / 2).max(0);
        }

        // A source that returns without a backlog has nothing to catch up on.
        if arrival.oldest_late_ms.is_some_and(|oldest_ms| oldest_ms <= self.late_ms) {
            self.settles_ms = now_ms + times.settle_ms();
        }
    }

    fn judge(&mut self, now_ms: TimestampMs, times: SourceTimes) {
        self.overdue_ms = self.overdue_ms.min(now_ms.saturating_sub(self.progress_ms)).max(0);
        if !self.is_late && now_ms >= self.settles_ms {
            self.gap_from_ms = self.progress_ms;
        }

        self.is_late = self.overdue_ms >= times.late_after_ms;
        if self.is_late {
            self.late_ms = now_ms;
        }
    }
}

#[cfg(test)]
mod tests;
