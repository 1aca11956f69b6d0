//! The layout fence of a partition, which refuses appends that were routed by an outdated tenant registry. The records
//! are described in `docs/format/tenant-layouts.md`.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use pharos_cluster::meta::LAYOUTS_SINCE;
use pharos_model::binary::{Malformed, Reader, put_prefixed, put_varint};
use pharos_storage::partition::Partition;
use pharos_storage::record::Command;

const KIND_ROUTED: u8 = 140;
const KIND_CENSUS: u8 = 141;
const RESPONSE_TENANTS: u8 = 252;
const RESPONSE_FENCED: u8 = 254;
/// The epoch of samples that return to the partition which they came from, and so pass any fence.
pub(crate) const ANY_EPOCH: u64 = u64::MAX;

/// The lowest epoch of the registry whose appends a partition accepts.
#[derive(Debug, Default)]
pub(crate) struct Fence(AtomicU64);

impl Fence {
    pub(crate) fn epoch(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Applies a command of the fence, or passes the command on to `next` unless it is refused.
    pub(super) fn apply(&self, command: &Bytes, store: &Partition, next: impl FnOnce(&Bytes) -> Bytes) -> Bytes {
        let refusal = || Bytes::from(header(RESPONSE_FENCED, self.epoch()));
        if let Some((epoch, inner)) = open(KIND_ROUTED, command) {
            if epoch < self.epoch() { refusal() } else { next(&command.slice_ref(inner)) }
        } else if let Some((epoch, _)) = open(KIND_CENSUS, command) {
            self.0.fetch_max(epoch, Ordering::Relaxed);
            let tenants = store.tenants_with_series();
            let mut response = header(RESPONSE_TENANTS, tenants.len() as u64);
            tenants.iter().for_each(|tenant| put_prefixed(&mut response, tenant.as_str().as_bytes()));
            response.into()
        } else if self.epoch() > 0 && is_append(command) {
            refusal()
        } else {
            next(command)
        }
    }

    /// Returns nothing for a fence that was never raised.
    pub(super) fn encode(&self) -> Vec<u8> {
        if self.epoch() == 0 { Vec::new() } else { self.epoch().to_le_bytes().to_vec() }
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        Ok(Self(u64::from_le_bytes(bytes.try_into().map_err(|_| Malformed("layout fence"))?).into()))
    }

    pub(super) fn replace(&self, other: &Self) {
        self.0.store(other.epoch(), Ordering::Relaxed);
    }
}

/// Adds the epoch in which an append was routed. While the registry is off, the command stays as it is.
pub(crate) fn routed(epoch: u64, command: Bytes) -> Bytes {
    if epoch == 0 { command } else { [&header(KIND_ROUTED, epoch)[..], &command[..]].concat().into() }
}

/// Lets a command that restores the partition's own data pass the fence.
pub(crate) fn exempt(protocol: u32, command: Bytes) -> Bytes {
    if protocol >= LAYOUTS_SINCE && is_append(&command) { routed(ANY_EPOCH, command) } else { command }
}

/// Returns the epoch of the fence if it has refused the command.
pub(crate) fn refused_by(response: &[u8]) -> Option<u64> {
    open(RESPONSE_FENCED, response).map(|(epoch, _)| epoch)
}

/// Encodes a command that raises the fence and lists the tenants that have series.
pub(crate) fn census(epoch: u64) -> Bytes {
    header(KIND_CENSUS, epoch).into()
}

/// Decodes the response to [`census`].
pub(crate) fn decode_tenants(response: &[u8]) -> Result<Vec<String>, Malformed> {
    let (count, names) = open(RESPONSE_TENANTS, response).ok_or(Malformed("list of tenants"))?;
    let mut reader = Reader::new(names);
    (0..count).map(|_| reader.prefixed_str("tenant id").map(str::to_owned)).collect()
}

fn is_append(command: &[u8]) -> bool {
    matches!(Command::decode(command), Ok(Command::Append(_)))
}

fn header(kind: u8, number: u64) -> Vec<u8> {
    let mut out = vec![kind];
    put_varint(&mut out, number);
    out
}

/// Returns the number and the remaining bytes of a record, if it is of this kind.
fn open(kind: u8, bytes: &[u8]) -> Option<(u64, &[u8])> {
    let mut reader = Reader::new(bytes.strip_prefix(&[kind])?);
    Some((reader.varint("header").ok()?, reader.rest()))
}
