//! Validates a job with the effective global settings, and applies the limits that are enforced.

use pharos_config::discovery::{KubernetesRole, Namespaces};
use pharos_config::load::parse;
use pharos_config::{ByteSize, DiscoveryConfigs, PromDuration, ScrapeConfig};
use serde_json::Value;

use super::draft::Draft;
use super::steps::is_confined;
use crate::fields::{Translator, text};
use crate::policy::Policy;
use crate::rejection::Rejection;
use crate::sources::is_object_name;

/// Maximum number of dropped targets that an untrusted job keeps for display.
const DROPPED_TARGETS_MAX: u64 = 100;
/// The operator's default interval.
const INTERVAL_DEFAULT: PromDuration = PromDuration::from_secs(30);

pub(crate) fn load(translator: &Translator<'_>, draft: &Draft) -> Result<ScrapeConfig, Rejection> {
    let policy = translator.policy;
    let path = draft.path.as_str();
    let parsed = parse::<ScrapeConfig>(&draft.text()).map_err(|error| Rejection::at(path, error.message))?;
    let mut config = parsed.unwrap_or_default();

    let inherits_too_short = config.scrape_interval.0 == 0 && config.scrape_timeout > policy.global.scrape_interval;
    if inherits_too_short && policy.adopted.is_none() {
        config.scrape_interval = interval_for(config.scrape_timeout);
    }
    config.complete(&policy.global).map_err(|error| Rejection::at(path, error))?;

    if policy.reserved_jobs.contains(&config.job_name) {
        return Err(Rejection::at(path, format!("prometheus.yml already has a job named {:?}", config.job_name)));
    }

    name_own_namespace(policy, &mut config.discovery);
    if !translator.is_trusted {
        confine(translator, path, &mut config.discovery)?;
        if !(1..DROPPED_TARGETS_MAX).contains(&config.keep_dropped_targets) {
            config.keep_dropped_targets = DROPPED_TARGETS_MAX;
        }
    }

    enforce(policy, &mut config);
    Ok(config)
}

/// Returns the interval for a job that has only a timeout: the operator's default, or else that of Prometheus.
pub(crate) fn interval_for(timeout: PromDuration) -> PromDuration {
    if timeout <= INTERVAL_DEFAULT { INTERVAL_DEFAULT } else { PromDuration::from_secs(60) }
}

/// `ownNamespace` means that of the server. An adopted `Prometheus` object may be in another one than the nodes, and
/// discovery with a kubeconfig has none.
fn name_own_namespace(policy: &Policy, discovery: &mut DiscoveryConfigs) {
    let adopted = policy.adopted.as_ref().and_then(|prometheus| text(&prometheus["metadata"]["namespace"]));
    let own = adopted.unwrap_or(policy.own_namespace.as_str());
    for sd in discovery.kubernetes_sd_configs.iter_mut().filter(|sd| sd.namespaces.own_namespace && !own.is_empty()) {
        sd.namespaces.own_namespace = false;
        sd.namespaces.names.push(own.to_owned());
    }
}

/// Checks the values that the tables cannot judge by the name of their field.
fn confine(translator: &Translator<'_>, path: &str, discovery: &mut DiscoveryConfigs) -> Result<(), Rejection> {
    let consul = discovery.consul_sd_configs.iter().map(|sd| &sd.server);
    let docker = discovery.docker_sd_configs.iter().map(|sd| &sd.host);
    for server in consul.chain(docker).chain(discovery.dockerswarm_sd_configs.iter().map(|sd| &sd.host)) {
        if server.split_once("://").is_some_and(|(scheme, _)| !["http", "https", "tcp"].contains(&scheme)) {
            translator.check_privilege(&format!("{path}: the server {server:?}"))?;
        }
    }

    // Without a server of its own, discovery uses the service account of the node.
    for sd in discovery.kubernetes_sd_configs.iter_mut().filter(|sd| sd.api_server.is_none()) {
        if let Some(name) = sd.namespaces.names.iter().find(|name| !name.is_empty() && !is_object_name(name)) {
            return Err(Rejection::at(path, format!("{name:?} is not the name of a namespace")));
        }
        if is_confined(translator) {
            if sd.role == Some(KubernetesRole::Node) {
                return Err(Rejection::at(path, "a tenant can discover only its own namespace, and not the role Node"));
            }
            sd.namespaces = Namespaces { own_namespace: false, names: vec![translator.id.namespace.clone()] };
        }
    }
    Ok(())
}

fn enforce(policy: &Policy, config: &mut ScrapeConfig) {
    let count = |name: &str| policy.adopted_field(name).as_u64();
    let body = text(policy.adopted_field("enforcedBodySizeLimit")).and_then(|size| parse::<ByteSize>(size).ok()?);
    for (limit, enforced) in [
        (&mut config.sample_limit, count("enforcedSampleLimit")),
        (&mut config.target_limit, count("enforcedTargetLimit")),
        (&mut config.label_limit, count("enforcedLabelLimit")),
        (&mut config.label_name_length_limit, count("enforcedLabelNameLengthLimit")),
        (&mut config.label_value_length_limit, count("enforcedLabelValueLengthLimit")),
        (&mut config.keep_dropped_targets, count("enforcedKeepDroppedTargets")),
        (&mut config.body_size_limit.0, body.map(|size| size.0)),
    ] {
        // 0 means unlimited.
        *limit = [*limit, enforced.unwrap_or(0)].into_iter().filter(|limit| *limit > 0).min().unwrap_or(0);
    }
    config.honor_labels &= policy.adopted_field("overrideHonorLabels") != true;
    config.honor_timestamps &= policy.adopted_field("overrideHonorTimestamps") != true;
}

/// Validates converted scrape classes, so that a fault in one is not blamed on the objects that use it.
pub(crate) fn check_classes(classes: Vec<Value>) -> Result<(), Rejection> {
    for (at, mut class) in classes.into_iter().enumerate() {
        let path = format!("spec.scrapeClasses[{at}]");
        class["job_name"] = path.as_str().into();
        let parsed =
            parse::<ScrapeConfig>(&format!("{class:#}")).map_err(|error| Rejection::at(&path, error.message))?;
        parsed.unwrap_or_default().complete(&Policy::default().global).map_err(|error| Rejection::at(&path, error))?;
    }
    Ok(())
}
