//! Produces a Raft snapshot of a partition piece by piece. Layout: `docs/format/head-snapshot.md`.
//!
//! Memory use is one checkpoint plus one chunk file. Appends can continue during the export, because chunk files only
//! grow and removed files stay readable.

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use parking_lot::Mutex;

use super::Partition;
use super::checkpoint::{SECTION_CHECKPOINT, SECTION_SEGMENT, TRANSFER_MAGIC};
use super::sections::{begin_section, end_section, put_end, put_section};
use super::state::State;
use crate::chunk::chunk_file::ChunkFile;
use crate::copy_budget::CopyCharge;

/// The first piece, which holds the checkpoint, and the charge for its memory.
type FirstPiece = (Bytes, CopyCharge);

/// A point-in-time Raft snapshot of a partition.
#[derive(Debug)]
pub struct Export {
    /// It is encoded when it is first needed, because the caller that creates an export stalls its Raft group.
    first: LazyLock<FirstPiece, Box<dyn FnOnce() -> FirstPiece + Send>>,
    /// Each chunk file with its length at the time of the snapshot.
    segments: Vec<(Arc<ChunkFile>, usize)>,
    damage: Mutex<Option<String>>,
}

impl Export {
    pub(super) fn new(partition: &Partition, state: &State, charge: CopyCharge) -> Self {
        let mut start = TRANSFER_MAGIC.to_vec();
        let section_at = begin_section(&mut start);
        // The Raft state is sent separately, so it is empty here.
        let capture = partition.capture(state, &[], start, charge);
        let encode = move || {
            let (mut bytes, charge) = capture.encode();
            end_section(&mut bytes, section_at, SECTION_CHECKPOINT);
            (Bytes::from(bytes), charge)
        };
        let segments = state.files.list().iter().map(|segment| (Arc::clone(segment), segment.len())).collect();
        Self { first: LazyLock::new(Box::new(encode)), segments, damage: Mutex::default() }
    }

    /// Encodes the checkpoint now, so that the head can reuse the memory of its full chunks again.
    pub(super) fn encoded(self) -> Self {
        LazyLock::force(&self.first);
        self
    }

    /// Returns the piece with this number, counted from 0, or `None` after the last. Repeated calls return the same
    /// bytes.
    pub fn piece(&self, number: usize) -> Option<Bytes> {
        let Some(at) = number.checked_sub(1) else { return Some(self.first.0.clone()) };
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
