//! Conversion of rows into the query result. It removes metric names that are marked for removal, merges rows whose
//! labels then become equal, and sorts the series in the order that the API returns.
//!
//! The memory for a batch's samples is reserved before they are copied, and the batch is freed right afterwards.

use std::sync::Arc;

use datafusion::common::Result;
use hashbrown::{HashMap, HashSet};
use pharos_model::{FloatHistogram, LabelSet, Sample, TimestampMs};

use crate::batch::{Row, RowBatch, RowBuffer};
use crate::error::QueryError;
use crate::error::fail;
use crate::exec::{QueryContext, SAME_LABELSET, sort_by};
use crate::functions::Grid;
use crate::functions::grid::set_bits;
use crate::plan::names::drop_metadata;
use crate::plan::{Plan, Shape};
use crate::value::{HistogramSample, Series, Value, VectorElement};

/// Number of rows processed between deadline checks.
const ROWS_PER_CHECK: usize = 1_024;

/// The type of result that the rows of a query are converted to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResultForm {
    /// A scalar, which is built from a single row with a single step.
    Scalar,
    /// An instant vector, which is built from all rows at a single step. `is_ordered` is set if the order of the rows
    /// is significant.
    Vector { is_ordered: bool },
    /// A matrix, which is built from all rows at all steps.
    Matrix,
}

impl ResultForm {
    pub(super) fn of_instant(plan: &Plan) -> Self {
        match plan.shape {
            Shape::Scalar => Self::Scalar,
            Shape::Vector => Self::Vector { is_ordered: plan.is_ordered() },
        }
    }
}

/// Converts rows into a query result. `grid` gives the evaluation time of each step.
pub(super) fn of(form: ResultForm, rows: RowBuffer, grid: &Grid, query: &QueryContext) -> Result<Value> {
    let at = grid.start_ms;
    match form {
        ResultForm::Scalar => {
            let value = rows.rows().next().expect("a scalar has one row").values[0];
            Ok(Value::Scalar(Sample { ts: at, value }))
        }
        ResultForm::Vector { is_ordered } => vector(rows, is_ordered, at, query),
        ResultForm::Matrix => matrix(rows, grid, query),
    }
}

fn vector(mut rows: RowBuffer, is_ordered: bool, at: TimestampMs, query: &QueryContext) -> Result<Value> {
    let memory = rows.reserve_derived();
    let mut elements: Vec<VectorElement> = Vec::new();
    while let Some(batch) = rows.pop() {
        query.check_deadline()?;
        memory.try_grow(result_bytes(&batch))?;
        let made = |row: Row<'_>| VectorElement { labels: final_labels(row), ts: at, point: row.point(0) };
        elements.extend(batch.rows().map(made));
    }

    if is_ordered {
        reject_equal(&elements, query)?;
    } else {
        sort_by(&mut elements, |a, b| a.labels.cmp(&b.labels), || query.check_deadline())?;
        if elements.windows(2).any(|pair| pair[0].labels == pair[1].labels) {
            return Err(same_labelset());
        }
    }

    query.keep_for_result(memory);
    Ok(Value::Vector(elements))
}

fn reject_equal(elements: &[VectorElement], query: &QueryContext) -> Result<()> {
    let mut seen = HashSet::new();
    for some in elements.chunks(ROWS_PER_CHECK) {
        query.check_deadline()?;
        if !some.iter().all(|element| seen.insert(&element.labels)) {
            return Err(same_labelset());
        }
    }
    Ok(())
}

/// Builds the matrix result of a range query or of a top-level subquery.
fn matrix(mut rows: RowBuffer, grid: &Grid, query: &QueryContext) -> Result<Value> {
    let memory = rows.reserve_derived();
    let mut series: Vec<Series> = Vec::new();
    let mut positions: HashMap<LabelSet, usize> = HashMap::new();
    let mut joined: HashSet<usize> = HashSet::new();

    while let Some(batch) = rows.pop() {
        query.check_deadline()?;
        memory.try_grow(result_bytes(&batch))?;
        for row in batch.rows() {
            let samples = float_samples(row, grid);
            let histograms = row
                .histogram_steps()
                .map(|(step, histogram)| HistogramSample { ts: grid.at(step), histogram: Arc::clone(histogram) });
            let labels = final_labels(row);

            match positions.get(&labels) {
                Some(&place) => {
                    series[place].samples.extend(samples);
                    series[place].histograms.extend(histograms);
                    joined.insert(place);
                }
                None => {
                    positions.insert(labels.clone(), series.len());
                    series.push(Series { labels, samples, histograms: histograms.collect(), ..Series::default() });
                }
            }
        }
    }

    for place in joined {
        query.check_deadline()?;
        put_in_order(&mut series[place])?;
    }

    query.keep_for_result(memory);
    sorted(series, query)
}

fn float_samples(row: Row<'_>, grid: &Grid) -> Vec<Sample> {
    let sample = |(step, value): (usize, &f64)| Sample { ts: grid.at(step), value: *value };
    let mut samples = Vec::with_capacity(floats(row));
    for (at, values) in row.values.chunks(64).enumerate() {
        match row.float_word(at) {
            u64::MAX => samples.extend((64 * at..64 * at + 64).zip(values).map(sample)),
            word => samples.extend(set_bits(word).map(|bit| sample((64 * at + bit, &values[bit])))),
        }
    }
    samples
}

/// Sorts the samples of a series that was merged from several rows. Fails if two samples have the same timestamp.
fn put_in_order(series: &mut Series) -> Result<()> {
    let Series { samples, histograms, .. } = series;
    samples.sort_by_key(|sample| sample.ts);
    histograms.sort_by_key(|sample| sample.ts);
    let twice = samples.windows(2).any(|pair| pair[0].ts == pair[1].ts)
        || histograms.windows(2).any(|pair| pair[0].ts == pair[1].ts)
        || histograms.iter().any(|one| samples.binary_search_by_key(&one.ts, |sample| sample.ts).is_ok());
    if twice { Err(same_labelset()) } else { Ok(()) }
}

/// Returns a matrix of the series, sorted by labels.
pub(super) fn sorted(mut series: Vec<Series>, query: &QueryContext) -> Result<Value> {
    sort_by(&mut series, |a, b| a.labels.cmp(&b.labels), || query.check_deadline())?;
    Ok(Value::Matrix(series))
}

/// Returns the number of bytes that the rows of a batch occupy in a result.
fn result_bytes(batch: &RowBatch) -> usize {
    let of_histogram = |histogram: &FloatHistogram| size_of::<HistogramSample>() + histogram.size_bytes();
    let of_row = |row: Row<'_>| {
        let histograms: usize = row.histogram_steps().map(|(_, histogram)| of_histogram(histogram)).sum();
        row.labels.len() + size_of::<Series>() + floats(row) * size_of::<Sample>() + histograms
    };
    batch.rows().map(of_row).sum()
}

fn floats(row: Row<'_>) -> usize {
    (0..row.present.len()).map(|at| row.float_word(at).count_ones() as usize).sum()
}

fn final_labels(row: Row<'_>) -> LabelSet {
    let labels = LabelSet::from_canonical_trusted(row.labels);
    if row.drop_name { drop_metadata(&labels) } else { labels }
}

fn same_labelset() -> datafusion::common::DataFusionError {
    fail(QueryError::Execution(SAME_LABELSET.into()))
}
