//! Evaluates the calls of `promql()`, and turns their results into rows.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::common::Result;
use pharos_model::LabelSet;
use pharos_promql::Span;

use crate::error::QueryError;
use crate::sql::host::{PromqlCall, SqlContext};
use crate::table_scan::{ChunkWriter, Row};
use crate::value::{Point, QueryOutcome, Value};

/// The same limit as for a range query.
const STEPS_MAX: i64 = 11_000;

pub(super) async fn evaluate(context: &SqlContext, call: PromqlCall) -> Result<QueryOutcome, QueryError> {
    let length_ms = call.end_ms.saturating_sub(call.start_ms);
    if call.step_ms.is_some_and(|step_ms| length_ms / step_ms.max(1) > STEPS_MAX) {
        return Err(QueryError::Parse(format!("promql() has more than {STEPS_MAX} steps: use a longer step")));
    }
    context.host.check_length(length_ms)?;
    let outcome = context.host.promql(call).await.map_err(|error| match error {
        QueryError::Parse(reason) => QueryError::Parse(format!("in promql(): {reason}")),
        other => other,
    })?;
    if matches!(outcome.value, Value::String { .. }) {
        return Err(QueryError::Parse("the expression of promql() must not be a string".into()));
    }
    outcome.warnings.iter().for_each(|warning| context.query.annotations.warn(warning.clone(), Span::default()));
    Ok(outcome)
}

/// Returns the sorted label names of a result, or `None` if it has no series to take them from.
pub(super) fn label_names(value: &Value) -> Option<Vec<String>> {
    let series: Vec<&LabelSet> = match value {
        Value::Scalar(_) | Value::String { .. } => return Some(Vec::new()),
        Value::Vector(elements) => elements.iter().map(|element| &element.labels).collect(),
        Value::Matrix(all) => all.iter().map(|series| &series.labels).collect(),
    };
    let mut names = BTreeSet::new();
    names.extend(series.iter().copied().flat_map(LabelSet::iter).map(|label| label.name));
    (!series.is_empty()).then(|| names.into_iter().map(str::to_owned).collect())
}

pub(super) async fn write(outcome: Arc<QueryOutcome>, mut out: ChunkWriter) -> Result<()> {
    match &outcome.value {
        Value::Scalar(sample) => out.write_samples(&[], [(sample.ts, Some(sample.value))].into_iter()).await?,
        Value::Vector(elements) => {
            for element in elements {
                let value = if let Point::Float(value) = element.point { Some(value) } else { None };
                out.write_samples(element.labels.as_bytes(), [(element.ts, value)].into_iter()).await?;
            }
        }
        Value::Matrix(all) => {
            for series in all {
                let mut rows: Vec<Row> = series.samples.iter().map(|it| (it.ts, Some(it.value))).collect();
                rows.extend(series.histograms.iter().map(|it| (it.ts, None)));
                out.write_samples(series.labels.as_bytes(), rows.into_iter()).await?;
            }
        }
        Value::String { .. } => unreachable!("a string is refused on evaluation"),
    }

    out.flush().await
}
