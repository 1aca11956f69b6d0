//! Intake of alerts from the cluster's own rules. They arrive by a function call instead of over the network, and are
//! forwarded to every node.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use pharos_alerting::notifier::{AlertBatch, Notifier};
use pharos_alerting::remote_alertmanagers::labelled;
use pharos_config::relabel::{self, RelabelConfig};
use pharos_config::{self as prometheus, NameValidation};
use pharos_model::{LabelSet, TimestampMs};

use super::{Alertmanager, Peers};
use crate::alerts::merge::PostedAlert;
use crate::alerts::store::AsOfEvaluation;
use crate::alerts::{Alert, End, digest};
use crate::dispatch::{Dispatcher, PeerMessage, StaleRules};

/// The settings of `prometheus.yml` that change the labels of alerts: external labels and relabeling.
#[derive(Clone, Debug)]
pub struct AlertLabels {
    external_labels: LabelSet,
    relabel: Vec<RelabelConfig>,
    validation: NameValidation,
}

impl Default for AlertLabels {
    fn default() -> Self {
        Self { external_labels: LabelSet::empty(), relabel: Vec::new(), validation: NameValidation::Utf8 }
    }
}

impl AlertLabels {
    pub fn new(config: &prometheus::Config) -> Self {
        Self {
            external_labels: LabelSet::from_pairs(config.global.external_labels.iter()),
            relabel: config.alerting.alert_relabel_configs.clone(),
            validation: config.global.metric_name_validation_scheme.unwrap_or(NameValidation::Utf8),
        }
    }

    pub(super) fn alerts(&self, batch: &AlertBatch, now: TimestampMs) -> Arc<[Arc<Alert>]> {
        let relabel = |labels: &mut _| relabel::process(labels, &self.relabel, self.validation);
        let labelled = labelled::for_all(batch, &self.external_labels, relabel);
        let alert = |(labels, alert): (LabelSet, &pharos_alerting::notifier::Alert)| {
            Arc::new(Alert {
                labels,
                annotations: alert.annotations.clone(),
                starts_at: alert.starts_at,
                // An alert without an end never expires. Only its rule can resolve it.
                end: alert
                    .ends_at
                    .map_or(End::Open, |at| if at > now { End::ExpiresAt(at) } else { End::Resolved(at) }),
                generator_url: alert.generator_url.clone(),
                updated_at: batch.slot,
                offsets: Default::default(),
            })
        };
        labelled.into_iter().map(alert).collect()
    }
}

impl Alertmanager {
    pub fn set_alert_labels(&self, alert_labels: AlertLabels) {
        *self.0.alert_labels.write() = alert_labels;
    }

    pub fn set_stale_rules(&self, stale_rules: StaleRules) {
        self.0.dispatcher.lock().set_stale_rules(stale_rules);
    }

    /// Raises alerts that this node has detected without a rule. They are posted, so each fires until its `ends_at`
    /// unless some node raises it again, and nodes that disagree do not resolve each other's alerts.
    pub async fn raise(&self, batch: &AlertBatch) {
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
        let alerts = self.0.alert_labels.read().alerts(&batch, ctx.now.max(batch.slot));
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
