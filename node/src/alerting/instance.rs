//! A running Alertmanager, which is the cluster's own or that of a tenant.

use std::sync::Arc;

use pharos_alertmanager::alertmanager::Alertmanager;
use pharos_alertmanager::api::{Snapshot, Sources};
use pharos_alertmanager::template::Templates;
use pharos_model::{Matcher, TimestampMs};
use pharos_replica::off_thread;

use crate::silences::ClusterSilences;

#[derive(Clone, Debug)]
pub struct AlertmanagerInstance {
    pub alertmanager: Alertmanager,
    pub silences: Arc<ClusterSilences>,
    pub(super) templates: Arc<Templates>,
    pub(super) external_url: Arc<str>,
}

impl AlertmanagerInstance {
    /// Returns a snapshot of the current alerts. It uses the silences that API requests on this node see, so a new
    /// silence shows its effect immediately.
    pub fn snapshot(&self, matchers: &[Matcher]) -> Snapshot {
        self.silences.read(|silences| {
            self.alertmanager.inspect(|view| {
                let sources = Sources {
                    active_config: view.dispatcher.active_config(),
                    alerts: view.dispatcher.alerts(),
                    silences,
                    inhibitor: view.dispatcher.inhibitor(),
                    templates: &self.templates,
                    external_url: &self.external_url,
                    as_of: view.ctx.as_of(),
                };
                Snapshot::take(sources, matchers)
            })
        })
    }

    /// Passes the current silences to the dispatcher. Their patterns are compiled first, which may take long.
    pub(super) fn load_silences(&self, now: TimestampMs) {
        let current = self.silences.read(Clone::clone);
        current.compile_patterns(now);
        self.alertmanager.change_silences(|silences| *silences = current);
    }

    /// Runs [`Self::load_silences`] on a thread that may block.
    pub(super) async fn reload_silences(self, now: TimestampMs) {
        off_thread(move || self.load_silences(now)).await;
    }
}
