//! The rule manager, which runs each configured group in its own task and applies configuration changes.

mod extra;
mod group_runner;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use pharos_model::supervisor::Need;
use pharos_model::{Clock, LabelSet, Metadata, Supervisor, TimestampMs};
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

pub use self::extra::EXTRA_EVALUATION_PAUSE_MS;
use super::configured_group::ConfiguredGroup;
use super::evaluate::EvaluationContext;
use super::group::{Group, Rule};
use super::metrics::RuleMetrics;
use super::moved::AlertingRules;
use super::notify::{self, BatchTime};
use super::record::RuleIdentity;
use super::recordings::Recordings;
use super::restore::OutageOptions;
use super::state::GroupState;
use super::state_log::{GroupLog, StateLog};
use super::status::{GroupStatus, Selection};
use super::store::Store;
use group_runner::GroupRunner;
use pharos_alerting::notifier::{AlertBatch, Notifier};

/// Maximum wait for an evaluation in progress when its group changes or the node shuts down. Results that it has not
/// written by then are lost.
const FINISH_MAX: Duration = Duration::from_secs(10);
/// The number of intervals after which the series of a removed group are marked stale. The delay lets a renamed group
/// continue them.
const GONE_INTERVALS: i64 = 2;

/// Determines which groups this node must evaluate.
pub trait Leadership: fmt::Debug + Send + Sync {
    fn is_leader(&self, file_key: &str, group: &str) -> bool;

    /// Returns a counter that increases whenever leadership may have changed.
    fn changes(&self) -> watch::Receiver<u64>;

    /// Returns the monotonic time at which this node last saw a restore or a recovery, which may have lost samples.
    fn recovered_at(&self) -> Option<Duration>;
}

/// The dependencies of rule groups that stay the same for the lifetime of the node.
#[derive(Clone, Debug)]
pub struct Ports {
    pub store: Arc<dyn Store>,
    /// The replicated state of groups. Without it, a new leader restores a group's state from its series.
    pub log: Option<Arc<dyn StateLog>>,
    pub leadership: Arc<dyn Leadership>,
    /// The notifiers, each of which receives all alerts.
    pub notifiers: Vec<Arc<dyn Notifier>>,
    pub clock: Arc<dyn Clock>,
    pub supervisor: Supervisor,
    pub metrics: RuleMetrics,
    /// The permits for `--rules.max-concurrent-evals`, if the rules of a group may be evaluated concurrently.
    pub permits: Option<Arc<Semaphore>>,
}

/// The configuration settings that apply to all groups.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    pub external_labels: LabelSet,
    /// The URL at which users reach this server.
    pub external_url: Arc<str>,
    pub outage: OutageOptions,
}

impl Ports {
    fn context<'a>(
        &'a self,
        settings: &Settings,
        configured: &'a ConfiguredGroup,
        batches: &'a [Vec<usize>],
    ) -> EvaluationContext<'a> {
        EvaluationContext {
            store: &*self.store,
            clock: &*self.clock,
            external_labels: settings.external_labels.clone(),
            external_url: Arc::clone(&settings.external_url),
            batches: Some(batches),
            permits: self.permits.as_deref(),
            log: self.log_of(configured),
            recordings: None,
        }
    }

    /// Returns the group's view of the Raft log, unless its state is not replicated.
    fn log_of<'a>(&'a self, configured: &'a ConfiguredGroup) -> Option<GroupLog<'a>> {
        let log = self.log.as_deref()?;
        Some(GroupLog { log, file_key: &configured.file_key, group: &configured.group.name })
    }

    /// Sends a group's alerts, as of a slot, to all notifiers.
    fn notify(
        &self,
        configured: &ConfiguredGroup,
        state: &GroupState,
        at: BatchTime,
        settings: &Settings,
        all_rules: &AlertingRules,
    ) {
        if self.notifiers.is_empty() {
            return;
        }
        let batch =
            Arc::new(notify::batch(configured, state, at, self.clock.now_ms(), &settings.external_url, all_rules));
        self.notifiers.iter().for_each(|notifier| notifier.notify(Arc::clone(&batch)));
    }
}

/// The status of a group on the node that evaluates it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EvaluatedGroup {
    /// The name of the group's file, which is the same on every node.
    pub file_key: String,
    pub status: GroupStatus,
}

