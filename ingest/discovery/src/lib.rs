//! Service discovery: maintains the latest target groups of each job.
//!
//! One task owns the state ([`Discovery::start`]). Each mechanism runs in its own task, which is shared by all jobs
//! that configure it identically, and always reports its complete set of groups. Groups that cannot be refreshed keep
//! their previous contents. [`Discovery::targets`] always holds the latest state, so a slow reader skips updates
//! instead of queueing them. Relabelling is left to the consumer of the targets.
//!
//! Invariants:
//!
//! - A mechanism whose configuration did not change is not restarted.
//! - The groups of a replaced mechanism are kept until all mechanisms of the job have reported once, so that a reload
//!   does not briefly drop targets.

mod api;
mod command;
mod discoverer;
mod fields;
mod inventory;
mod labels;
mod mechanism;
mod state;
mod watch_clients;
mod xml;
mod zookeeper;

mod aws;
mod azure;
mod consul;
mod dns;
mod docker;
mod eureka;
mod file;
mod gce;
mod hosters;
mod http;
mod kubernetes;
mod kuma;
mod marathon;
mod nomad;
mod puppetdb;
mod uyuni;

mod metrics;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hickory_resolver::TokioResolver;
use pharos_config::{DiscoveryConfigs, ScrapeConfig, TargetGroup};
use pharos_http_client::ClientContext;
use pharos_http_client::cloud::Clouds;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tracing::warn;

use command::Command;
pub use file::read_groups;
pub use kubernetes::reader::{KubernetesClient, ReadError};
pub use kubernetes::{ServiceAccount, mirror};
pub use metrics::DiscoveryMetrics;
use state::State;

/// Capacity of the queue of reports and commands for the state task.
const QUEUED_MAX: usize = 64;

/// The target groups of every job.
pub type TargetSets = BTreeMap<String, Vec<Arc<TargetGroup>>>;

/// The dependencies that the caller provides to discovery.
#[derive(Clone)]
pub struct DiscoveryOptions {
    pub context: ClientContext,
    /// The resolver for DNS discovery. `None` if the host has no usable DNS configuration, in which case lookups fail.
    pub resolver: Option<TokioResolver>,
    /// The in-cluster Kubernetes configuration, for a process that runs in a pod.
    pub service_account: ServiceAccount,
    /// The endpoints of cloud services, and this process's credentials for them.
    pub clouds: Clouds,
    pub metrics: DiscoveryMetrics,
}

impl std::fmt::Debug for DiscoveryOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DiscoveryOptions").field("context", &self.context).finish_non_exhaustive()
    }
}

/// Returns a resolver that uses the system configuration (`/etc/resolv.conf`). It has no cache, so every refresh sends
/// new queries.
pub fn system_resolver() -> Option<TokioResolver> {
    let built = TokioResolver::builder_tokio().and_then(|mut builder| {
        builder.options_mut().cache_size = 0;
        builder.build()
    });
    built.inspect_err(|error| warn!(%error, "no DNS resolver for service discovery")).ok()
}

/// A handle to the discovery task. Dropping it stops discovery.
#[derive(Debug)]
pub struct Discovery {
    commands: mpsc::Sender<Command>,
    targets: watch::Receiver<Arc<TargetSets>>,
    pending: watch::Receiver<BTreeSet<String>>,
    _task: JoinSet<()>,
}

impl Discovery {
    /// Starts the discovery task with no jobs.
    pub fn start(options: DiscoveryOptions) -> Self {
        let (commands, queue) = mpsc::channel(QUEUED_MAX);
        let (publish, targets) = watch::channel(Arc::default());
        let state = State::new(options, commands.downgrade(), publish);
        let pending = state.pending.subscribe();
        let mut task = JoinSet::new();
        task.spawn(state.run(queue));
        Self { commands, targets, pending, _task: task }
    }

    /// Replaces the set of jobs. When this returns, [`Self::targets`] contains the static targets of all jobs.
    pub async fn apply(&self, jobs: &[Arc<ScrapeConfig>]) {
        self.look_for(jobs.iter().map(|job| (job.job_name.clone(), job.discovery.clone())).collect()).await;
    }

    /// Like `apply`, but for targets that are not scrape targets. The names become the keys of [`TargetSets`].
    pub async fn look_for(&self, jobs: Vec<(String, DiscoveryConfigs)>) {
        let (done, applied) = oneshot::channel();
        let command = Command::Apply { jobs, done };
        // Both calls fail only if the task has exited, and then there is nothing to wait for.
        if self.commands.send(command).await.is_ok() {
            let _ = applied.await;
        }
    }

    /// Returns a receiver for the latest target groups of each job.
    pub fn targets(&self) -> watch::Receiver<Arc<TargetSets>> {
        self.targets.clone()
    }

    /// Returns a receiver for the jobs that may have unknown targets, because a mechanism could not be created or has
    /// not read all of its sources yet.
    pub fn pending(&self) -> watch::Receiver<BTreeSet<String>> {
        self.pending.clone()
    }
}
