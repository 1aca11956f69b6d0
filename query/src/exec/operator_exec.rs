//! The `ExecutionPlan` that runs every PromQL operator. The logic of each operator is in its own module.

use std::fmt;
use std::sync::Arc;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties};
use futures::{StreamExt, TryStreamExt};
use pharos_promql::Span;

use super::context::{QueryContext, evaluations_of};
use super::logical::QueryNode;
use super::operator_context::{OperatorContext, SharedScalars};
use super::operator_metrics::{Counters, Timed};
use super::shared_scans::ScanKey;
pub use super::stage::Stage;
use super::{RowStream, aggregate, dispatch, share};
use crate::batch::batch_schema;
use crate::functions::Grid;
use crate::placement::WorkerUnits;
use crate::plan::Op;
use crate::plan::names::METADATA_LABELS;
use crate::source::Projection;

/// The serializable description of an operator, without its inputs.
#[derive(Clone, Debug, PartialEq)]
pub struct Operator {
    pub op: Arc<Op>,
    pub stage: Stage,
    pub grid: Grid,
    pub span: Span,
    pub partitions: usize,
    /// The partitions that a leaf reads, or `None` if it reads the whole source.
    pub share: Option<WorkerUnits>,
}

/// An operator in the physical plan.
#[derive(Clone, Debug)]
pub struct OperatorExec {
    operator: Operator,
    projection: Projection,
    inputs: Vec<Arc<dyn ExecutionPlan>>,
    /// Values of scalar inputs, evaluated once for all partitions.
    scalars: Arc<SharedScalars>,
    shared: Option<Arc<share::SharedRows>>,
    /// Identifies the rows within a group of queries, if the group may share them.
    sharable_ops: Option<Vec<Op>>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl Operator {
    /// Creates a leaf with `partitions` execution partitions.
    pub(crate) fn leaf(node: &QueryNode, partitions: usize, share: Option<WorkerUnits>) -> Self {
        Self { partitions, share, ..Self::over(node, Stage::Whole, &[]) }
    }

    /// Creates an operator with as many partitions as its first input, or with one partition if it has no input.
    pub(crate) fn over(node: &QueryNode, stage: Stage, inputs: &[Arc<dyn ExecutionPlan>]) -> Self {
        let partitions = inputs.first().map_or(1, |input| input.output_partitioning().partition_count());
        Self { op: Arc::clone(&node.op), stage, grid: node.grid, span: node.span, partitions, share: None }
    }

    /// Returns the number of steps in the operator's output rows.
    pub fn steps(&self) -> usize {
        match self.stage {
            Stage::Partial | Stage::Combine => aggregate::state_steps(&self.op, self.grid.n),
            Stage::Whole | Stage::Final => self.grid.n,
        }
    }
}

impl OperatorExec {
    /// Creates the plan node of an operator over its inputs.
    ///
    /// # Panics
    /// Panics if the rows have more than [`crate::plan::STEPS_MAX`] steps. Such grids are rejected when a plan is bound
    /// to its grid.
    pub fn new(operator: Operator, inputs: Vec<Arc<dyn ExecutionPlan>>) -> Self {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(batch_schema(operator.steps())),
            Partitioning::UnknownPartitioning(operator.partitions),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Self {
            scalars: Arc::new(SharedScalars::new(inputs.len())),
            operator,
            projection: Projection::ALL,
            shared: None,
            sharable_ops: None,
            inputs,
            properties: Arc::new(properties),
            metrics: ExecutionPlanMetricsSet::new(),
        }
    }

    /// Shares the evaluated scalars with other nodes that have the same scalar inputs.
    pub(crate) fn sharing(self, scalars: Arc<SharedScalars>) -> Self {
        Self { scalars, ..self }
    }

    /// Makes this node one of the consumers of the given shared rows.
    pub(crate) fn with_shared_rows(self, shared: Option<Arc<share::SharedRows>>) -> Self {
        Self { shared, ..self }
    }

    /// Lets the query's group share the rows of this node, which must be the complete result of `node`.
    pub(crate) fn shared_in_group(self, node: &QueryNode, query: &QueryContext) -> Self {
        Self { sharable_ops: query.shared_scans.as_ref().and_then(|_| sharable_ops(node)), ..self }
    }

    /// Returns a copy with one partition, over inputs that have one each. It shares this node's statistics.
    pub(super) fn with_one_partition(&self, inputs: Vec<Arc<dyn ExecutionPlan>>) -> Self {
        Self { metrics: self.metrics.clone(), ..Self::new(Operator { partitions: 1, ..self.operator.clone() }, inputs) }
    }

    pub fn op(&self) -> &Op {
        &self.operator.op
    }

    pub fn operator(&self) -> &Operator {
        &self.operator
    }

    /// Returns whether another query of the group has left the rows of this node, so that its inputs need not run.
    pub(crate) fn is_kept_by_group(&self, query: &QueryContext) -> bool {
        query.shared_scans.as_ref().zip(self.scan_key(query, 0)).is_some_and(|(shared, key)| shared.contains(&key))
    }

