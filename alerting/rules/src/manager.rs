//! All groups of a configuration at work, each in a task of its own, and what becomes of them when the configuration changes.

mod group_runner;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use pharos_model::supervisor::Need;
use pharos_model::{Clock, LabelSet, Supervisor, TimestampMs};
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use super::configured_group::ConfiguredGroup;
use super::evaluate::EvaluationContext;
use super::group::Group;
use super::metrics::RuleMetrics;
use super::notify::{self, BatchTime};
use super::record::RuleIdentity;
use super::restore::OutageOptions;
use super::state::GroupState;
use super::state_log::{GroupLog, StateLog};
use super::status::GroupStatus;
use super::store::Store;
use group_runner::GroupRunner;
use pharos_alerting::notifier::Notifier;

/// Longest wait for an evaluation that is under way when its group changes or the node ends. What it has not written is missing.
const FINISH_MAX: Duration = Duration::from_secs(10);
/// Intervals after which the series of a group that is gone end: one of another name may go on with them.
const GONE_INTERVALS: i64 = 2;

/// Which groups are this node's to evaluate.
pub trait Leadership: fmt::Debug + Send + Sync {
    fn is_leader(&self, file_key: &str, group: &str) -> bool;

    /// Counts on when the answers may have changed.
    fn changes(&self) -> watch::Receiver<u64>;
}

/// What groups work with as long as the node runs.
#[derive(Clone, Debug)]
pub struct Ports {
    pub store: Arc<dyn Store>,
    /// Without it a new leader knows of a group what its series say.
    pub log: Option<Arc<dyn StateLog>>,
    pub leadership: Arc<dyn Leadership>,
    /// All of them are notified of alerts.
    pub notifiers: Vec<Arc<dyn Notifier>>,
    pub clock: Arc<dyn Clock>,
    pub supervisor: Supervisor,
    pub metrics: RuleMetrics,
    /// `--rules.max-concurrent-evals` where rules of a group may be evaluated side by side.
    pub permits: Option<Arc<Semaphore>>,
}

/// What a configuration says to all groups.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    pub external_labels: LabelSet,
    /// Where users reach this server.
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
        }
    }

    /// What the log says of a group, once all nodes know that there is one.
    fn log_of<'a>(&'a self, configured: &'a ConfiguredGroup) -> Option<GroupLog<'a>> {
        let log = self.log.as_deref().filter(|log| log.is_enabled())?;
        Some(GroupLog { log, file_key: &configured.file_key, group: &configured.group.name })
    }

    /// Notifies of a group's alerts, as they are known at a slot.
    fn notify(&self, configured: &ConfiguredGroup, state: &GroupState, at: BatchTime, settings: &Settings) {
        if self.notifiers.is_empty() {
            return;
        }
        let batch = Arc::new(notify::batch(configured, state, at, &settings.external_url));
        self.notifiers.iter().for_each(|notifier| notifier.notify(Arc::clone(&batch)));
    }
}

/// A group as a node sees it that evaluates it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EvaluatedGroup {
    /// What every node calls the group's file.
    pub file_key: String,
    pub status: GroupStatus,
}

type Key = (String, String);

/// All groups of the configuration in force.
#[derive(Debug)]
pub struct RuleManager {
    ports: Ports,
    running: Arc<Mutex<BTreeMap<Key, Arc<Running>>>>,
    /// Ends what waits for series to end.
    stop: CancellationToken,
}

#[derive(Debug)]
struct Running {
    runner: GroupRunner,
    task: Mutex<Option<AbortOnDropHandle<()>>>,
}

impl RuleManager {
    /// Starts without any group.
    pub fn new(ports: Ports) -> Self {
        Self { ports, running: Arc::default(), stop: CancellationToken::new() }
    }

    /// Puts other groups into force; one call at a time. Equal ones go on; changed ones finish their evaluation, and their rules go on by name
    /// and labels.
    pub async fn apply(&self, groups: Vec<ConfiguredGroup>, settings: &Settings) {
        let mut old = self.running.lock().clone();
        let (mut new, mut changed) = (BTreeMap::new(), Vec::new());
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
            // The node ends: nothing begins any more.
            if self.stop.is_cancelled() {
                return;
            }
            *running = new;
        }
        old.into_values().for_each(|gone| self.end(&gone.runner, now));
    }

    fn start(&self, configured: ConfiguredGroup, settings: Arc<Settings>, state: Option<GroupState>) -> Running {
        let runner = GroupRunner::new(self.ports.clone(), configured, settings, state);
        let of_task = runner.clone();
        let run = self.ports.supervisor.run("rule-group", Need::Optional, move || of_task.clone().run());
        Running { runner, task: Mutex::new(Some(AbortOnDropHandle::new(tokio::spawn(run)))) }
    }

    /// Ends the alerts of a group that is gone at once, and its series when another group has had the time to go on with them.
    fn end(&self, gone: &GroupRunner, now: TimestampMs) {
        let Some(state) = gone.state() else { return };
        let ConfiguredGroup { group, interval_ms, .. } = &*gone.configured;
        let configured =
            ConfiguredGroup { group: Group { rules: Vec::new(), ..group.clone() }, ..(*gone.configured).clone() };
        let state = state.carried_over(&RuleIdentity::of(group), &configured.group, now);
        self.ports.notify(&configured, &state, BatchTime { slot: now, is_newest: false }, &gone.settings);
        let wait = Duration::from_millis((GONE_INTERVALS * interval_ms).unsigned_abs());
        let (ports, stop, running) = (self.ports.clone(), self.stop.clone(), Arc::clone(&self.running));
        tokio::spawn(async move {
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(wait) => {}
            }
            let series: Vec<LabelSet> = state.open_series().into_iter().collect();
            if let Err(error) = ports.store.end(series, configured.group.samples_at(now)).await {
                warn!(group = configured.group.name, err = error, "Series of a former group could not be ended");
            }
            let key = (configured.file_key.clone(), configured.group.name.clone());
            if running.lock().contains_key(&key) {
                // It was added again, and goes on with what the log says.
                return;
            }
            if let (Some(log), Some(record_id)) = (ports.log_of(&configured), state.record_id) {
                // Else it is forgotten when it is old, or another node has it still.
                let _ = log.forget(record_id).await;
            }
        });
    }

    /// The groups that this node evaluates.
    pub fn evaluated_here(&self) -> Vec<EvaluatedGroup> {
        let evaluated_group = |running: &Arc<Running>| running.runner.evaluated_group();
        self.running.lock().values().filter_map(evaluated_group).collect()
    }

    /// All groups, evaluated here or not.
    pub fn configured(&self) -> Vec<Arc<ConfiguredGroup>> {
        self.running.lock().values().map(|running| Arc::clone(&running.runner.configured)).collect()
    }

    /// Ends all evaluations, and waits for those under way. Series do not end by it: another node goes on with them. Groups stay known as they
    /// were: the node still answers, and alerts that are missing would be taken for over.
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
