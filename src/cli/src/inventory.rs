//! Describes the targets and rules of a server by what must be equal in another, for both `compare` commands.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::redact;
use pharos_promql::{ParserOptions, parse_expr};
use serde_json::Value;

use super::fields::{items, text};

/// The objects of a response, by their descriptions.
pub(crate) type Inventory<'a> = BTreeMap<String, &'a Value>;

/// `data` is that of `/api/v1/targets`.
pub(crate) fn targets(data: &Value) -> Inventory<'_> {
    let describe = |target: &Value| format!("target {} {}", url(target), labels(&target["labels"]));
    items(&data["activeTargets"]).iter().map(|target| (describe(target), target)).collect()
}

/// `data` is that of `/api/v1/rules`.
pub(crate) fn rules(data: &Value) -> Inventory<'_> {
    let mut all = Inventory::new();
    for group in items(&data["groups"]) {
        for rule in items(&group["rules"]) {
            all.insert(describe_rule(text(&group["name"]), rule), rule);
        }
    }
    all
}

pub(crate) fn describe_rule(group: &str, rule: &Value) -> String {
    // Versions of Prometheus print the same expression differently.
    let written = text(&rule["query"]);
    let query = parse_expr(written, &ParserOptions::ALL).map_or_else(|_| written.to_owned(), |it| it.to_string());
    format!("rule {group}/{} {}: {query}", text(&rule["name"]), labels(&rule["labels"]))
}

/// Describes the URLs that Pharos scrapes several times, and more often than the other server does.
pub(crate) fn repeated_scrapes(ours: &Value, theirs: &Value) -> Vec<String> {
    let theirs = pools_by_url(theirs);
    let mut ours = pools_by_url(ours);
    ours.retain(|url, pools| pools.len() > theirs.get(url).map_or(1, Vec::len));
    ours.iter().map(|(url, pools)| format!("Pharos scrapes {url} twice or more, in {}", pools.join(" and "))).collect()
}

fn pools_by_url(data: &Value) -> BTreeMap<String, Vec<&str>> {
    let mut pools = BTreeMap::<_, Vec<_>>::new();
    for target in items(&data["activeTargets"]) {
        pools.entry(url(target)).or_default().push(text(&target["scrapePool"]));
    }
    pools
}

/// Returns the URL of a target as Pharos shows it. Prometheus masks no parameters.
fn url(target: &Value) -> String {
    redact::url(text(&target["scrapeUrl"]))
}

pub(crate) fn labels(object: &Value) -> String {
    let pairs = object.as_object().into_iter().flatten().map(|(name, value)| format!("{name}={value}"));
    format!("{{{}}}", Vec::from_iter(pairs.collect::<BTreeSet<_>>()).join(", "))
}
