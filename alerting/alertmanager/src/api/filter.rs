//! Filters for the lists of alerts and alert groups.

use std::collections::BTreeMap;

use pharos_model::matcher::Matcher;

use super::status::{State, Status};
use crate::config::Config;

/// Selects alerts and groups. The default selects all.
#[derive(Clone, Debug)]
pub struct AlertFilter {
    /// Matchers on the alert's labels.
    pub matchers: Vec<Matcher>,
    /// A matcher on the receiver's name.
    pub receiver: Option<Matcher>,
    /// Matchers on the receiver's labels.
    pub receiver_matchers: Vec<Matcher>,
    /// Whether to include alerts that are not suppressed.
    pub active: bool,
    pub silenced: bool,
    pub inhibited: bool,
    /// Whether to include groups that are muted by a time interval.
    pub muted: bool,
}

impl Default for AlertFilter {
    fn default() -> Self {
        Self {
            matchers: Vec::new(),
            receiver: None,
            receiver_matchers: Vec::new(),
            active: true,
            silenced: true,
            inhibited: true,
            muted: true,
        }
    }
}

impl AlertFilter {
    pub(super) fn has_status(&self, status: &Status) -> bool {
        (self.active || status.state != State::Active)
            && (self.silenced || status.silenced_by.is_empty())
            && (self.inhibited || status.inhibited_by.is_empty())
    }

    pub(super) fn has_receiver(&self, name: &str) -> bool {
        self.receiver.as_ref().is_none_or(|pattern| pattern.matches(name))
    }

    /// Returns whether the labels of the receiver `name` match the filter.
    pub(super) fn has_labels(&self, config: &Config, name: &str) -> bool {
        let labelled = |it: &crate::config::Receiver| it.name == name && all_match(&self.receiver_matchers, &it.labels);
        self.receiver_matchers.is_empty() || config.receivers.iter().any(labelled)
    }
}

pub(super) fn all_match(matchers: &[Matcher], labels: &BTreeMap<String, String>) -> bool {
    let value = |name: &str| labels.get(name).map_or("", String::as_str);
    matchers.iter().all(|matcher| matcher.matches(value(&matcher.name)))
}
