//! Masks credentials in keys that are not of a secret type, for displaying a configuration. Headers and URL parameters
//! mostly hold harmless values such as a tenant or a module, so only those that are named like a credential are masked.

use std::collections::BTreeMap;

use crate::Config;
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
    config.scrape_configs.iter_mut().for_each(mask_job);
}

/// Masks the URL parameters of a scrape job.
pub fn mask_job(job: &mut ScrapeConfig) {
    job.params.iter_mut().filter(|(name, _)| is_credential(name)).for_each(|(_, values)| values.fill(MASK.to_owned()));
}

fn mask_headers(headers: &mut BTreeMap<String, String>) {
    // Among parameters, `auth` is not a credential: the SNMP exporter uses it for the name of one.
    let is_masked = |name: &str| is_credential(name) || name.to_ascii_lowercase().contains("auth");
    headers.iter_mut().filter(|(name, _)| is_masked(name)).for_each(|(_, value)| MASK.clone_into(value));
}
