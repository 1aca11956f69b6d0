//! A snapshot of the firing alerts for the API. It is taken under the dispatcher's lock, so it only collects data, and
//! everything else is derived after the lock is released.

use std::sync::Arc;

use pharos_model::matcher::{Matcher, all_match};

use crate::alerts::store::Store;
use crate::alerts::{Alert, AsOf};
use crate::dispatch::ActiveConfig;
use crate::mute::inhibit::Inhibitor;
use crate::mute::silence::{Index, Silences};
use crate::template::{Templates, fingerprint};

/// The state from which a snapshot is taken.
#[derive(Clone, Copy, Debug)]
pub struct Sources<'a> {
    pub active_config: &'a Arc<ActiveConfig>,
    pub alerts: &'a Store,
    pub silences: &'a Silences,
    pub inhibitor: &'a Inhibitor,
    /// The templates with which route labels are rendered.
    pub templates: &'a Arc<Templates>,
    pub external_url: &'a Arc<str>,
    pub as_of: AsOf,
}

/// The firing alerts, and the silences and alerts that suppress them.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub(super) active_config: Arc<ActiveConfig>,
    pub(super) templates: Arc<Templates>,
    pub(super) external_url: Arc<str>,
    pub(super) as_of: AsOf,
    pub(super) firing: Vec<Firing>,
    silences: Arc<Index>,
}

#[derive(Clone, Debug)]
pub(super) struct Firing {
    pub alert: Arc<Alert>,
    inhibited_by: Option<Arc<Alert>>,
}

impl Snapshot {
    /// Takes a snapshot of the firing alerts whose labels match `matchers`.
    pub fn take(sources: Sources<'_>, matchers: &[Matcher]) -> Self {
        let Sources { active_config, alerts, silences, inhibitor, templates, external_url, as_of } = sources;
        let is_visible = |alert: &&Arc<Alert>| alert.fires(as_of) && all_match(matchers, &alert.labels);
        let firing = |alert: &Arc<Alert>| Firing {
            alert: alert.clone(),
            inhibited_by: inhibitor.inhibited_by(&alert.labels, as_of).map(|(source, _)| source.clone()),
        };
        Self {
            active_config: active_config.clone(),
            templates: templates.clone(),
            external_url: external_url.clone(),
            as_of,
            firing: alerts.iter(as_of).filter(is_visible).map(firing).collect(),
            silences: silences.index().clone(),
        }
    }

    /// Keeps only the alerts whose labels match. Unlike [`Self::take`], this needs no lock, so matching may be slow.
    pub fn matching(mut self, matchers: &[Matcher]) -> Self {
        self.firing.retain(|firing| all_match(matchers, &firing.alert.labels));
        self
    }

    pub(super) fn silenced_by(&self, firing: &Firing) -> Vec<String> {
        let silencing = self.silences.silenced_by(&firing.alert.labels, self.as_of.now);
        silencing.into_iter().map(|silence| silence.id.clone()).collect()
    }
}

impl Firing {
    /// Returns the fingerprint of the inhibiting alert, if any, as a list.
    pub(super) fn inhibited_by(&self) -> Vec<String> {
        self.inhibited_by.iter().map(|source| fingerprint(&source.labels)).collect()
    }
}
