//! Admission control by disk space: an entry is proposed only if pre-written space in a segment is reserved for it.
//!
//! Raft treats a failed append as fatal, so a full disk must be detected before an entry exists. A proposer reserves
//! the entry's bytes here and waits while a new segment is being prepared. It is rejected if that fails or if the
//! writer is stalled. Some space is never handed out; it is kept for votes, purges and similar records, which free
//! space again.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::metrics::LogMetrics;

/// The reason why no space can be reserved.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SpaceError {
    #[error("cannot write the write-ahead log: {reason}")]
    DiskFull { reason: String },
    #[error("{reason}")]
    Failed { reason: String },
}

#[derive(Debug)]
pub struct LogSpace {
    state: Mutex<State>,
    changed: Notify,
    limits: SpaceLimits,
    metrics: LogMetrics,
}

#[derive(Clone, Copy, Debug)]
pub struct SpaceLimits {
    /// Size of the largest record. Up to this much may stay unused at the end of a segment.
    pub record_bytes_max: u64,
    /// Maximum space that the header and the groups' base records take in a new segment.
    pub segment_overhead: u64,
    /// Space that is never reserved for proposals.
    pub housekeeping: u64,
}

#[derive(Debug, Default)]
struct State {
    current_left: u64,
    spares: Vec<u64>,
    reserved: u64,
    /// The error of the last attempt to prepare a segment.
    prepare_error: Option<String>,
    /// Whether a proposal was rejected because of `prepare_error`, and no segment has been added since.
    is_refusing: bool,
    /// The error that is stalling the writer.
    write_error: Option<String>,
    failed: Option<String>,
}

impl LogSpace {
    pub fn new(limits: SpaceLimits, metrics: LogMetrics) -> Self {
        Self { state: Mutex::default(), changed: Notify::new(), limits, metrics }
    }

    /// Reserves `bytes` until the reservation is dropped. Waits if a segment is being prepared. Cancel-safe.
    pub async fn reserve(self: &Arc<Self>, bytes: u64) -> Result<Reservation, SpaceError> {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            if let Some(reservation) = self.try_reserve(bytes)? {
                return Ok(reservation);
            }
            changed.await;
        }
    }

    /// Tries to reserve `bytes`. Returns `None` if space may become available soon.
    fn try_reserve(self: &Arc<Self>, bytes: u64) -> Result<Option<Reservation>, SpaceError> {
        let mut state = self.state.lock();
        self.check_open(&state)?;
        if state.reserved + bytes <= self.available(&state) {
            state.reserved += bytes;
            self.metrics.reserved_bytes.set(state.reserved as i64);
            return Ok(Some(Reservation { space: Arc::clone(self), bytes }));
        }
        let Some(reason) = state.prepare_error.clone() else { return Ok(None) };
        state.is_refusing = true;
        self.metrics.stalled.set(1);
        Err(SpaceError::DiskFull { reason })
    }

    /// Fails if the WAL is stalled or has failed. This is a cheap check for rejecting proposals early.
    pub fn check(&self) -> Result<(), SpaceError> {
        self.check_open(&self.state.lock())
    }

    /// Returns whether the disk has no space for another segment, or even for the current write.
    pub fn is_short(&self) -> bool {
        self.shortage().is_some()
    }

    /// Returns the error that makes [`Self::is_short`] true. It appears while the current segment still has room, which
    /// leaves the node time to transfer its leaderships.
    pub fn shortage(&self) -> Option<String> {
        let state = self.state.lock();
        state.write_error.clone().or_else(|| state.prepare_error.clone())
    }

    fn check_open(&self, state: &State) -> Result<(), SpaceError> {
        if let Some(reason) = &state.failed {
            return Err(SpaceError::Failed { reason: reason.clone() });
        }
        if let Some(reason) = &state.write_error {
            return Err(SpaceError::DiskFull { reason: reason.clone() });
        }
        Ok(())
    }

    fn available(&self, state: &State) -> u64 {
        let waste = self.limits.record_bytes_max;
        let spare = |len: &u64| len.saturating_sub(waste + self.limits.segment_overhead);
        let spares: u64 = state.spares.iter().map(spare).sum();
        (state.current_left.saturating_sub(waste) + spares).saturating_sub(self.limits.housekeeping)
    }

    pub fn set_current_left(&self, bytes: u64) {
        self.update(|state| state.current_left = bytes);
    }

    pub fn set_spares(&self, lens: Vec<u64>) {
        self.metrics.spare_segments.set(lens.len() as i64);
        self.update(|state| {
            state.is_refusing &= lens.len() <= state.spares.len();
            state.spares = lens;
        });
    }

    pub fn set_unprepared(&self, reason: Option<String>) {
        self.update(|state| {
            state.is_refusing &= reason.is_some();
            state.prepare_error = reason;
        });
    }

    pub fn set_stalled(&self, reason: Option<String>) {
        self.update(|state| state.write_error = reason);
    }

    pub fn set_failed(&self, reason: String) {
        self.update(|state| state.failed = Some(reason));
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        change(&mut state);
        self.metrics.stalled.set(i64::from(state.is_refusing || state.write_error.is_some() || state.failed.is_some()));
        drop(state);
        self.changed.notify_waiters();
    }
}

/// Space reserved for one entry in flight.
pub struct Reservation {
    space: Arc<LogSpace>,
    bytes: u64,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.space.update(|state| state.reserved -= self.bytes);
    }
}

impl fmt::Debug for Reservation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reservation").field("bytes", &self.bytes).finish()
    }
}

#[cfg(test)]
mod tests {
    use prometheus::Registry;

    use super::*;

    #[test]
    fn the_log_is_stalled_from_a_refusal_for_lack_of_space_until_a_segment_comes() {
        let limits = SpaceLimits { record_bytes_max: 0, segment_overhead: 0, housekeeping: 0 };
        let space = Arc::new(LogSpace::new(limits, LogMetrics::register(&Registry::new()).unwrap()));
        space.set_current_left(10);
        space.set_unprepared(Some("no space left on device".to_owned()));
        let after = |bytes| (space.try_reserve(bytes).is_ok(), space.metrics.stalled.get());
        assert_eq!(after(10), (true, 0));
        assert_eq!(after(11), (false, 1));
        space.set_spares(Vec::new());
        assert_eq!(space.metrics.stalled.get(), 1);
        space.set_spares(vec![100]);
        assert_eq!(after(11), (true, 0));
        assert_eq!(after(111), (false, 1));
        space.set_unprepared(None);
        assert_eq!(space.metrics.stalled.get(), 0);
    }
}
