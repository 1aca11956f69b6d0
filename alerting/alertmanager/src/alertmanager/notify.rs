//! Intake of alerts from the cluster's own rules. They arrive by a function call instead of over the network, and are
//! forwarded to every node.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use pharos_alerting::notifier::{AlertBatch, Notifier};
use pharos_model::TimestampMs;

use super::{Alertmanager, Peers};
use crate::alerts::labels::{AlertLabels, Origins};
use crate::alerts::merge::PostedAlert;
use crate::alerts::store::AsOfEvaluation;
use crate::alerts::{Alert, digest};
use crate::dispatch::{Dispatcher, PeerMessage, StaleRules};

impl Alertmanager {
    pub fn set_alert_labels(&self, alert_labels: AlertLabels) {
        self.0.dispatcher.lock().set_alert_labels(alert_labels.clone());
        *self.0.alert_labels.write() = alert_labels;
    }

    pub fn set_stale_rules(&self, stale_rules: StaleRules) {
        self.0.dispatcher.lock().set_stale_rules(stale_rules);
    }

    /// Raises alerts that this node has detected without a rule. They are posted, so each fires until its `ends_at`
    /// unless some node raises it again, and nodes that disagree do not resolve each other's alerts.
    pub fn raise<'a>(&'a self, batch: &'a AlertBatch) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            // The caller repeats the alerts. Ones that waited here would be about to expire, and could be sent as resolved.
            if !self.inspect(|view| view.dispatcher.accepts_alerts(view.ctx)) {
                return;
            }
            let alerts = self.0.alert_labels.read().alerts(batch, batch.slot);
            let posted = |alert: &Arc<Alert>| PostedAlert {
                labels: alert.labels.iter().map(|label| (label.name.to_owned(), label.value.to_owned())).collect(),
                annotations: alert.annotations.to_map(),
                ends_at: alert.end.at(),
                generator_url: alert.generator_url.to_string(),
                ..PostedAlert::default()
            };
            let alerts = alerts.iter().map(posted).collect();
            // Alerts that no disk has taken are notified all the same, and are raised again after a restart.
            self.post(alerts, false).await;
        })
    }
}

/// Sends a rule group's alerts to the peers of a node on which the Alertmanager does not run. A lost message is
/// replaced by that of the next evaluation.
pub async fn forward(batch: &AlertBatch, peers: &dyn Peers, now: TimestampMs) {
    let alerts = AlertLabels::default().alerts(batch, now.max(batch.slot));
    let as_of = AsOfEvaluation { record: batch.record, slot: batch.slot };
    let message = PeerMessage::Rules { group: batch.group.clone(), as_of, digest: Some(digest(&alerts)), alerts };
    let messages = Bytes::from(serde_json::to_vec(&[message]).expect("messages consist of strings and numbers"));
    join_all(peers.alive_peers().into_iter().map(|to| peers.send(to, messages.clone()))).await;
}

impl Notifier for Alertmanager {
    fn notify(&self, batch: Arc<AlertBatch>) {
        let ctx = self.0.context();
        let is_recorded = self.0.observer.as_ref().is_some_and(|observer| observer.needs_rule_labels());
        let origins = if is_recorded { Origins::Kept } else { Origins::Dropped };
        let alerts = self.0.alert_labels.read().convert(&batch, ctx.now.max(batch.slot), origins);
        let as_of = AsOfEvaluation { record: batch.record, slot: batch.slot };
        let commands = {
            let mut dispatcher = self.0.dispatcher.lock();
            let apply = if batch.is_newest { Dispatcher::evaluated } else { Dispatcher::repeated };
            apply(&mut dispatcher, &batch.group, as_of, alerts, &ctx)
        };
        self.0.carry_out(commands);
        self.0.wake.notify_one();
    }
}
