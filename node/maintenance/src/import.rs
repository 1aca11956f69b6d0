//! Imports TSDB blocks. Each part is written by the leader of its partition, regardless of which node received it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use pharos_model::causes::with_causes;
use pharos_model::{Era, Layout, Layouts, NodeId, PartitionId, Schedule, TenantId, TimeRange, TimestampMs};
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::peers::{Empty, Handlers, client};
use pharos_replica::{empty_message, file_sizes, peer_request};
use pharos_rpc::peers::CallError;
use pharos_storage::downsample::RESOLUTIONS_MS;
use pharos_storage::import::Importer;
use pharos_storage::manifest::{CommitError, Manifest};
use pharos_watch::Latest;
use serde::{Deserialize, Serialize};

use crate::Admin;
use crate::import_part::{PART_BYTES_MAX, Part, PartError, PartHeader, ResumePosition};

/// Maximum time to search for a partition's leader.
const LEADER_MAX: Duration = Duration::from_secs(10);
/// Timeout for another node to import a part.
const UPLOAD_MAX: Duration = Duration::from_secs(300);

/// The import progress of a block, and the time from which its samples would be retained.
#[derive(Debug, Serialize, Deserialize)]
pub struct ImportState {
    /// The position in each partition, in partition order.
    #[serde(rename = "places")]
    pub positions: Vec<Option<ResumePosition>>,
    /// For each partition, the positions of all names that begin with the requested one. Earlier releases omit it.
    #[serde(default)]
    pub progress: Option<Vec<BTreeMap<String, ResumePosition>>>,
    #[serde(flatten)]
    pub kept_from: KeptFrom,
    /// A description of the retention.
    pub retention: String,
    /// The protocol version in effect, without which `pharos import` of release 0.3.0 leaves samples out.
    #[serde(default)]
    protocol: u32,
    /// The partitions of the tenant, unless it uses all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    shard: Option<Vec<u16>>,
    /// The number of partitions that the cluster was created with, and its later eras, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    schedule: Option<(u16, Arc<[Era]>)>,
}

/// The times from which samples are retained. `None` means that all are.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct KeptFrom {
    /// No earlier raw sample is kept.
    #[serde(rename = "keep_from_ms")]
    pub longest_ms: Option<TimestampMs>,
    /// Before this time, only the series with a retention rule of their own are kept.
    #[serde(rename = "keep_default_from_ms")]
    pub default_ms: Option<TimestampMs>,
    /// The time for each of [`RESOLUTIONS_MS`].
    #[serde(default, rename = "keep_downsampled_from_ms")]
    pub downsampled_ms: [Option<TimestampMs>; RESOLUTIONS_MS.len()],
    /// Whether raw samples stay until they are downsampled, however old they are.
    #[serde(default)]
    pub downsamples: bool,
}

impl ImportState {
    /// Returns the layouts of the tenant, or `None` if the state is invalid.
    pub fn layouts(&self, tenant: &TenantId) -> Option<Layouts> {
        let count = u16::try_from(self.positions.len()).ok()?;
        let schedule =
            self.schedule.clone().map_or(Schedule::fixed(count), |(first, later)| Schedule::new(first, later));
        let registered = Layout::new(count, self.shard.as_deref().map(Arc::from))?;
        (schedule.partitions() <= count).then(|| schedule.of_tenant(tenant, registered))
    }
}

/// The error for a part that was not imported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{reason}")]
pub struct ImportRefused {
    pub reason: String,
    /// Whether a retry with the same part may succeed.
    pub is_temporary: bool,
}

/// The request header that accompanies a part to the leader.
#[derive(Debug, Serialize, Deserialize)]
struct ImportRequest {
    tenant: String,
    now_ms: TimestampMs,
}
peer_request!(ImportRequest: Upload(Import) -> ImportResponse);

/// Nodes of release 0.3.0 send this before an import, and refuse the import unless every peer responds.
struct ImportProbe;
empty_message!(ImportProbe);
peer_request!(ImportProbe: Call(Import) -> Empty);

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ImportResponse {
    Done {
        samples: u64,
    },
    /// The node is not the partition's leader.
    Elsewhere,
    Failed(ImportRefused),
}

fn temporary(reason: impl Into<String>) -> ImportRefused {
    ImportRefused { reason: reason.into(), is_temporary: true }
}

