//! The retention rules for tenants and series, from the cluster's document `retention.yml`.

use std::cmp::Reverse;
use std::sync::Arc;

use pharos_cluster::tenant_ids;
use pharos_config::PromDuration;
use pharos_config::load::parse;
use pharos_model::{Matcher, TenantId};
use pharos_promql::{ParserOptions, parse_metric_selector};
use pharos_storage::retention::{SelectorRetention, SeriesRetention};
use serde::{Deserialize, Deserializer};

/// The whole document.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Document {
    retention: Vec<RuleText>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct RuleText {
    /// The tenant. If it is missing, the rule applies to all tenants.
    tenant: Option<String>,
    /// A series selector. Without one, the rule applies to the series that no selector matches.
    #[serde(rename = "match")]
    selector: Option<String>,
    /// The retention time. Zero means forever.
    keep: PromDuration,
}

/// The same document, reduced to whether each rule has a `tenant` or `match` key without a value.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct EmptyKeys {
    retention: Vec<EmptyRuleKeys>,
}

#[derive(Debug, Deserialize)]
struct EmptyRuleKeys {
    #[serde(default, deserialize_with = "is_null")]
    tenant: bool,
    #[serde(default, deserialize_with = "is_null", rename = "match")]
    selector: bool,
}

fn is_null<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    Ok(Option::<String>::deserialize(deserializer)?.is_none())
}

/// The retention rules, in document order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RetentionRules(Vec<Rule>);

#[derive(Clone, Debug, PartialEq)]
struct Rule {
    tenant: Option<TenantId>,
    matchers: Option<Vec<Matcher>>,
    keep_ms: Option<i64>,
}

impl Rule {
    fn applies_to(&self, tenant: &TenantId) -> bool {
        self.tenant.as_ref().is_none_or(|of| of == tenant)
    }
}

impl RetentionRules {
    /// Parses the document. An empty text has no rules.
    pub fn read(text: &str, options: &ParserOptions) -> Result<Self, String> {
        let document: Option<Document> = parse(text).map_err(|error| error.to_string())?;
        let rule = |(at, text): (usize, RuleText)| {
            let within = |error: String| format!("rule {} of retention: {error}", at + 1);
            let tenant = text.tenant.map(|tenant| tenant_ids::in_document(&tenant)).transpose();
            let matchers = text.selector.map(|selector| parse_metric_selector(&selector, options)).transpose();
            Ok(Rule {
                tenant: tenant.map_err(within)?,
                matchers: matchers.map_err(|error| within(format!("match: {error}")))?,
                keep_ms: Some(text.keep.0).filter(|keep_ms| *keep_ms > 0),
            })
        };
        let rules = document.unwrap_or_default().retention.into_iter().enumerate();
        rules.map(rule).collect::<Result<_, String>>().map(Self)
    }

    /// Reads a document that an operator submits. Unlike [`Self::read`], which also reads documents that older releases
    /// accepted, it rejects a `tenant` or `match` without a value, and a selector without one, such as `{}` or
    /// `{team=""}`. An unset template variable leaves these, and the rule would then apply to almost everything.
    pub fn read_new(text: &str, options: &ParserOptions) -> Result<Self, String> {
        let rules = Self::read(text, options)?;
        let keys: Option<EmptyKeys> = parse(text).map_err(|error| error.to_string())?;
        let has_no_value = |matchers: &[Matcher]| matchers.iter().all(|it| it.value.is_empty() && it.matches_empty());
        for (at, rule) in keys.unwrap_or_default().retention.iter().enumerate() {
            let selects_all = rule.selector || rules.0[at].matchers.as_deref().is_some_and(has_no_value);
            if let Some(key) = rule.tenant.then_some("tenant").or(selects_all.then_some("match")) {
                return Err(format!(
                    "rule {} of retention: `{key}` has no value. Give it one, or remove the key to apply the rule to everything",
                    at + 1
                ));
            }
        }
        Ok(rules)
    }

    /// Returns the rules that stand in for unknown ones.
    pub(super) fn keeping_everything() -> Self {
        Self(vec![Rule { tenant: None, matchers: None, keep_ms: None }])
    }

    pub(super) fn apply_to(&self, tenant: &TenantId) -> bool {
        self.0.iter().any(|rule| rule.applies_to(tenant))
    }

    /// Returns whether `earlier` has a rule for a tenant and a selector for which these rules have none.
    pub(super) fn omit_a_rule_of(&self, earlier: &Self) -> bool {
        let is_kept = |old: &Rule| self.0.iter().any(|new| new.tenant == old.tenant && new.matchers == old.matchers);
        !earlier.0.iter().all(is_kept)
    }

