//! Translates each object once, until it, its Secrets or the policy change.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};

use pharos_model::TenantId;
use pharos_operator::{ObjectId, Output, Policy, Rejection, Sources, Translation, translate};
use serde_json::Value;

use super::sources::SourceValues;
use crate::alerting::objects::Failures;

/// Maximum size of an object as JSON, so that its record fits into one change of the metadata.
const OBJECT_BYTES_MAX: usize = 400 << 10;
/// Maximum nesting of an object. A mirror cuts off far deeper ones.
const DEPTH_MAX: usize = 64;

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
    sources: Vec<Option<Arc<Value>>>,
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
        sources: &SourceValues,
    ) -> Arc<Translated> {
        let is_current = |known: &Arc<Translated>| {
            let current = known.translation.references.iter().map(|reference| sources.get(reference));
            known.object == *object && known.tenant == *tenant && current.eq(known.sources.iter().map(Option::as_ref))
        };
        if let Some(known) = self.known.get(id).into_iter().flatten().filter_map(Weak::upgrade).find(is_current) {
            return known;
        }

        let bytes = object.to_string().len();
        let translation = if bytes > OBJECT_BYTES_MAX {
            Err(format!("it has {bytes} bytes as JSON, and the limit is {OBJECT_BYTES_MAX}: split it"))
        } else if depth(object) > DEPTH_MAX {
            Err(format!("it is nested more than {DEPTH_MAX} levels deep"))
        } else {
            // A bug that one object triggers must not keep every node from starting.
            catch_unwind(AssertUnwindSafe(|| self.translate(id, object, tenant, sources)))
                .map_err(|_| "it triggers a bug in Pharos: see the log".to_owned())
        };
        let mut translation = translation.unwrap_or_else(|reason| Translation {
            outcome: Err(Rejection::Invalid(reason)),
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
            bytes,
            failures: Failures::default(),
        });
        self.known.entry(id.clone()).or_default().push(Arc::downgrade(&translated));
        translated
    }

    /// A first pass finds the references, so that only their values are copied.
    fn translate(&self, id: &ObjectId, object: &Value, tenant: &TenantId, values: &SourceValues) -> Translation {
        let blank = translate(&self.policy, id.kind, object, tenant, &Sources::new());
        let used = blank.references.iter().filter_map(|it| Some((it.clone(), Value::clone(values.get(it)?))));
        let used: Sources = used.collect();
        if used.is_empty() { blank } else { translate(&self.policy, id.kind, object, tenant, &used) }
    }

    pub(super) fn forget_unused(&mut self) {
        self.known.retain(|_, known| {
            known.retain(|translated| translated.strong_count() > 0);
            !known.is_empty()
        });
    }
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}
