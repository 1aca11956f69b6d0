//! The list of alerts, with the status and receivers of each.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;

use super::filter::AlertFilter;
use super::snapshot::{Firing, Snapshot};
use super::status::{State, Status};
use crate::alerts::{Alert, Annotations};
use crate::rfc3339::{shown, shown_with_offset};
use crate::template::fingerprint;

/// An alert as the API returns it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct GettableAlert {
    pub annotations: Annotations,
    pub ends_at: String,
    pub fingerprint: String,
    pub receivers: Vec<ReceiverName>,
    pub starts_at: String,
    pub status: Status,
    pub updated_at: String,
    #[serde(rename = "generatorURL", skip_serializing_if = "str::is_empty")]
    pub generator_url: Arc<str>,
    pub labels: BTreeMap<String, String>,
}

/// A reference to a receiver by name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct ReceiverName {
    pub name: String,
}

impl Snapshot {
    /// Returns the alerts that match `filter`, sorted by fingerprint.
    pub fn alerts(&self, filter: &AlertFilter) -> Vec<GettableAlert> {
        let config = &self.active_config.config;
        let mut gettable = Vec::new();
        for firing in &self.firing {
            let routes = self.active_config.routes.find(&firing.alert.labels);
            let mut receivers = routes.iter().map(|route| &*route.receiver);
            if !receivers.clone().any(|name| filter.has_receiver(name))
                || !receivers.any(|name| filter.has_labels(config, name))
            {
                continue;
            }

            let status = self.status(firing, &[]);
            if filter.has_status(&status) {
                let receivers = routes.iter().map(|route| ReceiverName { name: route.receiver.to_string() }).collect();
                gettable.push(self.gettable(&firing.alert, status, receivers));
            }
        }

        gettable.sort_unstable_by(|one, other| one.fingerprint.cmp(&other.fingerprint));
        gettable
    }

    pub(super) fn status(&self, firing: &Firing, muted_by: &[&str]) -> Status {
        let inhibited_by = firing.inhibited_by();
        let silenced_by = firing.silenced_by();
        let is_notified = inhibited_by.is_empty() && silenced_by.is_empty() && muted_by.is_empty();
        Status {
            inhibited_by,
            muted_by: muted_by.iter().map(|&name| name.to_owned()).collect(),
            silenced_by,
            state: if is_notified { State::Active } else { State::Suppressed },
        }
    }

    pub(super) fn gettable(&self, alert: &Arc<Alert>, status: Status, receivers: Vec<ReceiverName>) -> GettableAlert {
        // A firing alert that has no end, or whose end has passed, is shown as if it had just been posted without an
        // end.
        let resolve_timeout_ms = self.active_config.config.global.resolve_timeout.as_millis() as i64;
        let end = alert.end.at().filter(|at| *at > self.as_of.now);
        let end = end.unwrap_or_else(|| self.as_of.now.saturating_add(resolve_timeout_ms));
        GettableAlert {
            annotations: alert.annotations.clone(),
            ends_at: shown_with_offset(end, alert.offsets.end_minutes),
            fingerprint: fingerprint(&alert.labels),
            receivers,
            starts_at: shown_with_offset(alert.starts_at, alert.offsets.start_minutes),
            status,
            updated_at: shown(alert.updated_at),
            generator_url: alert.generator_url.clone(),
            labels: alert.labels.iter().map(|label| (label.name.to_owned(), label.value.to_owned())).collect(),
        }
    }
}
