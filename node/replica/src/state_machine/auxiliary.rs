//! The replicated state of a partition other than its samples. It precedes the Raft group's state in a checkpoint, and
//! comes first in a Raft snapshot. It therefore becomes durable atomically with the rest.
//!
//! Each part is its magic number, its length and the bytes that its page in `docs/format/` describes. Empty parts are
//! omitted, which matches the format of nodes that do not know them.

use std::sync::Arc;

use bytes::Bytes;
use pharos_cluster::CheckpointError;
use pharos_ingest::ha::Elections;
use pharos_ingest::scrape::series_lists::SeriesLists;
use pharos_pushgateway::Groups;
use pharos_remote_write::position::Positions;
use pharos_rules::snapshot::ReplicatedGroups;
use pharos_storage::shipping::{ChainLedger, DeletionMark};

use crate::dropped_tenants::DroppedTenants;
use crate::fence::Fence;
use crate::whole_scrapes::HeldScrapes;

const MAGIC_BYTES: usize = 8;
const LENGTH_BYTES: usize = 8;
const HEADER_BYTES: usize = MAGIC_BYTES + LENGTH_BYTES;

/// The state of a partition other than its samples. A new part needs a field here and a row in `parts`.
#[derive(Debug, Default)]
pub(super) struct AuxiliaryState {
    pub(super) rules: Arc<ReplicatedGroups>,
    pub(super) sent: Arc<Positions>,
    pub(super) pushed: Arc<Groups>,
    pub(super) elections: Arc<Elections>,
    pub(super) fence: Arc<Fence>,
    pub(super) dropped: DroppedTenants,
    pub(super) deletion_mark: DeletionMark,
    pub(super) ledger: Arc<ChainLedger>,
    pub(super) series_lists: Arc<SeriesLists>,
    pub(super) held_scrapes: HeldScrapes,
}

/// The error for auxiliary state that cannot be decoded.
#[derive(Debug, thiserror::Error)]
#[error("malformed auxiliary state: {0}")]
pub struct Malformed(String);

/// A field of [`AuxiliaryState`].
trait Part {
    /// Returns nothing if the part is in its initial state.
    fn to_bytes(&self) -> Vec<u8>;

    /// Replaces the state in place, because other tasks hold handles to it.
    fn replace_with(&self, bytes: &[u8]) -> Result<(), Malformed>;
}

macro_rules! impl_part {
    ($($part:ty),*) => {$(
        impl Part for $part {
            fn to_bytes(&self) -> Vec<u8> {
                self.encode()
            }

            fn replace_with(&self, bytes: &[u8]) -> Result<(), Malformed> {
                Self::decode(bytes).map(|state| self.replace(state)).map_err(|error| Malformed(error.to_string()))
            }
        }
    )*};
}

impl_part!(
    ReplicatedGroups,
    Positions,
    Groups,
    Elections,
    Fence,
    DroppedTenants,
    DeletionMark,
    ChainLedger,
    SeriesLists,
    HeldScrapes
);

impl AuxiliaryState {
    /// Returns the parts in their stored order, with their magic numbers. Neither a Raft group's state nor a store's
    /// export starts with one of those.
    fn parts(&self) -> [(&'static [u8; MAGIC_BYTES], &dyn Part); 10] {
        [
            (b"PHRULE01", &*self.rules),
            (b"PHSENT01", &*self.sent),
            (b"PHPUSH01", &*self.pushed),
            (b"PHELEC01", &*self.elections),
            (b"PHFENC01", &*self.fence),
            (b"PHDROP01", &self.dropped),
            (b"PHDELM01", &self.deletion_mark),
            (b"PHLEDG01", &*self.ledger),
            (b"PHLIST01", &*self.series_lists),
            (b"PHHELD01", &self.held_scrapes),
        ]
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let parts = self.parts().into_iter().map(|(magic, part)| (magic, part.to_bytes()));
        let parts = parts.filter(|(_, part)| !part.is_empty());
        parts.flat_map(|(magic, part)| [&magic[..], &(part.len() as u64).to_le_bytes(), &part].concat()).collect()
    }

    /// Replaces all parts with those at the start of `bytes`, and returns the bytes that follow them. After an error,
    /// only some parts have been replaced.
    pub(super) fn replace(&self, bytes: &Bytes) -> Result<Bytes, Malformed> {
        let mut rest = bytes.clone();
        for (magic, part) in self.parts() {
            let Some(length) = length(&rest, magic) else {
                part.replace_with(&[])?;
                continue;
            };
            let end = HEADER_BYTES.checked_add(length).filter(|end| *end <= rest.len());
            let end = end.ok_or_else(|| Malformed("it is truncated".to_owned()))?;
            part.replace_with(&rest.split_to(end)[HEADER_BYTES..])?;
        }
        Ok(rest)
    }

    /// Returns the number of bytes that `replace` needs. The number can grow as more bytes arrive.
    fn needed(&self, bytes: &[u8]) -> usize {
        let mut at = 0;
        for (magic, _) in self.parts() {
            let rest = &bytes[at.min(bytes.len())..];
            if let Some(length) = length(rest, magic) {
                at = at.saturating_add(HEADER_BYTES).saturating_add(length);
            } else if magic.starts_with(&rest[..rest.len().min(MAGIC_BYTES)]) {
                return at.saturating_add(HEADER_BYTES);
            }
        }
        at
    }
}

/// Returns the length of the part at the start of `bytes`, if that part has this magic number.
fn length(bytes: &[u8], magic: &[u8; MAGIC_BYTES]) -> Option<usize> {
    let length = bytes.strip_prefix(magic)?.first_chunk::<LENGTH_BYTES>()?;
    Some(usize::try_from(u64::from_le_bytes(*length)).unwrap_or(usize::MAX))
}

/// Extracts the auxiliary state from the start of a Raft snapshot that arrives in pieces.
#[derive(Debug, Default)]
pub(super) struct AuxiliaryReader {
    /// The buffered start of the snapshot, until the auxiliary state is complete.
    bytes: Vec<u8>,
    complete: Option<Bytes>,
}

impl AuxiliaryReader {
    /// Consumes a piece. Returns the bytes that belong to the samples, once the auxiliary state is complete.
    pub(super) fn write(&mut self, piece: &[u8]) -> Result<Option<Bytes>, CheckpointError> {
        if self.complete.is_some() {
            return Ok(Some(Bytes::copy_from_slice(piece)));
        }
        self.bytes.extend_from_slice(piece);
        // Decoding into a scratch state rejects a damaged snapshot before any live state is replaced.
        let scratch = AuxiliaryState::default();
        if self.bytes.len() < scratch.needed(&self.bytes) {
            return Ok(None);
        }
        let bytes = Bytes::from(std::mem::take(&mut self.bytes));
        let rest = scratch.replace(&bytes)?;
        self.complete = Some(bytes.slice(..bytes.len() - rest.len()));
        Ok(Some(rest))
    }

    /// Returns the encoded state, which is known to decode.
    pub(super) fn finish(&mut self) -> Result<Bytes, CheckpointError> {
        self.complete.take().ok_or_else(|| CheckpointError::Damaged { reason: "it ends before its samples".to_owned() })
    }
}

impl From<Malformed> for CheckpointError {
    fn from(error: Malformed) -> Self {
        Self::Damaged { reason: error.to_string() }
    }
}
