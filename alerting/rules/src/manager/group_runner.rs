//! The task of one rule group, which evaluates it at each slot while this node is its leader.

mod notifying;
mod restoring;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::TimestampMs;
use pharos_overload::UrgentWork;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use self::notifying::NotifiedState;
use super::{EvaluatedGroup, Ports, Settings, extra};
use crate::configured_group::ConfiguredGroup;
use crate::evaluate::{EvaluationContext, Iteration};
use crate::group::Rule;
use crate::metrics::GroupMetrics;
use crate::moved::AlertingRules;
use crate::order::{Batches, concurrent, only_alerting, sequential};
use crate::recordings::Recordings;
use crate::resume::AHEAD_MAX_MS;
use crate::slot::{Due, Slots};
use crate::state::GroupState;
use crate::status::{GroupStatus, Selection};

/// The delay before retrying to restore a group's state.
const RESTORE_PAUSE: Duration = Duration::from_secs(1);
/// Maximum sleep before the clock is read again, because the clock may be adjusted.
const SLEEP_MAX: Duration = Duration::from_secs(10);

/// A rule is stale if it has not been evaluated successfully for two intervals plus this time.
const STALE_GRACE_MS: i64 = 60_000;

/// Runs one group. Clones share their state, so a task that is restarted after a panic continues where the previous one
/// stopped.
#[derive(Clone, Debug)]
pub(super) struct GroupRunner {
    pub(super) configured: Arc<ConfiguredGroup>,
    pub(super) settings: Arc<Settings>,
    ports: Ports,
    all_rules: AlertingRules,
    recordings: Recordings,
    slots: Slots,
    batches: Arc<Batches>,
    /// When this node began to run rules, by the monotonic clock.
    started: Duration,
    /// The group's state, or `None` while another node evaluates the group.
    known: Arc<Mutex<Option<KnownState>>>,
    stop: CancellationToken,
}

/// This node's state of the group.
#[derive(Clone, Debug)]
struct KnownState {
    state: GroupState,
    /// Whether the state is complete enough to evaluate the group. Before that, its alerts are already shown and sent,
    /// but series and slots may be missing.
    is_complete: bool,
    /// When the state was restored or last evaluated.
    at: TimestampMs,
}

impl GroupRunner {
    /// Creates a runner. `state` is the state carried over from the previous configuration, if any.
    pub(super) fn new(
        ports: Ports,
        configured: ConfiguredGroup,
        settings: Arc<Settings>,
        all_rules: AlertingRules,
        recordings: Recordings,
        started: Duration,
        state: Option<GroupState>,
    ) -> Self {
        let known = state.map(|state| KnownState { state, is_complete: true, at: ports.clock.now_ms() });
        let store = ports.store.of_group(&configured).unwrap_or(ports.store);
        let ports = Ports { store, ..ports };
        let slots = configured.slots();
        let batches =
            if ports.permits.is_some() { concurrent(&configured.group) } else { sequential(&configured.group) };
        let batches = Arc::new(batches);

        let runner = Self {
            configured: Arc::new(configured),
            settings,
            ports,
            all_rules,
            recordings,
            slots,
            batches,
            started,
            known: Arc::default(),
            stop: CancellationToken::new(),
        };
        runner.set_known(known);
        runner
    }

    /// Stops the runner after the evaluation in progress.
    pub(super) fn stop(&self) {
        self.stop.cancel();
    }

    /// Returns the state after this node's newest evaluation, or `None` while another node evaluates the group.
    pub(super) fn state(&self) -> Option<GroupState> {
        self.known.lock().as_ref().map(|known| known.state.clone())
    }

    /// Like `state`, but only if the state is complete enough for the next evaluation.
    pub(super) fn complete_state(&self) -> Option<GroupState> {
        self.known.lock().as_ref().filter(|known| known.is_complete).map(|known| known.state.clone())
    }

    fn remember(&self, state: &GroupState, is_complete: bool) {
        self.set_known(Some(KnownState { state: state.clone(), is_complete, at: self.now() }));
    }

