//! What the log says beside samples, on its way with those of its partition: what rule groups are like, what destinations of remote write
//! have, and what batch jobs have pushed. In checkpoints it comes before the state of the Raft group, in copies for other nodes before all else. So it is durable together with
//! both, or none of it.
//!
//! Layout: `docs/format/alert-state.md`, `docs/format/remote-write.md` and `docs/format/pushed-metrics.md`. What is empty is not there, as nodes have it that do not know it.

use bytes::Bytes;
use pharos_cluster::CheckpointError;
use pharos_pushgateway::Groups;
use pharos_remote_write::position::Positions;
use pharos_rules::snapshot::ReplicatedGroups;

const MAGIC_BYTES: usize = 8;
/// Neither the state of a Raft group nor the copy of a store begins like one of these. In the order in which the parts come.
const MAGICS: [&[u8; MAGIC_BYTES]; 3] = [b"PHRULE01", b"PHSENT01", b"PHPUSH01"];
const LENGTH_BYTES: usize = 8;
const HEADER_BYTES: usize = MAGIC_BYTES + LENGTH_BYTES;

/// What there is beside samples.
#[derive(Debug, Default)]
pub(super) struct AuxiliaryState {
    pub(super) rules: ReplicatedGroups,
    pub(super) sent: Positions,
    pub(super) pushed: Groups,
}

/// Bytes that cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("beside samples: {0}")]
pub(crate) struct Malformed(String);

pub(super) fn encode(rules: &ReplicatedGroups, sent: &Positions, pushed: &Groups) -> Vec<u8> {
    let parts = [rules.encode(), sent.encode(), pushed.encode()];
    let parts = MAGICS.iter().zip(&parts).filter(|(_, part)| !part.is_empty());
    parts.flat_map(|(magic, part)| [&magic[..], &(part.len() as u64).to_le_bytes(), part].concat()).collect()
}

/// What is beside samples in a checkpoint, and the state of the Raft group after it.
pub(super) fn split(bytes: &Bytes) -> Result<(AuxiliaryState, Bytes), Malformed> {
    let mut rest = bytes.clone();
    let mut parts = [const { Bytes::new() }; MAGICS.len()];
    for (magic, part) in MAGICS.iter().zip(&mut parts) {
        let Some(length) = length(&rest, magic) else { continue };
        let end = HEADER_BYTES.checked_add(length).filter(|end| *end <= rest.len());
        let end = end.ok_or_else(|| Malformed("it is cut off".to_owned()))?;
        *part = rest.slice(HEADER_BYTES..end);
        rest = rest.slice(end..);
    }
    let rules = ReplicatedGroups::decode(&parts[0]).map_err(|error| Malformed(error.to_string()))?;
    let sent = Positions::decode(&parts[1]).map_err(|error| Malformed(error.to_string()))?;
    let pushed = Groups::decode(&parts[2]).map_err(|error| Malformed(error.to_string()))?;
    Ok((AuxiliaryState { rules, sent, pushed }, rest))
}

/// Of the part that bytes begin with, if it is this one.
fn length(bytes: &[u8], magic: &[u8; MAGIC_BYTES]) -> Option<usize> {
    let length = bytes.strip_prefix(magic)?.first_chunk::<LENGTH_BYTES>()?;
    Some(usize::try_from(u64::from_le_bytes(*length)).unwrap_or(usize::MAX))
}

/// How many bytes are needed to split them; more once that is known better.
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

/// Takes what is beside samples off the front of a copy that comes in pieces.
#[derive(Debug, Default)]
pub(super) struct AuxiliaryReader {
    /// Of the front, until it is whole.
    bytes: Vec<u8>,
    beside: Option<AuxiliaryState>,
}

impl AuxiliaryReader {
    /// Returns what is about samples, if that is known yet.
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
