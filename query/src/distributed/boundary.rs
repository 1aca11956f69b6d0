//! Placement of the network boundary, which is as high in the plan as is possible without changing the result.
//!
//! A series belongs to one [unit](crate::source::ReadUnit), and one worker reads each unit. Operators that process each row
//! independently can therefore run on the worker. So can the partial stage of an aggregation whose merged states equal
//! the result of a single pass over all rows. The boundary is where rows of several partitions are combined. A
//! single-process plan gathers its partitions at the same point, so both plans have the same operators and differ only
//! in how rows are transported.
//!
//! There is exactly one leaf below each boundary. A scalar needed below the boundary is either computed there from
//! constants and timestamps, or evaluated beforehand ([`must_precompute`]), because a scalar derived from series needs
//! the rows of all workers.

use std::sync::Arc;

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Result, internal_datafusion_err};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use datafusion_distributed::{DistributedLeafExec, NetworkCoalesceExec};

use super::fragment::{FragmentExec, Settings};
use super::receive::ReceiveExec;
use crate::exec::context::QueryContext;
use crate::exec::leaf_request;
use crate::exec::logical::QueryNode;
use crate::exec::operator_exec::OperatorExec;
use crate::functions::Grid;
use crate::placement::WorkerUnits;
use crate::plan::{Op, TopKKind};
use crate::source::partitions_of;

/// Maximum depth of the operator tree that is sent to a worker. Each operator adds two levels of message nesting, and
/// the protobuf decoder accepts 100 levels.
const PART_DEPTH_MAX: usize = 32;
/// The number of levels of `PART_DEPTH_MAX` that are reserved for the plan of a scalar input.
const SCALAR_DEPTH_MAX: usize = 8;

/// How an operator consumes the rows of its first input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InputScope {
    /// The operator reads series from storage instead of consuming the rows of another operator.
    Leaf,
    /// The operator processes each row independently.
    Each,
    /// The operator processes each row independently but runs on the coordinator, because its output is many times
    /// larger than its input or goes to several consumers.
    EachHere,
    /// The operator processes subsets of the rows separately and then merges the partial results.
    Parts,
    /// The operator needs all rows at once, or has no input.
    All,
}

impl InputScope {
    pub(crate) fn of(op: &Op) -> Self {
        match op {
            Op::Scan(_) | Op::Raw { .. } => Self::Leaf,
            Op::Map { .. } | Op::Relabel(_) | Op::RangeOverSubquery { .. } | Op::BroadcastMatch { .. } => Self::Each,
            // A row's hash alone decides whether it is selected.
            Op::AggregateK { kind: TopKKind::LimitRatio, .. } => Self::Each,
            Op::Repeat | Op::Share(_) => Self::EachHere,
            Op::Aggregate { .. } | Op::Absent { .. } => Self::Parts,
            // Selecting from the per-partition selections gives the same result as selecting from all rows.
            Op::AggregateK { kind: TopKKind::Topk | TopKKind::Bottomk | TopKKind::Limitk, .. } => Self::Parts,
            _ => Self::All,
        }
    }
}

/// Returns whether a plan node's output rows are produced on workers.
fn is_spread_node(node: &QueryNode) -> bool {
    match InputScope::of(&node.op) {
        InputScope::Leaf => true,
        InputScope::Each => first(node).is_some_and(is_spread_node),
        InputScope::EachHere | InputScope::Parts | InputScope::All => false,
    }
}

/// Returns whether some of a plan node's work is done on workers.
fn can_run_remotely(node: &QueryNode) -> bool {
    is_spread_node(node) || InputScope::of(&node.op) == InputScope::Parts && first(node).is_some_and(is_spread_node)
}

fn first(node: &QueryNode) -> Option<&QueryNode> {
    node.inputs.first().and_then(QueryNode::of)
}

/// Returns the nodes of a plan that read series.
pub(super) fn leaves(plan: &LogicalPlan) -> impl Iterator<Item = &QueryNode> {
    let mut left = vec![plan];
    let nodes = std::iter::from_fn(move || {
        let node = QueryNode::of(left.pop()?).expect("a bound plan is made of our nodes");
        left.extend(&node.inputs);
        Some(node)
    });
    nodes.filter(|node| InputScope::of(&node.op) == InputScope::Leaf)
}

/// Returns whether a physical plan sends any fragment to a worker.
pub(crate) fn has_boundary(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.is::<ReceiveExec>() || plan.children().into_iter().any(has_boundary)
}

/// Returns whether an input of a node must be evaluated before the node is sent to workers. This is the case for a
/// scalar that depends on series or whose plan is too deep to send.
pub(crate) fn must_precompute(node: &QueryNode, input: usize) -> bool {
    let is_scalar = input > 0 || InputScope::of(&node.op) == InputScope::Leaf;
    let scalar = &node.inputs[input];
    is_scalar && can_run_remotely(node) && (leaves(scalar).next().is_some() || !is_cheap(scalar, SCALAR_DEPTH_MAX))
}

