//! `--cluster.self-monitoring`: the job that scrapes the current members, and the watch on the status (ADR 91).
//!
//! The metrics travel over the connections between nodes, because the web port may need credentials.

pub(crate) mod faults;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use pharos_cluster::meta::Member;
use pharos_config::{ConfigText, Defaults, Loaded, PromDuration, ScrapeConfig, load_text};
use pharos_fs::Disk;
use pharos_ingest::scrape::DirectTargets;
use pharos_model::Feature;
use pharos_replica::peers::{Raw, client, rejected};
use pharos_replica::{empty_message, off_thread, peer_request};
use pharos_rpc::peers::CallError;
use pharos_watch::Latest;
use prometheus::{Registry, TextEncoder};
use serde_json::json;
use tracing::warn;

use crate::Node;
use crate::flags::ServerFlags;

/// The job that the shipped alerts and dashboards expect.
const JOB: &str = "pharos";
/// The alerts need several samples in five minutes, whatever the interval of other jobs is.
const INTERVAL_MAX: PromDuration = PromDuration::from_secs(15);
/// Maximum size of the metrics of another node.
const METRICS_BYTES_MAX: usize = 64 << 20;

struct MetricsRequest;
empty_message!(MetricsRequest);
peer_request!(MetricsRequest: Download(Metrics) -> Raw);

/// The members as targets.
#[derive(Clone, Debug)]
pub(crate) struct Members {
    node: Arc<Node>,
    registry: Registry,
    is_wanted: bool,
}

impl Members {
    pub(crate) fn new(node: &Arc<Node>, registry: &Registry, flags: &ServerFlags) -> Self {
        Self { node: Arc::clone(node), registry: registry.clone(), is_wanted: flags.self_monitoring }
    }

    /// Returns the addresses to scrape, which are none unless the cluster monitors itself.
    pub(crate) fn addresses(&self) -> BTreeSet<String> {
        let topology = self.node.meta().topology().latest();
        topology.current_members().filter(|_| self.is_on()).map(|member| address(member).to_owned()).collect()
    }

    /// Returns the job, if the cluster monitors itself. It has none of the global limits, which are meant for others.
    pub(crate) fn job(&self, loaded: &Loaded) -> Option<Arc<ScrapeConfig>> {
        if !self.is_on() {
            return None;
        }

        let interval = PromDuration(loaded.config.global.scrape_interval.0.min(INTERVAL_MAX.0));
        let job = json!({"job_name": JOB, "static_configs": [{"targets": self.addresses()}]});
        let text = json!({"global": {"scrape_interval": interval.to_string()}, "scrape_configs": [job]}).to_string();
        let text = ConfigText { name: Path::new(JOB), dir: Path::new(""), text };
        let loaded = load_text(text, &Disk, &|_: &str| None, Defaults::default());
        loaded.inspect_err(|error| warn!(%error, "cannot scrape the members")).ok()?.scrape_configs.pop()
    }

    /// Nodes of an older release cannot be scraped, and would count as down.
    fn is_on(&self) -> bool {
        self.is_wanted && self.node.cluster.supports(Feature::SharedRules)
    }
}

impl DirectTargets for Members {
    fn fetch(&self, job: &str, instance: &str) -> Option<BoxFuture<'static, Result<Bytes, String>>> {
        if job != JOB || !self.is_on() {
            return None;
        }

        // A replacement may have the address of a member that has not been removed yet.
        let topology = self.node.meta().topology().latest();
        let at_address = topology.current_members().filter(|member| address(member) == instance);
        let member = at_address.max_by_key(|member| member.since_ms).map(|member| member.spec.id);

        let Self { node, registry, .. } = self.clone();
        Some(Box::pin(async move {
            let member = member.ok_or_else(|| "no member has this address".to_owned())?;
            let metrics = if member == node.id() {
                encode(registry).await
            } else {
                let peers = &**node.local.locator.peers();
                client::download_up_to(peers, member, &MetricsRequest, METRICS_BYTES_MAX).await
            };
            metrics.map(|Raw(text)| text).map_err(|error| error.to_string())
        }))
    }
}

/// Gives this node's metrics to the others, whether or not it has the flag itself.
pub(crate) fn serve_peers(node: &Node, registry: &Registry) {
    node.handlers.serve_download(registry, |registry, MetricsRequest| encode(registry));
}

/// Returns a warning if the configuration has a job that the one of the members replaces.
pub(crate) fn replaced_job_warning(flags: &ServerFlags, loaded: &Loaded) -> Option<String> {
    let is_replaced = flags.self_monitoring && loaded.scrape_configs.iter().any(|job| job.job_name == JOB);
    is_replaced.then(|| {
        format!(
            "the job {JOB} is not used, because --cluster.self-monitoring scrapes the members under that name: remove it, or rename it if it has other targets"
        )
    })
}

fn address(member: &Member) -> &str {
    // A standalone node has no address.
    if member.spec.peer.is_empty() { "localhost" } else { &member.spec.peer }
}

async fn encode(registry: Registry) -> Result<Raw, CallError> {
    let text = off_thread(move || TextEncoder::new().encode_to_string(&registry.gather()).map_err(|it| it.to_string()));
    text.await.map(|text| Raw(text.into())).map_err(rejected)
}
