//! The parts of query execution that are specific to workers: tracking changes on them, and evaluating scalars
//! before the plan is sent.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::logical_expr::LogicalPlan;
use futures::FutureExt;
use futures::future::BoxFuture;
use pharos_model::{PartitionId, TimeRange, TimestampMs};

use super::broadcast::carried_bytes;
use super::run::QueryRun;
use crate::distributed::boundary::must_precompute;
use crate::distributed::{DataVersion, TrackedVersion, find_empty_reads, probes_of, track_changes_on_workers};
use crate::error::QueryError;
use crate::error::fail;
use crate::exec::QueryContext;
use crate::exec::logical::{QueryNode, bind};
use crate::plan::{FloatBits, Op, Plan};
use crate::source::{ReadUnit, TrackedRange, partitions_since};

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
        // The era is read first, so that the partitions which are chosen afterwards include all of it.
        let era = self.engine.source.era_at(TimestampMs::MAX);
        let units =
            |partitions: Vec<PartitionId>| partitions.into_iter().map(move |partition| ReadUnit::new(era, partition));

        if let (Some(snapshot), Some(workers)) = (&query.snapshot, &self.engine.workers) {
            let own = partitions_since(&*self.engine.source, self.tenant, &[], TimestampMs::MIN);
            let shares = snapshot.of_replicas().divide(units(own));
            // A plan that is too large for the whole range may still run in parts.
            let probes = bind(plan, self.times.grid(), query.limits.samples_max)
                .map(|plan| probes_of(&plan, query, &self.engine.metrics.limited_probes))
                .unwrap_or_default();
            return track_changes_on_workers(&*workers.channels, &shares, probes, query, until_ms, since).await;
        }

        let tenant = self.tenant.clone();
        let units = units(self.partitions_of_plan(plan)).collect();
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

    /// Finds the workers that have nothing to read. Evaluates the scalars and the sides of joins that must be known
    /// before the plan can be sent to the others, and substitutes their values into the plan.
    pub(super) async fn prepare_workers(&self, plan: LogicalPlan, context: &Arc<QueryContext>) -> Result<LogicalPlan> {
        let (Some(workers), Some(_)) = (&self.engine.workers, &context.snapshot) else { return Ok(plan) };
        find_empty_reads(&*workers.channels, &plan, context, &self.engine.metrics.limited_probes)
            .await
            .map_err(fail)?;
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
        let physical = self.engine.session.physical(scalar, context).await?;
        let rows = self.rows(&physical, context).await.map_err(fail)?;
        context.release_samples(rows.points());
        let values = rows.rows().next().expect("a scalar has one row").values.iter().copied().map(FloatBits).collect();
        let node = QueryNode::of(scalar).expect("a bound plan is made of our nodes");
        Ok(node.replaced(Op::Values(values), Vec::new()))
    }
}
