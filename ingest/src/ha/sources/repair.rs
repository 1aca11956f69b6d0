//! Decides when a tenant's recorded series are computed again, and for which periods.
//!
//! Invariant: the timestamp of each late sample stays in the backlog, the queue or the repair until a repair that began
//! after its report has ended.

use pharos_model::TimestampMs;
use prost::Message;

use super::Sources;
use super::periods::{Period, add_period};

/// The pause after the start of a repair is at least its range divided by this.
const RANGE_PER_PAUSE: i64 = 4;

/// The late samples that no repair covers yet.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Backlog {
    #[prost(int64, tag = "1")]
    oldest_ms: TimestampMs,
    /// The times of the first and the last report of such samples.
    #[prost(int64, tag = "2")]
    first_report_ms: TimestampMs,
    #[prost(int64, tag = "3")]
    last_report_ms: TimestampMs,
    /// If there are none, as under protocol version 10, the backlog is all time from `oldest_ms` on.
    #[prost(message, repeated, tag = "4")]
    periods: Vec<Period>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct Repair {
    /// The oldest timestamp that rules may have missed.
    #[prost(int64, tag = "1")]
    pub from_ms: TimestampMs,
    /// It also identifies the repair.
    #[prost(int64, tag = "2")]
    pub began_ms: TimestampMs,
    /// The newest timestamp that rules may have missed. `None` stands for the present.
    #[prost(int64, optional, tag = "3")]
    pub to_ms: Option<TimestampMs>,
}

impl Sources {
    /// Returns the oldest timestamp from which on recorded series may still be wrong.
    pub fn unrepaired_from_ms(&self) -> Option<TimestampMs> {
        let waiting = self.backlog.iter().map(|backlog| backlog.oldest_ms);
        waiting
            .chain(self.queued.iter().map(|period| period.from_ms))
            .chain(self.repair.map(|repair| repair.from_ms))
            .min()
    }

    pub(in crate::ha) fn end_repair(&mut self, began_ms: TimestampMs) {
        self.repair = self.repair.filter(|repair| repair.began_ms != began_ms);
    }

    /// `to_ms` is `None` for a report of protocol version 10, which has no periods.
    pub(super) fn add_to_backlog(&mut self, from_ms: TimestampMs, to_ms: Option<TimestampMs>) {
        let now_ms = self.observed_ms;
        let has_periods = self.backlog.as_ref().map_or(to_ms.is_some(), |backlog| !backlog.periods.is_empty());
        let new = Backlog { oldest_ms: from_ms, first_report_ms: now_ms, ..Backlog::default() };
        let backlog = self.backlog.get_or_insert(new);

        if has_periods {
            add_period(&mut backlog.periods, Period { from_ms, to_ms: to_ms.unwrap_or(now_ms).max(from_ms) });
        }
        backlog.oldest_ms = backlog.oldest_ms.min(from_ms);
        backlog.last_report_ms = now_ms;
    }

    pub(super) fn rewind_repairs(&mut self) {
        let now_ms = self.observed_ms;
        self.next_repair_ms = self.next_repair_ms.min(now_ms + self.times().repair_pause_ms());
        if let Some(backlog) = &mut self.backlog {
            backlog.first_report_ms = backlog.first_report_ms.min(now_ms);
            backlog.last_report_ms = backlog.last_report_ms.min(now_ms);
        }
    }

    pub(super) fn begin_repair_if_due(&mut self) {
        if self.repair.is_none() && self.queued.is_empty() {
            self.take_backlog_if_due();
        }
        if self.repair.is_none() && !self.queued.is_empty() {
            let Period { from_ms, to_ms } = self.queued.remove(0);
            self.repair = Some(Repair { from_ms, began_ms: self.observed_ms, to_ms: Some(to_ms) });
        }
    }

    fn take_backlog_if_due(&mut self) {
        let Some(backlog) = &self.backlog else { return };
        let now_ms = self.observed_ms;
        let times = self.times();

        // The samples of a source that is always late never settle.
        let has_settled = now_ms - backlog.last_report_ms >= times.settle_ms();
        let is_overdue = now_ms - backlog.first_report_ms >= times.repair_pause_ms();
        if now_ms < self.next_repair_ms || !(has_settled || is_overdue) {
            return;
        }

        let range_ms = if backlog.periods.is_empty() {
            self.repair = Some(Repair { from_ms: backlog.oldest_ms, began_ms: now_ms, to_ms: None });
            now_ms.saturating_sub(backlog.oldest_ms)
        } else {
            self.queued.clone_from(&backlog.periods);
            self.queued.iter().map(|period| period.to_ms.saturating_sub(period.from_ms)).fold(0, i64::saturating_add)
        };
        self.next_repair_ms = now_ms + times.repair_pause_ms().max(range_ms / RANGE_PER_PAUSE);
        self.backlog = None;
    }
}
