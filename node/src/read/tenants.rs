//! Tells which tenants exist. No register of them is kept, so that a first write needs no quorum of the metadata group.
//! A tenant exists if it has a head or a manifest in any partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::RwLock;
use pharos_memory::MemoryKind;
use pharos_model::causes::with_causes;
use pharos_model::{Feature, TenantId, TimeRange};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::cluster_index::ClusterIndex;
use super::index_query::{IndexQuery, IndexRequest};
use crate::Node;

/// Maximum time for which a push or a remark on a result waits for the list.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// Pushes renew the list at most this often, because each may name a tenant that cannot be created.
const RENEWAL_PAUSE: Duration = Duration::from_secs(1);
/// A tenant that is not listed this long after its reservation has stored nothing.
const RESERVED_FOR: Duration = Duration::from_secs(60);

/// What this node remembers of the tenants.
#[derive(Debug, Default)]
pub(crate) struct KnownTenants {
    state: RwLock<Known>,
    /// When a push last tried to renew the list. It is locked during a renewal.
    renewed: Mutex<Option<Instant>>,
}

#[derive(Debug, Default)]
struct Known {
    listed: BTreeSet<TenantId>,
    /// The tenants that a label is about to create, with the time of that decision.
    reserved: BTreeMap<TenantId, Instant>,
}

impl Node {
    /// Returns whether the tenant has series in the heads on this node.
    pub fn has_series(&self, tenant: &TenantId) -> bool {
        self.local.stores.all().iter().any(|(_, partition)| partition.extent(tenant).is_some())
    }

    /// Returns whether any tenant has series in the heads on this node.
    pub fn has_any_series(&self) -> bool {
        self.local.stores.all().iter().any(|(_, partition)| partition.tenant_count() > 0)
    }

    /// Returns those of `tenants` that certainly do not exist.
    pub async fn missing_tenants(&self, mut tenants: Vec<TenantId>) -> Vec<TenantId> {
        tenants.retain(|tenant| !self.known_tenants.state.read().listed.contains(tenant) && !self.has_series(tenant));
        if tenants.is_empty() {
            return tenants;
        }

        let Ok(Ok(listed)) = timeout(WAIT_MAX, self.list_tenants()).await else { return Vec::new() };
        tenants.retain(|tenant| !listed.contains(tenant));
        tenants
    }

    /// Returns those of `wanted` that do not exist and may not be created, because `max` tenants satisfy `counts`.
    /// Nodes decide on their own, so each may fill the last places at the same moment.
    pub async fn reserve_tenants(
        &self,
        mut wanted: Vec<TenantId>,
        counts: impl Fn(&TenantId) -> bool,
        max: usize,
    ) -> BTreeSet<TenantId> {
        let KnownTenants { state, renewed } = &self.known_tenants;
        state.read().remove_from(&mut wanted);
        if wanted.is_empty() {
            return BTreeSet::new();
        }

        let mut renewed = renewed.lock().await;
        if renewed.is_none_or(|at| at.elapsed() >= RENEWAL_PAUSE) {
            if !matches!(timeout(WAIT_MAX, self.list_tenants()).await, Ok(Ok(_))) {
                self.add_local_tenants();
            }
            *renewed = Some(Instant::now());
        }
        state.write().reserve(wanted, counts, max, Instant::now())
    }

    /// Lists every tenant whose first write was acknowledged before this call.
    pub(crate) fn list_tenants(&self) -> BoxFuture<'_, Result<BTreeSet<TenantId>, String>> {
        Box::pin(async move {
            if !self.cluster.supports(Feature::TenantPatterns) {
                return Err("some nodes run the previous release".to_owned());
            }

            let request = IndexRequest {
                tenant: TenantId::anonymous(),
                matcher_sets: Vec::new(),
                range: TimeRange::ALL,
                limit: usize::MAX,
                memory: Arc::new(self.usage.memory.account(MemoryKind::Metadata)),
                outage: None,
            };
            let index = ClusterIndex { local: &self.local };
            // The heads come first, because a head is dropped only after its manifest has been committed.
            let in_heads = index.texts(IndexQuery::Tenants, &request).await.map_err(|error| error.to_string())?;
            let mut listed = self.local.tenants_with_files().await.map_err(|error| with_causes(&error))?;
            listed.extend(in_heads.iter().filter_map(|name| TenantId::new(name).ok()));

            let mut known = self.known_tenants.state.write();
            known.listed.clone_from(&listed);
            known.reserved.retain(|_, at| at.elapsed() < RESERVED_FOR);
            Ok(listed)
        })
    }

    /// Returns the tenants of the last list and those with a head on this node.
    pub(crate) fn last_known_tenants(&self) -> BTreeSet<TenantId> {
        self.add_local_tenants();
        self.known_tenants.state.read().listed.clone()
    }

    fn add_local_tenants(&self) {
        let local: Vec<TenantId> = self.local.stores.all().iter().flat_map(|(_, store)| store.tenants()).collect();
        self.known_tenants.state.write().listed.extend(local);
    }
}

impl Known {
    fn remove_from(&self, tenants: &mut Vec<TenantId>) {
        tenants.retain(|tenant| !self.listed.contains(tenant) && !self.reserved.contains_key(tenant));
    }

    /// Reserves the free places in the order of `wanted`, and returns the new tenants that got none.
    fn reserve(
        &mut self,
        mut wanted: Vec<TenantId>,
        counts: impl Fn(&TenantId) -> bool,
        max: usize,
        now: Instant,
    ) -> BTreeSet<TenantId> {
        self.remove_from(&mut wanted);
        let unlisted = self.reserved.keys().filter(|tenant| !self.listed.contains(*tenant));
        let used = self.listed.iter().chain(unlisted).filter(|tenant| counts(tenant)).count();

        let refused = wanted.split_off(max.saturating_sub(used).min(wanted.len()));
        self.reserved.extend(wanted.into_iter().map(|tenant| (tenant, now)));
        refused.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_creates_tenants_only_up_to_its_bound_and_existing_ones_always_pass() {
        let tenants = |names: &str| Vec::from_iter(names.split(' ').map(|name| TenantId::new(name).unwrap()));
        let mut known = Known { listed: tenants("t1 other").into_iter().collect(), ..Known::default() };
        let mut refused = |names, max| {
            let counts = |tenant: &TenantId| tenant.as_str().starts_with('t');
            Vec::from_iter(known.reserve(tenants(names), counts, max, Instant::now()))
        };
        assert_eq!(refused("t2 t1 t3 t4", 3), tenants("t4"));
        assert_eq!(refused("t5 t3 t2 t1", 1), tenants("t5"));
    }
}
