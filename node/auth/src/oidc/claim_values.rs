//! Reads the values of a claim, and describes those that gave nothing.

use serde_json::Value;

/// The claims in which OAuth 2.0 separates values by spaces. In others, a space may be part of a group's name.
const SCOPE_CLAIMS: [&str; 2] = ["scope", "scp"];
/// A note names at most so many values, with so many characters each, because it is also logged.
const NAMED_VALUES_MAX: usize = 5;
const NAMED_CHARS_MAX: usize = 100;

/// Returns a claim. A name that starts with a slash is a JSON pointer to a nested claim.
pub(super) fn claim<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    if name.starts_with('/') { claims.pointer(name) } else { claims.get(name) }
}

/// Returns the strings of a claim that is a string or a list.
pub(super) fn values<'a>(claims: &'a Value, name: &str) -> Vec<&'a str> {
    match claim(claims, name) {
        Some(Value::String(scopes)) if SCOPE_CLAIMS.contains(&name) => scopes.split(' ').collect(),
        Some(Value::String(value)) => vec![value.as_str()],
        Some(Value::Array(values)) => values.iter().filter_map(Value::as_str).collect(),
        _ => Vec::new(),
    }
}

/// Like [`values`], but also returns the keys of an object, such as the roles of Zitadel. Only `claim_grants` reads
/// these, so that an existing `role_mapping` grants no more after an upgrade.
pub(super) fn values_or_keys<'a>(claims: &'a Value, name: &str) -> Vec<&'a str> {
    let Some(Value::Object(entries)) = claim(claims, name) else { return values(claims, name) };
    let held = entries.iter().filter(|(_, value)| !matches!(value, Value::Null | Value::Bool(false)));
    held.map(|(key, _)| key.as_str()).collect()
}

/// Says which values of a claim gave no `outcome`, or that it has none. Returns `None` if all are used.
pub(super) fn note_on_unused(
    claims: &Value,
    name: &str,
    outcome: &str,
    is_used: impl Fn(&str) -> bool,
) -> Option<String> {
    let mut unused = values_or_keys(claims, name);
    if unused.is_empty() {
        return Some(format!("the JWT has no value in the claim {name}"));
    }
    unused.retain(|value| !is_used(value));
    let quoted = |value: &&str| format!("{:?}", value.chars().take(NAMED_CHARS_MAX).collect::<String>());
    let named: Vec<_> = unused.iter().take(NAMED_VALUES_MAX).map(quoted).collect();
    let rest =
        if unused.len() > named.len() { format!(" and {} more", unused.len() - named.len()) } else { String::new() };
    (!named.is_empty()).then(|| format!("the claim {name} gave no {outcome} for {}{rest}", named.join(", ")))
}