    /// Returns the tenants that the rules name.
    pub fn tenants(&self) -> impl Iterator<Item = &TenantId> {
        self.0.iter().filter_map(|rule| rule.tenant.as_ref())
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns the retention for a tenant, or `None` if no rule applies to it. Series that no rule covers get
    /// `otherwise_ms`.
    pub fn of(&self, tenant: &TenantId, otherwise_ms: Option<i64>) -> Option<Arc<SeriesRetention>> {
        let rules: Vec<&Rule> = self.0.iter().filter(|rule| rule.applies_to(tenant)).collect();
        if rules.is_empty() {
            return None;
        }
        let of_selector =
            |rule: &&Rule| Some(SelectorRetention { matchers: rule.matchers.clone()?, keep_ms: rule.keep_ms });
        let selectors = rules.iter().filter_map(of_selector).collect();
        let without = rules.iter().filter(|rule| rule.matchers.is_none());
        // A rule for the tenant takes precedence over a rule for all tenants. Among equals, the longest retention wins.
        let default = without.min_by_key(|rule| (rule.tenant.is_none(), Reverse(rule.keep_ms.unwrap_or(i64::MAX))));
        Some(Arc::new(SeriesRetention { selectors, default_ms: default.map_or(otherwise_ms, |rule| rule.keep_ms) }))
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::LabelSet;

    use super::*;

    const DAY_MS: i64 = 24 * 3_600_000;
    const TEXT: &str = "retention:
  - keep: 30d
  - {tenant: team-a, keep: 10d}
  - {match: '{job=\"billing\"}', keep: 5y}
  - {match: 'debug_info', keep: 3d}
  - {tenant: team-b, match: '{job=\"billing\"}', keep: 0}
";

    fn days(rules: &RetentionRules, tenant: &str, labels: &[(&str, &str)]) -> Option<i64> {
        let rules = rules.of(&TenantId::new(tenant).unwrap(), Some(15 * DAY_MS)).unwrap();
        let rule = rules.rule_of(&LabelSet::from_pairs(labels.iter().copied()));
        rules.keep_ms(rule).map(|keep_ms| keep_ms / DAY_MS)
    }

    #[test]
    fn selectors_come_before_tenants_and_tenants_before_all() {
        let rules = RetentionRules::read(TEXT, &ParserOptions::default()).unwrap();
        let of = |tenant, labels: &[(&str, &str)]| days(&rules, tenant, labels);
        assert_eq!(of("x", &[("job", "a")]), Some(30));
        assert_eq!(of("team-a", &[("job", "a")]), Some(10));
        assert_eq!(of("team-a", &[("job", "billing")]), Some(5 * 365));
        assert_eq!(of("team-a", &[("__name__", "debug_info")]), Some(3));
        assert_eq!(of("x", &[("__name__", "debug_info"), ("job", "billing")]), Some(5 * 365));
        assert_eq!(of("team-b", &[("job", "billing")]), None);
    }

    #[test]
    fn series_without_a_rule_use_the_retention_of_the_flags() {
        let read = |text| RetentionRules::read(text, &ParserOptions::default()).unwrap();
        assert_eq!(read("").of(&TenantId::anonymous(), Some(1)), None);
        let other = read("retention: [{tenant: other, keep: 1d}]");
        assert_eq!(other.of(&TenantId::anonymous(), Some(1)), None);
        let one = read("retention: [{match: up, keep: 1d}]");
        assert_eq!(days(&one, "x", &[("job", "a")]), Some(15));
    }

    #[test]
    fn invalid_rules_are_rejected_with_their_position() {
        let error = |text| RetentionRules::read(text, &ParserOptions::default()).unwrap_err();
        let wrong = error("retention: [{keep: 1d}, {match: '{job=', keep: 1d}]");
        assert!(wrong.starts_with("rule 2 of retention: match: "), "{wrong}");
        assert!(error("retention: [{keep: soon}]").contains("soon"));
        assert!(error("retention: [{keep: 1d, job: a}]").contains("job"));
        assert!(error("retention: [{match: up}]").contains("keep"));
    }

    #[test]
    fn a_new_document_may_not_leave_a_tenant_or_selector_empty() {
        let options = ParserOptions::default();
        for key in ["tenant", "match"] {
            let text = format!("retention:\n- keep: 5y\n- {key}:\n  keep: 1d\n");
            let error = RetentionRules::read_new(&text, &options).unwrap_err();
            assert!(error.starts_with(&format!("rule 2 of retention: `{key}` has no value")), "{error}");
            assert_eq!(RetentionRules::read(&text, &options).unwrap().count(), 2, "a stored document still applies");
            assert!(RetentionRules::read_new(&text.replace(":\n  keep", ": ''\n  keep"), &options).is_err());
        }
        let with =
            |selector| RetentionRules::read_new(&format!("retention: [{{match: '{selector}', keep: 1d}}]"), &options);
        for selector in ["{ }", r#"{team=""}"#, r#"{team=~"",job=""}"#] {
            let error = with(selector).unwrap_err();
            assert!(error.starts_with("rule 1 of retention: `match` has no value"), "{error}");
        }
        for selector in [r#"{team!=""}"#, r#"{team!="a"}"#, r#"{team="",__name__=~".+"}"#] {
            assert_eq!(with(selector).unwrap().count(), 1);
        }
        assert_eq!(RetentionRules::read_new(TEXT, &options), RetentionRules::read(TEXT, &options));
    }
}
