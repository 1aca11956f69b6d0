//! One group at work: evaluated at each of its slots for as long as this node leads it.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::{LabelSet, TimestampMs};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::super::configured_group::ConfiguredGroup;
use super::super::evaluate::Iteration;
use super::super::group::Rule;
use super::super::metrics::GroupMetrics;
use super::super::notify::BatchTime;
use super::super::order::{Batches, concurrent, sequential};
use super::super::record::ReplicatedGroup;
use super::super::restore::restore;
use super::super::resume::{AHEAD_MAX_MS, resume};
use super::super::slot::{Due, Slots};
use super::super::state::GroupState;
use super::super::state_log::SLOT_WRITTEN_EACH_MS;
use super::super::status::GroupStatus;
use super::{EvaluatedGroup, Ports, Settings};

/// Slots that a new leader evaluates afterwards.
const CATCH_UP_MAX: usize = 10;
/// How soon it is tried again to read what a group was like.
const RESTORE_PAUSE: Duration = Duration::from_secs(1);
/// Longest sleep before the clock is looked at again: it may be set.
const SLEEP_MAX: Duration = Duration::from_secs(10);

/// Clones are the same work: what one does is there for another that is started after its panic.
#[derive(Clone, Debug)]
pub(super) struct GroupRunner {
    pub(super) configured: Arc<ConfiguredGroup>,
    pub(super) settings: Arc<Settings>,
    ports: Ports,
    slots: Slots,
    batches: Arc<Batches>,
    /// `None` while another node evaluates the group.
    known: Arc<Mutex<Option<KnownState>>>,
    stop: CancellationToken,
}

/// What this node knows of the group.
#[derive(Clone, Debug)]
struct KnownState {
    state: GroupState,
    /// It can be evaluated. Before that its alerts are seen and sent, while series and slots may be missing.
    is_complete: bool,
}

/// The state whose alerts notifiers got last.
#[derive(Clone, Debug)]
struct NotifiedState {
    state: GroupState,
    /// The evaluation that says so; `None` while a newer one is under way.
    slot: Option<TimestampMs>,
}

impl NotifiedState {
    fn of(state: &GroupState) -> Self {
        Self { state: state.clone(), slot: state.slot }
    }
}

impl GroupRunner {
    /// `state` is what there is from a configuration before.
    pub(super) fn new(
        ports: Ports,
        configured: ConfiguredGroup,
        settings: Arc<Settings>,
        state: Option<GroupState>,
    ) -> Self {
        let known = state.map(|state| KnownState { state, is_complete: true });
        let store = ports.store.of_group(&configured.file, &configured.group).unwrap_or(ports.store);
        let ports = Ports { store, ..ports };
        let (slots, known) = (configured.slots(), Arc::new(Mutex::new(known)));
        let batches =
            if ports.permits.is_some() { concurrent(&configured.group) } else { sequential(&configured.group) };
        let batches = Arc::new(batches);
        Self {
            configured: Arc::new(configured),
            settings,
            ports,
            slots,
            batches,
            known,
            stop: CancellationToken::new(),
        }
    }

    /// Ends it after the evaluation that is under way.
    pub(super) fn stop(&self) {
        self.stop.cancel();
    }

    /// After the newest evaluation here; `None` while another node evaluates the group.
    pub(super) fn state(&self) -> Option<GroupState> {
        self.known.lock().as_ref().map(|known| known.state.clone())
    }

    /// The same, if the next evaluation can follow.
    pub(super) fn complete_state(&self) -> Option<GroupState> {
        self.known.lock().as_ref().filter(|known| known.is_complete).map(|known| known.state.clone())
    }

    fn remember(&self, state: &GroupState, is_complete: bool) {
        *self.known.lock() = Some(KnownState { state: state.clone(), is_complete });
    }

    pub(super) fn evaluated_group(&self) -> Option<EvaluatedGroup> {
        let status = GroupStatus::new(&self.configured, &self.state()?);
        Some(EvaluatedGroup { file_key: self.configured.file_key.clone(), status })
    }

    pub(super) async fn run(self) {
        let mut changes = self.ports.leadership.changes();
        while !self.stop.is_cancelled() {
            changes.mark_unchanged();
            if self.is_leader() {
                self.run_as_leader(&mut changes).await;
            } else {
                *self.known.lock() = None;
                self.wait(Duration::MAX, &mut changes).await;
            }
        }
    }

