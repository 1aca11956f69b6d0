//! The newest deletion of each tenant. See `docs/adr/0033-tenant-deletion.md`.
//!
//! Invariant: a tenant's record only advances, so a command that is repeated or delayed changes nothing.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Maximum number of different tenants that can be deleted, because their records are kept.
const DELETED_TENANTS_MAX: usize = 100_000;
/// An id leaves room for this many manifest versions, which may be committed before the deletion is.
const VERSION_GAP: u64 = 1000;

/// The state of one deletion. A later state compares as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TenantDeletion {
    /// The time of the request in Unix milliseconds, or later. It is above the versions of all earlier manifests of the
    /// tenant, and below those of all later ones.
    pub id: u64,
    pub is_finished: bool,
}

impl TenantDeletion {
    /// Returns a new deletion. `highest` is the tenant's highest manifest version or deletion id.
    pub(super) fn after(highest: u64, now_ms: i64) -> Self {
        Self { id: u64::try_from(now_ms).unwrap_or(0).max(highest.saturating_add(VERSION_GAP)), is_finished: false }
    }

    pub fn finished(self) -> Self {
        Self { is_finished: true, ..self }
    }

    /// Returns the highest manifest version that this deletion covers.
    pub fn version_floor(self) -> u64 {
        if self.is_finished { self.id } else { u64::MAX }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantDeletions(BTreeMap<String, TenantDeletion>);

impl TenantDeletions {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn get(&self, tenant: &str) -> Option<TenantDeletion> {
        self.0.get(tenant).copied()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, TenantDeletion)> {
        self.0.iter().map(|(tenant, deletion)| (tenant.as_str(), *deletion))
    }

    pub fn is_deleting(&self, tenant: &str) -> bool {
        self.get(tenant).is_some_and(|deletion| !deletion.is_finished)
    }

    /// Returns the manifest version up to which the tenant is deleted.
    pub fn version_floor(&self, tenant: &str) -> u64 {
        self.get(tenant).map_or(0, TenantDeletion::version_floor)
    }

    /// Records a state, and returns whether it is newer than the known one.
    pub fn advance(&mut self, tenant: &str, deletion: TenantDeletion) -> bool {
        let is_newer = Some(deletion) > self.get(tenant);
        if is_newer {
            self.0.insert(tenant.to_owned(), deletion);
        }
        is_newer
    }

    pub(super) fn check_room(&self, tenant: &str) -> Result<(), String> {
        if self.0.len() >= DELETED_TENANTS_MAX && self.get(tenant).is_none() {
            return Err(format!("{DELETED_TENANTS_MAX} different tenants have been deleted, which is the limit"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