type Key = (String, String);

/// Runs all groups of the configuration in effect.
#[derive(Debug)]
pub struct RuleManager {
    ports: Ports,
    running: Arc<Mutex<BTreeMap<Key, Arc<Running>>>>,
    all_rules: AlertingRules,
    recordings: Recordings,
    /// When the manager was created, by the monotonic clock.
    started: Duration,
    /// Cancelled at shutdown. This also stops the tasks that wait to mark the series of removed groups as stale.
    stop: CancellationToken,
}

#[derive(Debug)]
struct Running {
    runner: GroupRunner,
    task: Mutex<Option<AbortOnDropHandle<()>>>,
}

impl RuleManager {
    /// Creates a manager without groups.
    pub fn new(ports: Ports) -> Self {
        let started = ports.clock.monotonic();
        let stop = CancellationToken::new();
        Self {
            ports,
            running: Arc::default(),
            all_rules: AlertingRules::default(),
            recordings: Recordings::default(),
            started,
            stop,
        }
    }

    /// Replaces the configured groups. Calls must not overlap. Unchanged groups keep running. A changed group finishes
    /// its current evaluation, and its rules keep their state if their names and labels are unchanged.
    pub async fn apply(&self, groups: Vec<ConfiguredGroup>, settings: &Settings) {
        self.all_rules.set(&groups);
        self.recordings.set(&groups);

        let mut old = self.running.lock().clone();
        let mut new = BTreeMap::new();
        let mut changed = Vec::new();
        for configured in groups {
            let key = (configured.file_key.clone(), configured.group.name.clone());
            match old.remove(&key) {
                Some(same) if *same.runner.configured == configured && *same.runner.settings == *settings => {
                    drop(new.insert(key, same))
                }
                replaced => changed.push((key, configured, replaced)),
            }
        }

        let replaced = changed.iter().filter_map(|(.., replaced)| replaced.as_ref());
        join_all(replaced.chain(old.values()).map(|group| group.finish())).await;

        let settings = Arc::new(settings.clone());
        let now = self.ports.clock.now_ms();
        for (key, configured, replaced) in changed {
            let state = replaced.and_then(|replaced| {
                let state = replaced.runner.complete_state()?;
                Some(state.carried_over(&RuleIdentity::of(&replaced.runner.configured.group), &configured.group, now))
            });
            new.insert(key, Arc::new(self.start(configured, Arc::clone(&settings), state)));
        }

        {
            let mut running = self.running.lock();
            // The node is shutting down, so the new groups are dropped.
            if self.stop.is_cancelled() {
                return;
            }
            *running = new;
        }

        old.into_values().for_each(|gone| self.end(&gone.runner, now));
    }

    fn start(&self, configured: ConfiguredGroup, settings: Arc<Settings>, state: Option<GroupState>) -> Running {
        let ports = self.ports.clone();
        let all_rules = self.all_rules.clone();
        let runner =
            GroupRunner::new(ports, configured, settings, all_rules, self.recordings.clone(), self.started, state);
        let of_task = runner.clone();
        let run = self.ports.supervisor.run("rule-group", Need::Optional, move || of_task.clone().run());
        Running { runner, task: Mutex::new(Some(AbortOnDropHandle::new(tokio::spawn(run)))) }
    }

