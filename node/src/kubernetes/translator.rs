//! Translates each object once, until it, its Secrets or the policy change.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};

use pharos_model::TenantId;
use pharos_operator::{ObjectId, Output, Policy, Rejection, Sources, Translation, translate};
use serde_json::Value;

use crate::alerting::objects::Failures;

pub(super) struct Translator {
    pub policy: Policy,
    kubeconfig: String,
    /// The translations that are still in use. A rejected object also has that of its last accepted generation.
    known: HashMap<ObjectId, Vec<Weak<Translated>>>,
}

pub(super) struct Translated {
    object: Arc<Value>,
    tenant: TenantId,
    /// The Secrets and ConfigMaps that were used, in the order of the references.
    sources: Vec<Option<Value>>,
    pub translation: Translation,
    /// The size of the object as JSON.
    pub bytes: usize,
    pub failures: Failures,
}

impl Translator {
    pub(super) fn new(policy: Policy, kubeconfig: String) -> Self {
        Self { policy, kubeconfig, known: HashMap::new() }
    }

    pub(super) fn get(
        &mut self,
        id: &ObjectId,
        object: &Arc<Value>,
        tenant: &TenantId,
        sources: &Sources,
    ) -> Arc<Translated> {
        let is_current = |known: &Arc<Translated>| {
            let current = known.translation.references.iter().map(|reference| sources.get(reference));
            known.object == *object && known.tenant == *tenant && current.eq(known.sources.iter().map(Option::as_ref))
        };
        if let Some(known) = self.known.get(id).into_iter().flatten().filter_map(Weak::upgrade).find(is_current) {
            return known;
        }
        // A bug that one object triggers must not keep every node from starting.
        let translation = catch_unwind(AssertUnwindSafe(|| translate(&self.policy, id.kind, object, tenant, sources)));
        let mut translation = translation.unwrap_or_else(|_| Translation {
            outcome: Err(Rejection::Invalid("it triggers a bug in Pharos: see the log".to_owned())),
            references: BTreeSet::new(),
            ignored: Vec::new(),
            unavailable: BTreeMap::new(),
        });
        if let Ok(Output::Jobs(jobs)) = &mut translation.outcome {
            // Discovery in "this cluster" means the one that the objects come from.
            let all =
                jobs.iter_mut().flat_map(|job| &mut Arc::make_mut(&mut job.config).discovery.kubernetes_sd_configs);
            for discovery in all.filter(|it| it.api_server.is_none() && it.kubeconfig_file.is_empty()) {
                discovery.kubeconfig_file.clone_from(&self.kubeconfig);
            }
        }
        let translated = Arc::new(Translated {
            object: object.clone(),
            tenant: tenant.clone(),
            sources: translation.references.iter().map(|reference| sources.get(reference).cloned()).collect(),
            translation,
            bytes: object.to_string().len(),
            failures: Failures::default(),
        });
        self.known.entry(id.clone()).or_default().push(Arc::downgrade(&translated));
        translated
    }

    pub(super) fn forget_unused(&mut self) {
        self.known.retain(|_, known| {
            known.retain(|translated| translated.strong_count() > 0);
            !known.is_empty()
        });
    }
}
