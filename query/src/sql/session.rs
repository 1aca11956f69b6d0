//! The DataFusion session and the threads for SQL, which a node creates for its first statement.
//!
//! SQL has its own threads because some of DataFusion's operators compute for a long time without yielding, which on
//! the query threads would delay rules.

use std::fmt;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, StringArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow::temporal_conversions::timestamp_ms_to_datetime;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::execution::config::SessionConfig;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::{ExecutionPlan, displayable, execute_stream};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use pharos_model::Opaque;
use tokio::runtime::{Builder, Handle, Runtime};

use super::columns::UTC;
use super::functions::TextOperators;
use super::host::SqlContext;
use super::plan_size::PlanSize;
use super::stream_plan::stream_plan;
use super::{aggregates, error, guard, planner, push_down};
use crate::error::QueryError;
use crate::exec::query_task;

/// Fits the recursion for the largest statement that is accepted, also in a debug build. Only used pages take memory.
const STACK_BYTES: usize = 128 << 20;

pub(crate) struct SqlSession {
    state: Opaque<SessionState>,
    /// `None` only while the session is dropped.
    runtime: Option<Runtime>,
}

/// A planned statement.
pub(crate) struct Prepared {
    pub schema: SchemaRef,
    plan: Arc<dyn ExecutionPlan>,
}

impl SqlSession {
    pub(crate) fn new(threads: usize) -> Result<Self> {
        let no_spilling = DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled);
        let mut state = SessionStateBuilder::new()
            .with_config(config(threads))
            .with_runtime_env(RuntimeEnvBuilder::new().with_disk_manager_builder(no_spilling).build_arc()?)
            .with_default_features();
        state.expr_planners().get_or_insert_default().insert(0, Arc::new(TextOperators::new()));
        let mut runtime = Builder::new_multi_thread();
        runtime.worker_threads(threads).thread_name("sql").thread_stack_size(STACK_BYTES).enable_time();
        Ok(Self { state: Opaque::new(state.build()), runtime: Some(runtime.build()?) })
    }

    /// Returns the threads on which the other methods must be called.
    pub(crate) fn threads(&self) -> &Handle {
        self.runtime.as_ref().expect("the session has not been dropped").handle()
    }

    pub(crate) async fn prepare(&self, text: &str, context: &Arc<SqlContext>) -> Result<Prepared, QueryError> {
        let planned = self.plan(text, context).boxed().await;
        let plan = planned.map_err(|it| error::of_planning(&it, context.query.limits.memory_bytes_max))?;
        Ok(Prepared { schema: result_schema(&plan.schema()), plan })
    }

    pub(crate) fn execute(
        &self,
        Prepared { schema, plan }: Prepared,
        context: &SqlContext,
    ) -> BoxStream<'static, Result<RecordBatch, QueryError>> {
        let task = query_task(self.state.config(), self.state.runtime_env(), Arc::clone(&context.query));
        let memory_bytes_max = context.query.limits.memory_bytes_max;
        let batches = stream::iter([execute_stream(plan, Arc::new(task))]).try_flatten();
        batches
            .map(move |batch| conform(&batch?, &schema))
            .map_err(move |it| error::of_execution(&it, memory_bytes_max))
            .boxed()
    }

    async fn plan(&self, text: &str, context: &Arc<SqlContext>) -> Result<Arc<dyn ExecutionPlan>> {
        let mut state = SessionState::clone(&self.state);
        state.mark_start_execution();
        state.execution_props_mut().query_execution_start_time =
            timestamp_ms_to_datetime(context.now_ms).map(|it| it.and_utc());
        let (logical, is_explain) = match planner::plan(text, &state, context).await? {
            LogicalPlan::Explain(explain) => (Arc::unwrap_or_clone(explain.plan), true),
            other => (other, false),
        };
        PlanSize::default().check(&logical)?;
        let logical = state.optimize(&logical)?;
        // Constants have been evaluated, and may have become long texts.
        PlanSize::default().check(&logical)?;
        let logical = logical.transform_up_with_subqueries(|operator| rewrite(operator, context))?.data;
        let physical = state.query_planner().create_physical_plan(&logical, &state).await?;
        if is_explain { explanation(&*physical) } else { guard::guarded(physical) }
    }
}

fn config(threads: usize) -> SessionConfig {
    let mut config = SessionConfig::new().with_target_partitions(threads);
    let options = config.options_mut();
    // The names of metrics and labels are case-sensitive.
    options.sql_parser.enable_ident_normalization = false;
    options.sql_parser.collect_spans = true;
    options.sql_parser.map_string_types_to_utf8view = false;
    options.execution.time_zone = Some(UTC.to_owned());
    options.execution.enable_recursive_ctes = false;
    options.execution.sort_spill_reservation_bytes = 0;
    // A rewritten aggregation may differ from the original in whether its columns are nullable.
    options.execution.skip_physical_aggregate_schema_check = true;
    // Scans are parallel already, and listings keep their order without it.
    options.optimizer.enable_round_robin_repartition = false;
    // This optimization allocates a table for the whole limit at once, outside of the memory pool.
    options.optimizer.enable_topk_aggregation = false;
    config
}

fn rewrite(operator: LogicalPlan, context: &SqlContext) -> Result<Transformed<LogicalPlan>> {
    match operator {
        LogicalPlan::Aggregate(old) => {
            let new = match push_down::over_summaries(&old)? {
                None => aggregates::with_ordered_extremes(&old)?,
                pushed => pushed,
            };
            Ok(new.map_or(Transformed::no(LogicalPlan::Aggregate(old)), Transformed::yes))
        }
        LogicalPlan::Join(mut join) => {
            join.filter = join.filter.map(|condition| guard::interruptible(condition, &context.query));
            Ok(Transformed::yes(LogicalPlan::Join(join)))
        }
        other => Ok(Transformed::no(other)),
    }
}

/// Returns a plan whose rows describe the operators of `plan`.
fn explanation(plan: &dyn ExecutionPlan) -> Result<Arc<dyn ExecutionPlan>> {
    let text = displayable(plan).indent(false).to_string();
    let lines: ArrayRef = Arc::new(StringArray::from(text.lines().collect::<Vec<_>>()));
    let batch = RecordBatch::try_from_iter([("plan", lines)])?;
    Ok(stream_plan("Explain".to_owned(), batch.schema(), 1, move |_, _| stream::iter([Ok(batch.clone())]).boxed()))
}

/// Returns a schema that all clients can read: without string views, which older ones lack, and with unique names.
fn result_schema(planned: &Schema) -> SchemaRef {
    let mut fields: Vec<Field> = Vec::new();
    for field in planned.fields() {
        let mut name = field.name().clone();
        while fields.iter().any(|earlier| *earlier.name() == name) {
            name = format!("{name}_{}", fields.len() + 1);
        }
        let is_text = matches!(field.data_type(), DataType::Utf8View | DataType::LargeUtf8);
        fields.push(Field::new(name, if is_text { DataType::Utf8 } else { field.data_type().clone() }, true));
    }
    Arc::new(Schema::new(fields))
}

fn conform(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    let columns = batch.columns().iter().zip(schema.fields()).map(|(column, field)| cast(column, field.data_type()));
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns.collect::<Result<_, _>>()?, &options)?)
}

impl Drop for SqlSession {
    fn drop(&mut self) {
        // Dropping a runtime blocks, which is not allowed on the thread of another.
        self.runtime.take().expect("a session is dropped once").shutdown_background();
    }
}

impl fmt::Debug for SqlSession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqlSession").finish_non_exhaustive()
    }
}
