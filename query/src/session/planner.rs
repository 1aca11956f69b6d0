//! Physical planning, which decides which operators run per partition and where partitions are combined.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use datafusion_distributed::DistributedLeafExec;

use crate::distributed::boundary::{
    InputScope, collect_at_coordinator, has_depth_left, is_spread, shares_of, together,
};
use crate::exec::context::QueryContext;
use crate::exec::logical::QueryNode;
use crate::exec::operator_context::SharedScalars;
use crate::exec::operator_exec::{Operator, OperatorExec, Stage};
use crate::exec::small_scan::is_small;
use crate::placement::WorkerUnits;
use crate::plan::Op;

type Input = Arc<dyn ExecutionPlan>;

/// The planner that turns bound logical plans into physical plans. DataFusion's planner is not used, because it has
/// nothing to add to these nodes and takes longer than a small query runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct RowsPlanner {
    /// The parallelism of each large selector.
    pub scan_partitions: usize,
}

/// Returns whether a plan's rows are in several partitions.
fn runs_per_partition(plan: &Input) -> bool {
    plan.output_partitioning().partition_count() > 1
}

impl RowsPlanner {
    /// Returns the physical plan, with all output rows in one partition. Its leaves run on workers if the query has a
    /// placement snapshot.
    pub(super) fn plan(&self, plan: &LogicalPlan, query: &QueryContext) -> Result<Input> {
        collect_at_coordinator(&self.plan_tree(plan, query)?, query)
    }

    fn plan_tree(&self, plan: &LogicalPlan, query: &QueryContext) -> Result<Input> {
        let node = QueryNode::of(plan).expect("a bound plan is made of our nodes");
        let mut inputs = Vec::with_capacity(node.inputs.len());
        for input in &node.inputs {
            inputs.push(self.plan_tree(input, query)?);
        }
        self.plan_node(node, &inputs, query)
    }

    fn plan_node(&self, node: &QueryNode, inputs: &[Input], query: &QueryContext) -> Result<Input> {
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
        let operator = |stage, rows: Input| {
            let inputs: Vec<_> = std::iter::once(rows).chain(scalars.iter().cloned()).collect();
            let operator = Operator::over(node, stage, &inputs);
            OperatorExec::new(operator, inputs).sharing(Arc::clone(&shared)).with_shared_rows(node.shared.clone())
        };
        let over = |stage, rows: Input| -> Input { Arc::new(operator(stage, rows)) };
        let over_all = |stage, rows: &Input| -> Result<Input> {
            Ok(Arc::new(operator(stage, collect_at_coordinator(rows, query)?).shared_in_group(node, query)))
        };

        // A plan that is too deep to send is split, and its upper part runs on the coordinator.
        let rows = &if is_spread(rows) && !has_depth_left(rows) {
            collect_at_coordinator(rows, query)?
        } else {
            Arc::clone(rows)
        };

        let is_apart = runs_per_partition(rows);
        let is_spread = is_spread(rows);
        match reach {
            // Each partition would hold its own copy of the "one" side.
            InputScope::Each if matches!(*node.op, Op::BroadcastMatch { .. }) => Ok(over(Stage::Whole, together(rows))),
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
                over_all(last, &part)
            }
            _ => over_all(Stage::Whole, rows),
        }
    }

    /// Returns a local leaf, or a distributed leaf that reads different partitions on each worker.
    fn leaf(&self, node: &QueryNode, scalars: Vec<Input>, query: &QueryContext) -> Result<Input> {
        if query.snapshot.is_none() {
            let operator = Operator::leaf(node, if is_small(node, query) { 1 } else { self.scan_partitions }, None);
            return Ok(Arc::new(OperatorExec::new(operator, scalars).shared_in_group(node, query)));
        }

        let leaf = |partitions, share| -> Input {
            Arc::new(OperatorExec::new(Operator::leaf(node, partitions, share), scalars.clone()))
        };
        let shares = shares_of(query, &node.op, &node.grid);
        let longest = shares.iter().map(|share| share.units.len()).max().unwrap_or_default();
        if longest == 0 {
            // The operator still runs, because its parameters may be invalid.
            return Ok(leaf(1, shares.into_iter().next()));
        }

        let partitions = self.scan_partitions.min(longest).max(1);
        // The library needs a default plan for the leaf. It never runs, because there are always several tasks, each
        // with its own variant. If it did run, it would fail.
        let nowhere = leaf(partitions, Some(WorkerUnits::nowhere()));
        let variants = shares.into_iter().map(|share| leaf(partitions, Some(share)));
        Ok(Arc::new(DistributedLeafExec::try_new(nowhere, variants)?))
    }
}
