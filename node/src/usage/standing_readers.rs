//! What the loaded configuration reads, whether or not it has run yet: rules, and outgoing remote write.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use pharos_config::NameValidation;
use pharos_config::relabel::{self, Action, RelabelConfig};
use pharos_model::labels::METRIC_NAME;
use pharos_model::tenant::ANONYMOUS;
use pharos_model::{LabelSet, Matcher, TenantId};
use pharos_query::Engine;
use pharos_query::view::Views;
use pharos_replica::off_thread;
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::group::Rule;
use serde::Serialize;

use crate::App;

/// A selector of a rule.
#[derive(Debug)]
pub(super) struct RuleRead {
    pub rule: Arc<ReadingRule>,
    pub selector: Vec<Matcher>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct ReadingRule {
    #[serde(skip)]
    pub owner: TenantId,
    group: String,
    name: String,
    query: String,
}

impl fmt::Display for ReadingRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in group {} of tenant {}", self.name, self.group, self.owner)
    }
}

/// Returns the selectors with which the rules of any tenant read this one, directly or through a view.
pub(super) async fn rule_reads(app: &App, tenant: &TenantId) -> Vec<RuleRead> {
    let all = all_groups(app);
    let engine = Arc::clone(&app.engine);
    let tenant = tenant.clone();
    let views = Arc::clone(&app.views);
    off_thread(move || {
        let mut reads = Vec::new();
        for (owner, groups) in &all {
            for group in groups.iter().map(|configured| &configured.group) {
                let sources = &group.source_tenants;
                let is_direct = sources.contains(&tenant) || (sources.is_empty() && *owner == tenant);
                let view = sources.iter().find_map(|name| views.get(name.as_str()));
                let in_view = view.as_deref().map(|view| view.sources_of(&tenant)).unwrap_or_default();

                if is_direct || !in_view.is_empty() {
                    for rule in &group.rules {
                        let reading = Arc::new(ReadingRule {
                            owner: owner.clone(),
                            group: group.name.clone(),
                            name: rule.name().to_owned(),
                            query: rule.query().to_owned(),
                        });
                        let read = |selector: Vec<Matcher>| RuleRead { rule: Arc::clone(&reading), selector };
                        for selector in selectors_of(&engine, rule) {
                            reads.extend(in_view.iter().filter_map(|source| source.matchers(&selector)).map(read));
                            reads.extend(is_direct.then_some(selector).map(read));
                        }
                    }
                }
            }
        }
        reads
    })
    .await
}

/// Returns the names of the metrics that the tenant's rules record.
pub(super) fn recorded_names(app: &App, tenant: &TenantId) -> BTreeSet<String> {
    let groups = all_groups(app).into_iter().filter(|(owner, _)| owner == tenant).flat_map(|(_, groups)| groups);
    let mut names = BTreeSet::new();
    for configured in groups {
        let recording = configured.group.rules.iter().filter(|rule| matches!(rule, Rule::Recording(_)));
        names.extend(recording.map(|rule| rule.name().to_owned()));
    }
    names
}

fn all_groups(app: &App) -> Vec<(TenantId, Vec<Arc<ConfiguredGroup>>)> {
    let mut all = app.tenants.all_groups();
    all.push((TenantId::anonymous(), app.rules.manager().configured()));
    all
}

/// A template can compute the text of its query, so each of its words counts as a metric name.
fn selectors_of(engine: &Engine, rule: &Rule) -> Vec<Vec<Matcher>> {
    let inputs = engine.inputs(rule.source()).map(|inputs| inputs.selectors).unwrap_or_default();
    let mut selectors: Vec<Vec<Matcher>> = inputs.into_iter().map(|(selector, _)| selector).collect();
    // A selector of a cross-tenant rule may name the tenant, which no stored series does.
    selectors.iter_mut().for_each(|selector| selector.retain(|it| it.name != pharos_model::scope::TENANT_LABEL));
    if let Rule::Alerting(rule) = rule {
        for template in rule.labels.values().chain(rule.annotations.values()) {
            if !template.is_plain() && template.text().contains("query") {
                selectors.extend(words(template.text()).into_iter().map(|it| vec![Matcher::equal(METRIC_NAME, it)]));
            }
        }
    }
    selectors
}

/// Returns the words of a text that could be metric names. A word after a backslash is also returned without the escape
/// sequence that it may begin with, such as `\n` or `\u003e` in JSON.
pub fn words(text: &str) -> BTreeSet<&str> {
    let mut words = BTreeSet::<&str>::new();
    for (at, part) in text.split('\\').enumerate() {
        // A dot or a non-ASCII letter may be part of a name, or may only stand beside one.
        for is_letter in [|it: char| it.is_ascii_alphanumeric(), |it: char| it.is_alphanumeric() || it == '.'] {
            let mut of_part = part.split(|it: char| !is_letter(it) && it != '_' && it != ':').peekable();
            if let Some(first) = of_part.peek().copied().filter(|_| at > 0) {
                words.extend(first.get(if first.starts_with('u') { 5.. } else { 1.. }));
            }
            words.extend(of_part);
        }
    }
    words.remove("");
    words
}

/// Returns whether `remote_write` may forward series of a metric, or of any metric if `name` is `None`.
pub(super) fn is_forwarded(app: &App, tenant: &TenantId, name: Option<&str>) -> bool {
    let config = app.config();
    let passes = |rules: &[RelabelConfig]| name.is_none_or(|name| may_keep(rules, name));
    tenant.as_str() == ANONYMOUS && config.loaded.config.remote_write.iter().any(|it| passes(&it.write_relabel_configs))
}

/// Only the rules that test nothing but the original name can tell that no series of a metric is kept.
fn may_keep(rules: &[RelabelConfig], name: &str) -> bool {
    let may_rename = |it: &RelabelConfig| {
        it.action == Action::LabelMap || it.target_label == METRIC_NAME || it.target_label.contains('$')
    };
    let mut labels = LabelSet::from_pairs([(METRIC_NAME, name)]).to_builder();
    rules
        .iter()
        .take_while(|it| !may_rename(it))
        .filter(|it| matches!(it.action, Action::Keep | Action::Drop) && it.source_labels.0 == [METRIC_NAME])
        .all(|it| relabel::process(&mut labels, std::slice::from_ref(it), NameValidation::Utf8))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_after_an_escape_sequence_is_found() {
        let found = words(r#"{"expr": "sum(\nfirst_total{job=\"$job\"})\u003esecond:rate5m"}"#);
        assert!(found.contains("first_total") && found.contains("second:rate5m"), "{found:?}");
        assert!(!found.contains("first"));
    }

    #[test]
    fn a_name_with_dots_and_any_letters_is_found() {
        assert!(words(r#"{{ query "sum(http.größe)" }}"#).contains("http.größe"));
    }

    #[test]
    fn only_a_rule_on_the_name_proves_that_a_metric_is_not_forwarded() {
        for (rules, expected) in [
            ("[]", true),
            ("[{source_labels: [__name__], regex: 'job:.*', action: keep}]", false),
            ("[{source_labels: [job], regex: api, action: keep}]", true),
            ("[{target_label: __name__, replacement: b}, {source_labels: [__name__], regex: b, action: keep}]", true),
        ] {
            let parsed: Vec<RelabelConfig> = pharos_config::load::parse(rules).unwrap().unwrap_or_default();
            assert_eq!(may_keep(&parsed, "a"), expected, "{rules}");
        }
    }
}
