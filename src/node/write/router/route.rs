//! Finds the layout by which a batch is routed, and registers new tenants.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use pharos_append::AppendError;
use pharos_cluster::meta::{LayoutChange, MetaError, Registration};
use pharos_model::causes::with_causes;
use pharos_model::{Layout, TenantId};
use tokio::time::timeout;

use super::generations::Generations;
use super::{WriteRouter, unavailable};
use crate::node::replicas::fence;

/// Maximum time for which the first write of a tenant waits for a census.
const CENSUS_WAIT_MAX: Duration = Duration::from_secs(10);

/// The view of the metadata under which one batch is proposed.
#[derive(Debug)]
pub(super) struct Route {
    pub generations: Generations,
    pub layout: Layout,
    pub epoch: u64,
    /// The highest fence that has refused a part of the batch, or 0.
    fence: AtomicU64,
}

impl Route {
    /// Fails if a partition has responded that the route is outdated.
    pub(super) fn check(&self, response: &[u8]) -> Result<(), AppendError> {
        let Some(epoch) = fence::refused_by(response) else { return Ok(()) };
        self.fence.fetch_max(epoch, Ordering::Relaxed);
        Err(unavailable("the layouts of tenants changed during the write".to_owned()))
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.fence.load(Ordering::Relaxed) > 0
    }
}

impl WriteRouter {
    /// Returns the current layout for data that does not pass through the router. A new tenant is registered.
    pub async fn layout_for_write(&self, tenant: &TenantId) -> Result<Layout, AppendError> {
        self.cluster.meta().refresh_layouts().await.map_err(|error| no_layout(tenant, &error))?;
        Ok(self.route(tenant).await?.layout)
    }

    /// Waits for the metadata group only if the tenant has to be registered.
    pub(super) async fn route(&self, tenant: &TenantId) -> Result<Route, AppendError> {
        if let Some(route) = self.known_route(tenant) {
            return Ok(route);
        }
        Box::pin(self.register(tenant)).await.map_err(|error| no_layout(tenant, &error))?;
        self.known_route(tenant).ok_or_else(|| unavailable(format!("tenant {tenant} was deleted during the write")))
    }

    /// Returns the route that replaces an outdated one.
    pub(super) async fn reroute(&self, tenant: &TenantId, outdated: &Route) -> Result<Route, AppendError> {
        let (meta, epoch) = (self.cluster.meta(), outdated.fence.load(Ordering::Relaxed));
        meta.refresh_layouts().await.map_err(|error| no_layout(tenant, &error))?;
        // After a recovery, a partition can be ahead of the metadata.
        if meta.registry_status().epoch < epoch {
            meta.change_layouts(LayoutChange::Advance { epoch }).await.map_err(|error| no_layout(tenant, &error))?;
        }
        self.route(tenant).await
    }

    fn known_route(&self, tenant: &TenantId) -> Option<Route> {
        let meta = self.cluster.meta();
        // A restarted partition may have lost its fence, so the layout must not be older than the generations.
        let generations = Generations::of(&meta.topology().borrow());
        let (registration, epoch) = meta.registration(tenant);
        let layout = match registration {
            Registration::Registered(layout) => layout,
            Registration::Off if self.shard_size(tenant) == 0 => Layout::all(self.cluster.cluster().partitions),
            _ => return None,
        };
        Some(Route { generations, layout, epoch, fence: AtomicU64::new(0) })
    }

    /// Returns the configured shard size, or 0 if that means all partitions.
    fn shard_size(&self, tenant: &TenantId) -> u16 {
        let size = self.limits.load().write_limits(tenant).shard_size;
        if size < self.cluster.cluster().partitions { size } else { 0 }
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

fn no_layout(tenant: &TenantId, error: &MetaError) -> AppendError {
    unavailable(format!("cannot find the partitions of tenant {tenant}: {}", with_causes(error)))
}
