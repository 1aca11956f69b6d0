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

use super::client::download_up_to;
use super::partition_locator::PartitionLocator;
use super::request::{Raw, rejected};
use crate::peer_request;

const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const MANIFEST_BYTES_MAX: usize = 256 << 20;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ManifestRequest {
    pub(crate) partition: u16,
    tenant: String,
    pointer: ManifestPointer,
}
peer_request!(ManifestRequest: Download(Manifest) -> Raw);

impl ManifestRequest {
    /// Handles the request of a peer, given the catalog of its partition.
    pub(crate) async fn respond(&self, catalog: &Catalog) -> Result<Bytes, CallError> {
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
        let call = |node| Box::pin(download_up_to(&**self.peers(), node, &request, MANIFEST_BYTES_MAX));
        let (Raw(bytes), _) = timeout(FETCH_TIMEOUT, select_ok(nodes.into_iter().map(call))).await.ok()?.ok()?;
        Some(bytes)
    }
}
