//! Feeds the alerts of a replay to a dry run of the Alertmanager. Alerts of rules do not expire there, so a rule sends a
//! batch only when its alerts change.

use std::sync::Arc;

use pharos_alerting::notifier::{self, AlertBatch};
use pharos_alertmanager::alertmanager::DryRun;
use pharos_memory::Account;
use pharos_model::{LabelSet, TimestampMs};
use pharos_rules::alert::{Alert, Alerts};
use pharos_rules::replay::{AlertChange, ReplayError, Slice};
use tokio::task::coop::consume_budget;

use super::report::{Report, charge};

/// What an aggregation group or log entry of the dry run is charged, in addition to its labels.
const ENTRY_BYTES: usize = 1 << 10;

pub(super) struct Notifications {
    dry_run: DryRun,
    /// The firing and recently resolved alerts of each rule.
    alerts: Vec<Alerts>,
    /// The size of the largest label set so far.
    label_bytes: usize,
    charged_bytes: usize,
}

impl Notifications {
    pub(super) fn new(dry_run: DryRun, rules: usize) -> Self {
        Self { dry_run, alerts: vec![Alerts::new(); rules], label_bytes: 0, charged_bytes: 0 }
    }

    pub(super) async fn run(
        &mut self,
        slice: &Slice,
        report: &mut Report,
        memory: &Account,
    ) -> Result<(), ReplayError> {
        for at_slot in slice.changes.chunk_by(|one, next| one.slot == next.slot) {
            // A flush at the very time of a slot comes first, because a live evaluation takes a moment.
            self.flush(at_slot[0].slot, report, memory).await?;
            for of_rule in at_slot.chunk_by(|one, next| one.rule == next.rule) {
                self.notify(of_rule);
                let bytes = (self.dry_run.entries() * (ENTRY_BYTES + self.label_bytes)).max(self.charged_bytes);
                charge(memory, bytes - std::mem::replace(&mut self.charged_bytes, bytes))?;
                consume_budget().await;
            }
        }
        self.flush(slice.end_ms, report, memory).await
    }

    async fn flush(&mut self, until_ms: TimestampMs, report: &mut Report, memory: &Account) -> Result<(), ReplayError> {
        while let Some(attempts) = self.dry_run.flush(until_ms) {
            attempts.iter().try_for_each(|attempt| report.add_notification(attempt, memory))?;
            consume_budget().await;
        }
        Ok(())
    }

    /// Applies the changes of one rule at one slot.
    fn notify(&mut self, changes: &[AlertChange]) {
        let AlertChange { slot, rule, .. } = changes[0];
        let alerts = &mut self.alerts[rule];
        alerts.retain(|_, alert| !alert.is_forgotten(slot));
        for AlertChange { labels, alert, .. } in changes {
            self.label_bytes = self.label_bytes.max(labels.as_bytes().len());
            // No decision of the dispatcher depends on annotations.
            alerts.insert(labels.clone(), Alert { annotations: Default::default(), ..*alert });
        }
        let sent = |(labels, alert): (&LabelSet, &Alert)| notifier::Alert {
            labels: labels.clone(),
            annotations: Default::default(),
            starts_at: alert.fired_at.unwrap_or(alert.active_at),
            ends_at: alert.resolved_at,
            generator_url: Arc::default(),
        };
        let group = rule.to_string().into();
        let alerts = alerts.iter().map(sent).collect();
        self.dry_run.notify(&AlertBatch { group, record: 0, slot, interval_ms: 0, is_newest: true, alerts });
    }
}