    fn scan_key(&self, query: &QueryContext, partition: usize) -> Option<ScanKey> {
        let ops = self.sharable_ops.clone()?;
        let tenant = query.tenant.clone();
        let scope = query.scope().map(|scope| scope.tenants().to_vec());
        Some(ScanKey { tenant, scope, ops, grid: self.operator.grid, partition, partitions: self.operator.partitions })
    }

    /// Starts the operator, unless another query of its group has left the rows.
    fn run(&self, call: OperatorContext) -> Result<RowStream> {
        let Some((shared, key)) = call.query.shared_scans.clone().zip(self.scan_key(&call.query, call.partition))
        else {
            return dispatch::run(call, self.shared.clone());
        };
        let query = Arc::clone(&call.query);
        let has_input_warning = Box::new(move || query.annotations.has_input_warning());
        // Later queries may need other labels.
        shared.rows(key, has_input_warning, || {
            dispatch::run(OperatorContext { projection: Projection::ALL, ..call }, None)
        })
    }

    /// Returns the inputs, of which the first is told which of its labels this operator needs. That is derived here,
    /// and not in the plan, so that it needs no message to workers.
    fn projected_inputs(&self) -> Vec<Arc<dyn ExecutionPlan>> {
        let mut inputs = self.inputs.clone();
        let projection = match (self.op(), self.operator.stage) {
            (Op::Aggregate { grouping, .. }, Stage::Whole | Stage::Partial) if !grouping.without => {
                // Annotations name the metric and its type.
                Projection::of(grouping.labels.iter().map(String::as_str).chain(METADATA_LABELS))
            }
            (Op::Map { .. }, _) if self.projection != Projection::ALL => self.projection,
            _ => return inputs,
        };
        let input = self.inputs.first().and_then(|input| input.downcast_ref::<Self>());
        if let Some(input) = input.filter(|input| matches!(input.op(), Op::Scan(_) | Op::Map { .. })) {
            inputs[0] = Arc::new(Self { projection, ..input.clone() });
        }
        inputs
    }
}

/// Returns the operators from `node` to its scan, if it is a scan or an aggregation that depends on nothing else. Many rules
/// join with the same such expression.
fn sharable_ops(mut node: &QueryNode) -> Option<Vec<Op>> {
    if !matches!(*node.op, Op::Aggregate { .. } | Op::AggregateK { .. } | Op::Scan(_)) {
        return None;
    }
    let mut ops = Vec::new();
    loop {
        ops.push(node.op.without_positions());
        match (&*node.op, &node.inputs[..]) {
            (Op::Scan(_), []) => return Some(ops),
            // The rows of a broadcast join are valid only together with the check that follows.
            (Op::Scan(_) | Op::Share(_) | Op::BroadcastMatch { .. }, _) | (_, [] | [_, _, ..]) => return None,
            (_, [input]) => node = QueryNode::of(input)?,
        }
    }
}

impl ExecutionPlan for OperatorExec {
    fn name(&self) -> &str {
        "OperatorExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.inputs.iter().collect()
    }

    fn apply_expressions(
        &self,
        _visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, inputs: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        if inputs.len() != self.inputs.len() {
            return internal_err!("{} has {} inputs, not {}", self.operator.op, self.inputs.len(), inputs.len());
        }
        Ok(Arc::new(Self {
            operator: self.operator.clone(),
            projection: self.projection,
            scalars: Arc::new(SharedScalars::new(inputs.len())),
            shared: self.shared.clone(),
            sharable_ops: self.sharable_ops.clone(),
            inputs,
            properties: Arc::clone(&self.properties),
            // Share the metrics, because a distributed plan is rewritten when it runs but its statistics are read from
            // the original nodes.
            metrics: self.metrics.clone(),
        }))
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let Operator { op, stage, grid, span, partitions, share } = self.operator.clone();
        let is_leaf = matches!(*op, Op::Scan(_) | Op::Raw { .. });
        let given = Counters::given(&self.metrics, partition);

        let call = OperatorContext {
            op,
            stage,
            grid,
            span,
            share,
            partitions,
            partition,
            query: QueryContext::of(&task)?,
            evaluations: evaluations_of(&task),
            task,
            scalars: Arc::clone(&self.scalars),
            read: is_leaf.then(|| Counters::read(&self.metrics, partition)),
            given: given.clone(),
            projection: self.projection,
            inputs: self.projected_inputs(),
        };

        let query = Arc::clone(&call.query);
        let rows = Timed::new(self.run(call)?, given.clone(), Arc::clone(query.clock()));
        let records = rows.and_then(move |batch| {
            let samples = batch.points();
            given.add_rows(&batch, samples);
            // The samples count as held until the consumer is done with the batch.
            let held = query.reserve_samples(samples);
            std::future::ready(held.map(|()| batch.into_record()))
        });

        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), records.boxed())))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}

impl DisplayAs for OperatorExec {
    fn fmt_as(&self, _format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Operator { op, stage, grid, share, .. } = &self.operator;
        write!(f, "PromQL: {op} steps={}", grid.n)?;
        if let Some(share) = share {
            write!(f, " {share}")?;
        }
        if *stage == Stage::Whole { Ok(()) } else { write!(f, " stage={stage:?}") }
    }
}
