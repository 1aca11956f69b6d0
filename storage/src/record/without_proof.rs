//! The commands that remove samples from a head because data files have them.
//!
//! The product gets them only from a [`Copied`](crate::seal::Copied), which proves that. They are public for benchmarks
//! and fuzz targets, and `tests/arrows.rs` rejects any other use.

use bytes::Bytes;
use pharos_model::{RecordKind, TenantId, TimestampMs};

use super::control::{floor, of_generation};

/// Encodes a command that drops the tenant's samples before `until_ms` from the head, along with series that become
/// empty. Data files must hold those samples. It also raises the seal floor, and its response is empty.
pub fn drop_covered(tenant: &TenantId, until_ms: TimestampMs) -> Bytes {
    floor(RecordKind::DropCovered, tenant, until_ms)
}

/// Encodes a command that empties the tenant's frozen late head, if it has this generation. Data files must hold its
/// samples. Its response is empty.
pub fn drop_late(tenant: &TenantId, generation: u64) -> Bytes {
    of_generation(RecordKind::DropLate, tenant, generation)
}

/// Encodes a command that removes the series of the choice with this generation, except those that have got a sample
/// since. Data files must hold their samples. Its response is empty.
pub fn release_ended(tenant: &TenantId, generation: u64) -> Bytes {
    of_generation(RecordKind::ReleaseEnded, tenant, generation)
}
