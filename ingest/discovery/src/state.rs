//! The state of the discovery task: the jobs and the mechanisms that run for them. Jobs that configure a mechanism
//! identically share one instance of it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_config::{DiscoveryConfigs, TargetGroup};
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tracing::error;

use super::command::{Command, ProviderId};
use super::discoverer::Reporter;
use super::mechanism::{DiscovererConfig, forget_job};
use super::{DiscoveryOptions, TargetSets};

pub(super) struct State {
    options: DiscoveryOptions,
    jobs: BTreeMap<String, Job>,
    providers: BTreeMap<ProviderId, Provider>,
    running: JoinSet<()>,
    next_id: ProviderId,
    /// Handed to the mechanisms. It is weak so that the queue closes when the `Discovery` handle is dropped, even
    /// though mechanisms are still running.
    reports: mpsc::WeakSender<Command>,
    publish: watch::Sender<Arc<TargetSets>>,
    pub(super) pending: watch::Sender<BTreeSet<String>>,
}

#[derive(Default)]
struct Job {
    static_groups: Vec<Arc<TargetGroup>>,
    providers: Vec<ProviderId>,
    /// Groups of mechanisms that were replaced, kept until the new ones have reported.
    retired: Vec<Arc<TargetGroup>>,
    /// Whether one of the mechanisms could not be created.
    lacks_provider: bool,
}

/// A running mechanism.
struct Provider {
    config: DiscovererConfig,
    task: AbortHandle,
    /// `None` before the first report.
    groups: Option<Vec<Arc<TargetGroup>>>,
    /// Whether `groups` covers all sources of the mechanism.
    is_complete: bool,
}

impl State {
    pub(super) fn new(
        options: DiscoveryOptions,
        reports: mpsc::WeakSender<Command>,
        publish: watch::Sender<Arc<TargetSets>>,
    ) -> Self {
        let jobs = BTreeMap::new();
        let providers = BTreeMap::new();
        Self {
            options,
            jobs,
            providers,
            running: JoinSet::new(),
            next_id: 0,
            reports,
            publish,
            pending: watch::Sender::default(),
        }
    }

    pub(super) async fn run(mut self, mut queue: mpsc::Receiver<Command>) {
        while let Some(command) = queue.recv().await {
            match command {
                Command::Apply { jobs, done } => {
                    self.apply(jobs);
                    // The caller may have stopped waiting.
                    let _ = done.send(());
                }
                Command::Report { provider, groups, is_complete } => self.report(provider, groups, is_complete),
            }
        }
    }

    fn apply(&mut self, configs: Vec<(String, DiscoveryConfigs)>) {
        let mut old = std::mem::take(&mut self.jobs);
        self.options.metrics.failed().set(0);
        for (name, config) in configs {
            let job = old.remove(&name).unwrap_or_default();
            let job = self.update_job(&name, job, &config);
            self.jobs.insert(name, job);
        }

        for name in old.keys() {
            self.options.metrics.forget_job(name);
            forget_job(&self.options.metrics, name);
        }

        let used: BTreeSet<ProviderId> = self.jobs.values().flat_map(|job| job.providers.iter().copied()).collect();
        self.providers.retain(|id, provider| {
            let is_used = used.contains(id);
            if !is_used {
                provider.task.abort();
            }
            is_used
        });

        self.publish();
    }

    /// Updates a job, reusing the mechanisms that are already running and starting the new ones.
    fn update_job(&mut self, name: &str, mut job: Job, config: &DiscoveryConfigs) -> Job {
        let mut providers = Vec::new();
        let mut lacks_provider = false;
        for config in DiscovererConfig::all(config) {
            let known = self.providers.iter().find(|(_, provider)| provider.config == config).map(|(id, _)| *id);
            let id = known.or_else(|| self.start(name, config));
            lacks_provider |= id.is_none();
            if let Some(id) = id
                && !providers.contains(&id)
            {
                providers.push(id);
            }
        }

        for left in job.providers.iter().filter(|id| !providers.contains(id)) {
            job.retired.extend(self.providers[left].groups.iter().flatten().cloned());
        }

        let static_groups = config.static_configs.iter().enumerate().map(|(i, group)| {
            let mut group = TargetGroup { source: i.to_string(), ..group.clone() };
            group.pack_labels();
            Arc::new(group)
        });
        Job { static_groups: static_groups.collect(), providers, retired: job.retired, lacks_provider }
    }

    fn start(&mut self, job: &str, config: DiscovererConfig) -> Option<ProviderId> {
        let run = match config.start(&self.options) {
            Ok(run) => run,
            Err(error) => {
                error!(job, %error, "cannot create service discovery");
                self.options.metrics.failed().inc();
                return None;
            }
        };
        let id = self.next_id;
        let queue = self.reports.clone();
        let options = self.options.clone();
        self.next_id += 1;
        let task = self.running.spawn(run(Reporter { job: job.to_owned(), provider: id, queue, options }));
        self.providers.insert(id, Provider { config, task, groups: None, is_complete: false });
        Some(id)
    }

    fn report(&mut self, id: ProviderId, groups: Vec<Arc<TargetGroup>>, is_complete: bool) {
        self.options.metrics.received_update();
        let Some(provider) = self.providers.get_mut(&id) else { return };
        let is_same = |known: &Vec<Arc<TargetGroup>>| {
            known.len() == groups.len() && known.iter().zip(&groups).all(|(a, b)| Arc::ptr_eq(a, b) || a == b)
        };
        if provider.is_complete == is_complete && provider.groups.as_ref().is_some_and(is_same) {
            return;
        }
        provider.groups = Some(groups);
        provider.is_complete = is_complete;
        let providers = &self.providers;
        for job in self.jobs.values_mut().filter(|job| !job.is_waiting(providers)) {
            job.retired = Vec::new();
        }
        self.publish();
    }

    fn publish(&mut self) {
        while self.running.try_join_next().is_some() {}
        let groups = |job: &Job| job.groups(&self.providers);
        let sets: TargetSets = self.jobs.iter().map(|(name, job)| (name.clone(), groups(job))).collect();
        for (job, groups) in &sets {
            let targets = groups.iter().map(|group| group.targets.len()).sum::<usize>();
            self.options.metrics.discovered(job, targets);
        }
        self.options.metrics.sent_update(sets.keys(), self.options.context.clock.now_ms());
        self.publish.send_replace(Arc::new(sets));
        let pending = self.jobs.iter().filter(|(_, job)| !job.is_complete(&self.providers));
        self.pending.send_replace(pending.map(|(name, _)| name.clone()).collect());
    }
}

impl Job {
    /// Returns whether any of the job's mechanisms has not reported yet.
    fn is_waiting(&self, providers: &BTreeMap<ProviderId, Provider>) -> bool {
        self.providers.iter().any(|id| providers[id].groups.is_none())
    }

    fn is_complete(&self, providers: &BTreeMap<ProviderId, Provider>) -> bool {
        !self.lacks_provider && self.providers.iter().all(|id| providers[id].is_complete)
    }

    fn groups(&self, providers: &BTreeMap<ProviderId, Provider>) -> Vec<Arc<TargetGroup>> {
        let retired = if self.is_waiting(providers) { self.retired.as_slice() } else { &[] };
        let found = self.providers.iter().flat_map(|id| providers[id].groups.iter().flatten());
        self.static_groups.iter().chain(found).chain(retired).cloned().collect()
    }
}
