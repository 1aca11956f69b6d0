//! Physical planning, which decides which operators run per partition and where partitions are combined.

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{LogicalPlan, UserDefinedLogicalNode};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use datafusion::physical_planner::{DefaultPhysicalPlanner, ExtensionPlanner, PhysicalPlanner};
use datafusion_distributed::DistributedLeafExec;

use crate::distributed::boundary::{
    InputScope, collect_at_coordinator, has_depth_left, is_spread, shares_of, together,
};
use crate::exec::context::QueryContext;
use crate::exec::logical::QueryNode;
use crate::exec::operator_context::SharedScalars;
use crate::exec::operator_exec::{Operator, OperatorExec, Stage};
use crate::placement::WorkerPartitions;
use crate::plan::Op;

/// The planner that turns bound logical plans into physical plans.
pub(super) struct RowsPlanner {
    planner: DefaultPhysicalPlanner,
}

impl std::fmt::Debug for RowsPlanner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RowsPlanner").finish_non_exhaustive()
    }
}

impl RowsPlanner {
    /// Creates a planner. `scan_partitions` is the parallelism of each selector.
    pub(super) fn new(scan_partitions: usize) -> Self {
        let nodes = QueryNodePlanner { scan_partitions };
        Self { planner: DefaultPhysicalPlanner::with_extension_planners(vec![Arc::new(nodes)]) }
    }

    /// Returns the physical plan, with all output rows in one partition. Its leaves run on workers if the session's
    /// query has a placement snapshot.
    pub(super) async fn plan(&self, plan: &LogicalPlan, session: &dyn Session) -> Result<Arc<dyn ExecutionPlan>> {
        let plan = self.planner.create_physical_plan(plan, session).await?;
        collect_at_coordinator(&plan, over_workers(session).as_deref())
    }
}

/// Returns whether a plan's rows are in several partitions.
fn runs_per_partition(plan: &Input) -> bool {
    plan.output_partitioning().partition_count() > 1
}

fn over_workers(session: &dyn Session) -> Option<Arc<QueryContext>> {
    session.config().get_extension::<QueryContext>().filter(|query| query.snapshot.is_some())
}

/// Plans [`QueryNode`]s.
#[derive(Debug)]
struct QueryNodePlanner {
    scan_partitions: usize,
}

#[async_trait]
impl ExtensionPlanner for QueryNodePlanner {
    async fn plan_extension(
        &self,
        _planner: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _logical_inputs: &[&LogicalPlan],
        physical_inputs: &[Arc<dyn ExecutionPlan>],
        session: &dyn Session,
        _planning: &PhysicalPlanningContext,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let Some(node) = node.as_any().downcast_ref::<QueryNode>() else { return Ok(None) };
        self.plan(node, physical_inputs, over_workers(session).as_deref()).map(Some)
    }
}

type Input = Arc<dyn ExecutionPlan>;

impl QueryNodePlanner {
    fn plan(&self, node: &QueryNode, inputs: &[Input], query: Option<&QueryContext>) -> Result<Input> {
        let gathered = |inputs: &[Input]| {
            inputs.iter().map(|input| collect_at_coordinator(input, query)).collect::<Result<Vec<_>>>()
        };
        let reach = InputScope::of(&node.op);
        if reach == InputScope::Leaf {
            return self.leaf(node, gathered(inputs)?, query);
        }
        let Some((rows, scalars)) = inputs.split_first() else {
            return Ok(Arc::new(OperatorExec::new(Operator::over(node, Stage::Whole, &[]), Vec::new())));
        };
        let scalars = gathered(scalars)?;
        // All stages of the node share its scalars, so that they are evaluated once.
        let shared = Arc::new(SharedScalars::new(inputs.len()));
        let over = |stage, rows: Input| -> Input {
            let inputs: Vec<_> = std::iter::once(rows).chain(scalars.iter().cloned()).collect();
            let operator = Operator::over(node, stage, &inputs);
            Arc::new(
                OperatorExec::new(operator, inputs).sharing(Arc::clone(&shared)).with_shared_rows(node.shared.clone()),
            )
        };
        // A plan that is too deep to send is split, and its upper part runs on the coordinator.
        let rows = &if is_spread(rows) && !has_depth_left(rows) {
            collect_at_coordinator(rows, query)?
        } else {
            Arc::clone(rows)
        };
        let (is_apart, is_spread) = (runs_per_partition(rows), is_spread(rows));
        match reach {
            // Partitions stay separate and share the scalar arguments.
            InputScope::Each => Ok(over(Stage::Whole, Arc::clone(rows))),
            InputScope::EachHere if !is_spread => Ok(over(Stage::Whole, Arc::clone(rows))),
            InputScope::Parts if is_apart || is_spread => {
                let [first, next, last] = match &*node.op {
                    Op::Aggregate { .. } | Op::Absent { .. } => [Stage::Partial, Stage::Combine, Stage::Final],
                    _ => [Stage::Whole; 3],
                };
                let part = over(first, Arc::clone(rows));
                let part = if is_apart && is_spread { over(next, together(&part)) } else { part };
                Ok(over(last, collect_at_coordinator(&part, query)?))
            }
            _ => Ok(over(Stage::Whole, collect_at_coordinator(rows, query)?)),
        }
    }

    /// Returns a local leaf, or a distributed leaf that reads different partitions on each worker.
    fn leaf(&self, node: &QueryNode, scalars: Vec<Input>, query: Option<&QueryContext>) -> Result<Input> {
        let leaf = |partitions, share| -> Input {
            Arc::new(OperatorExec::new(Operator::leaf(node, partitions, share), scalars.clone()))
        };
        let Some(query) = query else { return Ok(leaf(self.scan_partitions, None)) };
        let shares = shares_of(query, &node.op);
        let longest = shares.iter().map(|share| share.partitions.len()).max().unwrap_or_default();
        let partitions = self.scan_partitions.min(longest).max(1);
        // The library needs a default plan for the leaf. It never runs, because there are always several tasks, each
        // with its own variant. If it did run, it would fail.
        let nowhere = leaf(partitions, Some(WorkerPartitions::nowhere()));
        let variants = shares.into_iter().map(|share| leaf(partitions, Some(share)));
        Ok(Arc::new(DistributedLeafExec::try_new(nowhere, variants)?))
    }
}
