//! Removes what a node remembers of deleted tenants outside of its replicas.
//!
//! Series handles and cached results need no removal: dropping a head makes both stale. The disk cache follows the
//! manifests by itself.

use std::sync::Arc;

use pharos_cluster::meta::TenantDeletions;
use pharos_ingest::receive::MetadataStore;
use pharos_model::TenantId;
use pharos_query::Engine;
use prometheus::IntGauge;

use crate::node::Node;
use crate::node::replicas::deletion_markers;

#[derive(Clone)]
pub(super) struct Caches {
    pub node: Arc<Node>,
    pub engine: Arc<Engine>,
    pub metadata: Arc<MetadataStore>,
    pub deleting: IntGauge,
}

impl Caches {
    pub(super) async fn follow(self) {
        let (mut changes, mut seen) = (self.node.meta().deletion_changes(), Arc::new(TenantDeletions::default()));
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
        self.node.local.cache.evict_tenant(tenant);
        self.node.local.metrics.forget_tenant(tenant);
    }
}
