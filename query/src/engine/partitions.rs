//! Finds the partitions that a query reads, so that it waits for them once and avoids workers that it does not need.

use std::collections::BTreeSet;

use super::run::QueryRun;
use crate::distributed::{PlacementSnapshot, WorkerId};
use crate::error::QueryError;
use crate::exec::QueryContext;
use crate::plan::{Op, Plan, Query, Scan, Selector};
use crate::source::{PartitionSet, ScopedSource, partitions_of_matchers};

impl QueryRun<'_> {
    /// Returns the partitions that a query can read, in ascending order.
    pub(super) fn partitions_of_query(&self, query: &Query) -> Vec<usize> {
        match query {
            Query::Rows(plan) | Query::Subquery { inner: plan, .. } => self.partitions_of_plan(plan),
            Query::Raw { selector, .. } => self.partitions_of_selector(selector).collect(),
            Query::Text(_) => Vec::new(),
        }
    }

    pub(super) fn partitions_of_plan(&self, plan: &Plan) -> Vec<usize> {
        let (mut partitions, mut left) = (BTreeSet::new(), vec![plan]);
        while let Some(plan) = left.pop() {
            if let Op::Scan(Scan { selector, .. }) | Op::Raw { selector, .. } = &plan.op {
                let own = self.partitions_of_selector(selector);
                if own.len() == self.engine.source.partitions() {
                    return own.collect();
                }
                partitions.extend(own);
            }
            left.extend(&plan.inputs);
        }
        partitions.into_iter().collect()
    }

    fn partitions_of_selector(&self, selector: &Selector) -> PartitionSet {
        let (source, matchers) = (&self.engine.source, &selector.matchers);
        match self.scope() {
            Some(scope) => partitions_of_matchers(&ScopedSource::new(source, scope.clone()), self.tenant, matchers),
            None => partitions_of_matchers(&**source, self.tenant, matchers),
        }
    }

    /// Returns the workers of a query, or `None` if this node would read all of `partitions` anyway.
    pub(super) fn snapshot(
        &self,
        partitions: &[usize],
        lost: &[WorkerId],
    ) -> Result<Option<PlacementSnapshot>, QueryError> {
        let Some(workers) = &self.engine.workers else { return Ok(None) };
        let is_local = |snapshot: &PlacementSnapshot| {
            let own = workers.placement.local_worker();
            let share = snapshot.shares().iter().find(|share| Some(&share.worker) == own.as_ref());
            share.is_some_and(|share| partitions.iter().all(|partition| share.partitions.contains(partition)))
        };
        Ok(workers.placement.snapshot(lost)?.filter(|snapshot| !is_local(snapshot)))
    }

    /// Waits until the local partitions of a query have everything that was acknowledged before it.
    pub(super) async fn catch_up(&self, query: &QueryContext, partitions: &[usize]) -> Result<(), QueryError> {
        if query.snapshot.is_none() {
            query.source.catch_up(self.tenant, partitions).await?;
        }
        Ok(())
    }
}
