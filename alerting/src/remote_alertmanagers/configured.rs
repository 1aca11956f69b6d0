//! The `alerting` section of the configuration: alert relabeling, discovery of Alertmanagers, and their HTTP clients.

use std::sync::Arc;

use pharos_config::alerting::AlertmanagerConfig;
use pharos_config::relabel::{self, RelabelConfig};
use pharos_config::{Config, DiscoveryConfigs, NameValidation};
use pharos_discovery::TargetSets;
use pharos_http_client::{ClientContext, ClientError, HttpClient};
use pharos_model::LabelSet;
use tracing::error;

use super::address::{TargetUrl, find};
use super::http::HttpPost;
use super::send_loop::Post;
use super::{RecipientSet, Recipients, Relabel};

#[derive(Debug)]
pub(super) struct AlertingSection {
    external_labels: LabelSet,
    relabel: Relabel,
    entries: Vec<Entry>,
}

/// One entry of `alertmanagers`.
#[derive(Debug)]
struct Entry {
    config: AlertmanagerConfig,
    /// The relabeling of the entry's targets.
    relabel_targets: Relabel,
    /// The entry's own alert relabeling, if any.
    relabel_alerts: Option<Relabel>,
    post: Arc<dyn Post>,
}

impl AlertingSection {
    /// Builds the section. Fails if a certificate cannot be read or a proxy is unusable.
    pub(super) fn new(config: &Config, context: &ClientContext) -> Result<Self, ClientError> {
        let validation = config.global.metric_name_validation_scheme.unwrap_or(NameValidation::Utf8);
        let relabel = |rules: &[RelabelConfig]| {
            let rules = rules.to_vec();
            Relabel(Arc::new(move |labels| relabel::process(labels, &rules, validation)))
        };

        let entry = |config: &AlertmanagerConfig| {
            let client = HttpClient::new(config.http.clone(), context.clone())?;
            let alert_rules = &config.alert_relabel_configs;
            Ok(Entry {
                relabel_targets: relabel(&config.relabel_configs),
                relabel_alerts: (!alert_rules.is_empty()).then(|| relabel(alert_rules)),
                post: Arc::new(HttpPost { client, timeout: config.timeout.as_std() }),
                config: config.clone(),
            })
        };

        Ok(Self {
            external_labels: LabelSet::from_pairs(config.global.external_labels.iter()),
            relabel: relabel(&config.alerting.alert_relabel_configs),
            entries: config.alerting.alertmanagers.iter().map(entry).collect::<Result<_, _>>()?,
        })
    }

    /// Returns the discovery configuration of each entry, under the name that Prometheus's metrics use for it.
    pub(super) fn discovery(&self) -> Vec<(String, DiscoveryConfigs)> {
        let entries = self.entries.iter().enumerate();
        entries.map(|(i, entry)| (name(i), entry.config.discovery.clone())).collect()
    }

    /// Like `discovery`, but omits entries whose discovery and HTTP settings both differ from the entry at the same
    /// position in `old`.
    pub(super) fn discovery_since(&self, old: &Self) -> Vec<(String, DiscoveryConfigs)> {
        let goes_on = |(new, old): (&Entry, &Entry)| {
            new.config.http == old.config.http || new.config.discovery == old.config.discovery
        };
        let go_on = self.entries.iter().zip(&old.entries).map(goes_on);
        self.discovery().into_iter().zip(go_on).filter_map(|(entry, goes_on)| goes_on.then_some(entry)).collect()
    }

    /// Returns the recipients for the discovered targets, and the URLs of the targets that relabeling dropped.
    pub(super) fn recipients(&self, found: &TargetSets) -> (Recipients, Vec<String>) {
        let mut sets = Vec::new();
        let mut dropped = Vec::new();
        for (i, Entry { config, relabel_targets, relabel_alerts, post }) in self.entries.iter().enumerate() {
            let mut urls = Vec::new();
            for target in found.get(&name(i)).into_iter().flatten().flat_map(|group| group.label_sets()) {
                match find(&target, &config.scheme, &config.path_prefix, &*relabel_targets.0) {
                    TargetUrl::Active(url) => urls.push(url),
                    TargetUrl::Dropped(url) => dropped.push(url),
                    TargetUrl::Invalid(problem) => {
                        error!(%target, err = problem, "skipping an Alertmanager with an invalid address")
                    }
                }
            }
            sets.push(RecipientSet { relabel: relabel_alerts.clone(), post: post.clone(), urls });
        }
        let external_labels = self.external_labels.clone();
        let relabel = self.relabel.clone();
        (Recipients { external_labels, relabel, sets }, dropped)
    }
}

fn name(entry: usize) -> String {
    format!("config-{entry}")
}
