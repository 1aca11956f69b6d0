//! Adds the part that one object contributes to a loaded Alertmanager configuration.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_alertmanager::config::{Config, Receiver, Route};
use pharos_alertmanager::send::{SenderOptions, sender, unavailable_sender};
use pharos_alertmanager::template::Templates;
use pharos_alertmanager::untrusted::{Loaded, sender_options};
use pharos_http_client::firewall::Firewall;
use pharos_model::TenantId;

use crate::rejection::Rejection;

/// The route, receivers, inhibit rules and time intervals of one `AlertmanagerConfig`.
#[derive(Clone, Debug, PartialEq)]
pub struct Fragment {
    /// The object's route is the only child of the root. The API shows this, so it has placeholders for all Secrets.
    pub(crate) config: Config,
    /// The receivers with the values of their Secrets, from which the senders are built.
    pub(crate) receivers: Vec<Receiver>,
    /// An estimate of its memory.
    pub(crate) bytes: usize,
    pub(super) untrusted_namespace: Option<String>,
    /// The receivers that have placeholders instead of the values of their Secrets.
    pub(crate) unavailable: BTreeMap<String, Rejection>,
}

impl Fragment {
    pub fn receivers(&self) -> impl Iterator<Item = &str> {
        self.config.receivers.iter().map(|receiver| receiver.name.as_str())
    }

    pub(crate) fn integrations(&self) -> usize {
        self.config.receivers.iter().map(|receiver| receiver.integrations.len()).sum()
    }

    /// Returns the number of its routes and inhibit rules.
    pub(crate) fn routes(&self) -> usize {
        fn below(route: &Route) -> usize {
            route.routes.iter().map(|child| 1 + below(child)).sum()
        }
        below(&self.config.route) + self.config.inhibit_rules.len()
    }

    /// Adds the object to `base`, with its route before all others, and returns the receivers that cannot send. The
    /// senders of an untrusted namespace get no files, proxies or cloud identity, and connect through `firewall`. An
    /// error changes nothing.
    pub fn merge_into(
        &self,
        base: &mut Loaded,
        options: &SenderOptions,
        firewall: &Firewall,
    ) -> Result<BTreeMap<String, Rejection>, Rejection> {
        let Config { route, receivers, inhibit_rules, time_intervals, .. } = self.config.clone();
        let interval =
            time_intervals.keys().map(String::as_str).find(|it| base.config.time_intervals.contains_key(*it));
        if let Some(name) = self.receivers().find(|name| base.senders.contains_key(*name)).or(interval) {
            return Err(Rejection::at("spec", format!("alertmanager.yml already uses the name {name:?}")));
        }

        let (options, templates) = match &self.untrusted_namespace {
            None => (options.clone(), Arc::clone(&base.templates)),
            Some(namespace) => {
                let author = TenantId::new(namespace).unwrap_or_else(|_| TenantId::anonymous());
                (
                    sender_options(options, firewall.clone()),
                    Arc::new(Templates::clone(&base.templates).untrusted(author)),
                )
            }
        };

        let mut unavailable = self.unavailable.clone();
        for receiver in &self.receivers {
            let senders = receiver.integrations.iter().map(|integration| {
                let built = match self.unavailable.get(&receiver.name) {
                    Some(problem) => Err(problem.clone()),
                    None => {
                        sender(integration, &templates, &options).map_err(|it| Rejection::at(integration.kind(), it))
                    }
                };
                built.unwrap_or_else(|problem| {
                    let reason = problem.to_string();
                    unavailable.insert(receiver.name.clone(), problem);
                    unavailable_sender(integration, &templates, &options, reason)
                })
            });
            base.senders.insert(receiver.name.clone(), senders.collect());
        }

        base.config.route.routes.splice(..0, route.routes);
        base.config.receivers.extend(receivers);
        base.config.inhibit_rules.extend(inhibit_rules);
        base.config.time_intervals.extend(time_intervals);
        Ok(unavailable)
    }
}
