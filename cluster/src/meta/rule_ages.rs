//! Since when each recording rule has had its present definition. An automatic repair leaves older samples alone.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use serde::{Deserialize, Serialize};

/// The time at which each fingerprint of a rule was first reported, by tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleAges(BTreeMap<String, BTreeMap<String, i64>>);

/// The fingerprints of all recording rules that a tenant has at one time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadedRules {
    pub tenant: String,
    pub fingerprints: BTreeSet<String>,
    pub at_ms: i64,
}

impl RuleAges {
    /// Returns the fingerprint of a rule, given the hash of what determines its samples.
    pub fn fingerprint(name: &str, hash: u64) -> String {
        format!("{name} {hash:016x}")
    }

    /// Returns whether the tenant has a rule with this name. Nodes that load no rules can tell too.
    pub fn has_rule(&self, tenant: &str, name: &str) -> bool {
        let Some(rules) = self.0.get(tenant) else { return false };
        let later = rules.range::<str, _>((Bound::Included(name), Bound::Unbounded)).map(|(key, _)| key);
        let mut candidates = later.take_while(|key| key.starts_with(name));
        candidates.any(|key| key.rsplit_once(' ').is_some_and(|(rule, _)| rule == name))
    }

    pub fn since_ms(&self, tenant: &str, fingerprint: &str) -> Option<i64> {
        self.0.get(tenant)?.get(fingerprint).copied()
    }

    /// Returns whether a report would change nothing.
    pub fn has_recorded(&self, loaded: &LoadedRules) -> bool {
        self.0.get(&loaded.tenant).into_iter().flat_map(BTreeMap::keys).eq(&loaded.fingerprints)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Forgets the rules that are gone, so that one which returns later counts as new.
    pub(super) fn record(&mut self, LoadedRules { tenant, fingerprints, at_ms }: LoadedRules) {
        let known = self.0.remove(&tenant).unwrap_or_default();
        let with_time = |fingerprint: String| {
            let since_ms = known.get(&fingerprint).copied().unwrap_or(at_ms);
            (fingerprint, since_ms)
        };
        if !fingerprints.is_empty() {
            self.0.insert(tenant, fingerprints.into_iter().map(with_time).collect());
        }
    }

    pub(super) fn drop_tenant(&mut self, tenant: &str) {
        self.0.remove(tenant);
    }
}
