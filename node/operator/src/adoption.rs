//! Takes over the selectors and the global settings of a `Prometheus` object. Its scrape classes and what it enforces
//! are read where they apply.

use std::collections::{BTreeMap, BTreeSet};

use pharos_config::load::parse;
use pharos_config::operator_variables::POD_NAME;
use pharos_config::{GlobalConfig, ScrapeConfig};
use pharos_model::TenantId;
use serde_json::Value;

use crate::fields::Rule::*;
use crate::fields::{Fields, Keys, Translator, take_list, text};
use crate::kind::{Kind, ObjectId};
use crate::policy::{NAMESPACE_NAME_LABEL, Policy, Selection};
use crate::rejection::Rejection;
use crate::scrape::{self, Job};
use crate::selector::Selector;
use crate::sources::Sources;

const ADDITIONAL: &str = "additionalScrapeConfigs";
/// How the names of the selectors of each kind begin.
const SELECTORS: [(Kind, &str); 5] = [
    (Kind::ServiceMonitor, "serviceMonitor"),
    (Kind::PodMonitor, "podMonitor"),
    (Kind::Probe, "probe"),
    (Kind::ScrapeConfig, "scrapeConfig"),
    (Kind::PrometheusRule, "rule"),
];

const PROMETHEUS: &Fields = &[
    ("scrapeInterval evaluationInterval", Or(|| "30s".into())),
    ("scrapeTimeout ruleQueryOffset", Plain),
    ("", Include(scrape::GLOBAL)),
    ("", Include(scrape::NAMES)),
    ("additionalScrapeConfigs=additional", Secret),
    ("scrapeClasses=classes", Nested(scrape::CLASS)),
    ("serviceMonitorSelector podMonitorSelector probeSelector scrapeConfigSelector ruleSelector", Handled),
    ("serviceMonitorNamespaceSelector podMonitorNamespaceSelector probeNamespaceSelector", Handled),
    ("scrapeConfigNamespaceSelector ruleNamespaceSelector ignoreNamespaceSelectors serviceDiscoveryRole", Handled),
    ("externalLabels prometheusExternalLabelName podTargetLabels arbitraryFSAccessThroughSMs", Handled),
    ("enforcedNamespaceLabel excludedFromEnforcement prometheusRulesExcludedFromEnforce", Handled),
    ("enforcedSampleLimit enforcedTargetLimit enforcedLabelLimit enforcedLabelNameLengthLimit", Handled),
    ("enforcedLabelValueLengthLimit enforcedKeepDroppedTargets enforcedBodySizeLimit", Handled),
    ("overrideHonorLabels overrideHonorTimestamps", Handled),
];

impl Policy {
    /// Replaces the selections, and the settings in `global` that the object has. An error changes nothing. To get its
    /// `additionalScrapeConfigs` and its ignored fields, also translate the object.
    pub fn adopt(&mut self, prometheus: &Value) -> Result<(), Rejection> {
        let id = ObjectId::of(Kind::Prometheus, prometheus);
        let spec = &prometheus["spec"];
        let selections = SELECTORS.into_iter().map(|(kind, name)| Ok((kind, selection(spec, name, &id.namespace)?)));
        let selections: Vec<_> = selections.collect::<Result<_, Rejection>>()?;

        let mut keys =
            Translator::new(self, id.clone(), TenantId::anonymous(), None).convert("spec", spec, PROMETHEUS)?;
        scrape::check_classes(take_list(&mut keys, "classes"))?;
        keys.remove("additional");
        let mut global = global(&self.global, keys)?;

        let labels = spec["externalLabels"].as_object().into_iter().flatten();
        let labels = labels.filter_map(|(name, value)| Some((name.clone(), text(value)?.to_owned())));
        global.external_labels.extend(labels.filter(|(name, value)| !name.is_empty() && value != POD_NAME));
        let own_label = spec["prometheusExternalLabelName"].as_str().unwrap_or("prometheus");
        if !own_label.is_empty() {
            global.external_labels.insert(own_label.to_owned(), format!("{}/{}", id.namespace, id.name));
        }

        self.selections.extend(selections);
        (self.global, self.adopted) = (global, Some(prometheus.clone()));
        Ok(())
    }
}

