//! The parts of query execution that are specific to workers: tracking changes on them, evaluating scalars before
//! the plan is sent, and sending its small fragments.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use futures::FutureExt;
use futures::future::BoxFuture;
use pharos_model::{PartitionId, TimeRange, TimestampMs};

use super::broadcast::carried_bytes;
use super::run::QueryRun;
use super::task::on_task;
use crate::distributed::boundary::must_precompute;
use crate::distributed::{
    ChangeCheck, DataVersion, Prefetch, TrackedVersion, find_empty_reads, probes_of, track_changes_on_workers,
};
use crate::error::QueryError;
use crate::error::fail;
use crate::exec::QueryContext;
use crate::exec::logical::{QueryNode, bind};
use crate::plan::{FloatBits, Op, Plan};
use crate::source::{ReadUnit, TrackedRange, partitions_since};

/// Returns whether the attempt with this context sends its fragments in bundles.
pub(super) fn can_bundle(context: &QueryContext) -> bool {
    // Neither a query node nor a scope can tell that a read is small, and a broadcast join is known to be large.
    context.snapshot.as_ref().is_some_and(|snapshot| snapshot.is_on_replicas())
        && context.scope().is_none()
        && !context.broadcasts_joins
}

impl QueryRun<'_> {
    /// Starts tracking changes to samples up to `until_ms` on the nodes that the query reads from, and returns the
    /// changes since the version `since`.
    pub(super) async fn changes_since(
        &self,
        query: &QueryContext,
        plan: &Plan,
        until_ms: TimestampMs,
        since: Option<&DataVersion>,
    ) -> Result<TrackedVersion, QueryError> {
        if let (Some(check), Some(workers)) = (self.check_on_workers(query, until_ms, since), &self.engine.workers) {
            // A plan that is too large for the whole range may still run in parts.
            let probes = bind(plan, self.times.grid(), query.limits.samples_max)
                .map(|plan| probes_of(&plan, query, &self.engine.metrics.limited_probes))
                .unwrap_or_default();
            return track_changes_on_workers(&*workers.channels, &check, probes, query).await;
        }

        let tenant = self.tenant.clone();
        let units = self.tracked_units(|| self.partitions_of_plan(plan));
        let earlier = match since {
            Some(DataVersion::Here(revision)) => Some(revision),
            _ => None,
        };
        let tracked = query.source.track_changes(&TrackedRange { tenant, units, until_ms }, earlier).await?;

        let mut changed = tracked.changed;
        if since.is_some() && earlier.is_none() {
            changed.push(TimeRange::ALL);
        }
        Ok(TrackedVersion { basis: DataVersion::Here(tracked.revision), changed })
    }

    /// Prepares the check of [`Self::changes_since`], if the query reads from workers.
    pub(super) fn check_on_workers(
        &self,
        query: &QueryContext,
        until_ms: TimestampMs,
        since: Option<&DataVersion>,
    ) -> Option<ChangeCheck> {
        let replicas = query.snapshot.as_ref()?.of_replicas();
        let units = self.tracked_units(|| partitions_since(&*self.engine.source, self.tenant, &[], TimestampMs::MIN));
        Some(ChangeCheck::new(&replicas.divide(units.into_iter()), self.tenant, until_ms, since))
    }

    fn tracked_units(&self, partitions: impl FnOnce() -> Vec<PartitionId>) -> Vec<ReadUnit> {
        // The era is read first, so that the partitions which are chosen afterwards include all of it.
        let era = self.engine.source.era_at(TimestampMs::MAX);
        partitions().into_iter().map(|partition| ReadUnit::new(era, partition)).collect()
    }

    /// Returns the physical plan, with the rows of its small fragments in place.
    pub(super) async fn plan_and_prefetch(
        &self,
        plan: &LogicalPlan,
        context: &Arc<QueryContext>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let session = &self.engine.session;
        let Some(workers) = self.engine.workers.as_ref().filter(|_| context.bundles_fragments) else {
            return session.physical(plan, context).await;
        };

        let physical = session.undivided(plan, context)?;
        let prefetch = Prefetch {
            channels: Arc::clone(&workers.channels),
            local_worker: workers.placement.local_worker(),
            query: Arc::clone(context),
            check: self.check.clone().filter(|check| check.outcome().is_none()),
            limited: self.engine.metrics.limited_probes.clone(),
            declined: self.engine.metrics.declined_fragments.clone(),
        };
        if !prefetch.is_useful(&physical) {
            return session.divide(plan, physical, context).await;
        }

        // The thread that sends a request determines its priority on the worker.
        let run = prefetch.run(Arc::clone(&physical)).boxed();
        let sent = on_task(self.engine.threads_of(self.registered), async move { Ok(run.await) });
        let has_all_rows = sent.await.map_err(fail)??;

        if has_all_rows { Ok(physical) } else { session.divide(plan, physical, context).await }
    }

    /// Finds the workers that have nothing to read. Evaluates the scalars and the sides of joins that must be known
    /// before the plan can be sent to the others, and substitutes their values into the plan.
    pub(super) async fn prepare_workers(&self, plan: LogicalPlan, context: &Arc<QueryContext>) -> Result<LogicalPlan> {
        let (Some(workers), Some(_)) = (&self.engine.workers, &context.snapshot) else { return Ok(plan) };
        // Bundles have their own probes.
        if !context.bundles_fragments {
            let limited = &self.engine.metrics.limited_probes;
            find_empty_reads(&*workers.channels, &plan, context, limited).await.map_err(fail)?;
        }
        self.precompute_below(&plan, context).await
    }

    fn precompute_below<'a>(
        &'a self,
        plan: &'a LogicalPlan,
        context: &'a Arc<QueryContext>,
    ) -> BoxFuture<'a, Result<LogicalPlan>> {
        async move {
            let node = QueryNode::of(plan).expect("a bound plan is made of our nodes");
            if let (Op::BroadcastMatch { .. }, [many, one]) = (&*node.op, &node.inputs[..]) {
                let many = self.precompute_below(many, context).await?;
                let one = self.precompute_below(one, context).await?;
                let rows = self.rows_to_broadcast(&one, carried_bytes(&many), context).await?;

                let mut op = Op::clone(&node.op);
                if let Op::BroadcastMatch { one, .. } = &mut op {
                    *one = rows;
                }
                return Ok(node.replaced(op, vec![many]));
            }

            let mut inputs = Vec::with_capacity(node.inputs.len());
            for (at, input) in node.inputs.iter().enumerate() {
                let input = self.precompute_below(input, context).await?;
                inputs.push(if must_precompute(node, at) { self.known(&input, context).await? } else { input });
            }
            Ok(node.replaced(Op::clone(&node.op), inputs))
        }
        .boxed()
    }

    /// Evaluates a scalar and returns a node with its values that replaces it.
    async fn known(&self, scalar: &LogicalPlan, context: &Arc<QueryContext>) -> Result<LogicalPlan> {
        let physical = self.plan_and_prefetch(scalar, context).await?;
        let rows = self.rows(&physical, context).await.map_err(fail)?;
        context.release_samples(rows.points());
        let values = rows.rows().next().expect("a scalar has one row").values.iter().copied().map(FloatBits).collect();
        let node = QueryNode::of(scalar).expect("a bound plan is made of our nodes");
        Ok(node.replaced(Op::Values(values), Vec::new()))
    }
}