impl Admin {
    /// Returns the import state of a block. `newest_ms` is the newest sample of the whole import, and `bytes` is the
    /// size of the data to import.
    pub fn import_state<'a>(
        &'a self,
        tenant: &'a TenantId,
        block: &'a str,
        newest_ms: TimestampMs,
        bytes: u64,
    ) -> BoxFuture<'a, Result<ImportState, ImportRefused>> {
        Box::pin(async move {
            let layouts = self.router.layouts_for_write(tenant).await.map_err(|error| temporary(error.to_string()))?;
            let shard = layouts.newest().shard().map(<[u16]>::to_vec);
            let later = layouts.schedule().later();
            let schedule = (!later.is_empty()).then(|| (self.local.cluster.cluster().partitions, Arc::clone(later)));

            let manifests = self.local.manifests(tenant).await.map_err(|error| temporary(with_causes(&error)))?;
            let positions =
                manifests.iter().map(|manifest| manifest.import_position(block).map(ResumePosition::from)).collect();
            let progress_in = |manifest: &Arc<Manifest>| {
                manifest.import_positions(block).map(|(name, position)| (name.to_owned(), position.into())).collect()
            };
            let progress = Some(manifests.iter().map(progress_in).collect());

            let kept = self.kept_from(tenant, &manifests, newest_ms, bytes).await;
            let kept_from = kept.map_err(|error| temporary(with_causes(&error)))?;
            let retention = self.retention.text();
            let protocol = self.local.cluster.protocol();
            Ok(ImportState { positions, progress, kept_from, retention, protocol, shard, schedule })
        })
    }

    /// Returns the times from which samples are retained. Retention would delete older samples at its next check, or as
    /// soon as the tenant receives a current sample.
    async fn kept_from(
        &self,
        tenant: &TenantId,
        manifests: &[Arc<Manifest>],
        newest_ms: TimestampMs,
        bytes: u64,
    ) -> Result<KeptFrom, CommitError> {
        let policy = self.retention.expected();
        let rule = policy.rule();

        let in_files = manifests.iter().flat_map(|manifest| &manifest.files).map(|file| file.max_ts);
        let stores = self.local.stores.all();
        let in_heads = stores.iter().filter_map(|(_, store)| store.extent(tenant)?.max_ts);
        let newest_ms = in_files.chain(in_heads).fold(newest_ms, TimestampMs::max).min(self.clock.settled_ms());

        let rules = policy.of_tenant(tenant);
        let mut by_size_ms = None;
        if let Some(bytes_max) = rule.bytes {
            let sizes = file_sizes::collect(&self.local, Some(&self.local.locator.liveness)).await?;
            by_size_ms =
                sizes.excess(bytes_max, self.local.bytes().saturating_add(bytes)).map(|excess| excess.until_ms);
        }

        // What is downsampled before it expires outlives a current sample for as long as the downsampled data does.
        let coarsest_ms = policy.downsampled_ms().into_iter().flatten().max().filter(|_| policy.needs_downsampling());
        let now_ms = self.clock.now_ms();
        let by_age_ms = |keep_ms: i64| {
            newest_ms.saturating_sub(keep_ms).max(now_ms.saturating_sub(keep_ms.max(coarsest_ms.unwrap_or(0))))
        };
        let from_ms = |keep_ms: Option<i64>| keep_ms.map(by_age_ms).max(by_size_ms);
        // Downsampled files are kept at least as long as raw ones.
        let downsampled =
            |own_ms: Option<i64>| from_ms(rules.longest_ms().map(|raw_ms| raw_ms.max(own_ms.unwrap_or(0))));
        Ok(KeptFrom {
            longest_ms: from_ms(rules.longest_ms()),
            default_ms: from_ms(rules.default_ms),
            downsampled_ms: policy.downsampled_ms().map(downsampled),
            downsamples: policy.needs_downsampling(),
        })
    }

    /// Imports a part. Returns its number of samples, or 0 if it had already been imported.
    pub fn import<'a>(&'a self, tenant: &'a TenantId, part: Bytes) -> BoxFuture<'a, Result<u64, ImportRefused>> {
        Box::pin(async move {
            let PartHeader { partition, .. } = Part::header(&part).map_err(|error| unreadable(&error))?;

            let request = ImportRequest { tenant: tenant.as_str().to_owned(), now_ms: self.clock.now_ms() };
            let request = &request;
            let part = &part;
            let call = |node: NodeId| async move {
                let response = if node == self.local.cluster.node_id() {
                    run(&self.local, request, part.clone()).await
                } else {
                    self.send_part(node, request, part.clone()).await?
                };
                match response {
                    ImportResponse::Done { samples } => Some(Ok(samples)),
                    ImportResponse::Elsewhere => None,
                    ImportResponse::Failed(rejected) => Some(Err(rejected)),
                }
            };

            self.router.layouts_for_write(tenant).await.map_err(|error| temporary(error.to_string()))?;
            if partition >= self.local.cluster.partitions() {
                return Err(ImportRefused {
                    reason: format!("there is no partition {partition}"),
                    is_temporary: false,
                });
            }

            let done = self.local.cluster.call_leader(PartitionId(partition), LEADER_MAX, call).await;
            done.unwrap_or_else(|| Err(temporary(format!("partition {partition} has no leader"))))
        })
    }

    /// Sends a part to another node. Returns `None` if the node has certainly not imported anything.
    async fn send_part(&self, node: NodeId, request: &ImportRequest, part: Bytes) -> Option<ImportResponse> {
        let sent = client::upload(&**self.local.locator.peers(), node, request, part);
        let response = match tokio::time::timeout(UPLOAD_MAX, sent).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(CallError::Unreachable { .. } | CallError::Rejected { .. })) => return None,
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!("node {node} did not import the part within {UPLOAD_MAX:?}")),
        };
        Some(response.unwrap_or_else(|reason| ImportResponse::Failed(temporary(reason))))
    }
}

