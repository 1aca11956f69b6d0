//! Decides which losses of a quorum are one outage, and whether that lasts. A node in a crash loop makes moments of contact,
//! which neither end an outage nor restart its timer.

use pharos_model::{TimeRange, TimestampMs};

use super::times::{DETECTION_MS, LASTING_MS, RELAPSE_MS};
use super::{Cause, Gap};

#[derive(Clone, Copy, Debug)]
pub struct Outage {
    /// From the start of the first loss to the end of the last.
    pub range: TimeRange,
    /// The total length of the losses.
    lost_ms: i64,
    last_onset_ms: Option<TimestampMs>,
}

impl Outage {
    pub fn from_loss(loss: TimeRange) -> Self {
        Self { range: loss, lost_ms: loss.end_ms - loss.start_ms, last_onset_ms: None }
    }

    /// Adds a later loss. Returns false, and changes nothing, if that begins another outage.
    pub fn absorb(&mut self, loss: TimeRange) -> bool {
        if loss.start_ms - self.range.end_ms >= RELAPSE_MS {
            return false;
        }

        let length_ms = loss.end_ms - loss.start_ms;
        self.range.end_ms = loss.end_ms;
        self.lost_ms += length_ms;
        if length_ms >= LASTING_MS {
            self.last_onset_ms = Some(loss.start_ms);
        }
        true
    }

    pub fn is_lasting(&self) -> bool {
        self.lost_ms >= LASTING_MS
    }

    /// Returns whether the outage lasts, and the quorum has been back for no more than a moment.
    pub fn is_reported(&self, now: TimestampMs) -> bool {
        self.is_lasting() && now < self.range.end_ms + DETECTION_MS
    }

    /// Like [`Self::is_reported`], but an outage that has relapsed goes on until it can do so no more. A moment of contact
    /// seems longer than it is, because the next loss takes seconds to detect.
    pub(super) fn may_go_on(&self, now: TimestampMs) -> bool {
        let has_relapsed = self.lost_ms < self.range.end_ms - self.range.start_ms;
        self.is_reported(now) || self.is_lasting() && has_relapsed && now < self.range.end_ms + RELAPSE_MS
    }

    pub(super) fn gap(&self, is_open: bool) -> Gap {
        Gap {
            cause: if self.is_lasting() { Cause::Outage } else { Cause::Interruption },
            from_ms: self.range.start_ms,
            to_ms: self.range.end_ms,
            is_open,
            last_onset_ms: self.last_onset_ms,
        }
    }
}
