//! Service discovery: keeps, for each job, the newest target groups that its mechanisms have found.
//!
//! One task owns the state ([`Discovery::start`]). Each mechanism runs in a task of its own, for all jobs that have it with the same
//! configuration, and reports everything it knows now; what it cannot learn stays as it last was. [`Discovery::targets`] always
//! holds the newest state, so a slow reader skips states but never queues them. Leaves relabelling to whoever uses the targets.
//!
//! Invariants: a mechanism whose configuration did not change is not restarted; groups of one that was replaced stay
//! until all mechanisms of the job have reported once, so that a new configuration makes no gap.

mod api;
mod command;
mod discoverer;
mod fields;
mod inventory;
mod labels;
mod mechanism;
mod state;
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

use std::collections::BTreeMap;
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
pub use kubernetes::{ServiceAccount, monitors};
pub use metrics::DiscoveryMetrics;
use state::State;

/// Reports of mechanisms, and commands, that wait for the task.
const QUEUED_MAX: usize = 64;

/// The target groups of every job.
pub type TargetSets = BTreeMap<String, Vec<Arc<TargetGroup>>>;

/// What discovery is given by who runs it.
#[derive(Clone)]
pub struct DiscoveryOptions {
    pub context: ClientContext,
    /// Answers DNS discovery; `None` when the machine has no usable configuration, lookups then fail.
    pub resolver: Option<TokioResolver>,
    /// How a process in a pod reaches its own cluster.
    pub service_account: ServiceAccount,
    /// Where the services of clouds are, and who this process is there.
    pub clouds: Clouds,
    pub metrics: DiscoveryMetrics,
}

impl std::fmt::Debug for DiscoveryOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DiscoveryOptions").field("context", &self.context).finish_non_exhaustive()
    }
}

/// A resolver as the machine is configured (`/etc/resolv.conf`), without a cache: each refresh asks anew.
pub fn system_resolver() -> Option<TokioResolver> {
    let built = TokioResolver::builder_tokio().and_then(|mut builder| {
        builder.options_mut().cache_size = 0;
        builder.build()
    });
    built.inspect_err(|error| warn!(%error, "no DNS resolver for service discovery")).ok()
}

/// A handle to the running task; dropping it ends discovery.
#[derive(Debug)]
pub struct Discovery {
    commands: mpsc::Sender<Command>,
    targets: watch::Receiver<Arc<TargetSets>>,
    _task: JoinSet<()>,
}

impl Discovery {
    /// Starts without any job.
    pub fn start(options: DiscoveryOptions) -> Self {
        let (commands, queue) = mpsc::channel(QUEUED_MAX);
        let (publish, targets) = watch::channel(Arc::default());
        let state = State::new(options, commands.downgrade(), publish);
        let mut task = JoinSet::new();
        task.spawn(state.run(queue));
        Self { commands, targets, _task: task }
    }

    /// Takes a new set of jobs. When it returns, [`Self::targets`] knows the static targets of all of them.
    pub async fn apply(&self, jobs: &[Arc<ScrapeConfig>]) {
        self.look_for(jobs.iter().map(|job| (job.job_name.clone(), job.discovery.clone())).collect()).await;
    }

    /// The same for targets that are not there to be scraped. Names are those of [`TargetSets`].
    pub async fn look_for(&self, jobs: Vec<(String, DiscoveryConfigs)>) {
        let (done, applied) = oneshot::channel();
        let command = Command::Apply { jobs, done };
        // Both fail only when the task has ended, and then there is nothing to wait for.
        if self.commands.send(command).await.is_ok() {
            let _ = applied.await;
        }
    }

    /// The newest groups of each job.
    pub fn targets(&self) -> watch::Receiver<Arc<TargetSets>> {
        self.targets.clone()
    }
}
