//! Gathers the status of scrape targets from all nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use pharos_emergency::Exchange;
use pharos_ingest::receive::MetadataStore;
use pharos_ingest::scrape::ScrapeStatus;
use pharos_ingest::scrape::target::ExternalAddress;
use pharos_ingest::scrape::target_report::{self, Family, PoolSnapshots, TargetFilter, TargetMetadata};
use pharos_memory::MemoryKind;
use pharos_model::matcher::all_match;
use pharos_model::{LabelSet, Matcher, Metadata, NodeId, TenantId};
use pharos_replica::peers::Handlers;
use pharos_replica::peers::broadcast::ClusterResponse;
use pharos_replica::{off_thread, peer_request};
use pharos_storage::manifest::MatcherText;
use serde::{Deserialize, Serialize};
use tracing::warn;

use crate::App;
use crate::read::workers::worker_of;

/// The sources of this node's own target status.
#[derive(Debug)]
pub(crate) struct LocalScrapes {
    pub status: ScrapeStatus,
    /// Has the targets that this node scrapes while their partitions have no quorum.
    pub emergency: Arc<Exchange>,
    /// The address at which users reach this node.
    pub external: ExternalAddress,
    /// The metadata of metrics that were received by remote write.
    pub metadata: Arc<MetadataStore>,
}

/// A request about a node's targets.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum TargetRequest {
    Targets(TargetFilter),
    /// The metadata of the targets whose labels match.
    Metadata {
        matchers: Vec<MatcherText>,
        family: Option<String>,
        families_max: usize,
    },
    /// The metadata of a tenant's targets, and of its metrics received by remote write.
    Families {
        tenant: String,
        family: Option<String>,
    },
    /// `Targets` or `Metadata` for a tenant other than `anonymous`.
    OfTenant {
        tenant: String,
        #[serde(rename = "question")]
        request: Box<TargetRequest>,
    },
}
peer_request!(TargetRequest: Download(Targets) -> TargetResponse);

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum TargetResponse {
    Targets(PoolSnapshots),
    Metadata(Vec<TargetMetadata>),
    Families(BTreeSet<Family>),
    Failed(String),
}

impl TargetResponse {
    /// Marks the targets in a node's response as scraped by that node.
    fn scraped_by(mut self, node: NodeId) -> Self {
        if let Self::Targets(pools) = &mut self {
            for target in pools.values_mut().flat_map(|pool| &mut pool.active) {
                target.node = Some(node);
            }
        }
        self
    }
}

impl LocalScrapes {
    /// Starts serving the status of this node's targets to its peers.
    pub(crate) fn serve_peers(self: &Arc<Self>, handlers: &Handlers) {
        handlers.serve_download(self, |scrapes, request| async move { Ok(scrapes.respond(request).await) });
    }

    /// Leaves the async threads, because the labels of dropped targets are built for each request.
    async fn respond(self: Arc<Self>, request: TargetRequest) -> TargetResponse {
        off_thread(move || self.respond_for(&TenantId::anonymous(), request)).await
    }

    fn respond_for(&self, tenant: &TenantId, request: TargetRequest) -> TargetResponse {
        match request {
            TargetRequest::OfTenant { tenant, request } => match TenantId::new(&tenant) {
                Ok(tenant) => self.respond_for(&tenant, *request),
                Err(error) => TargetResponse::Failed(error.to_string()),
            },
            TargetRequest::Targets(choice) => {
                let snapshot =
                    |status: &ScrapeStatus| target_report::of_pools(&status.pools_of(tenant), &choice, &self.external);
                TargetResponse::Targets(match self.emergency.scraped_here() {
                    Some(in_emergency) => target_report::merge([snapshot(&self.status), snapshot(&in_emergency)]),
                    None => snapshot(&self.status),
                })
            }
            TargetRequest::Metadata { matchers, family, families_max } => {
                let matchers: Vec<Matcher> = match matchers.iter().map(MatcherText::compile).collect() {
                    Ok(matchers) => matchers,
                    Err(error) => return TargetResponse::Failed(error.to_string()),
                };
                let is_requested = |labels: &LabelSet| all_match(&matchers, labels);
                let gathered = target_report::metadata_of(
                    &self.status.pools_of(tenant),
                    is_requested,
                    family.as_deref(),
                    families_max,
                );
                TargetResponse::Metadata(gathered)
            }
            TargetRequest::Families { tenant, family } => match TenantId::new(&tenant) {
                Ok(tenant) => TargetResponse::Families(self.families(&tenant, family.as_deref())),
                Err(error) => TargetResponse::Failed(error.to_string()),
            },
        }
    }

