//! Turns a statement into a logical plan.
//!
//! DataFusion's planner cannot wait, but the columns of a table come from the index or from a PromQL result. An attempt
//! therefore fails at the first table that is not known yet, which is looked up before the next attempt.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::catalog::TableProvider;
use datafusion::common::config::ConfigOptions;
use datafusion::common::{DFSchema, DataFusionError, Result, SchemaError, TableReference, plan_err};
use datafusion::datasource::provider_as_source;
use datafusion::execution::SessionState;
use datafusion::logical_expr::planner::{ContextProvider, ExprPlanner};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{AggregateUDF, Expr, HigherOrderUDF, LogicalPlan, ScalarUDF, TableSource, WindowUDF};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::sql::planner::SqlToRel;
use parking_lot::Mutex;
use pharos_model::TimestampMs;

use super::client::Client;
use super::columns::Columns;
use super::corrections::{cast_function, correct_syntax, has_equal_names, name_casts, name_columns};
use super::functions::REMOVED;
use super::history::{HistoryTable, Kind};
use super::host::PromqlCall;
use super::information_schema::{CATALOG, Listing, ListingTable, SCHEMA};
use super::message::Job;
use super::parse::parse;
use super::promql::{PromqlTable, call_of};
use super::provider::Provider;
use super::table::{MetricTable, labels_of};
use crate::error::fail;

pub(super) async fn plan(job: &Job, state: &SessionState, client: &Arc<Client>) -> Result<LogicalPlan> {
    let mut statement = parse(&job.text).map_err(fail)?;
    correct_syntax(&mut statement)?;

    let mut known = Known::default();
    let mut renamings = [name_columns, name_casts].into_iter();
    loop {
        let tables = Tables { state, client, now_ms: job.now_ms, known: &known };
        let error = match SqlToRel::new(&tables).sql_statement_to_plan(statement.clone()) {
            Ok(plan) => return Ok(plan),
            Err(error) => error,
        };

        match known.missing.get_mut().take() {
            None if has_equal_names(&error) => renamings.next().ok_or(error)?(&mut statement),
            None => {
                if !known.assume_label(&error) {
                    return Err(error);
                }
            }
            Some(Missing::Metric(name)) => {
                let labels = labels_of(client, &name).await?;
                known.metrics.insert(name, labels);
            }
            Some(Missing::Promql(call)) => {
                let table = PromqlTable::evaluate(client, &call).await?;
                known.results.push((call, table));
            }
        }
    }
}

#[derive(Default)]
struct Known {
    /// The labels of each metric, or `None` if it does not exist.
    metrics: HashMap<String, Option<Vec<String>>>,
    results: Vec<(PromqlCall, PromqlTable)>,
    /// The last table that an attempt lacked. Earlier ones were names of common table expressions.
    missing: Mutex<Option<Missing>>,
}

impl Known {
    /// Gives the column that the error misses to the next empty PromQL result. Returns whether there was one.
    fn assume_label(&mut self, error: &DataFusionError) -> bool {
        let DataFusionError::SchemaError(error, _) = error.iter().next().unwrap_or(error).find_root() else {
            return false;
        };
        let SchemaError::FieldNotFound { field, .. } = &**error else { return false };
        self.results.iter_mut().any(|(_, table)| table.assume_label(&field.name))
    }
}

enum Missing {
    Metric(String),
    Promql(PromqlCall),
}

#[derive(Clone, Copy)]
struct Tables<'a> {
    state: &'a SessionState,
    client: &'a Arc<Client>,
    now_ms: TimestampMs,
    known: &'a Known,
}

