//! Finds the partitions that a query reads, so that it waits for them once and avoids workers that it does not need.

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_model::partition::NoReplica;
use pharos_model::{Matcher, PartitionId, TimestampMs};

use super::run::QueryRun;
use super::{Engine, QueryOrigin};
use crate::distributed::PlacementSnapshot;
use crate::error::QueryError;
use crate::exec::{QueryContext, leaf_request, raw_request};
use crate::functions::Grid;
use crate::plan::{Op, Plan, Query, Scan, SubqueryWindow};
use crate::read_plan::{ReadKind, ReadPlan};
use crate::source::{ScopedSource, SelectRequest, partitions_since};
use crate::warning::{Warning, about_lookback};

/// What one attempt of a query reads, and where.
pub(super) struct Assignment {
    pub partitions: Vec<PartitionId>,
    /// `None` if this node reads all of `partitions`.
    pub snapshot: Option<PlacementSnapshot>,
}

impl QueryRun<'_> {
    /// Returns the partitions that a query can read, in ascending order.
    fn partitions_of_query(&self, query: &Query) -> Vec<PartitionId> {
        let from_ms = self.unless_one_era(|| self.start_of_query(query));
        match query {
            Query::Rows(plan) | Query::Subquery { inner: plan, .. } => self.partitions_since(plan, from_ms),
            Query::Raw { selector, .. } => self.partitions_matching(&selector.matchers, from_ms),
            Query::Text(_) => Vec::new(),
        }
    }

    pub(super) fn partitions_of_plan(&self, plan: &Plan) -> Vec<PartitionId> {
        self.partitions_since(
            plan,
            self.unless_one_era(|| start_of(&self.first_requests_of_plan(plan, self.times.start_ms))),
        )
    }

    /// Spares small queries the search for their start in a cluster that has never changed.
    fn unless_one_era(&self, start_ms: impl FnOnce() -> TimestampMs) -> TimestampMs {
        if self.engine.source.era_at(TimestampMs::MAX) == 0 { TimestampMs::MIN } else { start_ms() }
    }

    fn partitions_since(&self, plan: &Plan, from_ms: TimestampMs) -> Vec<PartitionId> {
        let mut partitions = BTreeSet::new();
        let mut left = vec![plan];
        while let Some(plan) = left.pop() {
            if let Op::Scan(Scan { selector, .. }) | Op::Raw { selector, .. } = &plan.op {
                let own = self.partitions_matching(&selector.matchers, from_ms);
                if own.len() == self.engine.source.partitions() {
                    return own;
                }
                partitions.extend(own);
            }
            left.extend(&plan.inputs);
        }
        partitions.into_iter().collect()
    }

    fn partitions_matching(&self, matchers: &[Matcher], from_ms: TimestampMs) -> Vec<PartitionId> {
        let source = &self.engine.source;
        match self.scope() {
            Some(scope) => partitions_since(&ScopedSource::new(source, scope.clone()), self.tenant, matchers, from_ms),
            None => partitions_since(&**source, self.tenant, matchers, from_ms),
        }
    }

    /// Returns the oldest sample time that a query reads.
    fn start_of_query(&self, query: &Query) -> TimestampMs {
        start_of(&self.first_requests(query))
    }

    /// Returns a warning for each tenant whose lookback limit hides samples from a query.
    pub(super) fn lookback_warnings(&self, query: &Query) -> Vec<Warning> {
        let Some(scope) = self.scope().filter(|scope| !scope.oldest_ms.is_empty()) else { return Vec::new() };
        let requests = self.first_requests(query);
        about_lookback(scope, requests.iter().map(|request| (&request.matchers[..], request.range.start_ms)))
    }

    /// Returns what each selector of a query reads for its first step.
    pub(super) fn first_requests(&self, query: &Query) -> Vec<SelectRequest> {
        let at = self.times.start_ms;
        match query {
            Query::Rows(plan) => self.first_requests_of_plan(plan, at),
            Query::Subquery { window, inner } => self.first_requests_of_plan(inner, first_step(window, at)),
            Query::Raw { selector, range, .. } => vec![raw_request(selector, *range, at, self.tenant)],
            Query::Text(_) => Vec::new(),
        }
    }

    fn first_requests_of_plan(&self, plan: &Plan, at: TimestampMs) -> Vec<SelectRequest> {
        let mut requests = Vec::new();
        let mut left = vec![(plan, at)];
        while let Some((plan, mut at)) = left.pop() {
            match &plan.op {
                Op::Scan(_) | Op::Raw { .. } => requests.push(leaf_request(&plan.op, &Grid::instant(at), self.tenant)),
                Op::RangeOverSubquery { window, .. } => at = at.min(first_step(window, at)),
                _ => {}
            }
            left.extend(plan.inputs.iter().map(|input| (input, at)));
        }
        requests
    }

    pub(super) fn read_plan(&self, query: &Query) -> ReadPlan {
        if self.options.source.is_some() {
            return ReadPlan::new(ReadKind::Query, None);
        }
        let Engine { workers, source, metrics, clock, .. } = self.engine;
        let plan = ReadPlan::new(ReadKind::Query, workers.as_ref().map(|workers| Arc::clone(&workers.placement)));
        let plan = plan.with_layouts(Arc::clone(source)).with_retry_counter(metrics.retries.clone());
        // Rules stay on the replicas, so that they do not depend on nodes that come and go.
        match self.options.origin.as_deref() {
            Some(QueryOrigin::HttpRequest { .. }) => {
                plan.with_query_nodes(self.tenant, || self.start_of_query(query), clock.now_ms())
            }
            _ => plan,
        }
    }

    /// Chooses the partitions and the workers for one attempt.
    pub(super) fn assign(&self, plan: &ReadPlan, query: &Query) -> Result<Assignment, NoReplica> {
        let partitions = self.partitions_of_query(query);
        // Workers are chosen for all partitions of the tenant, because the results cache tracks changes in all of them.
        let snapshot = plan.assign_all(&partitions, || self.partitions_matching(&[], TimestampMs::MIN))?;
        Ok(Assignment { partitions, snapshot })
    }

    /// Waits until the local partitions of a query have everything that was acknowledged before it.
    pub(super) async fn catch_up(&self, query: &QueryContext, partitions: &[PartitionId]) -> Result<(), QueryError> {
        if query.snapshot.is_none() {
            query.source.catch_up(self.tenant, partitions).await?;
        }
        Ok(())
    }
}

fn first_step(window: &SubqueryWindow, at: TimestampMs) -> TimestampMs {
    window.shift.reference(at).saturating_sub(window.range_ms)
}

fn start_of(requests: &[SelectRequest]) -> TimestampMs {
    requests.iter().map(|request| request.range.start_ms).min().unwrap_or(TimestampMs::MAX)
}