    fn is_leader(&self) -> bool {
        self.ports.leadership.is_leader(&self.configured.file_key, &self.configured.group.name)
    }

    /// Evaluates the group until it is another node's.
    async fn run_as_leader(&self, changes: &mut watch::Receiver<u64>) {
        let ConfiguredGroup { group, interval_ms, .. } = &*self.configured;
        let metrics = self.ports.metrics.of(self.configured.shown_key(), *interval_ms, group.rules.len());
        let mut state = match self.complete_state() {
            Some(known) => known,
            None => {
                let begun = self.ports.clock.monotonic();
                let Some(mut state) = self.restored(changes).await else { return };
                metrics.restored(self.ports.clock.monotonic().saturating_sub(begun));
                let before = Mutex::new(NotifiedState::of(&state));
                self.while_notifying(&before, self.catch_up(&mut state)).await;
                self.remember(&state, true);
                state
            }
        };
        // Without an evaluation before, the first one is at the next slot.
        let mut last = state.slot.unwrap_or_else(|| self.slots.newest(self.now()));
        let mut warned_of_clock = false;
        let ahead_max = AHEAD_MAX_MS.max(*interval_ms);
        while !self.stop.is_cancelled() {
            if !self.is_leader() {
                info!(file = self.configured.file, group = group.name, "another node evaluates the group from now on");
                return;
            }
            let now = self.now();
            if let Some(Due { slot, missed }) = self.slots.due(last, now) {
                metrics.missed(missed);
                if !self.evaluate(&mut state, slot, &metrics).await {
                    info!(
                        file = self.configured.file,
                        group = group.name,
                        "the group was evaluated elsewhere meanwhile"
                    );
                    *self.known.lock() = None;
                    return self.wait(RESTORE_PAUSE, changes).await;
                }
                last = slot;
                self.remember(&state, true);
                warned_of_clock = false;
            } else if last - now > ahead_max {
                warn!(group = group.name, "the clock was set back: the group goes on with what it was like");
                *self.known.lock() = None;
                return;
            } else {
                if now < last && !std::mem::replace(&mut warned_of_clock, true) {
                    let seconds = (last - now) / 1000;
                    warn!(
                        group = group.name,
                        seconds, "the clock was set back: the group waits until it has reached the last evaluation"
                    );
                }
                self.wait(until(self.slots.next(now), now), changes).await;
            }
        }
    }

    /// What the group was like when another node evaluated it, or this one before it ended. `None` if the group is no longer this node's.
    async fn restored(&self, changes: &mut watch::Receiver<u64>) -> Option<GroupState> {
        let replicated = loop {
            let Some(log) = self.ports.log_of(&self.configured) else { break None };
            match log.read().await {
                Ok(replicated) => break replicated,
                Err(error) => self.pause(&error, changes).await?,
            }
        };
        let Some(replicated) = replicated else { return self.series(changes).await };
        let Some((mut state, needs_series)) = self.resumed(&replicated).await else {
            let state = self.series(changes).await?;
            return Some(GroupState { record_id: Some(replicated.record_id), ..state });
        };
        // Who was notified by the node before is sent the same by this one, whenever the next evaluation is.
        self.remember(&state, false);
        let before = NotifiedState::of(&state);
        self.notify(&before, true);
        if needs_series {
            state.add_series(self.while_notifying(&Mutex::new(before), self.series(changes)).await?);
        }
        Some(state)
    }

    /// What the group's own series say.
    async fn series(&self, changes: &mut watch::Receiver<u64>) -> Option<GroupState> {
        loop {
            match restore(&self.configured, &*self.ports.store, self.now(), self.settings.outage).await {
                Ok(state) => return Some(state),
                Err(error) => self.pause(&error, changes).await?,
            }
        }
    }

    /// Waits before something is read again; `None` if the group is no longer this node's.
    async fn pause(&self, error: &str, changes: &mut watch::Receiver<u64>) -> Option<()> {
        warn!(group = self.configured.group.name, err = error, "What the group was like cannot be read yet");
        self.wait(RESTORE_PAUSE, changes).await;
        (self.is_leader() && !self.stop.is_cancelled()).then_some(())
    }

