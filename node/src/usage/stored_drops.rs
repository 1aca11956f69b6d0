//! Decides by the stored series whether a drop affects a selector. A selector or a rule without a metric name overlaps
//! almost any other, so comparing the two says little. Whatever cannot be looked up counts as affected.

use std::collections::BTreeSet;

use pharos_ingest::drop_rules::TenantDrops;
use pharos_model::labels::METRIC_NAME;
use pharos_model::selector::{may_overlap, names_of};
use pharos_model::{Matcher, TimeRange};

use super::index::Index;
use super::limits_name;

/// Long enough to include the series of a weekly job.
const LATELY_MS: i64 = 8 * 24 * 3_600_000;

/// How sure it is that a drop affects a selector. The surest comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Conflict {
    Certain,
    /// The metric has no series yet, or they cannot be looked up.
    Possible,
}

pub(super) struct StoredDrops<'a> {
    index: Index<'a>,
    drops: &'a TenantDrops,
    /// For each rule that names no metric, those of which it has matched series lately.
    matched: Vec<Option<BTreeSet<String>>>,
}

impl<'a> StoredDrops<'a> {
    pub(super) async fn read(active: Index<'a>, drops: &'a TenantDrops) -> Self {
        let index = Index { range: TimeRange::new(active.range.start_ms - LATELY_MS, active.range.end_ms), ..active };
        let rules: Vec<Vec<Matcher>> = drops.rules().map(<[Matcher]>::to_vec).collect();
        let mut matched = Vec::new();
        for rule in rules {
            matched.push(if rule.iter().any(limits_name) { None } else { names(index, rule).await });
        }
        Self { index, drops, matched }
    }

    pub(super) async fn conflict(&self, selector: &[Matcher]) -> Option<Conflict> {
        let is_named = selector.iter().any(limits_name);
        // The other matchers of an alert often select series that exist only during a fault.
        let wanted: Vec<Matcher> = selector.iter().filter(|it| !is_named || it.name == METRIC_NAME).cloned().collect();
        let Some(stored) = names(self.index, wanted).await else { return Some(Conflict::Possible) };
        if is_named && self.drops.covers(selector) || stored.iter().any(|name| self.affects_metric(selector, name)) {
            return Some(Conflict::Certain);
        }
        let lacks_series = stored.len() < names_of(selector).map_or(1, <[String]>::len);
        (is_named && lacks_series).then_some(Conflict::Possible)
    }

    fn affects_metric(&self, selector: &[Matcher], name: &str) -> bool {
        let selector = [&[Matcher::equal(METRIC_NAME, name)][..], selector].concat();
        let mut rules = self.drops.rules().zip(&self.matched);
        self.drops.may_affect(&selector)
            && rules.any(|(rule, matched)| {
                may_overlap(rule, &selector) && matched.as_ref().is_none_or(|it| it.contains(name))
            })
    }
}

async fn names(index: Index<'_>, selector: Vec<Matcher>) -> Option<BTreeSet<String>> {
    Some(index.names(selector).await.ok()?.iter().map(str::to_owned).collect())
}
