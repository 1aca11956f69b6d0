//! The node's view of its cluster: the status, and the configurations that its peers use.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use pharos_cluster::controller::{ControllerLimits, NodeReport, Observed};
use pharos_cluster::health::ProblemSource;
use pharos_cluster::member::Member;
use pharos_cluster::meta::MetaClient;
use pharos_cluster::node::{PartitionRestart, RestartError};
use pharos_cluster::status::{ClusterStatus, PartitionState};
use pharos_gossip::Gossip;
use pharos_maintenance::open_error::OpenError;
use pharos_model::{Feature, NodeId, PartitionId};
use pharos_replica::config::NodeConfig;
use pharos_replica::peers::client;
use pharos_replica::{empty_message, peer_request};
use pharos_watch::Latest;

use crate::Node;
use crate::alerting::late_sources;
use crate::config::{ConfigReport, unknown_documents};
use crate::peers::membership;

/// Timeout for a peer's configuration report. A peer that does not respond in time is omitted.
const CONFIG_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of peers that are queried concurrently for their reports.
const CONCURRENT_REQUESTS_MAX: usize = 64;

struct ConfigRequest;
empty_message!(ConfigRequest);
peer_request!(ConfigRequest: Call(Config) -> ConfigReport);

impl Node {
    /// Returns the client of the metadata group.
    pub fn meta(&self) -> &MetaClient {
        self.cluster.meta()
    }

    /// Returns whether every member understands the feature.
    pub fn supports(&self, feature: Feature) -> bool {
        self.cluster.supports(feature)
    }

    /// Returns the current cluster status. A standalone node is reported as the leader of all partitions.
    pub fn cluster_status(&self) -> BoxFuture<'_, ClusterStatus> {
        Box::pin(async move {
            let status = self.status_of_groups().await;
            let retention_problems = self.admin.retention_coordinator.report().problems;
            let mut input_problems = self.input_differences.lock().problems();
            input_problems.extend(unknown_documents::problems(&self.meta().documents().latest()));
            input_problems.extend(self.rule_document_problems.lock().iter().cloned());
            let jobs = self.meta().backfills().latest();
            let jobs = Vec::from_iter(jobs.iter().map(|job| &**job));
            let recording_problems = late_sources::problems::of_repairs(&jobs, self.clock().now_ms());
            let old_history = self.old_history_note();
            ClusterStatus { retention_problems, input_problems, recording_problems, old_history, ..status }
        })
    }

    async fn status_of_groups(&self) -> ClusterStatus {
        if let Some(member) = &self.member {
            return member.status().await;
        }

        let topology = self.meta().topology().latest();
        let replicas = self.cluster.replicas();
        let led = |partition: &PartitionId| Some((*partition, self.cluster.replica(*partition)?.report()?));
        let partitions = replicas.iter().filter_map(led).collect();

        let damaged = self.cluster.damaged_replicas();
        let silence = Duration::ZERO;
        let revision = topology.revision;
        let protocol = Some(self.cluster.protocol());
        let own = NodeReport {
            silence,
            revision,
            replicas,
            damaged,
            leaving: false,
            protocol,
            clock_ahead_ms: None,
            health: self.cluster.health(),
        };

        let nodes = BTreeMap::from([(self.cluster.node_id(), own)]);
        let observed = Observed { meta: self.cluster.meta_group().report(), partitions, nodes, ..Observed::default() };
        ClusterStatus::of(&topology, &observed, &ControllerLimits::default())
    }

    /// Replaces what the status says about this node's web certificate, which is the predicate of a sentence.
    pub fn set_web_certificate_problem(&self, problem: Option<String>) {
        self.cluster.set_problems(ProblemSource::WebCertificate, Vec::from_iter(problem));
    }

    /// See [`Member::request_stop`]. A standalone node needs no lease.
    pub async fn request_stop(&self, duration: Duration) -> Result<bool, String> {
        match &self.member {
            Some(member) => Box::pin(member.request_stop(duration)).await,
            None => Ok(false),
        }
    }

    /// Plans the restart of these partitions, or of all lost partitions if none are given.
    pub async fn plan_restarts(
        &self,
        mut requested: BTreeSet<PartitionId>,
    ) -> Result<Vec<PartitionRestart>, RestartError> {
        if requested.is_empty() {
            // The status is built from the local metadata, which may not have the removals yet.
            self.meta().read_topology().await?;
            let status = self.cluster_status().await;
            let lost = status.partitions.iter().filter(|partition| partition.state == PartitionState::Lost);
            requested.extend(lost.map(|partition| PartitionId(partition.partition)));
        }
        self.cluster.plan_restarts(&Vec::from_iter(requested)).await
    }

    /// Commits planned restarts. After a failure, the earlier ones stay committed.
    pub async fn commit_restarts(&self, restarts: &[PartitionRestart]) -> Result<(), RestartError> {
        for restart in restarts {
            self.cluster.commit_restart(restart).await?;
        }
        Ok(())
    }

    /// Publishes the report of this node's configuration to its peers, and its short form through gossip.
    pub(crate) fn publish_config(&self, report: &ConfigReport) {
        self.handlers.serve_call(report, |report, ConfigRequest| async move { Ok(report) });
        if let Some(gossip) = self.gossip() {
            gossip.publish_config(report.short());
        }
    }

    /// Reloads the gossip secret.
    pub fn reread_gossip_secret(&self, config: &NodeConfig) -> Result<(), OpenError> {
        if let (Some(gossip), Some(of_cluster)) = (self.gossip(), &config.cluster) {
            gossip.replace_secrets(&membership::gossip_secrets(of_cluster)?);
        }
        Ok(())
    }

    fn gossip(&self) -> Option<&Gossip> {
        self.member.as_ref().and_then(Member::gossip).map(|gossip| &**gossip)
    }

    /// Returns the configuration reports of the other live members.
    pub(crate) async fn peer_configs(&self) -> Vec<(NodeId, ConfigReport)> {
        let peers = self.local.locator.peers();
        let topology = self.meta().topology().latest();
        let others = topology.current_members().map(|member| member.spec.id).filter(|node| *node != self.id());
        let alive = self.local.locator.liveness.filter_alive(others);
        let requests: Vec<_> = alive
            .into_iter()
            .map(|node| async move {
                Some((node, client::call(&**peers, node, &ConfigRequest, CONFIG_TIMEOUT).await.ok()?))
            })
            .collect();
        stream::iter(requests).buffer_unordered(CONCURRENT_REQUESTS_MAX).filter_map(std::future::ready).collect().await
    }
}
