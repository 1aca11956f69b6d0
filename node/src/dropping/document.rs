//! Parses the document `drop.yml`.

use std::collections::BTreeMap;

use pharos_cluster::tenant_ids;
use pharos_config::load::parse;
use pharos_ingest::drop_rules::{TenantDrops, is_protected};
use pharos_model::labels::METRIC_NAME;
use pharos_model::selector::names_of;
use pharos_model::{Matcher, TenantId};
use pharos_promql::{ParserOptions, parse_metric_selector};
use serde::Deserialize;

/// Maximum number of a tenant's rules with `match`. Each pushed series may be compared with all of them.
const SELECTORS_MAX: usize = 100;

/// A valid `drop.yml`. Each tenant in it has at least one rule.
#[derive(Debug, Default)]
pub struct DropDocument(pub BTreeMap<TenantId, TenantDrops>);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Document {
    drop: Vec<Entry>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Entry {
    tenant: String,
    metrics: Vec<String>,
    #[serde(rename = "match")]
    selector: Option<String>,
}

impl DropDocument {
    /// Parses the document. An empty text has no rules.
    pub fn read(text: &str) -> Result<Self, String> {
        let document: Option<Document> = parse(text).map_err(|error| error.to_string())?;
        let mut read = Self::default();
        let mut selectors = BTreeMap::<TenantId, usize>::new();
        for (at, entry) in document.unwrap_or_default().drop.into_iter().enumerate() {
            let within = |error: String| format!("rule {} of drop: {error}", at + 1);
            let tenant = tenant_ids::in_document(&entry.tenant).map_err(|error| within(format!("tenant: {error}")))?;
            let count = selectors.entry(tenant.clone()).or_default();
            *count += usize::from(entry.selector.is_some());
            if *count > SELECTORS_MAX {
                return Err(within(format!("a tenant can have at most {SELECTORS_MAX} rules with `match`")));
            }
            let drops = read.0.entry(tenant).or_default();
            entry.rules().map_err(within)?.into_iter().for_each(|rule| drops.add(rule));
        }
        Ok(read)
    }
}

impl Entry {
    fn rules(&self) -> Result<Vec<Vec<Matcher>>, String> {
        let rules: Vec<Vec<Matcher>> = match (&self.selector, self.metrics.is_empty()) {
            (None, false) => self.metrics.iter().map(|name| vec![Matcher::equal(METRIC_NAME, name.as_str())]).collect(),
            (Some(text), true) => {
                vec![parse_metric_selector(text, &ParserOptions::NONE).map_err(|error| format!("match: {error}"))?]
            }
            _ => return Err("it needs either `metrics` or `match`".to_owned()),
        };
        for rule in &rules {
            // An unset template variable leaves such a rule, which would drop almost everything.
            if rule.iter().all(Matcher::matches_empty) {
                return Err("it needs a metric name, or a matcher that does not match the empty value".to_owned());
            }
            if let Some(name) = names_of(rule).unwrap_or_default().iter().find(|name| is_protected(name)) {
                return Err(format!("the metric {name} cannot be dropped"));
            }
        }
        Ok(rules)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drops() -> TenantDrops {
        let text = "drop: [{tenant: a, metrics: [x, y]}, {tenant: a, match: 'http{job=~\"canary|test\"}'}, \
                    {tenant: a, match: '{__name__=~\"go_.*\"}'}]";
        DropDocument::read(text).unwrap().0.into_values().next().unwrap()
    }

    #[test]
    fn a_selector_is_unaffected_partly_dropped_or_wholly_dropped() {
        let drops = drops();
        for (text, may_affect, covers) in [
            ("z", false, false),
            ("up", false, false),
            ("x{job=\"a\"}", true, true),
            ("{__name__=~\"x|y\"}", true, true),
            ("{__name__=~\"x|z\"}", true, false),
            ("http", true, false),
            ("http{job=\"api\"}", false, false),
            ("http{job!~\"canary|test\"}", false, false),
            ("http{job=\"test\"}", true, true),
            ("go_threads", true, true),
            ("{__name__=~\"go_.*\"}", true, true),
            ("{job=\"api\"}", true, false),
        ] {
            let selector = parse_metric_selector(text, &ParserOptions::NONE).unwrap();
            assert_eq!((drops.may_affect(&selector), drops.covers(&selector)), (may_affect, covers), "{text}");
        }
    }

    #[test]
    fn only_the_rules_that_a_version_adds_are_new() {
        let old = DropDocument::read("drop: [{tenant: a, metrics: [x]}]").unwrap().0.into_values().next().unwrap();
        assert_eq!(drops().without(&old).rules().count(), 3);
        assert_eq!(drops().without(&drops()).rules().count(), 0);
    }

    #[test]
    fn a_rule_that_is_probably_a_mistake_is_rejected() {
        for (entry, expected) in [
            ("{metrics: [x]}", "tenant"),
            ("{tenant: a}", "either `metrics` or `match`"),
            ("{tenant: a, metrics: [x], match: y}", "either `metrics` or `match`"),
            ("{tenant: a, match: '{job=\"\"}'}", "needs a metric name"),
            ("{tenant: a, metrics: [up]}", "up cannot be dropped"),
        ] {
            let error = DropDocument::read(&format!("drop: [{entry}]")).unwrap_err();
            assert!(error.starts_with("rule 1 of drop: ") && error.contains(expected), "{error}");
        }
        assert!(DropDocument::read("").unwrap().0.is_empty());
    }
}