/// Without a selector, no object is selected. Without a namespace selector, only `namespace` is.
fn selection(spec: &Value, kind: &str, namespace: &str) -> Result<Selection, Rejection> {
    let selector = |name: String| match &spec[&name] {
        Value::Null => Ok(None),
        written => {
            Selector::try_from(written.clone()).map(Some).map_err(|it| Rejection::at(&format!("spec.{name}"), it))
        }
    };
    let namespaces = selector(format!("{kind}NamespaceSelector"))?;
    let namespaces = namespaces.unwrap_or_else(|| Selector::equals(NAMESPACE_NAME_LABEL, namespace));
    Ok(Selection { objects: selector(format!("{kind}Selector"))?, namespaces })
}

fn global(base: &GlobalConfig, adopted: Keys) -> Result<GlobalConfig, Rejection> {
    let Ok(Value::Object(mut keys)) = serde_json::to_value(base) else { unreachable!("a section prints as a mapping") };
    // These defaults depend on other keys, which may change.
    keys.remove("scrape_timeout");
    if adopted.contains_key("metric_name_validation_scheme") {
        keys.remove("metric_name_escaping_scheme");
    }
    keys.extend(adopted);
    let parsed = parse(&format!("{:#}", Value::from(keys))).map_err(|error| Rejection::at("spec", error.message))?;
    Ok(parsed.unwrap_or_default())
}

/// Returns the jobs in the Secret that `additionalScrapeConfigs` names.
pub(crate) fn additional_jobs<'a>(
    translator: &mut Translator<'a>,
    spec: &Value,
    sources: &'a Sources,
    unavailable: &mut BTreeMap<String, Rejection>,
) -> Result<Vec<Job>, Rejection> {
    translator.convert("spec", spec, PROMETHEUS)?;
    let mut reader = translator.with_sources(sources);
    let keys = reader.convert("spec", spec, &[("additionalScrapeConfigs=additional", Secret)])?;
    let Some(written) = keys.get("additional").and_then(text) else { return Ok(Vec::new()) };

    let jobs = match reader.missing {
        Some(_) if spec[ADDITIONAL]["optional"] == true => Ok(Vec::new()),
        Some(missing) => Err(missing),
        None => read_jobs(written, translator.policy).map_err(|problem| {
            Rejection::Invalid(format!(
                "{problem}. For details, put the list into scrape_configs and run `pharos check config`"
            ))
        }),
    };

    Ok(jobs.unwrap_or_else(|problem| {
        unavailable.insert(ADDITIONAL.to_owned(), problem);
        Vec::new()
    }))
}

/// An error gives only a position, because the text is a Secret's.
fn read_jobs(written: &str, policy: &Policy) -> Result<Vec<Job>, String> {
    let configs = parse::<Vec<ScrapeConfig>>(written);
    let configs = configs.map_err(|error| format!("line {} is not valid", error.position.unwrap_or_default().0))?;
    let mut jobs = Vec::new();
    let mut names = BTreeSet::new();
    for (number, mut config) in (1..).zip(configs.unwrap_or_default()) {
        let name = &config.job_name;
        let is_of_object = SELECTORS.iter().any(|(kind, _)| name.starts_with(&kind.prefix()));
        if is_of_object || policy.reserved_jobs.contains(name) || !names.insert(name.clone()) {
            return Err(format!("the name of job {number} is already in use"));
        }
        config.complete(&policy.global).map_err(|_| format!("job {number} is not valid"))?;
        jobs.push(Job::unfiltered(config));
    }
    Ok(jobs)
}
