//! Decides when a tenant's recorded series are computed again, and from which time on.
//!
//! Invariant: the timestamp of each late sample stays in the backlog or in the repair until a repair that began after
//! its report has ended.

use pharos_model::TimestampMs;
use prost::Message;

use super::Sources;

/// The pause after the start of a repair is at least its range divided by this.
const RANGE_PER_PAUSE: i64 = 4;

/// The late samples that no repair covers yet.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Backlog {
    #[prost(int64, tag = "1")]
    oldest_ms: TimestampMs,
    /// The times of the first and the last report of such samples.
    #[prost(int64, tag = "2")]
    first_report_ms: TimestampMs,
    #[prost(int64, tag = "3")]
    last_report_ms: TimestampMs,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct Repair {
    /// The oldest timestamp that rules may have missed.
    #[prost(int64, tag = "1")]
    pub from_ms: TimestampMs,
    /// It also identifies the repair.
    #[prost(int64, tag = "2")]
    pub began_ms: TimestampMs,
}

impl Sources {
    /// Returns the oldest timestamp from which on recorded series may still be wrong.
    pub fn unrepaired_from_ms(&self) -> Option<TimestampMs> {
        let waiting = self.backlog.map(|backlog| backlog.oldest_ms);
        waiting.into_iter().chain(self.repair.map(|repair| repair.from_ms)).min()
    }

    pub(in crate::ha) fn end_repair(&mut self, began_ms: TimestampMs) {
        self.repair = self.repair.filter(|repair| repair.began_ms != began_ms);
    }

    pub(super) fn add_to_backlog(&mut self, oldest_ms: TimestampMs) {
        let now_ms = self.observed_ms;
        let backlog =
            self.backlog.get_or_insert(Backlog { oldest_ms, first_report_ms: now_ms, last_report_ms: now_ms });
        backlog.oldest_ms = backlog.oldest_ms.min(oldest_ms);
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
        let Some(backlog) = self.backlog else { return };
        let now_ms = self.observed_ms;
        let times = self.times();

        // The samples of a source that is always late never settle.
        let has_settled = now_ms - backlog.last_report_ms >= times.settle_ms();
        let is_overdue = now_ms - backlog.first_report_ms >= times.repair_pause_ms();
        if self.repair.is_some() || now_ms < self.next_repair_ms || !(has_settled || is_overdue) {
            return;
        }

        let range_ms = now_ms.saturating_sub(backlog.oldest_ms);
        self.next_repair_ms = now_ms + times.repair_pause_ms().max(range_ms / RANGE_PER_PAUSE);
        self.repair = Some(Repair { from_ms: backlog.oldest_ms, began_ms: now_ms });
        self.backlog = None;
    }
}
