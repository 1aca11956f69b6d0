//! Finds the keys of documents that the previous release cannot read. One of its nodes would refuse all requests after
//! such an `auth.yml`, and would keep outdated limits and views.

use pharos_auth::AUTH_DOCUMENT;
use pharos_config::load::parse;
use pharos_model::Feature;
use pharos_write::tenant_limits::LIMITS_DOCUMENT;
use serde_json::Value;

use crate::views::VIEWS_DOCUMENT;

const KEYS: [(&str, Feature); 4] = [
    ("tenant_patterns", Feature::TenantPatterns),
    ("tenant_label", Feature::TenantPatterns),
    ("fallback_tenant", Feature::TenantPatterns),
    ("max_tenants", Feature::TenantPatterns),
];

/// Fails if the document has a key, even without a value, whose feature is not in effect.
pub(super) fn check(name: &str, text: &str, supports: impl Fn(Feature) -> bool) -> Result<(), String> {
    if ![AUTH_DOCUMENT, LIMITS_DOCUMENT, VIEWS_DOCUMENT].contains(&name) {
        return Ok(());
    }

    let is_used = |key: &str| match parse::<Value>(text) {
        Ok(tree) => tree.is_some_and(|tree| has_key(&tree, key)),
        Err(_) => text.contains(key),
    };
    match KEYS.into_iter().find(|(key, feature)| !supports(*feature) && is_used(key)) {
        Some((key, _)) => Err(format!("nodes of the previous release cannot read {key}: upgrade all nodes first")),
        None => Ok(()),
    }
}

fn has_key(tree: &Value, key: &str) -> bool {
    match tree {
        Value::Object(entries) => entries.iter().any(|(name, value)| name == key || has_key(value, key)),
        Value::Array(items) => items.iter().any(|item| has_key(item, key)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_key_waits_for_the_upgrade_even_without_a_value() {
        for text in ["tenant_patterns:", "identities: [{grants: [{tenant_patterns: []}]}]", "a: [{tenant_label: t}]"] {
            assert!(check(AUTH_DOCUMENT, text, |_| false).is_err(), "{text}");
            assert_eq!(check(AUTH_DOCUMENT, text, |_| true), Ok(()));
        }
        assert_eq!(check(LIMITS_DOCUMENT, "# tenant_patterns: {}\ndefault: {}", |_| false), Ok(()));
    }
}
