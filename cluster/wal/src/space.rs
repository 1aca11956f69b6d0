//! Admission by disk space: nothing is proposed that has no pre-written room in a segment.
//!
//! Raft treats a failed append as fatal, so a full disk must be noticed before an entry exists. A proposer reserves the bytes
//! of an entry here, waits while a new segment is being prepared, and is refused when that fails or the writer is held up.
//! Some room is never given out: it takes votes, purges and the like, which free space again.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::metrics::LogMetrics;

/// Why there is no room.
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
    /// The largest record: so much may stay unused at the end of a segment.
    pub record_bytes_max: u64,
    /// What a fresh segment loses to its header and the groups' base records, at most.
    pub segment_overhead: u64,
    /// Never given to proposals.
    pub housekeeping: u64,
}

#[derive(Debug, Default)]
struct State {
    current_left: u64,
    spares: Vec<u64>,
    reserved: u64,
    /// Why the last attempt to prepare a segment failed.
    prepare_error: Option<String>,
    /// A proposal was refused for that, and no segment has come since.
    is_refusing: bool,
    /// Why the writer is held up.
    write_error: Option<String>,
    failed: Option<String>,
}

impl LogSpace {
    pub fn new(limits: SpaceLimits, metrics: LogMetrics) -> Self {
        Self { state: Mutex::default(), changed: Notify::new(), limits, metrics }
    }

    /// Reserves space for `bytes` until the reservation is dropped. Waits for a segment that is being prepared; a dropped
    /// call leaves nothing behind.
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

    /// `None` when there may be room soon.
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

    /// Whether a proposal has a chance now; cheap, for refusing early.
    pub fn check(&self) -> Result<(), SpaceError> {
        self.check_open(&self.state.lock())
    }

    /// Whether the disk has no room for another segment, or not even for what is written now.
    pub fn is_short(&self) -> bool {
        let state = self.state.lock();
        state.prepare_error.is_some() || state.write_error.is_some()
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