fn unreadable(error: &PartError) -> ImportRefused {
    ImportRefused { reason: with_causes(error), is_temporary: matches!(error, PartError::Checksum) }
}

/// Imports a part if this node leads its partition. The work continues even if the caller is cancelled, so that every
/// object it writes is either added to the manifest or deleted.
async fn run(local: &Arc<LocalPartitions>, request: &ImportRequest, part: Bytes) -> ImportResponse {
    let tenant = match TenantId::new(&request.tenant) {
        Ok(tenant) => tenant,
        Err(error) => return ImportResponse::Failed(ImportRefused { reason: error.to_string(), is_temporary: false }),
    };
    let local = Arc::clone(local);
    let now_ms = request.now_ms;
    let taken = tokio::spawn(async move { take(&local, &tenant, part, now_ms).await }).await;
    taken.unwrap_or_else(|panicked| ImportResponse::Failed(temporary(panicked.to_string())))
}

async fn take(local: &LocalPartitions, tenant: &TenantId, part: Bytes, now_ms: TimestampMs) -> ImportResponse {
    let decoded = pharos_blocking::spawn(move || Part::decode(part)).await;
    let part = match decoded {
        Ok(Ok(part)) => part,
        Ok(Err(error)) => return ImportResponse::Failed(unreadable(&error)),
        Err(panicked) => return ImportResponse::Failed(temporary(panicked.to_string())),
    };

    let id = PartitionId(part.header.partition);
    let meta = local.cluster.meta();
    if let Err(error) = meta.refresh_layouts().await {
        return ImportResponse::Failed(temporary(with_causes(&error)));
    }
    let times = TimeRange::new(part.header.start_ms, part.header.end_ms - 1);
    if meta.topology().latest().next_era.as_ref().is_some_and(|next| next.era.from_ms <= times.end_ms) {
        return ImportResponse::Failed(temporary("a change of the partitions is being prepared"));
    }

    let Some(layouts) = meta.layouts_of(tenant) else {
        return ImportResponse::Failed(temporary(format!("tenant {tenant} is not registered yet")));
    };
    let used: Vec<Layout> = layouts.schedule().eras_in(times).map(|era| layouts.in_era(era)).collect();
    if let Some(labels) = part.labels().find(|labels| used.iter().any(|it| it.of_series(tenant, labels) != id)) {
        let advice = "run `pharos import` of the server's release again";
        let reason = format!("series {labels} does not belong to partition {id}: {advice}");
        return ImportResponse::Failed(ImportRefused { reason, is_temporary: false });
    }

    let Some((reader, owner)) = local.led_partition(id) else { return ImportResponse::Elsewhere };
    let importer = Importer { catalog: reader.catalog().clone(), metrics: local.metrics.clone() };
    match importer.run(tenant, part.into_import(), owner, now_ms).await {
        Ok(samples) => ImportResponse::Done { samples },
        Err(error) => {
            let reason = with_causes(&error);
            let is_temporary = error.is_temporary();
            ImportResponse::Failed(ImportRefused { reason, is_temporary })
        }
    }
}

/// Responds to the probes of release 0.3.0. This must happen before the node accepts connections, because such a peer
/// takes a rejection for a release without imports.
pub fn serve_probes(handlers: &Handlers) {
    handlers.serve_call(&(), |(), ImportProbe| async { Ok(Empty) });
}

pub(crate) fn serve_peers(handlers: &Handlers, local: &Arc<LocalPartitions>) {
    handlers.serve_upload(PART_BYTES_MAX, local, |local, request, part| async move {
        Ok(run(&local, &request, part).await)
    });
}
