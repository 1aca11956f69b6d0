//! The parts of query execution that are specific to workers: retrying without a lost worker, and evaluating scalars
//! before the plan is sent.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::logical_expr::LogicalPlan;
use futures::FutureExt;
use futures::future::BoxFuture;
use pharos_model::{PartitionId, TimeRange, TimestampMs};
use pharos_promql::Expr;

use super::run::{Evaluated, QueryRun};
use crate::distributed::boundary::must_precompute;
use crate::distributed::{DataVersion, PlacementSnapshot, TrackedVersion, WorkerId, track_changes_on_workers};
use crate::error::QueryError;
use crate::error::fail;
use crate::exec::QueryContext;
use crate::exec::logical::QueryNode;
use crate::lower::Lowered;
use crate::plan::{FloatBits, Op, Plan};
use crate::source::{ReadError, ReadUnit, TrackedRange, partitions_since};

impl QueryRun<'_> {
    /// Runs the query. If a worker is lost or the local read fails, retries once without that node. This is safe
    /// because no partial result has been returned yet.
    pub(super) async fn retry_without_lost(
        &self,
        tree: &Expr,
        lowered: &Lowered,
    ) -> Result<(Arc<QueryContext>, Evaluated), QueryError> {
        let mut partitions = self.partitions_of_query(&lowered.query);
        let mut first =
            self.attempt(tree, lowered, &partitions, self.snapshot(&lowered.query, &partitions, &[])?).await;
        if matches!(first.1, Err(QueryError::OutdatedLayout { .. })) {
            self.engine.source.refresh_layouts().await?;
            partitions = self.partitions_of_query(&lowered.query);
            first = self.attempt(tree, lowered, &partitions, self.snapshot(&lowered.query, &partitions, &[])?).await;
        }
        let Err(error) = &first.1 else { return Ok(first) };
        let Some(worker) = self.worker_to_exclude(error) else { return Ok(first) };
        // If no other replica can replace the worker, report the original error, which names it.
        let Ok(snapshot) = self.snapshot(&lowered.query, &partitions, std::slice::from_ref(&worker)) else {
            return Ok(first);
        };
        tracing::warn!(%worker, %error, "query retried without a node that failed");
        self.engine.metrics.retried();
        Ok(self.attempt(tree, lowered, &partitions, snapshot).await)
    }

    async fn attempt(
        &self,
        tree: &Expr,
        lowered: &Lowered,
        partitions: &[PartitionId],
        snapshot: Option<PlacementSnapshot>,
    ) -> (Arc<QueryContext>, Evaluated) {
        let query = Arc::new(self.context(snapshot));
        self.begun.listed.set_context(&query);
        let _waiting = query.cancel_on_drop();
        lowered.annotations.iter().for_each(|annotation| query.annotations.add(annotation.clone()));
        let evaluated = match self.catch_up(&query, partitions).await {
            Ok(()) => self.answer(tree, lowered.query.clone(), &query).await,
            Err(error) => Err(error),
        };
        (query, evaluated)
    }

    /// Returns the worker to exclude when retrying after this error, or `None` if a retry cannot help.
    pub(super) fn worker_to_exclude(&self, error: &QueryError) -> Option<WorkerId> {
        match error {
            QueryError::Worker { worker, .. } | QueryError::OutdatedLayout { worker: Some(worker) } => {
                Some(worker.clone())
            }
            QueryError::Read(ReadError::Elsewhere { .. } | ReadError::DamagedChunk { .. }) => {
                self.engine.workers.as_ref()?.placement.local_worker()
            }
            _ => None,
        }
    }

    /// Starts tracking changes to samples up to `until_ms` on the nodes that the query reads from, and returns the
    /// changes since the version `since`.
    pub(super) async fn changes_since(
        &self,
        query: &QueryContext,
        plan: &Plan,
        until_ms: TimestampMs,
        since: Option<&DataVersion>,
    ) -> Result<TrackedVersion, QueryError> {
        // The era is read first, so that the partitions which are chosen afterwards include all of it.
        let era = self.engine.source.era_at(TimestampMs::MAX);
        let units =
            |partitions: Vec<PartitionId>| partitions.into_iter().map(move |partition| ReadUnit::new(era, partition));
        if let (Some(snapshot), Some(workers)) = (&query.snapshot, &self.engine.workers) {
            let own = partitions_since(&*self.engine.source, self.tenant, &[], TimestampMs::MIN);
            let shares = snapshot.of_replicas().divide(units(own));
            return track_changes_on_workers(&*workers.channels, &shares, self.tenant, until_ms, since).await;
        }
        let (tenant, units) = (self.tenant.clone(), units(self.partitions_of_plan(plan)).collect());
        let earlier = match since {
            Some(DataVersion::Here(revision)) => Some(revision),
            _ => None,
        };
        let relied = query.source.track_changes(&TrackedRange { tenant, units, until_ms }, earlier).await?;
        let mut changed = relied.changed;
        if since.is_some() && earlier.is_none() {
            changed.push(TimeRange::ALL);
        }
        Ok(TrackedVersion { basis: DataVersion::Here(relied.revision), changed })
    }

    /// Evaluates the scalars that must be known before the plan can be sent to workers, and substitutes their values
    /// into the plan.
    pub(super) async fn resolve_scalars(&self, plan: LogicalPlan, context: &Arc<QueryContext>) -> Result<LogicalPlan> {
        match context.snapshot {
            Some(_) => self.resolve_scalars_below(&plan, context).await,
            None => Ok(plan),
        }
    }

    fn resolve_scalars_below<'a>(
        &'a self,
        plan: &'a LogicalPlan,
        context: &'a Arc<QueryContext>,
    ) -> BoxFuture<'a, Result<LogicalPlan>> {
        async move {
            let node = QueryNode::of(plan).expect("a bound plan is made of our nodes");
            let mut inputs = Vec::with_capacity(node.inputs.len());
            for (at, input) in node.inputs.iter().enumerate() {
                let input = self.resolve_scalars_below(input, context).await?;
                inputs.push(if must_precompute(node, at) { self.known(&input, context).await? } else { input });
            }
            Ok(node.replaced(Op::clone(&node.op), inputs))
        }
        .boxed()
    }

    /// Evaluates a scalar and returns a node with its values that replaces it.
    async fn known(&self, scalar: &LogicalPlan, context: &Arc<QueryContext>) -> Result<LogicalPlan> {
        let physical = self.engine.session.physical(scalar, context).await?;
        let rows = self.rows(&physical, context).await.map_err(fail)?;
        context.release_samples(rows.points());
        let values = rows.rows().next().expect("a scalar has one row").values.iter().copied().map(FloatBits).collect();
        let node = QueryNode::of(scalar).expect("a bound plan is made of our nodes");
        Ok(node.replaced(Op::Values(values), Vec::new()))
    }
}
