//! The state of a node's Kubernetes objects, and the step that advances it. A step without a change costs almost nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_alertmanager::config::Global;
use pharos_cluster::meta::KubernetesObjects;
use pharos_config::GlobalConfig;
use pharos_discovery::KubernetesClient;
use pharos_http_client::firewall::Firewall;
use serde_json::Value;
use tracing::{info, warn};

use super::applied::Applied;
use super::judge::Judge;
use super::record::{Change, Records, Stored};
use super::sources::SourceWatches;
use super::translator::{Translated, Translator};
use super::watcher::{Seen, Watcher};
use crate::flags::KubernetesFlags;

/// The settings of a node that a reload can change.
#[derive(Clone, PartialEq)]
pub(crate) struct Inputs {
    pub global: GlobalConfig,
    pub jobs: BTreeSet<String>,
    /// `None` if there is no `alertmanager.yml`.
    pub alertmanager: Option<Global>,
    /// It is not part of the policy, but a change must build the senders again.
    pub firewall: Firewall,
}

pub(super) struct Step {
    /// What the leader should commit.
    pub changes: Vec<Change>,
    /// What this node should apply. It is the same `Arc` until that changes.
    pub applied: Arc<Applied>,
}

pub(super) struct Controller {
    flags: KubernetesFlags,
    client: KubernetesClient,
    stored: Stored,
    origin: Origin,
    /// The inputs and the adopted object from which the translator's policy was built.
    basis: Option<(Inputs, Option<Arc<Value>>)>,
    translator: Translator,
    sources: SourceWatches,
    watching: Option<Watching>,
    applied: Arc<Applied>,
}

/// Where the records that this node applies come from.
enum Origin {
    /// Until a complete list has been replicated, each node judges the objects itself.
    Own {
        records: Arc<Records>,
    },
    Replicated,
}

struct Watching {
    watcher: Watcher,
    last: Option<Pass>,
}

/// A pass over all objects. It is not repeated while its basis is the same, even if its changes cannot be committed.
struct Pass {
    basis: PassBasis,
    changes: Vec<Change>,
    /// The translator forgets the translations that nobody holds.
    _translations: Vec<Arc<Translated>>,
}

struct PassBasis {
    seen: Seen,
    previous: Arc<Records>,
    /// The records that the changes apply to. `None` unless this node leads.
    stored: Option<Arc<Records>>,
}

impl PassBasis {
    fn is_same(&self, other: &Self) -> bool {
        self.seen.is_same(&other.seen)
            && Arc::ptr_eq(&self.previous, &other.previous)
            && self.stored.as_ref().map(Arc::as_ptr) == other.stored.as_ref().map(Arc::as_ptr)
    }
}

impl Controller {
    pub(super) fn new(flags: KubernetesFlags, client: KubernetesClient) -> Self {
        Self {
            translator: Translator::new(flags.policy.clone(), flags.kubeconfig.clone()),
            flags,
            client,
            stored: Stored::default(),
            origin: Origin::Own { records: Arc::default() },
            basis: None,
            sources: SourceWatches::default(),
            watching: None,
            applied: Arc::default(),
        }
    }

    pub(super) fn step(&mut self, inputs: Inputs, stored: Arc<KubernetesObjects>, is_leader: bool) -> Step {
        self.stored.follow(stored);
        if self.stored.records.is_complete && matches!(self.origin, Origin::Own { .. }) {
            self.origin = Origin::Replicated;
            info!("using the replicated Kubernetes objects");
        }

        // A restore may have brought back a part of the objects, which stay in effect until they have been listed.
        if let (Origin::Own { records }, None) = (&mut self.origin, &self.watching) {
            *records = Arc::clone(&self.stored.records);
        }

        let has_new_policy = self.follow_policy(inputs);
        let has_new_sources = self.sources.refresh();
        let changes = self.judge(is_leader, has_new_policy);

        let records = self.records();
        let is_listed = matches!(self.origin, Origin::Replicated) || self.has_judged_all();
        let has_new_records = is_listed != self.applied.is_listed || !Arc::ptr_eq(&records, &self.applied.records);

        if has_new_policy || has_new_sources || has_new_records {
            let mut applied = Applied::of(records, &mut self.translator, &self.sources);
            let references = applied.objects.values().flat_map(|object| &object.translated.translation.references);
            self.sources.watch(&references.collect(), &self.client, &self.translator.policy);
            applied.explain(&self.sources);
            applied.is_listed = is_listed;
            self.applied = Arc::new(applied);
            self.translator.forget_unused();
        }

        Step { changes, applied: self.applied.clone() }
    }

    fn records(&self) -> Arc<Records> {
        match &self.origin {
            Origin::Own { records } => records.clone(),
            Origin::Replicated => self.stored.records.clone(),
        }
    }

    fn has_judged_all(&self) -> bool {
        // An object that has just been adopted selects the others only in the next step.
        let has_adopted = self.basis.as_ref().is_some_and(|(_, adopted)| *adopted == self.adopted());
        let last = self.watching.as_ref().and_then(|watching| watching.last.as_ref());
        has_adopted && last.is_some_and(|pass| pass.basis.seen.is_complete())
    }

    fn adopted(&self) -> Option<Arc<Value>> {
        self.records().objects.get(self.flags.prometheus.as_ref()?)?.accepted.clone()
    }

    /// Starts over with a new translator if the policy has changed, and returns whether it has.
    fn follow_policy(&mut self, inputs: Inputs) -> bool {
        let basis = (inputs, self.adopted());
        if self.basis.as_ref() == Some(&basis) {
            return false;
        }
        let (Inputs { global, jobs, alertmanager, .. }, adopted) = self.basis.insert(basis).clone();
        let mut policy = self.flags.policy.clone();
        (policy.global, policy.reserved_jobs) = (global, jobs);
        if let Some(global) = alertmanager {
            policy.alertmanager = global;
        }
        if let Some(Err(error)) = adopted.map(|object| policy.adopt(&object)) {
            warn!(%error, "cannot adopt the Prometheus object with the settings of this node");
        }
        self.translator = Translator::new(policy, self.flags.kubeconfig.clone());
        true
    }

    /// Judges the objects if this node has to, and returns the changes for the metadata.
    fn judge(&mut self, is_leader: bool, has_new_policy: bool) -> Vec<Change> {
        if !is_leader && matches!(self.origin, Origin::Replicated) {
            self.watching = None;
            return Vec::new();
        }

        let previous = self.records();
        let watching = self
            .watching
            .get_or_insert_with(|| Watching { watcher: Watcher::start(&self.flags, &self.client), last: None });
        let stored = is_leader.then(|| self.stored.records.clone());
        let basis = PassBasis { seen: watching.watcher.seen(), previous, stored };
        if let Some(last) = watching.last.as_ref().filter(|last| !has_new_policy && last.basis.is_same(&basis)) {
            return last.changes.clone();
        }

        let mut judge = Judge {
            translator: &mut self.translator,
            sources: &self.sources.values,
            prometheus: self.flags.prometheus.as_ref(),
            notifies: self.basis.as_ref().is_some_and(|(inputs, _)| inputs.alertmanager.is_some()),
        };
        let (wanted, translations) = judge.judge(&basis.seen, &basis.previous);
        let changes = if is_leader { self.stored.changes(&wanted) } else { Vec::new() };

        watching.last = Some(Pass { basis, changes: changes.clone(), _translations: translations });
        self.translator.forget_unused();
        match &mut self.origin {
            Origin::Own { records } if **records != wanted => *records = Arc::new(wanted),
            Origin::Own { .. } | Origin::Replicated => {}
        }
        changes
    }
}
