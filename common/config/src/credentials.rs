//! Masks credentials in keys that are not of a secret type, for displaying a configuration. Headers and URL parameters
//! mostly hold harmless values such as a tenant or a module, so only those that are named like a credential are masked.

use std::collections::BTreeMap;

use crate::Config;
use crate::discovery::DiscoveryConfigs;
use crate::scalar::{AnyUrl, without_password};
use crate::scrape::ScrapeConfig;

const MASK: &str = "<secret>";
const CREDENTIAL_WORDS: [&str; 7] = ["key", "token", "secret", "passw", "credential", "signature", "cookie"];

fn is_credential(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    CREDENTIAL_WORDS.iter().any(|word| name.contains(word))
}

pub(crate) fn mask(config: &mut Config) {
    config.remote_write.iter_mut().for_each(|remote| mask_headers(&mut remote.headers));
    config.remote_read.iter_mut().for_each(|remote| mask_headers(&mut remote.headers));
    config.tracing.iter_mut().for_each(|tracing| mask_headers(&mut tracing.headers));
    config.remote_write.iter_mut().flat_map(|remote| &mut remote.url).for_each(mask_query);
    config.remote_read.iter_mut().flat_map(|remote| &mut remote.url).for_each(mask_query);
    config.alerting.alertmanagers.iter_mut().for_each(|alertmanager| mask_targets(&mut alertmanager.discovery));
    config.scrape_configs.iter_mut().for_each(mask_job);
}

/// Masks the URL parameters and the static targets of a scrape job.
pub fn mask_job(job: &mut ScrapeConfig) {
    mask_targets(&mut job.discovery);
    job.params.iter_mut().filter(|(name, _)| is_credential(name)).for_each(|(_, values)| values.fill(MASK.to_owned()));
}

fn mask_headers(headers: &mut BTreeMap<String, String>) {
    // Among parameters, `auth` is not a credential: the SNMP exporter uses it for the name of one.
    let is_masked = |name: &str| is_credential(name) || name.to_ascii_lowercase().contains("auth");
    headers.iter_mut().filter(|(name, _)| is_masked(name)).for_each(|(_, value)| MASK.clone_into(value));
}

fn mask_targets(discovery: &mut DiscoveryConfigs) {
    for target in discovery.static_configs.iter_mut().flat_map(|group| &mut group.targets) {
        *target = if target.contains("://") { without_password(target) } else { address_without_password(target) };
    }
}

/// Masks the password of an address such as `user:password@host`.
pub fn address_without_password(address: &str) -> String {
    let masked = |(user, host): (&str, &str)| Some(format!("{}:xxxxx@{host}", user.split_once(':')?.0));
    address.rsplit_once('@').and_then(masked).unwrap_or_else(|| address.to_owned())
}

fn mask_query(url: &mut AnyUrl) {
    let Some((base, query)) = url.0.split_once('?') else { return };
    let masked = |parameter: &str| match parameter.split_once('=') {
        Some((name, _)) if is_credential(name) => format!("{name}={MASK}"),
        _ => parameter.to_owned(),
    };
    url.0 = format!("{base}?{}", query.split('&').map(masked).collect::<Vec<_>>().join("&"));
}
