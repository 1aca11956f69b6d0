//! Tells what a new version of `drop.yml` would save, and which rules and destinations it would deprive of samples.

use std::collections::{BTreeSet, HashMap};

use futures::FutureExt;
use futures::future::BoxFuture;
use pharos_ingest::drop_rules::{TenantDrops, is_protected};
use pharos_model::labels::METRIC_NAME;
use pharos_model::selector::{names_of, selector_text};
use pharos_model::{Matcher, TenantId};
use pharos_query::QueryError;
use serde::Serialize;

use super::index::Index;
use super::standing_readers::{RuleRead, is_forwarded, rule_reads};
use super::stored_drops::{Conflict, StoredDrops};
use crate::App;
use crate::dropping::DropDocument;

/// Maximum number of conflicts that are listed for a tenant.
const CONFLICTS_MAX: usize = 10;

#[derive(Debug, Default, Serialize)]
pub struct DropPreview {
    /// The tenants whose rules change.
    pub tenants: Vec<TenantPreview>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TenantPreview {
    pub tenant: String,
    pub added_rules: usize,
    pub removed_rules: usize,
    /// The active series.
    pub series: u64,
    /// Those that the added rules match. It is too high if their selectors overlap.
    pub dropped_series: u64,
    pub conflicts: Vec<String>,
}

impl App {
    /// Compares a document with the rules in effect.
    pub fn preview_drops<'a>(&'a self, new: &'a DropDocument) -> BoxFuture<'a, Result<DropPreview, QueryError>> {
        async move {
            let mut preview = DropPreview::default();
            let none = TenantDrops::default();
            let tenants: BTreeSet<TenantId> = new.0.keys().cloned().chain(self.node.drop_rules().tenants()).collect();
            for tenant in &tenants {
                let old = self.node.drop_rules().of(tenant).unwrap_or_default();
                let wanted = new.0.get(tenant).unwrap_or(&none);
                let added = wanted.without(&old);
                let added_rules = added.rules().count();
                let removed_rules = old.without(wanted).rules().count();

                if added_rules + removed_rules > 0 {
                    let (series, dropped_series) = saving(Index::of_active_series(&self.reads, tenant), &added).await?;
                    let conflicts = conflicts(self, tenant, &added).await;
                    let tenant = tenant.to_string();
                    let changed =
                        TenantPreview { tenant, added_rules, removed_rules, series, dropped_series, conflicts };
                    preview.tenants.push(changed);
                }
            }
            Ok(preview)
        }
        .boxed()
    }

    /// Describes what the loaded configuration reads of the series that a document would newly drop.
    pub fn drop_conflicts<'a>(&'a self, new: &'a DropDocument) -> BoxFuture<'a, Vec<String>> {
        async move {
            let mut all = Vec::new();
            for (tenant, wanted) in &new.0 {
                let added = wanted.without(&self.node.drop_rules().of(tenant).unwrap_or_default());
                all.extend(conflicts(self, tenant, &added).await);
            }
            all
        }
        .boxed()
    }
}

/// Returns the number of active series, and of those that the rules drop.
async fn saving(index: Index<'_>, drops: &TenantDrops) -> Result<(u64, u64), QueryError> {
    let all = index.counts(METRIC_NAME, Vec::new()).await?;
    let selectors: Vec<Vec<Matcher>> =
        drops.rules().filter(|rule| rule.iter().any(|it| it.name != METRIC_NAME)).map(<[Matcher]>::to_vec).collect();
    let mut matched = HashMap::<String, u64>::new();
    for selector in selectors {
        for (name, series) in index.counts(METRIC_NAME, selector).await? {
            *matched.entry(name).or_default() += series;
        }
    }
    let mut dropped = 0;
    for (name, &series) in all.iter().filter(|(name, _)| !is_protected(name)) {
        let is_whole = drops.covers(&[Matcher::equal(METRIC_NAME, name.as_str())]);
        dropped += if is_whole { series } else { matched.get(name).map_or(0, |matched| series.min(*matched)) };
    }
    Ok((all.values().sum(), dropped))
}

async fn conflicts(app: &App, tenant: &TenantId, added: &TenantDrops) -> Vec<String> {
    let mut found = BTreeSet::new();
    if added.rules().next().is_none() {
        return Vec::new();
    }

    for rule in added.rules() {
        let is_sent = match names_of(rule) {
            Some(names) => names.iter().any(|name| is_forwarded(app, tenant, Some(name.as_str()))),
            None => is_forwarded(app, tenant, None),
        };
        found.extend(is_sent.then(|| (Conflict::Certain, format!("remote_write forwards {}", selector_text(rule)))));
    }

    let stored = StoredDrops::read(Index::of_active_series(&app.reads, tenant), added).await;
    for RuleRead { rule, selector } in rule_reads(app, tenant).await {
        if added.may_affect(&selector)
            && let Some(conflict) = stored.conflict(&selector).await
        {
            found.insert((conflict, format!("the rule {rule} reads {}", selector_text(&selector))));
        }
    }

    let more = found.len().saturating_sub(CONFLICTS_MAX);
    let listed = found.into_iter().take(CONFLICTS_MAX).map(|(_, text)| text);
    listed.chain((more > 0).then(|| format!("and {more} more"))).collect()
}
