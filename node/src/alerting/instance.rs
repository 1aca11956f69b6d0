//! A running Alertmanager, which is the cluster's own or that of a tenant.

use std::sync::Arc;

use parking_lot::Mutex;
use pharos_alertmanager::alertmanager::Alertmanager;
use pharos_alertmanager::api::{AlertFilter, Snapshot};
use pharos_alertmanager::template::Templates;
use pharos_cluster::meta;
use pharos_replica::off_thread;

use crate::silences::ClusterSilences;

#[derive(Clone, Debug)]
pub struct AlertmanagerInstance {
    pub alertmanager: Alertmanager,
    pub silences: Arc<ClusterSilences>,
    /// The stored silences that the dispatcher has.
    pub(super) loaded_silences: Arc<Mutex<Arc<meta::Silences>>>,
    pub(super) templates: Arc<Templates>,
    pub(super) external_url: Arc<str>,
}

impl AlertmanagerInstance {
    /// Returns a snapshot of the alerts whose labels match the filter. It first loads the silences that API requests on
    /// this node see, so a new silence shows its effect immediately. Call it on a thread that may block.
    pub fn snapshot(&self, filter: &AlertFilter) -> Snapshot {
        self.load_silences();
        self.alertmanager.snapshot(filter, &self.templates, &self.external_url)
    }

    /// Passes the silences that have changed to the dispatcher. Their patterns are compiled first, which may take long.
    pub(super) fn load_silences(&self) {
        // The lock is held to the end, so that the changes arrive in order.
        let mut loaded = self.loaded_silences.lock();
        let changes = self.silences.changes_since(&mut loaded);
        self.alertmanager.change_silences(|silencer| {
            for (id, silence) in changes {
                match silence {
                    Some(silence) => silencer.put(silence),
                    None => silencer.remove(&id),
                }
            }
        });
    }

    /// Runs [`Self::load_silences`] on a thread that may block.
    pub(super) async fn reload_silences(self) {
        off_thread(move || self.load_silences()).await;
    }
}