fn is_cheap(plan: &LogicalPlan, depth: usize) -> bool {
    depth > 0 && plan.inputs().iter().all(|input| is_cheap(input, depth - 1))
}

/// Returns the units that each worker reads for a leaf, restricted to those that can match the leaf's matchers.
///
/// The list is padded to at least two entries, with entries that read nothing. A network boundary between two single
/// tasks would be optimized away, and the leaf would then run on the coordinator.
pub(crate) fn shares_of(query: &QueryContext, op: &Op, grid: &Grid) -> Vec<WorkerUnits> {
    let Some(snapshot) = &query.snapshot else { return Vec::new() };
    let request = leaf_request(op, grid, &query.tenant);
    let mut shares = snapshot.divide(partitions_of(&*query.source, &request));
    if let Some(empty) = query.empty_reads.get() {
        shares.retain(|share| !empty.iter().any(|probe| probe.covers(&request, &share.units)));
    }
    if let Some(any) = shares.first().map(|it| &it.worker).or(snapshot.shares().first().map(|it| &it.worker)) {
        let idle = WorkerUnits::new(any.clone(), Vec::new());
        shares.resize(shares.len().max(2), idle);
    }
    shares
}

/// Returns whether the output rows of a physical plan are produced on workers.
pub(crate) fn is_spread(plan: &Arc<dyn ExecutionPlan>) -> bool {
    if plan.is::<DistributedLeafExec>() {
        return true;
    }
    let passes_on = plan.is::<OperatorExec>() || plan.is::<CoalescePartitionsExec>();
    passes_on && plan.children().first().is_some_and(|input| is_spread(input))
}

/// Returns whether another operator can be added above a plan that runs on workers without exceeding the depth limit.
pub(crate) fn has_depth_left(plan: &Arc<dyn ExecutionPlan>) -> bool {
    fn depth(plan: &Arc<dyn ExecutionPlan>) -> usize {
        1 + plan.children().first().map_or(0, |input| depth(input))
    }
    // Up to four more nodes may follow: a top-k selection, a coalesce, a second selection and the fragment root.
    depth(plan) + 4 + SCALAR_DEPTH_MAX < PART_DEPTH_MAX
}

/// Coalesces all rows into one partition without crossing the network.
pub(crate) fn together(plan: &Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
    match plan.output_partitioning().partition_count() {
        1 => Arc::clone(plan),
        _ => Arc::new(CoalescePartitionsExec::new(Arc::clone(plan))),
    }
}

/// Coalesces all rows into one partition on the coordinator.
pub(crate) fn collect_at_coordinator(
    plan: &Arc<dyn ExecutionPlan>,
    query: &QueryContext,
) -> Result<Arc<dyn ExecutionPlan>> {
    if is_spread(plan) { cross(plan, query) } else { Ok(together(plan)) }
}

/// Adds a network boundary above a plan, so that the plan runs on workers and sends its rows to the coordinator.
fn cross(plan: &Arc<dyn ExecutionPlan>, query: &QueryContext) -> Result<Arc<dyn ExecutionPlan>> {
    let shares = shares_below(plan)?;
    let fragment = Arc::new(FragmentExec::new(
        together(plan),
        Settings::of(query),
        query.resolution,
        query.scope().cloned(),
        query.layout_epoch,
    ));
    let boundary = Arc::new(NetworkCoalesceExec::try_new(fragment, shares.len(), 1)?);
    Ok(together(&(Arc::new(ReceiveExec::new(boundary, shares.into())) as Arc<dyn ExecutionPlan>)))
}

/// Returns the worker and the storage partitions that each task of a plan reads, in task order.
pub(crate) fn shares_below(plan: &Arc<dyn ExecutionPlan>) -> Result<Vec<WorkerUnits>> {
    let mut shares = Vec::new();
    plan.apply(|node| {
        let Some(leaf) = node.downcast_ref::<DistributedLeafExec>() else { return Ok(TreeNodeRecursion::Continue) };
        let operators = leaf.variants().iter().filter_map(|variant| variant.downcast_ref::<OperatorExec>());
        shares = operators.filter_map(|leaf| leaf.operator().share.clone()).collect();
        Ok(TreeNodeRecursion::Stop)
    })?;
    if shares.is_empty() { Err(internal_datafusion_err!("plan fragment has no distributed leaf")) } else { Ok(shares) }
}

/// Returns the variant of a distributed leaf that the given task runs, or `None` if `plan` is not such a leaf.
pub(crate) fn leaf_of(plan: &Arc<dyn ExecutionPlan>, task: usize) -> Option<&Arc<dyn ExecutionPlan>> {
    plan.downcast_ref::<DistributedLeafExec>()?.variants().get(task)
}
