//! Builds the explain tree of a physical plan and lists the reads in it.
//!
//! A fragment that runs on workers appears once, with the statistics of each worker next to the totals. All functions
//! in this module traverse the plan in the same order: pre-order, and one worker after another within a fragment.

use std::collections::VecDeque;
use std::sync::Arc;

use datafusion::physical_plan::ExecutionPlan;
use pharos_model::TenantId;

use super::{Explained, OnWorker};
use crate::distributed::boundary::leaf_of;
use crate::distributed::{ReceiveExec, WorkerUnits};
use crate::exec::operator_exec::{OperatorExec, Stage};
use crate::exec::{OperatorStats, OperatorTotals, measured, request_of};
use crate::plan::{Op, PlanEstimate};
use crate::source::SelectRequest;

/// The storage read of a scan.
pub(super) struct Read {
    pub request: SelectRequest,
    /// The worker and partitions that serve the read, or `None` if the coordinator does.
    pub share: Option<WorkerUnits>,
}

/// Where a part of a plan runs.
#[derive(Clone, Copy)]
enum Location {
    Here,
    /// The operators run on a worker, as the task with this index.
    Task(usize),
}

/// The role of a physical plan node in the explain tree.
enum Node<'a> {
    Operator(&'a OperatorExec),
    /// A node that receives rows from workers.
    Received(&'a ReceiveExec),
    /// A node that only coalesces or transports the rows of the given input.
    Passing(&'a Arc<dyn ExecutionPlan>),
}

impl<'a> Node<'a> {
    fn of(plan: &'a Arc<dyn ExecutionPlan>, location: Location) -> Self {
        if let Some(operator) = plan.downcast_ref::<OperatorExec>() {
            return Self::Operator(operator);
        }
        if let Some(received) = plan.downcast_ref::<ReceiveExec>() {
            return Self::Received(received);
        }
        if let Location::Task(task) = location
            && let Some(leaf) = leaf_of(plan, task)
        {
            return Self::Passing(leaf);
        }
        Self::Passing(plan.children()[0])
    }
}

/// Returns the reads of all scans in a plan, in pre-order.
pub(super) fn reads(plan: &Arc<dyn ExecutionPlan>, tenant: &TenantId) -> Vec<Read> {
    let mut found = Vec::new();
    collect_reads(plan, Location::Here, tenant, &mut found);
    found
}

fn collect_reads(plan: &Arc<dyn ExecutionPlan>, location: Location, tenant: &TenantId, found: &mut Vec<Read>) {
    match Node::of(plan, location) {
        Node::Operator(node) => {
            let operator = node.operator();
            if let Op::Scan(scan) = node.op() {
                found.push(Read { request: request_of(scan, &operator.grid, tenant), share: operator.share.clone() });
            }
            node.children().into_iter().for_each(|child| collect_reads(child, location, tenant, found));
        }
        Node::Received(received) => received.working().into_iter().for_each(|(task, _)| {
            collect_reads(received.children()[0], Location::Task(task), tenant, found);
        }),
        Node::Passing(below) => collect_reads(below, location, tenant, found),
    }
}

/// Builder of the explain tree.
pub(super) struct Tree {
    /// The estimates for the result of [`reads`], in the same order.
    pub estimates: VecDeque<PlanEstimate>,
    /// The children of each [`Op::Sources`], by its index.
    pub sources: Vec<Vec<Explained>>,
    /// Whether the plan was run.
    pub analyze: bool,
}

impl Tree {
    pub(super) fn of(mut self, plan: &Arc<dyn ExecutionPlan>) -> Explained {
        self.explained(plan, Location::Here, &mut VecDeque::new())
    }

    /// Explains a subtree. `given` holds the remaining operator statistics of the task that ran it.
    fn explained(
        &mut self,
        plan: &Arc<dyn ExecutionPlan>,
        location: Location,
        given: &mut VecDeque<OperatorStats>,
    ) -> Explained {
        match Node::of(plan, location) {
            Node::Operator(node) => {
                let figures = match location {
                    Location::Here => node.metrics().map(|metrics| measured(&metrics)).unwrap_or_default(),
                    Location::Task(_) => given.pop_front().unwrap_or_default(),
                };
                self.operator(node, figures, |tree, child| tree.explained(child, location, given))
            }
            Node::Received(received) => {
                let of_task = |(task, share): (usize, WorkerUnits)| {
                    let mut given = received.figures(task).into();
                    let part = self.explained(received.children()[0], Location::Task(task), &mut given);
                    (share, part)
                };
                merged(received.working().into_iter().map(of_task).collect())
            }
            Node::Passing(below) => self.explained(below, location, given),
        }
    }

    fn operator(
        &mut self,
        node: &OperatorExec,
        figures: OperatorStats,
        mut explained: impl FnMut(&mut Self, &Arc<dyn ExecutionPlan>) -> Explained,
    ) -> Explained {
        let mut children = Vec::new();
        if matches!(node.op(), Op::Scan(_)) {
            let estimated = self.estimates.pop_front().expect("there is an estimate for each scan");
            children.push(reading(estimated, self.analyze.then_some(figures.read)));
        }
        if let Op::Sources { index, .. } = node.op() {
            children.extend_from_slice(&self.sources[*index]);
        }
        children.extend(node.children().into_iter().map(|child| explained(self, child)));

        let partitions = node.operator().partitions;
        let inputs: Vec<PlanEstimate> = children.iter().map(|child| child.estimated).collect();
        Explained {
            operator: node.op().name(),
            detail: detail(node),
            estimated: node.op().estimate(&inputs, node.operator().grid.n, partitions),
            measured: self.analyze.then_some(figures.given),
            workers: Vec::new(),
            children,
        }
    }
}

/// Merges the trees of several workers, which all have the same shape.
fn merged(parts: Vec<(WorkerUnits, Explained)>) -> Explained {
    let mut merged = Explained::default();
    let mut below: Vec<Vec<(WorkerUnits, Explained)>> = Vec::new();
    for (share, part) in parts {
        let Explained { operator, detail, estimated, measured, children, .. } = part;
        below.resize_with(children.len(), Vec::new);
        below.iter_mut().zip(children).for_each(|(list, child)| list.push((share.clone(), child)));
        merged.estimated = merged.estimated.plus(estimated);
        merged.measured = match (merged.measured, measured) {
            (Some(all), Some(more)) => Some(all.plus(more)),
            (all, more) => all.or(more),
        };
        (merged.operator, merged.detail) = (operator, detail);
        merged.workers.push(OnWorker { worker: share.worker, estimated, measured });
    }
    merged.children = below.into_iter().map(self::merged).collect();
    merged
}

fn detail(node: &OperatorExec) -> String {
    let stage = match node.operator().stage {
        Stage::Whole => "",
        Stage::Partial => "in each partition",
        Stage::Combine => "of some partitions",
        Stage::Final => "of all partitions",
    };
    let detail = node.op().detail();
    [detail.as_str(), stage].into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(", ")
}

fn reading(estimated: PlanEstimate, measured: Option<OperatorTotals>) -> Explained {
    Explained { operator: "Read", detail: "storage".into(), estimated, measured, ..Explained::default() }
}
