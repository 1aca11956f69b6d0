//! Translates one object of any kind.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::{TenantId, regex};
use pharos_rules::configured_group::ConfiguredGroup;
use serde_json::Value;

use crate::alerting::{self, Fragment};
use crate::fields::Translator;
use crate::kind::{Kind, ObjectId};
use crate::policy::Policy;
use crate::rejection::Rejection;
use crate::scrape::{self, Job};
use crate::sources::{Reference, Sources};
use crate::{adoption, rules};

/// Maximum size of the compiled regular expressions of an object outside trusted namespaces.
const PATTERN_BYTES_MAX: usize = 16 << 20;
/// Maximum number of ignored fields that are reported.
const IGNORED_MAX: usize = 50;

#[derive(Clone, Debug)]
pub struct Translation {
    pub outcome: Result<Output, Rejection>,
    /// The jobs and receivers that lack a usable Secret or ConfigMap, by name. They are part of the output, but such a
    /// job has no targets, and the notifications of such a receiver fail.
    pub unavailable: BTreeMap<String, Rejection>,
    /// All Secrets and ConfigMaps that the object needs, including the missing ones.
    pub references: BTreeSet<Reference>,
    /// The paths of the fields that have no effect.
    pub ignored: Vec<String>,
}

#[derive(Clone, Debug)]
pub enum Output {
    Jobs(Vec<Job>),
    Rules(Vec<ConfiguredGroup>),
    Alerting(Box<Fragment>),
}

/// Translates an object of `tenant`. It compiles regular expressions, so call it on a blocking thread.
pub fn translate(policy: &Policy, kind: Kind, object: &Value, tenant: &TenantId, sources: &Sources) -> Translation {
    let mut translator = Translator::new(policy, ObjectId::of(kind, object), tenant.clone(), None);
    let spec = &object["spec"];
    let mut unavailable = BTreeMap::new();

    let budget = if translator.is_trusted { usize::MAX } else { PATTERN_BYTES_MAX };
    let outcome = regex::with_budget(budget, || match kind {
        Kind::PrometheusRule => rules::groups(&mut translator, spec).map(Output::Rules),
        Kind::AlertmanagerConfig => alerting::fragment(&mut translator, spec, sources).map(|fragment| {
            unavailable.clone_from(&fragment.unavailable);
            Output::Alerting(Box::new(fragment))
        }),
        Kind::Prometheus => {
            adoption::additional_jobs(&mut translator, spec, sources, &mut unavailable).map(Output::Jobs)
        }
        _ => scrape::jobs(&mut translator, spec, sources, &mut unavailable).map(Output::Jobs),
    });

    let outcome = outcome.map_err(|error| Rejection::at("spec", error)).and_then(|(outcome, pattern_bytes)| {
        let mut output = outcome?;
        let bytes = pattern_bytes + translator.bytes;
        match &mut output {
            Output::Jobs(jobs) => jobs.iter_mut().take(1).for_each(|job| job.bytes = bytes),
            Output::Alerting(fragment) => fragment.bytes = bytes,
            Output::Rules(_) => {}
        }
        Ok(output)
    });

    let ignored = translator.ignored.into_iter().take(IGNORED_MAX).collect();
    Translation { outcome, unavailable, references: translator.references, ignored }
}
