//! Intake of alerts from the cluster's own rules. They arrive by a function call instead of over the network, and are
//! forwarded to every node.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use pharos_alerting::notifier::{AlertBatch, Notifier};
use pharos_model::TimestampMs;

use super::lock::visiting;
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
    ///
    /// It waits neither for peers nor for the disk, because the fault that the alerts report may have stopped those.
    pub fn raise(&self, batch: &AlertBatch) {
        let alerts = self.0.alert_labels.read().alerts(batch, batch.slot);
        let posted = |alert: &Arc<Alert>| PostedAlert {
            labels: alert.labels.iter().map(|label| (label.name.to_owned(), label.value.to_owned())).collect(),
            annotations: alert.annotations.to_map(),
            ends_at: alert.end.at(),
            generator_url: alert.generator_url.to_string(),
            ..PostedAlert::default()
        };
        let alerts = alerts.iter().map(posted).collect();

        let ctx = self.context();
        let accepted = self.0.dispatcher.lock().raise(alerts, &ctx);
        if accepted.is_empty() {
            return;
        }

        let message = PeerMessage::Posted(accepted);
        for to in ctx.alive_peers.iter() {
            drop(self.0.enqueue(*to, message.clone(), false));
        }
        self.0.start_save_unless_busy();
        self.0.wake.notify_one();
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
        let origins = if self.0.observer.is_some() { Origins::Kept } else { Origins::Dropped };
        let as_of = AsOfEvaluation { record: batch.record, slot: batch.slot };
        let commands = visiting(batch.alerts.len(), || {
            let alerts = self.0.alert_labels.read().convert(&batch, ctx.now.max(batch.slot), origins);
            let apply = if batch.is_newest { Dispatcher::evaluated } else { Dispatcher::repeated };
            apply(&mut self.0.dispatcher.lock(), &batch.group, as_of, alerts, &ctx)
        });
        self.0.carry_out(commands);
        self.0.wake.notify_one();
    }
}