    /// Replaces this node's state of the group, and settles what its alerts are charged.
    fn set_known(&self, known: Option<KnownState>) {
        if let Some(account) = self.ports.store.alert_account() {
            account.set(known.as_ref().map_or(0, |known| known.state.charged_bytes(&self.configured.group)));
        }
        *self.known.lock() = known;
    }

    pub(super) fn evaluated_group(&self, selection: &Selection) -> Option<EvaluatedGroup> {
        let status = GroupStatus::new(&self.configured, &self.state()?, selection);
        Some(EvaluatedGroup { file_key: self.configured.file_key.clone(), status })
    }

    /// Returns the names of the alerting rules that keep failing, or all of them if the evaluation is stuck.
    pub(super) fn stale_rules(&self) -> BTreeSet<String> {
        let known = self.known.lock();
        let Some(KnownState { state, at, .. }) = &*known else { return BTreeSet::new() };
        let stale_before = self.now() - 2 * self.configured.interval_ms - STALE_GRACE_MS;
        let rules = self.configured.group.rules.iter().zip(&state.rules);
        rules
            .filter(|(rule, state)| {
                matches!(rule, Rule::Alerting(_)) && state.failing_since.unwrap_or(*at) < stale_before
            })
            .map(|(rule, _)| rule.name().to_owned())
            .collect()
    }

    pub(super) async fn run(self) {
        let _counters = self.ports.metrics.counters_of(self.configured.shown_key());
        let mut changes = self.ports.leadership.changes();
        while !self.stop.is_cancelled() {
            changes.mark_unchanged();
            if self.is_leader() {
                self.run_as_leader(&mut changes).await;
            } else {
                self.set_known(None);
                self.wait(Duration::MAX, &mut changes).await;
            }
        }
    }

    fn is_leader(&self) -> bool {
        self.ports.leadership.is_leader(&self.configured.file_key, &self.configured.group.name)
    }

