//! Runs a dispatcher on simulated time, as a single node whose receivers accept every notification at once. It has no
//! senders, so it cannot call a receiver.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use pharos_alerting::notifier::AlertBatch;
use pharos_model::TimestampMs;

use super::{AlertLabels, Alertmanager};
use crate::alerts::store::AsOfEvaluation;
use crate::dispatch::{Attempt, Command, Context, Dispatcher};
use crate::send::SendResult;

/// The simulated time between removals of outdated alerts and log entries.
const GC_INTERVAL_MS: i64 = 3_600_000;

#[derive(Debug)]
pub struct DryRun {
    dispatcher: Dispatcher,
    alert_labels: AlertLabels,
    ctx: Context,
    collected_at: TimestampMs,
}

impl Alertmanager {
    /// Starts a dry run with the configuration and the silences in effect, and without alerts.
    pub fn dry_run(&self, start_ms: TimestampMs) -> DryRun {
        let ctx = Context {
            now: start_ms,
            monotonic: Duration::ZERO,
            alive_peers: Arc::default(),
            members: 1,
            acquires_no_leases: false,
        };
        let dispatcher = self.0.dispatcher.work(|dispatcher| dispatcher.without_alerts(&ctx));
        DryRun { dispatcher, alert_labels: self.0.alert_labels.read().clone(), ctx, collected_at: start_ms }
    }
}

impl DryRun {
    /// Applies a batch at the time of its slot. The flushes before that time must have been run.
    pub fn notify(&mut self, batch: &AlertBatch) {
        self.advance(batch.slot);
        let as_of = AsOfEvaluation { record: batch.record, slot: batch.slot };
        // The commands are messages to peers, of which there are none.
        self.dispatcher.evaluated(&batch.group, as_of, self.alert_labels.alerts(batch, batch.slot), &self.ctx);
    }

    /// Runs the next flush and returns its notifications, or `None` if no flush is due up to `until_ms`.
    pub fn flush(&mut self, until_ms: TimestampMs) -> Option<Vec<Attempt>> {
        let due_at = self.dispatcher.next_due_at(&self.ctx).filter(|at| *at <= until_ms)?;
        self.advance(due_at);

        let Self { dispatcher, ctx, .. } = self;
        let mut commands = VecDeque::from(dispatcher.tick(ctx));
        let mut attempts = Vec::new();
        while let Some(command) = commands.pop_front() {
            match command {
                Command::Send { .. } => {}
                Command::Save(key) => commands.extend(dispatcher.saved(&key, ctx)),
                Command::Attempt(key) => {
                    let (more, attempt) = dispatcher.begin(&key, ctx);
                    commands.extend(more);
                    if let Some(attempt) = attempt {
                        let accepted = SendResult::Accepted { receiver_data: BTreeMap::new() };
                        commands.extend(dispatcher.attempted(&key, accepted, 0.0, ctx));
                        attempts.push(attempt);
                    }
                }
            }
        }

        Some(attempts)
    }

    /// Returns the number of aggregation groups and log entries, which determines the memory in use.
    pub fn entries(&self) -> usize {
        self.dispatcher.groups() + self.dispatcher.log().entries()
    }

    fn advance(&mut self, to_ms: TimestampMs) {
        let elapsed_ms = (to_ms - self.ctx.now).max(0);
        self.ctx.now += elapsed_ms;
        self.ctx.monotonic += Duration::from_millis(elapsed_ms as u64);
        if self.ctx.now - self.collected_at >= GC_INTERVAL_MS {
            self.collected_at = self.ctx.now;
            self.dispatcher.forget_outdated(&self.ctx);
            drop(self.dispatcher.unsaved());
        }
    }
}
