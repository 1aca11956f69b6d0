//! Encodes checkpoints and Raft snapshots without stalling writes for the whole time.
//!
//! A capture takes the partition's lock in short steps. A command that removes series cannot run between two steps, so
//! it first completes all captures itself.

use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};

use super::Partition;
use super::checkpoint::Encoder;
use super::state::State;
use crate::copy_budget::CopyCharge;

/// Number of series that are encoded while the lock is held. This takes about a millisecond.
const STEP_SERIES: usize = 4_096;

/// The state of a partition at one moment, which is not encoded yet.
#[derive(Debug)]
pub(super) struct Capture {
    state: Arc<RwLock<State>>,
    encoder: Arc<Mutex<Encoder>>,
    charge: CopyCharge,
}

/// The captures of a partition that may be incomplete.
#[derive(Debug, Default)]
pub(super) struct PendingCaptures(Mutex<Vec<Weak<Mutex<Encoder>>>>);

impl Partition {
    /// Returns the most memory that a capture needs. The copied state of the series takes up to half of their encoding.
    pub(super) fn capture_bytes(&self) -> usize {
        self.estimated_checkpoint_bytes() / 2 * 3
    }

    /// Captures `state`, which the caller has locked. The checkpoint will be appended to `out`.
    pub(super) fn capture(&self, state: &State, raft_state: &[u8], mut out: Vec<u8>, charge: CopyCharge) -> Capture {
        // Growing the buffer would copy it while the lock is held. Pages that stay unused take no memory.
        out.reserve(2 * self.estimated_checkpoint_bytes());
        let encoder = Arc::new(Mutex::new(Encoder::new(state, raft_state, out)));
        let mut pending = self.captures.0.lock();
        pending.retain(|encoder| encoder.strong_count() > 0);
        pending.push(Arc::downgrade(&encoder));
        Capture { state: Arc::clone(&self.state), encoder, charge }
    }
}

impl PendingCaptures {
    /// Completes all captures. The caller holds the lock of `state` for writing.
    pub(super) fn complete(&self, state: &State) {
        for encoder in self.0.lock().drain(..).filter_map(|encoder| encoder.upgrade()) {
            encoder.lock().advance(state, usize::MAX);
        }
    }
}

impl Capture {
    /// Returns the encoding, and the charge for its memory. Blocks.
    pub(super) fn encode(mut self) -> (Vec<u8>, CopyCharge) {
        self.encoder.lock().sort();
        while !self.advance(STEP_SERIES) {}
        let bytes = self.encoder.lock().take();
        self.charge.resize(bytes.len());
        (bytes, self.charge)
    }

    /// See [`Encoder::advance`].
    pub(super) fn advance(&self, series_max: usize) -> bool {
        let state = self.state.read();
        self.encoder.lock().advance(&state, series_max)
    }
}
