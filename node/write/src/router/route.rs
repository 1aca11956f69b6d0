//! Finds the layouts by which a batch is routed, and registers new tenants.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_append::AppendError;
use pharos_cluster::leader_router::Outbox;
use pharos_cluster::meta::{LayoutChange, MetaError, Registration};
use pharos_model::causes::with_causes;
use pharos_model::{Layouts, TenantId};
use pharos_replica::fence::{self, Refusal};
use pharos_watch::Latest;
use tokio::time::{sleep, timeout};

use super::routing::TenantRouting;
use super::{WriteRouter, unavailable};

/// Maximum time for which the first write of a tenant waits for a census.
const CENSUS_WAIT_MAX: Duration = Duration::from_secs(10);
/// The pause before a batch is routed again while the era that it needs is still being prepared.
const ERA_PAUSE: Duration = Duration::from_millis(250);

/// One attempt to propose a batch, all of which uses the same routing.
#[derive(Debug)]
pub(super) struct Route {
    pub routing: Arc<TenantRouting>,
    /// The outbox that the batch shares with others.
    pub outbox: Option<Arc<Outbox>>,
    /// Set once a fence has refused a part of the batch.
    refusal: Mutex<Option<Refusal>>,
}

impl Route {
    /// Fails if a partition has responded that the route is outdated.
    pub(super) fn check(&self, response: &[u8]) -> Result<(), AppendError> {
        let Some(refusal) = fence::refusal(response) else { return Ok(()) };
        *self.refusal.lock() = Some(refusal);
        Err(unavailable("the assignment of series to partitions changed during the write".to_owned()))
    }

    pub(super) fn refusal(&self) -> Option<Refusal> {
        *self.refusal.lock()
    }
}

impl WriteRouter {
    /// Returns the current layouts for data that does not pass through the router. A new tenant is registered.
    pub async fn layouts_for_write(&self, tenant: &TenantId) -> Result<Layouts, AppendError> {
        self.cluster.meta().refresh_layouts().await.map_err(|error| no_layout(tenant, &error))?;
        self.route(tenant).await?;
        self.cluster.meta().layouts_of(tenant).ok_or_else(|| deleted(tenant))
    }

    /// Waits for the metadata group only if the tenant has to be registered.
    pub(super) async fn route(&self, tenant: &TenantId) -> Result<Route, AppendError> {
        let mut routing = self.known_routing(tenant);
        if routing.is_none() {
            Box::pin(self.register(tenant)).await.map_err(|error| no_layout(tenant, &error))?;
            routing = self.known_routing(tenant);
        }
        Ok(Route { routing: routing.ok_or_else(|| deleted(tenant))?, outbox: None, refusal: Mutex::default() })
    }

    /// Returns the route that replaces an outdated one.
    pub(super) async fn reroute(&self, tenant: &TenantId, outdated: &Route) -> Result<Route, AppendError> {
        let meta = self.cluster.meta();
        meta.refresh_layouts().await.map_err(|error| no_layout(tenant, &error))?;
        match outdated.refusal() {
            // After a recovery, a partition can be ahead of the metadata.
            Some(Refusal::Epoch(epoch)) if meta.registry_status().epoch < epoch => {
                meta.change_layouts(LayoutChange::Advance { epoch })
                    .await
                    .map_err(|error| no_layout(tenant, &error))?;
            }
            Some(Refusal::EraEnded) if meta.schedule().newest_era() == outdated.routing.newest_era => {
                sleep(ERA_PAUSE).await
            }
            _ => {}
        }
        self.route(tenant).await
    }

    /// Returns the routing by this node's current metadata, or `None` if the tenant has to be registered.
    pub(super) fn known_routing(&self, tenant: &TenantId) -> Option<Arc<TenantRouting>> {
        let meta = self.cluster.meta();
        // A restarted partition may have lost its fence, so the layout must not be older than the generations. The
        // topology is therefore read before the registry.
        let topology = meta.topology().latest();
        let layout_epoch = meta.registry_status().epoch;
        // A shard needs the registry. Its size can be configured without a change of the metadata.
        if layout_epoch == 0 && self.shard_size(tenant) > 0 {
            return None;
        }

        // Each batch checks this itself. If a task renewed the routings, a batch that a fence refused could outrun it.
        if let Some(routing) = self.routings.read().get(tenant).filter(|it| it.is_of(&topology, layout_epoch)) {
            return Some(Arc::clone(routing));
        }

        let (registration, layout_epoch) = meta.registration(tenant);
        let layouts = match registration {
            Registration::Registered(layout) => topology.schedule().of_tenant(tenant, layout),
            Registration::Off => topology.schedule().of_wide_tenant(tenant),
            Registration::AwaitsCensus | Registration::New => return None,
        };
        let routing = Arc::new(TenantRouting::new(tenant, &layouts, layout_epoch, Arc::clone(&topology)));

        let mut routings = self.routings.write();
        if routings.values().next().is_some_and(|other| !other.is_of(&topology, layout_epoch)) {
            *routings = Default::default();
        }
        routings.insert(tenant.clone(), Arc::clone(&routing));
        Some(routing)
    }

    /// Returns the configured shard size, or 0 if that means all partitions.
    fn shard_size(&self, tenant: &TenantId) -> u16 {
        let size = self.limits.load().write_limits(tenant).shard_size;
        if size > 0 && size < self.cluster.partitions() { size } else { 0 }
    }

    async fn register(&self, tenant: &TenantId) -> Result<(), MetaError> {
        let meta = self.cluster.meta();
        let register =
            |shard_size| meta.change_layouts(LayoutChange::Register { tenant: tenant.to_string(), shard_size });
        if meta.registry_status().epoch == 0 {
            meta.change_layouts(LayoutChange::Advance { epoch: 1 }).await?;
        }

        let awaits_census = || meta.registration(tenant).0 == Registration::AwaitsCensus;
        if awaits_census() {
            // The first census allows layout 0 at once, so that it does not hold up the tenants that already write.
            let has_head = self.stores.all().iter().any(|(_, store)| store.extent(tenant).is_some());
            let is_wide = has_head || self.shard_size(tenant) == 0;
            if is_wide && meta.registry_status().epoch == 1 && register(0).await.is_ok() {
                return Ok(());
            }

            let mut changes = meta.registry_changes();
            let census = async { while awaits_census() && changes.changed().await.is_ok() {} };
            if timeout(CENSUS_WAIT_MAX, census).await.is_err() {
                return register(0).await;
            }
        }

        register(self.shard_size(tenant)).await
    }
}

fn deleted(tenant: &TenantId) -> AppendError {
    unavailable(format!("tenant {tenant} was deleted during the write"))
}

fn no_layout(tenant: &TenantId, error: &MetaError) -> AppendError {
    unavailable(format!("cannot find the partitions of tenant {tenant}: {}", with_causes(error)))
}
