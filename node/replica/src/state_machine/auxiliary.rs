//! The replicated state of a partition other than its samples: the state of rule groups, the positions of remote write
//! destinations, and pushed metrics. It precedes the Raft group's state in a checkpoint, and comes first in a Raft
//! snapshot. It therefore becomes durable atomically with the rest.
//!
//! The layout is in `docs/format/alert-state.md`, `docs/format/remote-write.md` and `docs/format/pushed-metrics.md`.
//! Empty parts are omitted, which matches the format of nodes that do not know them.

use bytes::Bytes;
use pharos_cluster::CheckpointError;
use pharos_ingest::ha::Elections;
use pharos_pushgateway::Groups;
use pharos_remote_write::position::Positions;
use pharos_rules::snapshot::ReplicatedGroups;

use crate::dropped_tenants::DroppedTenants;
use crate::fence::Fence;

const MAGIC_BYTES: usize = 8;
/// The magic numbers of the parts, in the order of the parts. Neither a Raft group's state nor a store's export starts
/// with one of them.
const MAGICS: [&[u8; MAGIC_BYTES]; 6] = [b"PHRULE01", b"PHSENT01", b"PHPUSH01", b"PHELEC01", b"PHFENC01", b"PHDROP01"];
const LENGTH_BYTES: usize = 8;
const HEADER_BYTES: usize = MAGIC_BYTES + LENGTH_BYTES;

/// The state of a partition other than its samples.
#[derive(Debug, Default)]
pub(super) struct AuxiliaryState {
    pub(super) rules: ReplicatedGroups,
    pub(super) sent: Positions,
    pub(super) pushed: Groups,
    pub(super) fence: Fence,
    pub(super) elections: Elections,
    pub(super) dropped: DroppedTenants,
}

/// The error for auxiliary state that cannot be decoded.
#[derive(Debug, thiserror::Error)]
#[error("malformed auxiliary state: {0}")]
pub struct Malformed(String);

pub(super) fn encode(
    fence: &Fence,
    rules: &ReplicatedGroups,
    sent: &Positions,
    pushed: &Groups,
    elections: &Elections,
    dropped: &DroppedTenants,
) -> Vec<u8> {
    let parts = [rules.encode(), sent.encode(), pushed.encode(), elections.encode(), fence.encode(), dropped.encode()];
    let parts = MAGICS.iter().zip(&parts).filter(|(_, part)| !part.is_empty());
    parts.flat_map(|(magic, part)| [&magic[..], &(part.len() as u64).to_le_bytes(), part].concat()).collect()
}

/// Splits a checkpoint into the auxiliary state and the Raft group's state that follows it.
pub(super) fn split(bytes: &Bytes) -> Result<(AuxiliaryState, Bytes), Malformed> {
    let mut rest = bytes.clone();
    let mut parts = [const { Bytes::new() }; MAGICS.len()];
    for (magic, part) in MAGICS.iter().zip(&mut parts) {
        let Some(length) = length(&rest, magic) else { continue };
        let end = HEADER_BYTES.checked_add(length).filter(|end| *end <= rest.len());
        let end = end.ok_or_else(|| Malformed("it is truncated".to_owned()))?;
        *part = rest.slice(HEADER_BYTES..end);
        rest = rest.slice(end..);
    }
    let rules = ReplicatedGroups::decode(&parts[0]).map_err(|error| Malformed(error.to_string()))?;
    let sent = Positions::decode(&parts[1]).map_err(|error| Malformed(error.to_string()))?;
    let pushed = Groups::decode(&parts[2]).map_err(|error| Malformed(error.to_string()))?;
    let elections = Elections::decode(&parts[3]).map_err(|error| Malformed(error.to_string()))?;
    let fence = Fence::decode(&parts[4]).map_err(|error| Malformed(error.to_string()))?;
    let dropped = DroppedTenants::decode(&parts[5]).map_err(|error| Malformed(error.to_string()))?;
    Ok((AuxiliaryState { fence, rules, sent, pushed, elections, dropped }, rest))
}

/// Returns the length of the part at the start of `bytes`, if that part has this magic number.
fn length(bytes: &[u8], magic: &[u8; MAGIC_BYTES]) -> Option<usize> {
    let length = bytes.strip_prefix(magic)?.first_chunk::<LENGTH_BYTES>()?;
    Some(usize::try_from(u64::from_le_bytes(*length)).unwrap_or(usize::MAX))
}

/// Returns the number of bytes that `split` needs. The number can grow as more bytes arrive.
fn needed(bytes: &[u8]) -> usize {
    let mut at = 0;
    for magic in MAGICS {
        let rest = &bytes[at.min(bytes.len())..];
        if let Some(length) = length(rest, magic) {
            at = at.saturating_add(HEADER_BYTES).saturating_add(length);
        } else if magic.starts_with(&rest[..rest.len().min(MAGIC_BYTES)]) {
            return at.saturating_add(HEADER_BYTES);
        }
    }
    at
}

/// Extracts the auxiliary state from the start of a Raft snapshot that arrives in pieces.
#[derive(Debug, Default)]
pub(super) struct AuxiliaryReader {
    /// The buffered start of the snapshot, until the auxiliary state is complete.
    bytes: Vec<u8>,
    beside: Option<AuxiliaryState>,
}

impl AuxiliaryReader {
    /// Consumes a piece. Returns the bytes that belong to the samples, once the auxiliary state is complete.
    pub(super) fn write(&mut self, piece: &[u8]) -> Result<Option<Bytes>, CheckpointError> {
        if self.beside.is_some() {
            return Ok(Some(Bytes::copy_from_slice(piece)));
        }
        self.bytes.extend_from_slice(piece);
        if self.bytes.len() < needed(&self.bytes) {
            return Ok(None);
        }
        let (beside, rest) =
            split(&Bytes::from(std::mem::take(&mut self.bytes))).map_err(|e| damaged(e.to_string()))?;
        self.beside = Some(beside);
        Ok(Some(rest))
    }

    pub(super) fn finish(&mut self) -> Result<AuxiliaryState, CheckpointError> {
        self.beside.take().ok_or_else(|| damaged("it ends before its samples".to_owned()))
    }
}

fn damaged(reason: String) -> CheckpointError {
    CheckpointError::Damaged { reason }
}