    /// Evaluates the group until this node loses its leadership or the state becomes stale.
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
                let evaluated_until = state.maybe_evaluated_until.take().or(state.slot);
                let filled = self.while_notifying(&before, self.catch_up(&mut state)).await;
                if let Some(until) = evaluated_until {
                    let filled = filled.iter().filter(|slot| **slot > until).count() as u64;
                    metrics.missed(self.slots.count(until, self.last_slot(&state)).saturating_sub(filled));
                }
                self.remember(&state, true);
                state
            }
        };

        self.take_over_moved_rules(&mut state).await;
        let mut last = self.last_slot(&state);
        let leads_since = self.now();
        let mut evaluated_at = leads_since;
        let mut warned_of_clock = false;
        let ahead_max = AHEAD_MAX_MS.max(*interval_ms);

        while !self.stop.is_cancelled() {
            if !self.is_leader() {
                info!(file = self.configured.file, group = group.name, "another node evaluates the group from now on");
                return;
            }

            let now = self.now();
            let catches_up_until = self.ports.store.catches_up_until();
            let extra_at = catches_up_until.and_then(|until| extra::next(group, &state, evaluated_at, until));
            let extra = extra_at.filter(|at| *at <= now).map(|_| Due { slot: now, missed: 0 });
            if let Some(Due { slot, missed }) = self.slots.due(last, now).or(extra) {
                metrics.missed(missed);
                let _urgent = self.begin_urgent_work(slot.max(leads_since));
                if !self.evaluate(&mut state, slot, &metrics).await {
                    info!(
                        file = self.configured.file,
                        group = group.name,
                        "the group was evaluated elsewhere meanwhile"
                    );
                    self.set_known(None);
                    return self.wait(RESTORE_PAUSE, changes).await;
                }

                last = self.slots.newest(slot);
                evaluated_at = slot;
                self.remember(&state, true);
                warned_of_clock = false;
            } else if last - now > ahead_max {
                warn!(
                    group = group.name,
                    "the clock was set back: restoring the group's state and continuing from the current time"
                );
                self.set_known(None);
                return;
            } else {
                if now < last && !std::mem::replace(&mut warned_of_clock, true) {
                    let seconds = (last - now) / 1000;
                    warn!(
                        group = group.name,
                        seconds,
                        "the clock was set back: the group waits until the clock reaches its last evaluation time"
                    );
                }
                let next = self.slots.next(now).min(extra_at.unwrap_or(TimestampMs::MAX));
                self.wait(until(next, now), changes).await;
            }
        }
    }

    /// Returns the slot after which the regular evaluations continue. A group that has never been evaluated starts at
    /// the next slot.
    fn last_slot(&self, state: &GroupState) -> TimestampMs {
        state.slot.unwrap_or_else(|| self.slots.newest(self.now())).max(self.last_slot_before_recovery())
    }

    /// An evaluation that begins late, for example after a long one, has that much less time.
    fn begin_urgent_work(&self, due_at: TimestampMs) -> Option<UrgentWork> {
        let interval = Duration::from_millis(self.configured.interval_ms.unsigned_abs());
        let delay = until(self.now(), due_at).min(interval);
        self.ports.store.deadlines().map(|deadlines| deadlines.begin_late(delay, interval))
    }

    /// Evaluates a slot, and sends the alerts once they are committed. Returns false if another node has evaluated the
    /// group in the meantime.
    async fn evaluate(&self, state: &mut GroupState, slot: TimestampMs, metrics: &GroupMetrics) -> bool {
        self.adopt_emergency_alerts(state).await;

        let newest = Mutex::new(NotifiedState { slot: None, ..NotifiedState::of(state) });
        let notify = |state: &GroupState, is_newest| {
            let notified = NotifiedState { state: state.clone(), slot: Some(slot) };
            self.notify(&notified, is_newest);
            *newest.lock() = notified;
        };

        // Alerting rules go on, because a long offset must not silence them.
        let skips_recording = self.may_read_lost_samples(slot) || self.is_only_for_timers(slot);
        let alerting = skips_recording.then(|| only_alerting(&self.configured.group, &self.batches));
        let context = self.ports.context(&self.settings, &self.configured, alerting.as_ref().unwrap_or(&self.batches));
        let context = EvaluationContext { recordings: Some(&self.recordings), ..context };

        let evaluation = context.evaluate(&self.configured.group, state, slot, &notify);
        let iteration: Option<Iteration> = self.while_notifying(&newest, evaluation).await;
        if let Some(iteration) = iteration {
            metrics.evaluated(state, iteration);
        }
        iteration.is_some()
    }

    /// Returns whether this is an extra evaluation after the catch-up, which must not add samples to recorded series.
    fn is_only_for_timers(&self, at: TimestampMs) -> bool {
        self.slots.newest(at) != at && self.ports.store.catches_up_until().is_some_and(|until| at > until)
    }

    fn now(&self) -> TimestampMs {
        self.ports.clock.now_ms()
    }

    /// Returns the newest slot from before this node started or a lost partition was restarted. No slot up to it is
    /// evaluated, because its input may be lost or may not have arrived, and a wrong result would be stored for good.
    fn last_slot_before_recovery(&self) -> TimestampMs {
        let since = self.started.max(self.ports.leadership.recovered_at().unwrap_or_default());
        self.slots.newest(self.time_of(since))
    }

    /// Returns whether the group's `query_offset` takes `slot` back to before a restore or a recovery. An ordinary
    /// restart does not count, because it loses no samples.
    fn may_read_lost_samples(&self, slot: TimestampMs) -> bool {
        let reads_at = self.configured.group.samples_at(slot);
        reads_at < slot && self.ports.leadership.recovered_at().is_some_and(|at| reads_at < self.time_of(at))
    }

    /// Converts a past monotonic time to the time of the clock.
    fn time_of(&self, monotonic: Duration) -> TimestampMs {
        self.now() - self.ports.clock.monotonic().saturating_sub(monotonic).as_millis() as i64
    }

    /// Waits for `time`, or until leadership may have changed or the runner is stopped.
    async fn wait(&self, time: Duration, changes: &mut watch::Receiver<u64>) {
        let changed = async {
            // The sender is dropped at shutdown, after which there are no more changes.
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
