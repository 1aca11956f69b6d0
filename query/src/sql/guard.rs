//! Makes DataFusion's operators obey the timeout, the cancellation and the memory limit of a query.

use std::fmt;
use std::sync::Arc;

use arrow::array::{Array, RecordBatch};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{ColumnarValue, Expr, Volatility, create_udf};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::{TryStreamExt, stream};

use crate::exec::QueryContext;

/// Adds a check of the deadline to a join condition, because a join can compare rows for hours without returning one.
pub(super) fn interruptible(condition: Expr, query: &Arc<QueryContext>) -> Expr {
    let query = Arc::clone(query);
    let check = move |args: &[ColumnarValue]| query.check_deadline().map(|()| args[0].clone());
    create_udf("until_deadline", vec![DataType::Boolean], DataType::Boolean, Volatility::Volatile, Arc::new(check))
        .call(vec![condition])
}

/// Puts a guard between all operators.
pub(super) fn guarded(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let guard_inputs = |operator: Arc<dyn ExecutionPlan>| {
        // Window operators keep their input without reserving memory, and one of them also concatenates it.
        let copies =
            if operator.is::<WindowAggExec>() { 2 } else { usize::from(operator.is::<BoundedWindowAggExec>()) };
        operator
            .map_children(|input| Ok(Transformed::yes(Arc::new(GuardExec { input, copies }) as Arc<dyn ExecutionPlan>)))
    };
    Ok(Arc::new(GuardExec { input: plan.transform_up(guard_inputs)?.data, copies: 0 }))
}

/// Yields and checks the deadline for each batch.
#[derive(Debug)]
struct GuardExec {
    input: Arc<dyn ExecutionPlan>,
    /// How often the size of all batches is charged to the query.
    copies: usize,
}

impl ExecutionPlan for GuardExec {
    fn name(&self) -> &str {
        "GuardExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut inputs: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self { input: inputs.pop().expect("a guard has one input"), copies: self.copies }))
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (query, memory, copies) = (QueryContext::of(&task)?, QueryContext::reserve(&task, "window"), self.copies);
        let state = (self.input.execute(partition, task)?, query, memory);
        let batches = stream::try_unfold(state, move |(mut input, query, memory)| async move {
            query.checkpoint().await?;
            let Some(batch) = input.try_next().await? else { return Ok(None) };
            if copies > 0 {
                memory.try_grow(copies * used_bytes(&batch)?)?;
            }
            Ok(Some((batch, (input, query, memory))))
        });
        // Some operators poll their input again after its end.
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), futures::StreamExt::fuse(batches))))
    }
}

/// Returns the size of a batch, with room for one result per row.
fn used_bytes(batch: &RecordBatch) -> Result<usize> {
    let mut sizes = batch.columns().iter().map(|column| column.to_data().get_slice_memory_size());
    sizes.try_fold(batch.num_rows() * size_of::<f64>(), |sum, size| Ok(sum + size?))
}

impl DisplayAs for GuardExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Guard")
    }
}
