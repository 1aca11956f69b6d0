//! Finds the protection that a new version of `auth.yml`, `limits.yml`, `retention.yml`, `views.yml` or a rule file
//! takes away. A failed pipeline leaves an empty or truncated file, which is often valid.

use std::collections::BTreeSet;

use pharos_auth::{AUTH_DOCUMENT, Policy};
use pharos_config::load::parse;
use pharos_maintenance::retention_rules::RETENTION_DOCUMENT;
use pharos_write::tenant_limits::LIMITS_DOCUMENT;
use serde_json::Value;

use crate::alerting::rules::shared::is_rule_document;
use crate::views::VIEWS_DOCUMENT;

/// Maximum number of removals that a message lists.
const LISTED_MAX: usize = 10;

/// What a new version of a document takes away.
#[derive(Debug, PartialEq, Eq)]
pub enum Removal {
    /// It may well be intended, so it is only worth a warning.
    Edit(String),
    /// The text looks empty or truncated, so the writer has to insist.
    Accident(String),
}

/// Compares a valid new text with the current one. Revoking access is never a removal.
pub fn find_removal(name: &str, old: &str, new: &str) -> Option<Removal> {
    let tree = |text: &str| parse::<Value>(text).ok().map(Option::unwrap_or_default);
    let missing = |list: fn(&Value) -> BTreeSet<String>| {
        let old = list(&tree(old)?);
        let new = list(&tree(new)?);
        Some(Vec::from_iter(old.difference(&new).cloned()))
    };

    let removed = match name {
        AUTH_DOCUMENT => {
            let mut removed = Policy::read(old).ok()??.protections_missing_in(Policy::read(new).ok()?.as_ref());
            removed.extend(loosened_claim_grants(&tree(old).unwrap_or_default(), &tree(new).unwrap_or_default()));
            removed
        }
        LIMITS_DOCUMENT => missing(limits)?,
        RETENTION_DOCUMENT => missing(retention_rules)?,
        VIEWS_DOCUMENT => missing(view_sources)?,
        _ if is_rule_document(name) => missing(rule_groups)?,
        _ => return None,
    };
    let effect = (!removed.is_empty()).then(|| format!("removes {}", listed(&removed)));

    if tree(new).is_some_and(|new| is_blank(&new)) {
        return effect.map(|effect| Removal::Accident(format!("it is empty, which {effect}")));
    }

    // An editor removes whole lines, which only in `auth.yml` is too dangerous to accept on a warning.
    let rest = old.strip_prefix(new).filter(|rest| !rest.trim().is_empty());
    let is_within_line = |rest: &str| old.ends_with('\n') && !new.ends_with('\n') && !rest.starts_with(['\r', '\n']);
    match (rest, effect) {
        (Some(rest), Some(effect)) if name == AUTH_DOCUMENT || is_within_line(rest) => {
            Some(Removal::Accident(format!("it is the current version without its end, which {effect}")))
        }
        (Some(rest), None) if is_within_line(rest) && tree(old) != tree(new) => {
            Some(Removal::Accident("it is the current version, cut off in the middle of a line".to_owned()))
        }
        (_, effect) => effect.map(|effect| Removal::Edit(format!("this version {effect}"))),
    }
}

/// Returns whether there are only keys without values. An explicit `{}` or `[]` is a value.
fn is_blank(value: &Value) -> bool {
    value.as_object().map_or(value.is_null(), |keys| !keys.is_empty() && keys.values().all(is_blank))
}

/// Describes the entries of `claim_grants` that have lost their matchers or one of their claims.
fn loosened_claim_grants(old: &Value, new: &Value) -> BTreeSet<String> {
    let mut loosened = BTreeSet::new();
    for old in items(&old["oidc"]) {
        let Some(new) = items(&new["oidc"]).iter().find(|new| new["issuer"] == old["issuer"]) else { continue };
        let before = items(&old["claim_grants"]);
        for entry in items(&new["claim_grants"]).iter().filter(|entry| !before.contains(entry)) {
            if before.iter().any(|stricter| is_looser(entry, stricter)) {
                loosened.insert(format!("matchers or claims from the claim_grants of issuer {}", old["issuer"]));
            }
        }
    }
    loosened
}

