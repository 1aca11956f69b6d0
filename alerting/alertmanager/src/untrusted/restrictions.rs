//! The settings that an untrusted configuration may not have.

use pharos_model::duration::parse_ms;

use crate::config::{Config, FREE_FORM_KEYS, Integration};
use crate::yaml_value::Value;

const INTEGRATIONS_MAX: usize = 200;
const ROUTES_MAX: usize = 1000;
const GROUP_INTERVAL_MS_MIN: i64 = 1000;
/// The keys whose nested keys are chosen by the user, in addition to those of receivers.
const USER_NAMED: [&str; 8] = [
    "match",
    "match_re",
    "source_match",
    "source_match_re",
    "target_match",
    "target_match_re",
    "endpoint_params",
    "claims",
];

#[derive(Default)]
struct Counts {
    integrations: usize,
    routes: usize,
}

/// Checks the YAML before it is resolved, which copies inherited settings to every route and integration.
pub(super) fn check(config: &Value) -> Result<(), String> {
    let mut counts = Counts::default();
    visit(config, &mut counts)?;
    let limits = [("integrations", counts.integrations, INTEGRATIONS_MAX), ("routes", counts.routes, ROUTES_MAX)];
    match limits.into_iter().find(|(_, count, max)| count > max) {
        Some((what, count, max)) => Err(format!("the configuration has {count} {what}, the limit is {max}")),
        None => Ok(()),
    }
}

fn visit(value: &Value, counts: &mut Counts) -> Result<(), String> {
    match value {
        Value::List(items) => items.iter().try_for_each(|item| visit(item, counts)),
        Value::Map(entries) => entries.iter().try_for_each(|(key, value)| visit_entry(key, value, counts)),
        _ => Ok(()),
    }
}

fn visit_entry(key: &str, value: &Value, counts: &mut Counts) -> Result<(), String> {
    let is_unset = matches!(value, Value::Null | Value::Bool(false)) || *value == Value::from("");
    match (key, value) {
        _ if is_unset || FREE_FORM_KEYS.contains(&key) || USER_NAMED.contains(&key) => return Ok(()),
        _ if key.ends_with("_file") || key == "files" => {
            return Err(format!("{key} is not allowed, because tenants cannot read files: give the value itself"));
        }
        ("proxy_url" | "proxy_from_environment", _) => {
            return Err(format!("{key} is not allowed, because tenants cannot use proxies"));
        }
        ("group_interval", Value::Text(text)) if parse_ms(text).is_ok_and(|ms| ms < GROUP_INTERVAL_MS_MIN) => {
            return Err(format!("group_interval must be at least {GROUP_INTERVAL_MS_MIN}ms"));
        }
        ("routes", Value::List(items)) => counts.routes += items.len(),
        (_, Value::List(items)) if key.ends_with("_configs") => counts.integrations += items.len(),
        _ => {}
    }
    visit(value, counts)
}

/// Rejects an SNS integration that would use the cloud credentials of the nodes.
pub fn check_sns(config: &Config) -> Result<(), String> {
    for integration in config.receivers.iter().flat_map(|receiver| &receiver.integrations) {
        let Integration::Sns(sns) = integration else { continue };
        let sigv4 = &sns.sigv4;
        let is_incomplete = sigv4.region.is_empty() || sigv4.access_key.is_empty() || sigv4.secret_key.is_empty();
        if is_incomplete || !sigv4.profile.is_empty() || !sigv4.role_arn.is_empty() {
            return Err("sigv4 needs region, access_key and secret_key, and cannot have profile or role_arn, because \
                        tenants cannot use the cloud credentials of the nodes"
                .to_owned());
        }
    }
    Ok(())
}
