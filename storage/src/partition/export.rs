//! Produces a Raft snapshot of a partition piece by piece. Layout: `docs/format/head-snapshot.md`.
//!
//! Memory use is one checkpoint plus one chunk file. Appends can continue during the export, because chunk files only
//! grow and removed files stay readable.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::checkpoint::{self, SECTION_CHECKPOINT, SECTION_SEGMENT, TRANSFER_MAGIC};
use super::sections::{put_end, put_section};
use super::state::State;
use crate::chunk::chunk_file::ChunkFile;
use crate::copy_budget::CopyCharge;

/// A point-in-time Raft snapshot of a partition.
#[derive(Debug)]
pub struct Export {
    head: Bytes,
    /// Each chunk file with its length at the time of the snapshot.
    segments: Vec<(Arc<ChunkFile>, usize)>,
    damage: Mutex<Option<String>>,
    _charge: CopyCharge,
}

impl Export {
    pub(super) fn new(state: &State, mut charge: CopyCharge) -> Self {
        let mut head = TRANSFER_MAGIC.to_vec();
        // The Raft state is sent separately, so it is empty here.
        put_section(&mut head, SECTION_CHECKPOINT, |out| checkpoint::put(out, state, &[]));
        charge.resize(head.len());
        let segments = state.files.list().iter().map(|segment| (Arc::clone(segment), segment.len())).collect();
        Self { head: Bytes::from(head), segments, damage: Mutex::default(), _charge: charge }
    }

    /// Returns the piece with this number, counted from 0, or `None` after the last. Repeated calls return the same
    /// bytes.
    pub fn piece(&self, number: usize) -> Option<Bytes> {
        let Some(at) = number.checked_sub(1) else { return Some(self.head.clone()) };
        let mut out = Vec::new();
        match self.segments.get(at) {
            Some((segment, len)) => {
                let mut whole = Ok(());
                put_section(&mut out, SECTION_SEGMENT, |out| whole = segment.export(*len, out));
                if let Err(damage) = whole {
                    self.damage.lock().get_or_insert(format!("{}: {}", segment.path().display(), damage.reason));
                }
            }
            None if at == self.segments.len() => put_end(&mut out),
            None => return None,
        }
        Some(Bytes::from(out))
    }

    /// Returns the first corruption found in the pieces produced so far.
    pub fn damage(&self) -> Option<String> {
        self.damage.lock().clone()
    }
}
