//! The deletions of tenants that a partition has applied. It refuses a tenant's samples during a deletion, and applies
//! each step once, so that a late duplicate cannot drop the samples of a tenant that reuses the name. Layout:
//! `docs/format/tenant-deletion.md`.

use bytes::Bytes;
use parking_lot::RwLock;
use pharos_cluster::meta::{TenantDeletion, TenantDeletions};
use pharos_model::binary::{Malformed, Reader, put_prefixed, put_varint};
use pharos_model::{RecordKind, ResponseKind, TenantId};

/// The response to a command that was refused because its tenant is being deleted.
pub const REFUSED: &[u8] = &[ResponseKind::TenantDeleted as u8];

#[derive(Debug, Default)]
pub(super) struct DroppedTenants(RwLock<TenantDeletions>);

impl DroppedTenants {
    /// Applies a [`command`]. Returns its tenant if the caller has to drop that tenant's state.
    pub(super) fn apply(&self, command: &[u8]) -> Option<TenantId> {
        let (tenant, deletion) = read(&mut Reader::new(command.get(1..)?)).ok()?;
        self.0.write().advance(tenant.as_str(), deletion).then_some(tenant)
    }

    /// Returns whether a command of the store is for a tenant that is being deleted. All of them name it first.
    pub(super) fn refuses(&self, command: &[u8]) -> bool {
        let deletions = self.0.read();
        let mut reader = Reader::new(command.get(1..).unwrap_or_default());
        !deletions.is_empty() && reader.prefixed_str("tenant id").is_ok_and(|tenant| deletions.is_deleting(tenant))
    }

    /// Returns nothing if no tenant was ever deleted.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.0.read().iter().for_each(|(tenant, deletion)| put(&mut out, tenant, deletion));
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let mut deletions = TenantDeletions::default();
        while !reader.is_empty() {
            let (tenant, deletion) = read(&mut reader)?;
            deletions.advance(tenant.as_str(), deletion);
        }
        Ok(Self(RwLock::new(deletions)))
    }

    pub(super) fn replace(&self, other: Self) {
        *self.0.write() = other.0.into_inner();
    }
}

/// Encodes the command that brings a partition to this state of a deletion. Its response is empty.
pub fn command(tenant: &str, deletion: TenantDeletion) -> Bytes {
    let mut out = vec![RecordKind::TenantDeletion as u8];
    put(&mut out, tenant, deletion);
    out.into()
}

/// Turns a refusal into a success, so that a replay skips the samples of a tenant that is being deleted.
pub fn ignore_refusal(response: Bytes) -> Bytes {
    if response == REFUSED { Bytes::new() } else { response }
}

fn put(out: &mut Vec<u8>, tenant: &str, deletion: TenantDeletion) {
    put_prefixed(out, tenant.as_bytes());
    put_varint(out, deletion.id);
    out.push(u8::from(deletion.is_finished));
}

fn read(reader: &mut Reader<'_>) -> Result<(TenantId, TenantDeletion), Malformed> {
    let tenant = TenantId::new(reader.prefixed_str("tenant id")?).map_err(|_| Malformed("tenant id"))?;
    Ok((tenant, TenantDeletion { id: reader.varint("deletion id")?, is_finished: reader.u8("deletion state")? != 0 }))
}
