//! Fetches a manifest from the disk of another node while the object store is unavailable. Every query needs the newest
//! manifest, and only its writer has one that was committed just before the outage.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::select_ok;
use pharos_model::{NodeId, PartitionId, TenantId};
use pharos_rpc::peers::CallError;
use pharos_storage::manifest::{Catalog, ManifestPeers, ManifestPointer};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::client::{download_bytes, method, rejected};
use super::partition_locator::PartitionLocator;

const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const MANIFEST_BYTES_MAX: usize = 256 << 20;

#[derive(Debug, Serialize, Deserialize)]
pub struct ManifestRequest {
    pub partition: u16,
    tenant: String,
    pointer: ManifestPointer,
}

impl ManifestRequest {
    /// Handles the request of a peer, given the catalog of its partition.
    pub async fn respond(&self, catalog: &Catalog) -> Result<Bytes, CallError> {
        let tenant = TenantId::new(&self.tenant).map_err(|error| rejected(error.to_string()))?;
        catalog.cached_on_disk(&tenant, &self.pointer).await.ok_or_else(|| rejected("the manifest is not cached"))
    }
}

#[async_trait]
impl ManifestPeers for PartitionLocator {
    async fn fetch(&self, tenant: &TenantId, partition: PartitionId, pointer: &ManifestPointer) -> Option<Bytes> {
        let mut nodes = self.replicas_by_preference(partition);
        nodes.extend(pointer.writer().map(|writer| NodeId(writer.node)).filter(|writer| !nodes.contains(writer)));
        nodes.retain(|node| *node != self.own);
        if nodes.is_empty() {
            return None;
        }
        let request = ManifestRequest { partition: partition.0, tenant: tenant.to_string(), pointer: pointer.clone() };
        let ask =
            |node| Box::pin(download_bytes(&**self.peers(), node, method::MANIFEST, &request, MANIFEST_BYTES_MAX));
        let (bytes, _) = timeout(FETCH_TIMEOUT, select_ok(nodes.into_iter().map(ask))).await.ok()?.ok()?;
        Some(bytes)
    }
}
