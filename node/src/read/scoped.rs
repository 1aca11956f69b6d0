//! Index lookups within a [`ReadScope`]. Each tenant is asked in turn, with its enforced matchers.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::scope::TENANT_LABEL;
use pharos_model::{Exemplar, LabelSet, ReadScope, StringList};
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

    /// Returns the scope with the limits of its tenants.
    pub fn limit_reads(&self, scope: ReadScope) -> ReadScope {
        self.limits().limit_reads(scope)
    }
}

impl ScopedIndex<'_> {
    pub async fn label_names(self, request: IndexRequest) -> Result<StringList, QueryError> {
        if self.scope.is_whole_tenant() {
            return self.node.label_names(IndexRequest { tenant: self.scope.first().clone(), ..request }).await;
        }
        let mut names = BTreeSet::new();
        for part in self.requests(&request) {
            // Renaming changes the order, so the list is cut afterwards.
            let stored = self.node.label_names(IndexRequest { limit: usize::MAX, ..part }).await?;
            names.extend(stored.iter().map(|name| self.scope.shown_name(name).into_owned()));
        }
        if self.scope.is_cross_tenant() && !names.is_empty() {
            names.insert(TENANT_LABEL.to_owned());
        }
        Ok(names.iter().map(String::as_str).take(request.limit).collect())
    }

    pub async fn label_values(self, name: &str, request: IndexRequest) -> Result<StringList, QueryError> {
        let Some(name) = self.scope.stored_name(name) else { return self.tenants_with_series(request).await };
        let mut lists = Vec::new();
        for part in self.requests(&request) {
            lists.push(self.node.label_values(name, part).await?);
        }
        if lists.len() <= 1 {
            return Ok(lists.pop().unwrap_or_default());
        }
        request.memory.try_grow(lists.iter().map(StringList::memory_bytes).sum())?;
        Ok(StringList::merge(&lists, request.limit))
    }

    pub async fn series(self, request: IndexRequest) -> Result<Vec<LabelSet>, QueryError> {
        let mut all = Vec::new();
        for part in self.requests(&request) {
            let tenant = part.tenant.clone();
            let limit = request.limit - all.len();
            if limit > 0 {
                let found = self.node.series(IndexRequest { limit, ..part }).await?;
                all.extend(found.into_iter().map(|labels| self.scope.labels(&tenant, labels)));
            }
        }
        if self.scope.is_cross_tenant() {
            all.sort();
        }
        Ok(all)
    }

    pub async fn exemplars(self, request: IndexRequest) -> Result<Vec<(LabelSet, Vec<Exemplar>)>, QueryError> {
        // Unlike the other lookups, this one selects nothing without a selector.
        if request.matcher_sets.is_empty() {
            return Ok(Vec::new());
        }
        let mut all = BTreeMap::new();
        for part in self.requests(&request) {
            let tenant = part.tenant.clone();
            let found = self.node.exemplars(part).await?;
            all.extend(found.into_iter().map(|(labels, list)| (self.scope.labels(&tenant, labels), list)));
        }
        Ok(all.into_iter().collect())
    }

    pub async fn newest(self, request: IndexRequest) -> Result<BTreeMap<LabelSet, Newest>, QueryError> {
        let mut all = BTreeMap::new();
        for part in self.requests(&request) {
            let tenant = part.tenant.clone();
            let found = self.node.newest(part).await?;
            if !self.scope.is_cross_tenant() {
                return Ok(found);
            }
            all.extend(found.into_iter().map(|(labels, newest)| (self.scope.labels(&tenant, labels), newest)));
        }
        Ok(all)
    }

    /// Counts the series of the heads that satisfy the only matcher set, for all labels or for those in `names`.
    pub async fn label_counts(
        self,
        names: Option<&[String]>,
        request: IndexRequest,
    ) -> Result<LabelCounts, QueryError> {
        let stored: Option<Vec<String>> = names
            .map(|names| names.iter().filter_map(|name| self.scope.stored_name(name)).map(str::to_owned).collect());

        let mut sum = LabelCounts::default();
        for part in self.requests(&request) {
            let of_nodes = self.node.label_counts(stored.clone(), &part).await?;
            let scope = self.scope.clone();
            let merge = move || {
                of_nodes.into_iter().for_each(|counts| sum.merge(counts, &scope, &part.tenant));
                sum
            };
            sum = off_thread(merge).await;
        }

        sum.labels.retain(|name, _| names.is_none_or(|names| names.contains(name)));
        Ok(sum)
    }

    async fn tenants_with_series(self, request: IndexRequest) -> Result<StringList, QueryError> {
        let mut tenants = StringList::default();
        for part in self.requests(&request) {
            let tenant = part.tenant.clone();
            if tenants.len() < request.limit && !self.node.label_names(part).await?.is_empty() {
                tenants.push(tenant.as_str());
            }
        }
        Ok(tenants)
    }

    /// Returns a request for each tenant that the selectors do not exclude.
    fn requests(self, request: &IndexRequest) -> Vec<IndexRequest> {
        let everything = [Vec::new()];
        let sets = if request.matcher_sets.is_empty() { &everything[..] } else { &request.matcher_sets[..] };
        let requests = self.scope.tenants().iter().filter_map(|part| {
            let matcher_sets: Vec<_> = sets.iter().filter_map(|set| self.scope.matchers(part, set)).collect();
            let range = self.scope.range(&part.tenant, request.range).filter(|_| !matcher_sets.is_empty())?;
            let tenant = part.tenant.clone();
            let memory = request.memory.clone();
            Some(IndexRequest {
                tenant,
                matcher_sets,
                range,
                limit: request.limit,
                memory,
                outage: request.outage.clone(),
            })
        });
        requests.collect()
    }
}
