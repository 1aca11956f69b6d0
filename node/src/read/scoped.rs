//! Index lookups within a [`ReadScope`]. Each tenant is asked in turn, with its enforced matchers.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::scope::TENANT_LABEL;
use pharos_model::{Exemplar, Feature, LabelSet, ReadScope, StringList};
use pharos_query::QueryError;
use pharos_replica::off_thread;

use super::index::{IndexRequest, Newest};
use super::label_counts::LabelCounts;
use crate::Node;

/// The index lookups of [`Node`], for the series of a scope. They ignore the tenant of a request.
#[derive(Clone, Copy, Debug)]
pub struct ScopedIndex<'a> {
    node: &'a Node,
    scope: &'a ReadScope,
}

impl Node {
    pub fn scoped<'a>(&'a self, scope: &'a ReadScope) -> ScopedIndex<'a> {
        ScopedIndex { node: self, scope }
    }

    pub fn has_scoped_reads(&self) -> bool {
        self.cluster.supports(Feature::ScopedReads)
    }
}

impl ScopedIndex<'_> {
    pub async fn label_names(self, asked: IndexRequest) -> Result<StringList, QueryError> {
        if self.scope.is_whole_tenant() {
            return self.node.label_names(IndexRequest { tenant: self.scope.first().clone(), ..asked }).await;
        }
        let mut names = BTreeSet::new();
        for request in self.requests(&asked) {
            // Renaming changes the order, so the list is cut afterwards.
            let stored = self.node.label_names(IndexRequest { limit: usize::MAX, ..request }).await?;
            names.extend(stored.iter().map(|name| self.scope.shown_name(name).into_owned()));
        }
        if self.scope.is_cross_tenant() && !names.is_empty() {
            names.insert(TENANT_LABEL.to_owned());
        }
        Ok(names.iter().map(String::as_str).take(asked.limit).collect())
    }

    pub async fn label_values(self, name: &str, asked: IndexRequest) -> Result<StringList, QueryError> {
        let Some(name) = self.scope.stored_name(name) else { return self.tenants_with_series(asked).await };
        let mut lists = Vec::new();
        for request in self.requests(&asked) {
            lists.push(self.node.label_values(name, request).await?);
        }
        if lists.len() <= 1 {
            return Ok(lists.pop().unwrap_or_default());
        }
        asked.memory.try_grow(lists.iter().map(StringList::memory_bytes).sum())?;
        Ok(StringList::merge(&lists, asked.limit))
    }

    pub async fn series(self, asked: IndexRequest) -> Result<Vec<LabelSet>, QueryError> {
        let mut all = Vec::new();
        for request in self.requests(&asked) {
            let (tenant, limit) = (request.tenant.clone(), asked.limit - all.len());
            if limit > 0 {
                let found = self.node.series(IndexRequest { limit, ..request }).await?;
                all.extend(found.into_iter().map(|labels| self.scope.labels(&tenant, labels)));
            }
        }
        if self.scope.is_cross_tenant() {
            all.sort();
        }
        Ok(all)
    }

    pub async fn exemplars(self, asked: IndexRequest) -> Result<Vec<(LabelSet, Vec<Exemplar>)>, QueryError> {
        // Unlike the other lookups, this one selects nothing without a selector.
        if asked.matcher_sets.is_empty() {
            return Ok(Vec::new());
        }
        let mut all = BTreeMap::new();
        for request in self.requests(&asked) {
            let tenant = request.tenant.clone();
            let found = self.node.exemplars(request).await?;
            all.extend(found.into_iter().map(|(labels, list)| (self.scope.labels(&tenant, labels), list)));
        }
        Ok(all.into_iter().collect())
    }

    pub async fn newest(self, asked: IndexRequest) -> Result<BTreeMap<LabelSet, Newest>, QueryError> {
        let mut all = BTreeMap::new();
        for request in self.requests(&asked) {
            let tenant = request.tenant.clone();
            let found = self.node.newest(request).await?;
            if !self.scope.is_cross_tenant() {
                return Ok(found);
            }
            all.extend(found.into_iter().map(|(labels, newest)| (self.scope.labels(&tenant, labels), newest)));
        }
        Ok(all)
    }

    /// Counts the series of the heads that satisfy the only matcher set, for all labels or for those in `names`.
    pub async fn label_counts(self, names: Option<&[String]>, asked: IndexRequest) -> Result<LabelCounts, QueryError> {
        let stored: Option<Vec<String>> = names
            .map(|names| names.iter().filter_map(|name| self.scope.stored_name(name)).map(str::to_owned).collect());
        let mut sum = LabelCounts::default();
        for request in self.requests(&asked) {
            let of_nodes = self.node.label_counts(stored.clone(), &request).await?;
            let scope = self.scope.clone();
            let merge = move || {
                of_nodes.into_iter().for_each(|counts| sum.merge(counts, &scope, &request.tenant));
                sum
            };
            sum = off_thread(merge).await;
        }
        sum.labels.retain(|name, _| names.is_none_or(|names| names.contains(name)));
        Ok(sum)
    }

    async fn tenants_with_series(self, asked: IndexRequest) -> Result<StringList, QueryError> {
        let mut tenants = StringList::default();
        for request in self.requests(&asked) {
            let tenant = request.tenant.clone();
            if tenants.len() < asked.limit && !self.node.label_names(request).await?.is_empty() {
                tenants.push(tenant.as_str());
            }
        }
        Ok(tenants)
    }

    /// Returns a request for each tenant that the selectors do not exclude.
    fn requests(self, asked: &IndexRequest) -> Vec<IndexRequest> {
        let everything = [Vec::new()];
        let sets = if asked.matcher_sets.is_empty() { &everything[..] } else { &asked.matcher_sets[..] };
        let requests = self.scope.tenants().iter().filter_map(|part| {
            let matcher_sets: Vec<_> = sets.iter().filter_map(|set| self.scope.matchers(part, set)).collect();
            let range = self.scope.range(asked.range).filter(|_| !matcher_sets.is_empty())?;
            let (tenant, memory) = (part.tenant.clone(), asked.memory.clone());
            Some(IndexRequest { tenant, matcher_sets, range, limit: asked.limit, memory })
        });
        requests.collect()
    }
}