fn is_looser(new: &Value, old: &Value) -> bool {
    if new["claims"] != old["claims"] {
        let mut claims = new["claims"].as_object().into_iter().flatten();
        return new["grants"] == old["grants"] && claims.all(|(name, value)| old["claims"][name] == *value);
    }
    let is_unrestricted_in = |entry: &Value, grant: &Value| {
        let is_same = |other: &Value| other["roles"] == grant["roles"] && other["tenants"] == grant["tenants"];
        items(&entry["grants"]).iter().any(|other| is_same(other) && other["matchers"].is_null())
    };
    items(&old["grants"]).iter().any(|grant| is_unrestricted_in(new, grant) && !is_unrestricted_in(old, grant))
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

fn limits(document: &Value) -> BTreeSet<String> {
    let tenants = ["tenants", "overrides"].into_iter().filter_map(|key| document[key].as_object()).flatten();
    let sections = tenants.map(|(tenant, keys)| (format!("of tenant {tenant}"), keys));
    let patterns = document["tenant_patterns"].as_object().into_iter().flatten();
    let sections = sections.chain(patterns.map(|(pattern, keys)| (format!("of tenant pattern {pattern}"), keys)));

    let mut all = BTreeSet::new();
    for (section, keys) in sections.chain([("from the defaults".to_owned(), &document["default"])]) {
        let set = keys.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
        all.extend(set.map(|(key, _)| format!("{key} {section}")));
    }
    all
}

/// Without a source, the alerts about its series would be resolved.
fn view_sources(document: &Value) -> BTreeSet<String> {
    let awaited = items(&document["awaited"]).iter().filter_map(Value::as_str);
    let mut all: BTreeSet<String> = awaited.map(|name| format!("view {name}")).collect();
    for (name, view) in document["views"].as_object().into_iter().flatten() {
        all.insert(format!("view {name}"));
        let sources = view["sources"].as_object().into_iter().flatten();
        all.extend(sources.map(|(source, _)| format!("source {source} of view {name}")));
        let patterns = items(&view["tenant_patterns"]).iter().filter_map(Value::as_str);
        all.extend(patterns.map(|pattern| format!("tenant pattern {pattern} of view {name}")));
    }
    all
}

fn rule_groups(document: &Value) -> BTreeSet<String> {
    items(&document["groups"]).iter().map(|group| format!("the group {}", group["name"])).collect()
}

fn retention_rules(document: &Value) -> BTreeSet<String> {
    let describe = |rule: &Value| {
        let text = |key: &str| match &rule[key] {
            Value::Null => None,
            Value::String(text) => Some(text.clone()),
            other => Some(other.to_string()),
        };
        let tenant = text("tenant").map_or_else(|| "all tenants".to_owned(), |tenant| format!("tenant {tenant}"));
        format!("the rule for {}{tenant}", text("match").map(|selector| selector + " of ").unwrap_or_default())
    };
    items(&document["retention"]).iter().map(describe).collect()
}

fn listed(items: &[String]) -> String {
    let first = items[..items.len().min(LISTED_MAX)].join(", ");
    if items.len() > LISTED_MAX { format!("{first} and {} more", items.len() - LISTED_MAX) } else { first }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: &str = "default:\n  series_limit: 1000\ntenants:\n  a:\n    series_limit: 5000\n";
    const RETENTION: &str = "retention:\n- keep: 3d\n- keep: 5y\n  tenant: billing\n";
    const AUTH: &str = "identities:
- name: a
  user: a
  expires: 2030-01-01T00:00:00Z
- name: b
  user: b
  grants:
  - roles: [read]
    tenants: [t]
    matchers: up
";

    /// Returns `None` for no removal, and otherwise whether it is refused.
    fn is_refused(name: &str, old: &str, new: &str) -> Option<bool> {
        find_removal(name, old, new).map(|removal| matches!(removal, Removal::Accident(_)))
    }

    #[test]
    fn an_empty_text_is_refused_only_if_it_removes_something() {
        for (name, old, key) in [(LIMITS_DOCUMENT, LIMITS, "tenants:"), (RETENTION_DOCUMENT, RETENTION, "retention:")] {
            for new in ["", " \n", "# generated\n", "---\n", key] {
                assert_eq!((is_refused(name, old, new), is_refused(name, "", new)), (Some(true), None), "{new:?}");
            }
            assert_eq!(is_refused(name, old, "{}"), Some(false));
        }
        assert_eq!([AUTH, ""].map(|old| is_refused(AUTH_DOCUMENT, old, "\n")), [Some(true), None]);
    }

    #[test]
    fn no_truncation_of_limits_or_rules_is_silent() {
        for (name, old) in [(LIMITS_DOCUMENT, LIMITS), (RETENTION_DOCUMENT, RETENTION)] {
            for new in (0..old.len() - 1).map(|end| &old[..end]).filter(|new| parse::<Value>(new).is_ok()) {
                assert!(find_removal(name, old, new).is_some(), "{new:?}");
            }
            assert_eq!(find_removal(name, old, old.trim_end()), None);
        }
        let without_tenant = find_removal(LIMITS_DOCUMENT, LIMITS, "default:\n  series_limit: 1000\n");
        assert_eq!(without_tenant, Some(Removal::Edit("this version removes series_limit of tenant a".to_owned())));
        assert_eq!(is_refused(LIMITS_DOCUMENT, LIMITS, &LIMITS[..LIMITS.len() - 2]), Some(true));
        assert_eq!(is_refused(LIMITS_DOCUMENT, LIMITS, &LIMITS.replace("5000", "500")), None);
    }

    #[test]
    fn claim_grants_that_lose_matchers_or_a_claim_are_found() {
        let document = |entry: &str| {
            parse::<Value>(&format!("oidc: [{{issuer: i, claim_grants: [{{{entry}}}]}}]")).ok().flatten().unwrap()
        };
        let old = "claims: {a: x, b: z}, grants: [{roles: [read], matchers: up}]";
        let found =
            |(from, to): (&str, &str)| loosened_claim_grants(&document(old), &document(&old.replace(from, to))).len();
        assert_eq!([(", matchers: up", ""), (", b: z", "")].map(found), [1, 1]);
        assert_eq!([("up", "down"), ("b: z", "b: w"), ("b: z", "b: z, c: z")].map(found), [0, 0, 0]);
    }

    #[test]
    fn a_revocation_passes_and_a_truncation_that_opens_access_does_not() {
        let before = |text: &str| is_refused(AUTH_DOCUMENT, AUTH, &AUTH[..AUTH.find(text).unwrap()]);
        assert_eq!(["- name: a", "- name: b", "  grants"].map(before), [None; 3]);
        assert_eq!(["  expires", "    matchers"].map(before), [Some(true); 2]);
        for edited in [AUTH.replace("  expires: 2030-01-01T00:00:00Z\n", ""), format!("mode: report\n{AUTH}")] {
            assert_eq!(is_refused(AUTH_DOCUMENT, AUTH, &edited), Some(false), "{edited}");
        }
    }
}