    /// Resolves the alerts of a removed group immediately, unless their rules have moved. Its series are marked stale
    /// after a delay, so that another group can continue them.
    fn end(&self, gone: &GroupRunner, now: TimestampMs) {
        let Some(state) = gone.state() else { return };
        let ConfiguredGroup { group, interval_ms, .. } = &*gone.configured;
        let configured =
            ConfiguredGroup { group: Group { rules: Vec::new(), ..group.clone() }, ..(*gone.configured).clone() };

        let mut state = state.carried_over(&RuleIdentity::of(group), &configured.group, now);
        self.all_rules.release_series(&configured.key(), &mut state);
        self.ports.notify(
            &configured,
            &state,
            BatchTime { slot: now, is_newest: false },
            &gone.settings,
            &self.all_rules,
        );

        let wait = Duration::from_millis((GONE_INTERVALS * interval_ms).unsigned_abs());
        let ports = self.ports.clone();
        let stop = self.stop.clone();
        let running = Arc::clone(&self.running);
        tokio::spawn(async move {
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(wait) => {}
            }

            let series: Vec<LabelSet> = state.open_series().into_iter().collect();
            if let Err(error) = ports.store.end(series, configured.group.samples_at(now)).await {
                warn!(
                    group = configured.group.name,
                    err = error,
                    "Series of a removed group could not be marked stale"
                );
            }

            let key = (configured.file_key.clone(), configured.group.name.clone());
            if running.lock().contains_key(&key) {
                // The group was added again, and continues from its state in the Raft log.
                return;
            }
            if let (Some(log), Some(record_id)) = (ports.log_of(&configured), state.record_id) {
                // A failure is harmless: either the state expires later, or another node still evaluates the group.
                let _ = log.forget(record_id).await;
            }
        });
    }

    /// Returns the selected groups that this node evaluates.
    pub fn evaluated_here(&self, selection: &Selection) -> Vec<EvaluatedGroup> {
        let running = self.running.lock();
        let selected = running.values().filter(|running| selection.has_group(&running.runner.configured));
        selected.filter_map(|running| running.runner.evaluated_group(selection)).collect()
    }

    /// Returns the names of the alerting rules that this node has long been unable to evaluate, by
    /// [`ConfiguredGroup::key`].
    pub fn stale_rules(&self) -> BTreeMap<String, BTreeSet<String>> {
        let stale = |running: &Arc<Running>| {
            let rules = running.runner.stale_rules();
            (!rules.is_empty()).then(|| (running.runner.configured.key().to_string(), rules))
        };
        self.running.lock().values().filter_map(stale).collect()
    }

    /// Returns the alerts that the local replicas have of the groups which this node does not evaluate. Without a quorum, no
    /// leader sends them to an Alertmanager that has just started.
    pub fn replicated_alerts(&self) -> Vec<AlertBatch> {
        let running: Vec<_> = self.running.lock().values().cloned().collect();
        running.iter().filter_map(|running| running.runner.replicated_alerts()).collect()
    }

    /// Returns all configured groups, whether or not this node evaluates them.
    pub fn configured(&self) -> Vec<Arc<ConfiguredGroup>> {
        self.running.lock().values().map(|running| Arc::clone(&running.runner.configured)).collect()
    }

    /// Returns the metadata that recording rules declare, by metric name, whichever node evaluates them.
    pub fn recorded_metadata(&self) -> BTreeMap<String, Metadata> {
        let declared = |rule: &Rule| match rule {
            Rule::Recording(rule) => rule.metadata.clone().map(|metadata| (rule.name.clone(), metadata)),
            Rule::Alerting(_) => None,
        };
        let groups = self.configured();
        groups.iter().flat_map(|configured| &configured.group.rules).filter_map(declared).collect()
    }

    /// Returns the state of each group that this node evaluates.
    pub fn states(&self) -> Vec<(Arc<ConfiguredGroup>, GroupState)> {
        let state = |running: &Arc<Running>| Some((Arc::clone(&running.runner.configured), running.runner.state()?));
        self.running.lock().values().filter_map(state).collect()
    }

    /// Returns the settings in effect, or `None` if there are no groups.
    pub fn settings(&self) -> Option<Arc<Settings>> {
        self.running.lock().values().next().map(|running| Arc::clone(&running.runner.settings))
    }

    pub fn ports(&self) -> &Ports {
        &self.ports
    }

    /// Stops all groups and waits for evaluations in progress. Series are not marked stale, because another node
    /// continues them. The groups keep their last state, because the node still serves requests and missing alerts
    /// would be treated as resolved.
    pub async fn stop(&self) {
        self.stop.cancel();
        let running = self.running.lock().clone();
        join_all(running.values().map(|group| group.finish())).await;
    }
}

impl Running {
    async fn finish(&self) {
        self.runner.stop();
        let task = self.task.lock().take();
        if let Some(task) = task
            && tokio::time::timeout(FINISH_MAX, task).await.is_err()
        {
            warn!(group = self.runner.configured.group.name, "An evaluation took too long and is left unfinished");
        }
    }
}

#[cfg(test)]
mod tests;