    /// Returns the metadata of a tenant's targets on this node, and of its metrics received by remote write.
    pub(crate) fn families(&self, tenant: &TenantId, family: Option<&str>) -> BTreeSet<Family> {
        let mut families = target_report::families(&self.status.pools_of(tenant), family);
        let written = self.metadata.list(tenant).into_iter();
        let written = written.filter(|(name, _)| family.is_none_or(|family| family == &**name));
        families.extend(
            written.map(|(name, metadata)| Family { name: name.to_string(), metadata: Metadata::clone(&metadata) }),
        );
        families
    }
}

impl App {
    /// Returns the status of this node's scraping.
    pub fn scrape_status(&self) -> &ScrapeStatus {
        &self.scrapes.status
    }

    /// Returns a tenant's targets on all nodes.
    pub async fn targets(&self, tenant: &TenantId, choice: &TargetFilter) -> ClusterResponse<PoolSnapshots> {
        let gathered = self.request_for(tenant, TargetRequest::Targets(choice.clone())).await;
        let pools = gathered.merged.into_iter().filter_map(|response| match response {
            TargetResponse::Targets(pools) => Some(pools),
            _ => None,
        });
        let merged = target_report::merge(pools);
        // The targets of a node that does not respond may have failed over.
        let is_complete = choice.active && !merged.is_empty() && merged.values().all(|pool| pool.elsewhere == 0);
        let mut warnings = if is_complete { Vec::new() } else { gathered.warnings };
        let differences = self.node.input_differences.lock();
        warnings.extend(merged.keys().filter_map(|job| differences.unscraped(job)));
        ClusterResponse { merged, warnings }
    }

    /// Returns the metadata of the targets whose labels match, for one metric family or for all, up to `families_max`
    /// families.
    pub async fn target_metadata(
        &self,
        tenant: &TenantId,
        matchers: &[Matcher],
        family: Option<&str>,
        families_max: usize,
    ) -> ClusterResponse<Vec<TargetMetadata>> {
        let matchers = matchers.iter().map(MatcherText::from).collect();
        let request = TargetRequest::Metadata { matchers, family: family.map(str::to_owned), families_max };
        let gathered = self.request_for(tenant, request).await;
        let responses = gathered.merged.into_iter().filter_map(|response| match response {
            TargetResponse::Metadata(metadata) => Some(metadata),
            _ => None,
        });
        ClusterResponse { merged: target_report::merge_metadata(responses, families_max), warnings: gathered.warnings }
    }

    /// Returns the metadata of a tenant's targets, and of its metrics received by remote write.
    pub async fn families(&self, tenant: &TenantId, family: Option<&str>) -> ClusterResponse<BTreeSet<Family>> {
        let request = TargetRequest::Families { tenant: tenant.as_str().to_owned(), family: family.map(str::to_owned) };
        let gathered = self.request_from_all(&request).await;
        let families = gathered.merged.into_iter().filter_map(|response| match response {
            TargetResponse::Families(families) => Some(families),
            _ => None,
        });
        ClusterResponse { merged: families.flatten().collect(), warnings: gathered.warnings }
    }

    /// Asks every node about a tenant's targets.
    async fn request_for(&self, tenant: &TenantId, request: TargetRequest) -> ClusterResponse<Vec<TargetResponse>> {
        if *tenant == TenantId::anonymous() {
            return self.request_from_all(&request).await;
        }
        self.request_from_all(&TargetRequest::OfTenant { tenant: tenant.to_string(), request: Box::new(request) }).await
    }

    /// Sends a request to every node. A node that does not respond only causes a warning, because its targets soon move
    /// to another node.
    fn request_from_all<'a>(
        &'a self,
        request: &'a TargetRequest,
    ) -> BoxFuture<'a, ClusterResponse<Vec<TargetResponse>>> {
        Box::pin(async move {
            let memory = self.memory.account(MemoryKind::Metadata);
            let own = Arc::clone(&self.scrapes).respond(request.clone()).await;
            let mut gathered = ClusterResponse { merged: vec![own.scraped_by(self.node.id())], warnings: Vec::new() };
            for (node, response) in self.node.local.locator.request_from_others(request, &memory).await {
                match response {
                    Ok(TargetResponse::Failed(reason)) | Err(reason) => {
                        warn!(node = %worker_of(node), reason, "cannot get the targets of another node, the response is incomplete");
                        gathered
                            .warnings
                            .push(format!("the targets of node {} are missing: {reason}", worker_of(node)));
                    }
                    Ok(response) => gathered.merged.push(response.scraped_by(node)),
                }
            }
            gathered
        })
    }
}
