//! Applies a `Prometheus` object of the input to the other objects. Its selectors are not used, because the user has
//! selected the input.

use pharos_config::ScrapeConfig;

use super::objects::Objects;
use crate::fields::Keys;
use crate::policy::Policy;

/// The fields that only `prometheus.yml` itself can express.
const NOT_CONVERTED: [&str; 16] = [
    "additionalScrapeConfigs",
    "additionalAlertManagerConfigs",
    "additionalAlertRelabelConfigs",
    "alerting",
    "evaluationInterval",
    "exemplars",
    "externalLabels",
    "otlp",
    "queryLogFile",
    "remoteRead",
    "remoteWrite",
    "ruleQueryOffset",
    "runtime",
    "scrapeFailureLogFile",
    "tracingConfig",
    "tsdb",
];

/// The keys of a job that the object provides or enforces.
const INHERITED: [&str; 15] = [
    "scrape_interval",
    "scrape_timeout",
    "scrape_protocols",
    "scrape_native_histograms",
    "always_scrape_classic_histograms",
    "convert_classic_histograms_to_nhcb",
    "body_size_limit",
    "sample_limit",
    "target_limit",
    "label_limit",
    "label_name_length_limit",
    "label_value_length_limit",
    "keep_dropped_targets",
    "metric_name_validation_scheme",
    "metric_name_escaping_scheme",
];

/// Adopts the object, if there is one. Returns warnings, or the reason why it is not adopted.
pub(super) fn adopt(objects: &Objects, policy: &mut Policy) -> Result<Vec<String>, String> {
    let wanted = objects.options.prometheus.as_ref();
    let mut servers = Vec::from_iter(&objects.servers);
    servers.retain(|(id, _)| wanted.is_none_or(|(namespace, name)| id.namespace == *namespace && id.name == *name));

    match (servers.as_slice(), wanted) {
        ([], None) => Ok(Vec::new()),
        ([], Some((namespace, name))) => Err(format!("Prometheus {namespace}/{name}: the input has no such object")),
        ([(id, object)], _) => {
            policy.adopt(object).map_err(|problem| format!("{id}: {problem}"))?;
            let present = NOT_CONVERTED.into_iter().filter(|field| !object["spec"][*field].is_null());
            Ok(present
                .map(|field| format!("{id}: spec.{field} is not converted: put it into prometheus.yml"))
                .collect())
        }
        (several, _) => {
            let names = Vec::from_iter(several.iter().map(|(id, _)| id.to_string())).join(", ");
            Err(format!("{names}: only one can be adopted: choose it with --prometheus=NAMESPACE/NAME"))
        }
    }
}

/// Writes into a job what a server that adopts the object would apply to it.
pub(super) fn inherit(keys: &mut Keys, loaded: &ScrapeConfig) {
    let effective = serde_json::to_value(loaded).expect("a job can be printed");
    for key in INHERITED.into_iter().filter(|key| !effective[*key].is_null()) {
        keys.insert(key.to_owned(), effective[key].clone());
    }
    keys.insert("honor_labels".to_owned(), loaded.honor_labels.into());
    keys.insert("honor_timestamps".to_owned(), loaded.honor_timestamps.into());
}
