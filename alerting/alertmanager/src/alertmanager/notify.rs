//! Intake of alerts from the cluster's own rules. They arrive by a function call instead of over the network, and are
//! forwarded to every node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use pharos_alerting::notifier::{self, AlertBatch, Notifier};
use pharos_alerting::remote_alertmanagers::labelled;
use pharos_config::relabel::{self, RelabelConfig};
use pharos_config::{self as prometheus, NameValidation};
use pharos_model::{LabelSet, TimestampMs};

use super::{Alertmanager, Peers};
use crate::alerts::merge::PostedAlert;
use crate::alerts::store::AsOfEvaluation;
use crate::alerts::{Alert, End, RuleLabels, digest};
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
        self.convert(batch, now, Origins::Dropped)
    }

    fn convert(&self, batch: &AlertBatch, now: TimestampMs, origins: Origins) -> Arc<[Arc<Alert>]> {
        let relabel = |labels: &mut _| relabel::process(labels, &self.relabel, self.validation);
        let mut of_rules: BTreeMap<LabelSet, Vec<&notifier::Alert>> = BTreeMap::new();
        let each = labelled::each(batch, &self.external_labels, relabel).inspect(|(labels, alert)| {
            if origins == Origins::Kept {
                of_rules.entry(labels.clone()).or_default().push(*alert);
            }
        });
        let labelled = labelled::merged(each);
        let alert = |(labels, alert): (LabelSet, &notifier::Alert)| {
            let rule_labels = of_rules.get(&labels).and_then(|all| rule_labels(&labels, alert, all));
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
                rule_labels,
            })
        };
        labelled.into_iter().map(alert).collect()
    }
}

/// Whether alerts keep the labels that they have in their rules.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origins {
    Kept,
    Dropped,
}

/// Returns the labels of those of the `merged` alerts that a notification of `sent` is about, or `None` if that is one
/// alert which is sent with its own labels.
fn rule_labels(labels: &LabelSet, sent: &notifier::Alert, merged: &[&notifier::Alert]) -> Option<Arc<[RuleLabels]>> {
    // The merged alert is resolved with the last of them.
    let end = sent.ends_at.and_then(|_| merged.iter().filter_map(|alert| alert.ends_at).max());
    let own: BTreeSet<_> = merged.iter().filter(|alert| alert.ends_at == end).map(|alert| &alert.labels).collect();
    own.iter().any(|own| *own != labels).then(|| own.into_iter().cloned().map(RuleLabels).collect())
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