    /// The group as the log has it, and whether series say more: which of them there are, or up to which slot. `None` if its first evaluation
    /// did not get there as a whole.
    async fn resumed(&self, replicated: &ReplicatedGroup) -> Option<(GroupState, bool)> {
        let mut state = resume(replicated, &self.configured, self.now(), self.settings.outage)?;
        let ConfiguredGroup { group, interval_ms, .. } = &*self.configured;
        // The last evaluation may have come no further than to the log. Where these ended then, nothing happens.
        let ended: Vec<LabelSet> = replicated.rules.iter().flat_map(|rule| rule.ended.iter().cloned()).collect();
        let unfinished = match self.ports.store.end(ended.clone(), group.samples_at(replicated.slot?)).await {
            Ok(()) => Vec::new(),
            // The next evaluation does it.
            Err(_) => ended,
        };
        let has_recording_rules = group.rules.iter().any(|rule| matches!(rule, Rule::Recording(_)));
        let needs_series = has_recording_rules && *interval_ms < SLOT_WRITTEN_EACH_MS;
        let is_unlisted = replicated.rules.iter().any(|rule| rule.is_unlisted);
        state.stale_series.extend(unfinished);
        Some((state, needs_series || is_unlisted))
    }

    /// Evaluates the recording rules at the slots that nobody has evaluated, so that their series have no hole, and again at the last one,
    /// which may not have been finished.
    async fn catch_up(&self, state: &mut GroupState) {
        let Some(last) = state.slot else { return };
        let newest = self.slots.newest(self.now());
        // A newer slot than the last one is evaluated as a whole.
        let end = if newest == last { newest + self.configured.interval_ms } else { newest };
        for slot in self.slots.between(last - 1, end, CATCH_UP_MAX) {
            let before = state.rules.clone();
            self.ports
                .context(&self.settings, &self.configured, &self.batches)
                .record(&self.configured.group, state, slot)
                .await;
            if slot == last {
                // Samples that are there stay as they are. Where others would be written now, these are refused, and nothing is wrong.
                for (rule, before) in state.rules.iter_mut().zip(before) {
                    Arc::make_mut(&mut rule.written).extend(before.written.iter().cloned());
                    rule.error = before.error;
                }
            }
            state.slot = Some(slot);
        }
    }

    /// Evaluates a slot, and notifies of the alerts once it is certain what they are. False if another node has evaluated the group since.
    async fn evaluate(&self, state: &mut GroupState, slot: TimestampMs, metrics: &GroupMetrics) -> bool {
        let newest = Mutex::new(NotifiedState { slot: None, ..NotifiedState::of(state) });
        let notify = |state: &GroupState, is_newest| {
            let notified = NotifiedState { state: state.clone(), slot: Some(slot) };
            self.notify(&notified, is_newest);
            *newest.lock() = notified;
        };
        let context = self.ports.context(&self.settings, &self.configured, &self.batches);
        let evaluation = context.evaluate(&self.configured.group, state, slot, &notify);
        let iteration: Option<Iteration> = self.while_notifying(&newest, evaluation).await;
        if let Some(iteration) = iteration {
            metrics.evaluated(state, iteration);
        }
        iteration.is_some()
    }

    /// Does something, and notifies of the alerts again at each slot that goes by meanwhile: who is sent none takes them for over.
    async fn while_notifying<T>(&self, newest: &Mutex<NotifiedState>, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            let now = self.now();
            tokio::select! {
                result = &mut work => return result,
                () = tokio::time::sleep(until(self.slots.next(now), now)) => {
                    let newest = newest.lock().clone();
                    self.notify(&newest, false);
                }
            }
        }
    }

    /// Notifies of alerts, unless some are missing. If the group is another node's since, that one knows better.
    fn notify(&self, notified: &NotifiedState, is_newest: bool) {
        let is_evaluated = notified.slot.is_some();
        if (is_evaluated || !notified.state.lacks_alerts) && self.is_leader() {
            let at = BatchTime { slot: self.slots.notified(notified.slot, self.now()), is_newest };
            self.ports.notify(&self.configured, &notified.state, at, &self.settings);
        }
    }

    fn now(&self) -> TimestampMs {
        self.ports.clock.now_ms()
    }

    /// Waits so long, or until something changes.
    async fn wait(&self, time: Duration, changes: &mut watch::Receiver<u64>) {
        let changed = async {
            // Nobody changes anything any more when the node ends.
            if changes.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            () = self.stop.cancelled() => {}
            () = changed => {}
            () = tokio::time::sleep(time.min(SLEEP_MAX)) => {}
        }
    }
}

fn until(at: TimestampMs, now: TimestampMs) -> Duration {
    Duration::from_millis(u64::try_from(at - now).unwrap_or(0))
}
