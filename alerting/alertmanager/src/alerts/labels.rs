//! Gives the alerts of rules, and the built-in ones, the labels with which they are routed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_alerting::notifier::{self, AlertBatch};
use pharos_alerting::remote_alertmanagers::labelled;
use pharos_config::relabel::{self, RelabelConfig};
use pharos_config::{self as prometheus, NameValidation};
use pharos_model::{LabelSet, TimestampMs};

use super::{Alert, End, RuleLabels};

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

    /// Returns the labels with which an alert is routed, or `None` if relabeling drops it.
    pub(crate) fn apply(&self, own: &LabelSet) -> Option<LabelSet> {
        let mut labels = own.to_builder();
        for label in self.external_labels.iter().filter(|label| own.get(label.name).is_none()) {
            labels.set(label.name, label.value);
        }
        (relabel::process(&mut labels, &self.relabel, self.validation) && !labels.is_empty()).then(|| labels.build())
    }

    pub(crate) fn alerts(&self, batch: &AlertBatch, now: TimestampMs) -> Arc<[Arc<Alert>]> {
        self.convert(batch, now, Origins::Dropped)
    }

    pub(crate) fn convert(&self, batch: &AlertBatch, now: TimestampMs, origins: Origins) -> Arc<[Arc<Alert>]> {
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
pub(crate) enum Origins {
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