impl Tables<'_> {
    fn lack<T>(&self, missing: Missing) -> Result<T> {
        *self.known.missing.lock() = Some(missing);
        plan_err!("a table has not been looked up yet")
    }

    fn table(&self, name: &str) -> Result<Arc<dyn TableProvider>> {
        if let Some(kind) = Kind::of(name) {
            return Ok(Arc::new(Provider(HistoryTable { client: Arc::clone(self.client), kind })));
        }
        let Some(stored) = self.known.metrics.get(name) else { return self.lack(Missing::Metric(name.to_owned())) };
        let Some(labels) = stored else { return plan_err!("table '{name}' not found") };
        let client = Arc::clone(self.client);
        let columns = Columns::of_labels(labels);
        Ok(Arc::new(Provider(MetricTable { client, metric: name.to_owned(), columns, buckets: None })))
    }

    fn listing(&self, name: &str) -> Result<Arc<dyn TableProvider>> {
        let listing = match name.to_lowercase().as_str() {
            "schemata" => Listing::Schemata,
            "tables" => Listing::Tables,
            "columns" => Listing::Columns,
            _ => return plan_err!("table 'information_schema.{name}' not found"),
        };
        Ok(Arc::new(Provider(ListingTable { client: Arc::clone(self.client), listing })))
    }
}

impl ContextProvider for Tables<'_> {
    fn get_table_source(&self, name: TableReference) -> Result<Arc<dyn TableSource>> {
        let table = match (name.catalog().unwrap_or(CATALOG), name.schema().unwrap_or(SCHEMA).to_lowercase().as_str()) {
            (CATALOG, SCHEMA) => self.table(name.table()),
            (CATALOG, "information_schema") => self.listing(name.table()),
            _ => plan_err!("table '{name}' not found"),
        };
        table.map(provider_as_source)
    }

    fn get_table_function_source(&self, name: &str, args: Vec<Expr>) -> Result<Arc<dyn TableSource>> {
        if !name.eq_ignore_ascii_case("promql") {
            return plan_err!("table function '{name}' not found: the only one is promql()");
        }
        let context = SimplifyContext::builder()
            .with_config_options(Arc::clone(self.state.config_options()))
            .with_query_execution_start_time(self.state.execution_props().query_execution_start_time);
        let simplifier = ExprSimplifier::new(context.build());
        let simplify = |arg: Expr| simplifier.simplify(simplifier.coerce(arg, &DFSchema::empty())?);
        let call = call_of(&args.into_iter().map(simplify).collect::<Result<Vec<_>>>()?, self.now_ms)?;
        match self.known.results.iter().find(|(known, _)| *known == call) {
            Some((_, table)) => Ok(provider_as_source(Arc::new(Provider(table.clone())))),
            None => self.lack(Missing::Promql(call)),
        }
    }

    fn get_expr_planners(&self) -> &[Arc<dyn ExprPlanner>] {
        self.state.expr_planners()
    }

    fn get_function_meta(&self, name: &str) -> Option<Arc<ScalarUDF>> {
        let known = self.state.scalar_functions().get(name).filter(|it| !REMOVED.contains(&it.name()));
        known.cloned().or_else(|| cast_function(name))
    }

    fn get_higher_order_meta(&self, _: &str) -> Option<Arc<HigherOrderUDF>> {
        None
    }

    fn get_aggregate_meta(&self, name: &str) -> Option<Arc<AggregateUDF>> {
        self.state.aggregate_functions().get(name).filter(|it| !REMOVED.contains(&it.name())).cloned()
    }

    fn get_window_meta(&self, name: &str) -> Option<Arc<WindowUDF>> {
        self.state.window_functions().get(name).cloned()
    }

    fn get_variable_type(&self, _: &[String]) -> Option<DataType> {
        None
    }

    fn options(&self) -> &ConfigOptions {
        self.state.config_options()
    }

    fn udf_names(&self) -> Vec<String> {
        self.state.scalar_functions().keys().cloned().collect()
    }

    fn higher_order_function_names(&self) -> Vec<String> {
        Vec::new()
    }

    fn udaf_names(&self) -> Vec<String> {
        self.state.aggregate_functions().keys().cloned().collect()
    }

    fn udwf_names(&self) -> Vec<String> {
        self.state.window_functions().keys().cloned().collect()
    }
}
