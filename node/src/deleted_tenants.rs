//! Runs the deletion of tenants, and removes what a node remembers of them outside of its replicas.
//!
//! Series handles and cached results need no removal: dropping a head makes both stale. The disk cache follows the
//! manifests by itself.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use pharos_cluster::meta::TenantDeletions;
use pharos_ingest::receive::MetadataStore;
use pharos_maintenance::tenant_deletion::worker::Worker;
use pharos_model::supervisor::Need;
use pharos_model::{TenantId, metrics};
use pharos_query::Engine;
use pharos_replica::deletion_markers;
use pharos_replica::tasks::Tasks;
use prometheus::{IntGauge, Registry};

use crate::Node;

/// The background work of deletions.
#[derive(Debug)]
pub struct DeletionTasks {
    pub node: Arc<Node>,
    pub engine: Arc<Engine>,
    pub metadata: Arc<MetadataStore>,
    pub delete_delay: Duration,
}

impl DeletionTasks {
    /// Starts the work. A step that is cut short is repeated later.
    pub fn start(self, tasks: &Tasks, registry: &Registry) -> prometheus::Result<()> {
        let Self { node, engine, metadata, delete_delay } = self;
        let deleting = metrics::gauge(registry, "pharos_tenant_deletions", "Tenants whose deletion has not finished.")?;
        let caches = Caches { node, engine, metadata, deleting };
        tasks.spawn("tenant-deletion", Need::Optional, caches, move |caches| {
            let working = Worker::new(caches.node.local.clone(), delete_delay).run();
            futures::future::join(working.boxed(), caches.follow().boxed()).map(drop)
        });
        Ok(())
    }
}

#[derive(Clone)]
struct Caches {
    pub node: Arc<Node>,
    pub engine: Arc<Engine>,
    pub metadata: Arc<MetadataStore>,
    pub deleting: IntGauge,
}

impl Caches {
    async fn follow(self) {
        let mut changes = self.node.meta().deletion_changes();
        let mut seen = Arc::new(TenantDeletions::default());
        changes.mark_changed();
        while changes.changed().await.is_ok() {
            let current = self.node.meta().deletions();
            self.deleting.set(current.iter().filter(|(_, deletion)| !deletion.is_finished).count() as i64);
            let changed = deletion_markers::newer(&current, &seen);
            for (tenant, _) in &changed {
                self.forget(tenant);
            }
            for (tenant, deletion) in &changed {
                for catalog in self.node.local.all_catalogs() {
                    catalog.forget_deleted(tenant, deletion.id).await;
                }
            }
            seen = current;
        }
    }

    fn forget(&self, tenant: &TenantId) {
        self.metadata.remove(tenant);
        self.engine.forget_tenant(tenant);
        self.node.router.forget_tenant(tenant);
        self.node.usage.forget(tenant);
        self.node.local.cache.evict_tenant(tenant);
        self.node.local.metrics.forget_tenant(tenant);
    }
}
