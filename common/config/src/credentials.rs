//! Masks credentials in keys that are not of a secret type, for displaying a configuration or a target. A header or a
//! URL parameter of any name can be a credential, so only those that are known to be harmless are shown.

use std::collections::BTreeMap;

use pharos_model::redact;

use crate::Config;
use crate::discovery::{ADDRESS_LABEL, DiscoveryConfigs};
use crate::http::{HttpClientConfig, ProxyUrl};
use crate::relabel::RelabelConfig;
use crate::scalar::{AnyUrl, RedactedUrl};
use crate::scrape::ScrapeConfig;

const MASK: &str = "<secret>";
/// The only header that is shown.
const TENANT_HEADER: &str = "X-Scope-OrgID";
/// The prefix of the labels that become parameters of a scrape.
const PARAMETER_LABEL: &str = "__param_";

pub(crate) fn mask(config: &mut Config) {
    for remote in &mut config.remote_write {
        remote.url.iter_mut().for_each(mask_url);
        mask_headers(&mut remote.headers);
        mask_client(&mut remote.http);
    }
    for remote in &mut config.remote_read {
        remote.url.iter_mut().for_each(mask_url);
        mask_headers(&mut remote.headers);
        mask_client(&mut remote.http);
    }
    for alertmanager in &mut config.alerting.alertmanagers {
        mask_client(&mut alertmanager.http);
        mask_discovery(&mut alertmanager.discovery);
    }
    config.tracing.iter_mut().for_each(|tracing| mask_headers(&mut tracing.headers));
    config.scrape_configs.iter_mut().for_each(mask_job);
}

/// Masks what a scrape job sends to its targets and to its discovery.
pub fn mask_job(job: &mut ScrapeConfig) {
    mask_client(&mut job.http);
    mask_discovery(&mut job.discovery);
    job.relabel_configs.iter_mut().for_each(mask_rule);
    for (name, values) in &mut job.params {
        values.iter_mut().for_each(|value| *value = shown_parameter(name, value));
    }
}

/// Masks the value that a relabeling rule gives to a parameter.
pub fn mask_rule(rule: &mut RelabelConfig) {
    if let Some(name) = rule.target_label.strip_prefix(PARAMETER_LABEL)
        && rule.replacement != RelabelConfig::default().replacement
    {
        rule.replacement = shown_parameter(name, &rule.replacement);
    }
}

/// Returns the value of a label that a target has before or during relabeling, without credentials.
pub fn shown_label(name: &str, value: &str) -> String {
    match name.strip_prefix(PARAMETER_LABEL) {
        Some(parameter) => shown_parameter(parameter, value),
        None if name == ADDRESS_LABEL && !value.contains("://") => address_without_password(value),
        None => redact::urls_in(value).into_owned(),
    }
}

/// Masks the password of an address such as `user:password@host`.
pub fn address_without_password(address: &str) -> String {
    let masked = |(user, host): (&str, &str)| Some(format!("{}:xxxxx@{host}", user.split_once(':')?.0));
    address.rsplit_once('@').and_then(masked).unwrap_or_else(|| address.to_owned())
}

fn shown_parameter(name: &str, value: &str) -> String {
    if redact::is_shown_parameter(name, value) { value.to_owned() } else { MASK.to_owned() }
}

fn mask_discovery(discovery: &mut DiscoveryConfigs) {
    discovery.for_each_client(mask_client);
    discovery.http_sd_configs.iter_mut().flat_map(|sd| &mut sd.url).for_each(RedactedUrl::mask_parameters);
    discovery.kubernetes_sd_configs.iter_mut().flat_map(|sd| &mut sd.api_server).for_each(mask_url);
    for group in &mut discovery.static_configs {
        group.targets.iter_mut().for_each(|target| *target = shown_label(ADDRESS_LABEL, target));
        group.labels.iter_mut().for_each(|(name, value)| *value = shown_label(name, value));
    }
}

fn mask_client(client: &mut HttpClientConfig) {
    for (name, header) in &mut client.http_headers {
        header.values.iter_mut().for_each(|value| mask_header(name, value));
    }
    if let Some(ProxyUrl::Url(url)) = &mut client.proxy.proxy_url {
        url.mask_parameters();
    }
    if let Some(oauth2) = &mut client.oauth2 {
        oauth2.token_url.iter_mut().for_each(RedactedUrl::mask_parameters);
        oauth2.endpoint_params.values_mut().for_each(|value| MASK.clone_into(value));
        oauth2.claims.values_mut().for_each(|value| *value = MASK.into());
    }
}

fn mask_headers(headers: &mut BTreeMap<String, String>) {
    headers.iter_mut().for_each(|(name, value)| mask_header(name, value));
}

fn mask_header(name: &str, value: &mut String) {
    if !name.eq_ignore_ascii_case(TENANT_HEADER) {
        MASK.clone_into(value);
    }
}

fn mask_url(url: &mut AnyUrl) {
    url.0 = redact::url(&url.0);
}
