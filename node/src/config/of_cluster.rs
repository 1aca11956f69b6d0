//! Applies the jobs and rules that follow from the metadata. No file is read again, so one may be invalid meanwhile.

use std::collections::BTreeSet;

use pharos_config::Loaded;
use pharos_model::Feature;
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_watch::Latest;

use crate::App;
use crate::alerting::rules::shared;
use crate::self_monitoring::Members;

/// The parts of the metadata that have been applied.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Followed {
    rule_documents: Vec<(String, u64)>,
    /// It is empty unless the cluster monitors itself.
    member_addresses: BTreeSet<String>,
}

impl App {
    /// Applies the rule documents and the members, if they differ from `followed`.
    pub(crate) async fn follow_cluster(&self, followed: &mut Followed) {
        if !self.node.cluster.supports(Feature::SharedRules) {
            return;
        }
        let current = Followed {
            rule_documents: shared::document_versions(&self.node.meta().documents().latest()),
            member_addresses: Members::new(&self.node, &self.registry, &self.flags).addresses(),
        };
        if current == *followed {
            return;
        }

        // The lock keeps a reload from running at the same time.
        let guard = self.scraping.lock().await;
        let Some(scraping) = guard.as_ref() else { return };
        let config = self.config();
        let objects = self.kubernetes.applied();
        if current.member_addresses != followed.member_addresses {
            objects.note_failed_jobs(&scraping.apply_jobs(&config.loaded, &objects.jobs).await);
        }
        self.apply_rule_groups(&objects.of_anonymous().groups, &config.loaded).await;
        *followed = current;
    }

    /// Applies all rule groups again, with these of Kubernetes objects.
    pub(crate) async fn apply_rule_groups(&self, of_objects: &[ConfiguredGroup], loaded: &Loaded) {
        let groups = shared::with_shared(self.rules.with_files(of_objects), &self.node, &self.flags, loaded);
        self.alertmanager.set_rules(&loaded.config, groups.iter());
        self.rules.apply_groups(groups, loaded).await;
    }
}
