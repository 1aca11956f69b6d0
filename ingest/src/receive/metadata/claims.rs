//! Remembers which metrics each tenant has got from a split request. Remote write 1.0 sends metadata without labels, and
//! giving it to all tenants would show each the metrics of the others.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher, RandomState};

use parking_lot::RwLock;
use pharos_model::{Metadata, TenantId};

/// Maximum number of families of one tenant, and of all. Further ones get no metadata from such requests.
const FAMILIES_PER_TENANT_MAX: usize = 50_000;
const FAMILIES_MAX: usize = 2_000_000;
/// What the name of a series may add to that of its family.
const SUFFIXES: [&str; 8] = ["_bucket", "_sum", "_count", "_total", "_created", "_info", "_gsum", "_gcount"];

/// The name of a family, and its metadata.
type Entry = (String, Metadata);

/// Returns the names that the family of a metric may have.
pub(in crate::receive) fn families_of(metric: &str) -> impl Iterator<Item = &str> {
    std::iter::once(metric).chain(SUFFIXES.into_iter().filter_map(move |suffix| metric.strip_suffix(suffix)))
}

#[derive(Debug, Default)]
pub(in crate::receive) struct Claims {
    hasher: RandomState,
    state: RwLock<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The hashes of the request's tenant and the family.
    by_tenant: BTreeMap<TenantId, HashSet<u64>>,
    total: usize,
}

impl Claims {
    /// Notes that a request for the tenant `from` has given series of these metrics to `tenant`.
    pub(in crate::receive) fn add<'a>(
        &self,
        from: &TenantId,
        tenant: &TenantId,
        metrics: impl Iterator<Item = &'a str>,
    ) {
        let mut last = "";
        let distinct = metrics.filter(move |metric| std::mem::replace(&mut last, *metric) != *metric);
        let keys = distinct.flat_map(families_of).take(FAMILIES_PER_TENANT_MAX).map(|family| self.key(from, family));
        let keys: Vec<u64> = keys.collect();

        let mut state = self.state.write();
        let State { by_tenant, total } = &mut *state;
        let own = by_tenant.entry(tenant.clone()).or_default();
        for key in keys {
            if own.len() < FAMILIES_PER_TENANT_MAX && *total < FAMILIES_MAX {
                *total += usize::from(own.insert(key));
            }
        }
    }

    /// Returns the entries that each tenant has a claim to.
    pub(in crate::receive) fn sort<'a>(
        &self,
        from: &TenantId,
        entries: &'a [Entry],
    ) -> Vec<(TenantId, Vec<&'a Entry>)> {
        if entries.is_empty() {
            return Vec::new();
        }

        let by_key: BTreeMap<u64, &Entry> = entries.iter().map(|entry| (self.key(from, &entry.0), entry)).collect();
        let claimed = |own: &HashSet<u64>| Vec::from_iter(own.iter().filter_map(|key| by_key.get(key).copied()));
        self.state.read().by_tenant.iter().map(|(tenant, own)| (tenant.clone(), claimed(own))).collect()
    }

    pub(super) fn remove(&self, tenant: &TenantId) {
        let mut state = self.state.write();
        let removed = state.by_tenant.remove(tenant).map_or(0, |own| own.len());
        state.total -= removed;
    }

    fn key(&self, from: &TenantId, family: &str) -> u64 {
        self.hasher.hash_one((from, family))
    }
}
