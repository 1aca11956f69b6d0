//! A snapshot of the firing alerts for the API. Only what mutes them is read under the dispatcher's lock, and everything
//! else is derived after the lock is released.

use std::sync::Arc;

use crate::alerts::{Alert, AsOf};
use crate::dispatch::ActiveConfig;
use crate::mute::inhibit::Inhibitor;
use crate::mute::silence::{Silence, Silencer};
use crate::template::{Templates, fingerprint};

/// What a snapshot needs besides its alerts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sources<'a> {
    pub active_config: &'a Arc<ActiveConfig>,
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
}

#[derive(Clone, Debug)]
pub(crate) struct Firing {
    pub(super) alert: Arc<Alert>,
    silenced_by: Vec<Arc<Silence>>,
    inhibited_by: Option<Arc<Alert>>,
}

impl Snapshot {
    pub(crate) fn new(sources: Sources<'_>, firing: Vec<Firing>) -> Self {
        let Sources { active_config, templates, external_url, as_of } = sources;
        Self {
            active_config: active_config.clone(),
            templates: templates.clone(),
            external_url: external_url.clone(),
            as_of,
            firing,
        }
    }
}

impl Firing {
    pub(crate) fn new(alert: Arc<Alert>, silencer: &Silencer, inhibitor: &Inhibitor, as_of: AsOf) -> Self {
        let silenced_by = silencer.silenced_by(&alert.labels, as_of.now);
        let inhibited_by = inhibitor.inhibited_by(&alert.labels, as_of).map(|(source, _)| source.clone());
        Self { alert, silenced_by, inhibited_by }
    }

    pub(super) fn silenced_by(&self) -> Vec<String> {
        self.silenced_by.iter().map(|silence| silence.id.clone()).collect()
    }

    /// Returns the fingerprint of the inhibiting alert, if any, as a list.
    pub(super) fn inhibited_by(&self) -> Vec<String> {
        self.inhibited_by.iter().map(|source| fingerprint(&source.labels)).collect()
    }
}
