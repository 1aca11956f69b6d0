//! Plans and executes a statement with DataFusion, in a SQL process.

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
use datafusion::execution::{SessionState, SessionStateBuilder, TaskContext};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::{ExecutionPlan, displayable, execute_stream};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use pharos_model::Opaque;

use super::client::Client;
use super::columns::UTC;
use super::functions::TextOperators;
use super::message::Job;
use super::stream_plan::stream_plan;
use super::{aggregates, corrections, error, planner, push_down};
use crate::error::QueryError;

pub(super) struct Session {
    state: Opaque<SessionState>,
}

/// A planned statement.
pub(super) struct Prepared {
    pub schema: SchemaRef,
    plan: Arc<dyn ExecutionPlan>,
    task: Arc<TaskContext>,
}

impl Session {
    /// DataFusion's memory pool has no limit, because the allocator of the process enforces it.
    pub(super) fn new() -> Result<Self> {
        let no_spilling = DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled);
        let mut state = SessionStateBuilder::new()
            .with_config(config())
            .with_runtime_env(RuntimeEnvBuilder::new().with_disk_manager_builder(no_spilling).build_arc()?)
            .with_default_features();
        state.expr_planners().get_or_insert_default().insert(0, Arc::new(TextOperators::new()));
        Ok(Self { state: Opaque::new(state.build()) })
    }

    pub(super) async fn prepare(&self, job: &Job, client: &Arc<Client>) -> Result<Prepared, QueryError> {
        self.plan(job, client).boxed().await.map_err(|it| error::of_planning(&it))
    }

    async fn plan(&self, job: &Job, client: &Arc<Client>) -> Result<Prepared> {
        let mut state = SessionState::clone(&self.state);
        state.config_mut().options_mut().execution.target_partitions = job.threads;
        state.mark_start_execution();
        state.execution_props_mut().query_execution_start_time =
            timestamp_ms_to_datetime(job.now_ms).map(|it| it.and_utc());
        let (logical, is_explain) = match planner::plan(job, &state, client).await? {
            LogicalPlan::Explain(explain) => (Arc::unwrap_or_clone(explain.plan), true),
            other => (other, false),
        };
        let logical = corrections::correct_casts(logical)?;
        let logical = state.analyzer().execute_and_check(logical, state.config_options(), |_, _| {})?;
        let logical = state.optimizer().optimize(corrections::correct_values(logical)?, &state, |_, _| {})?;
        let logical = logical.transform_up_with_subqueries(rewrite)?.data;
        let physical = state.query_planner().create_physical_plan(&logical, &state).await?;
        let plan = if is_explain { explanation(&*physical)? } else { physical };
        Ok(Prepared { schema: result_schema(&plan.schema()), plan, task: state.task_ctx() })
    }
}

impl Prepared {
    pub(super) fn execute(self) -> BoxStream<'static, Result<RecordBatch, QueryError>> {
        let Self { schema, plan, task } = self;
        let batches = stream::iter([execute_stream(plan, task)]).try_flatten();
        batches.map(move |batch| conform(&batch?, &schema)).map_err(|it| error::of_execution(&it)).boxed()
    }
}

fn config() -> SessionConfig {
    let mut config = SessionConfig::new();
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
    // This optimization allocates a table for the whole limit at once, however few rows there are.
    options.optimizer.enable_topk_aggregation = false;
    config
}

fn rewrite(operator: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match operator {
        LogicalPlan::Aggregate(old) => {
            let new = match push_down::over_summaries(&old)? {
                None => aggregates::with_ordered_extremes(&old)?,
                pushed => pushed,
            };
            let functions = old.aggr_expr.len();
            corrections::with_one_nan(new.unwrap_or(LogicalPlan::Aggregate(old)), functions).map(Transformed::yes)
        }
        LogicalPlan::Window(window) => {
            let functions = window.window_expr.len();
            let window = corrections::without_subtraction(LogicalPlan::Window(window))?;
            corrections::with_one_nan(window, functions).map(Transformed::yes)
        }
        other => Ok(Transformed::no(other)),
    }
}

/// Returns a plan whose rows describe the operators of `plan`.
fn explanation(plan: &dyn ExecutionPlan) -> Result<Arc<dyn ExecutionPlan>> {
    let text = displayable(plan).indent(false).to_string();
    let lines: ArrayRef = Arc::new(StringArray::from(text.lines().collect::<Vec<_>>()));
    let batch = RecordBatch::try_from_iter([("plan", lines)])?;
    Ok(stream_plan("Explain".to_owned(), batch.schema(), 1, move |_| stream::iter([Ok(batch.clone())]).boxed()))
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
