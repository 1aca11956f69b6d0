//! Finds the rules that read one metric, from the same reads as the usage report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use pharos_model::labels::METRIC_NAME;
use pharos_model::selector::selector_text;
use pharos_model::{Matcher, TenantId};
use pharos_query::QueryError;
use serde::Serialize;

use super::index::Index;
use super::limits_name;
use super::standing_readers::{ReadingRule, RuleRead, rule_reads};
use crate::App;

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MetricRules {
    rules: BTreeSet<Arc<ReadingRule>>,
    /// The rules of other tenants are only counted, because their texts belong to those tenants.
    other_rules: usize,
}

impl App {
    pub fn rules_of_metric<'a>(
        &'a self,
        tenant: &'a TenantId,
        metric: &'a str,
    ) -> BoxFuture<'a, Result<MetricRules, QueryError>> {
        async move {
            let mut found = BTreeSet::new();
            let mut nameless = BTreeMap::<String, (Vec<Matcher>, Vec<Arc<ReadingRule>>)>::new();
            for RuleRead { rule, selector } in rule_reads(self, tenant).await {
                if selector.iter().any(|it| it.name == METRIC_NAME && !it.matches(metric)) {
                    continue;
                }
                if selector.iter().any(limits_name) {
                    found.insert(rule);
                } else {
                    nameless.entry(selector_text(&selector)).or_insert_with(|| (selector, Vec::new())).1.push(rule);
                }
            }

            // Only the series can tell whether a selector such as `{job="api"}` reads the metric.
            let index = Index::of_active_series(&self.reads, tenant);
            for (mut selector, rules) in nameless.into_values() {
                selector.push(Matcher::equal(METRIC_NAME, metric));
                if !index.names(selector).await?.is_empty() {
                    found.extend(rules);
                }
            }

            let (rules, others): (BTreeSet<_>, BTreeSet<_>) = found.into_iter().partition(|it| it.owner == *tenant);
            Ok(MetricRules { rules, other_rules: others.len() })
        }
        .boxed()
    }
}
