//! Decides which scraped and pushed series are not stored, and how a selector relates to them. The node reads the rules
//! from the document `drop.yml`.
//!
//! Invariant: no rule drops a [protected](is_protected) metric.

use std::collections::BTreeMap;
use std::sync::Arc;

use hashbrown::HashMap;
use parking_lot::RwLock;
use pharos_model::labels::{METRIC_NAME, USAGE_METRIC};
use pharos_model::selector::{allows, implies, may_overlap, names_of};
use pharos_model::{MatchOp, Matcher, TenantId};

/// Returns whether a metric reports on targets, alerts or usage, and is therefore never dropped.
pub fn is_protected(name: &str) -> bool {
    const OF_SCRAPES: [&str; 7] = [
        "duration_seconds",
        "samples_scraped",
        "samples_post_metric_relabeling",
        "series_added",
        "timeout_seconds",
        "sample_limit",
        "body_size_bytes",
    ];
    let is_of_scrapes = name.strip_prefix("scrape_").is_some_and(|rest| OF_SCRAPES.contains(&rest));
    is_of_scrapes || name == "up" || name == USAGE_METRIC || name.starts_with("ALERTS")
}

/// The rules in effect on a node. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct DropRules(Arc<RwLock<BTreeMap<TenantId, Arc<TenantDrops>>>>);

impl DropRules {
    /// Returns the rules of a tenant. The pointer stays the same as long as they do.
    pub fn of(&self, tenant: &TenantId) -> Option<Arc<TenantDrops>> {
        self.0.read().get(tenant).cloned()
    }

    pub fn tenants(&self) -> Vec<TenantId> {
        self.0.read().keys().cloned().collect()
    }

    pub fn is_empty(&self) -> bool {
        self.0.read().is_empty()
    }

    pub fn replace(&self, tenants: BTreeMap<TenantId, TenantDrops>) {
        let shared = |(tenant, drops): (TenantId, TenantDrops)| {
            let unchanged = self.of(&tenant).filter(|old| **old == drops);
            (tenant, unchanged.unwrap_or_else(|| Arc::new(drops)))
        };
        let tenants = tenants.into_iter().map(shared).collect();
        *self.0.write() = tenants;
    }
}

/// The rules of one tenant. Each is a selector.
#[derive(Debug, Default, PartialEq)]
pub struct TenantDrops {
    /// The rules with an exact metric name, so that a series is not compared with each of them.
    named: HashMap<Vec<u8>, Vec<Vec<Matcher>>>,
    others: Vec<Vec<Matcher>>,
}

impl TenantDrops {
    pub fn add(&mut self, rule: Vec<Matcher>) {
        let name = rule.iter().find(|it| it.name == METRIC_NAME && it.op == MatchOp::Equal).map(|it| it.value.clone());
        let rules = match name {
            Some(name) => self.named.entry(name.into_bytes()).or_default(),
            None => &mut self.others,
        };
        if !rules.contains(&rule) {
            rules.push(rule);
        }
    }

    /// Returns the rules in no particular order.
    pub fn rules(&self) -> impl Iterator<Item = &[Matcher]> {
        self.named.values().flatten().chain(&self.others).map(Vec::as_slice)
    }

    /// Returns the rules that `other` lacks.
    pub fn without(&self, other: &Self) -> Self {
        let mut rest = Self::default();
        for rule in self.rules() {
            let name = names_of(rule).and_then(<[String]>::first).map_or("", String::as_str);
            if !other.rules_for(name).any(|known| known == rule) {
                rest.add(rule.to_vec());
            }
        }
        rest
    }

    /// Returns `false` if no series of this metric is dropped, whatever its other labels.
    #[inline]
    pub(crate) fn may_drop_metric(&self, name: &[u8]) -> bool {
        !self.others.is_empty() || self.named.contains_key(name)
    }

    /// Returns whether a series is dropped. `value_of` returns the value of a label, or "" if the series lacks it.
    pub fn drops<'a>(&self, value_of: impl Fn(&str) -> &'a str) -> bool {
        let name = value_of(METRIC_NAME);
        let holds = |it: &Matcher| it.matches(if it.name == METRIC_NAME { name } else { value_of(&it.name) });
        self.rules_for(name).any(|rule| rule.iter().all(holds)) && !is_protected(name)
    }

    /// Returns `false` if it is certain that the selector matches no dropped series.
    pub fn may_affect(&self, selector: &[Matcher]) -> bool {
        let overlaps = |rule: &[Matcher]| may_overlap(rule, selector);
        let Some(names) = names_of(selector) else { return self.rules().any(overlaps) };
        let mut names = names.iter().filter(|name| !is_protected(name) && allows(selector, METRIC_NAME, name));
        names.any(|name| self.rules_for(name).any(|rule| allows(rule, METRIC_NAME, name) && overlaps(rule)))
    }

    /// Returns `true` if it is certain that the selector matches only dropped series.
    pub fn covers(&self, selector: &[Matcher]) -> bool {
        let Some(names) = names_of(selector) else {
            let is_covered = self.others.iter().any(|rule| rule.iter().all(|it| implies(selector, it)));
            return is_covered && !allows(selector, METRIC_NAME, "up");
        };
        names.iter().all(|name| {
            let holds = |it: &Matcher| if it.name == METRIC_NAME { it.matches(name) } else { implies(selector, it) };
            !is_protected(name) && self.rules_for(name).any(|rule| rule.iter().all(holds))
        })
    }

    fn rules_for<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a [Matcher]> + use<'a> {
        self.named.get(name.as_bytes()).into_iter().flatten().chain(&self.others).map(Vec::as_slice)
    }
}
