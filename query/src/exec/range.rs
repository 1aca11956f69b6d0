//! Evaluation of range functions, either over a series' samples within a scan or over the rows of a subquery.

use std::ops::Range;
use std::sync::Arc;

use datafusion::common::{DataFusionError, Result};
use futures::{StreamExt, TryStreamExt};
use pharos_model::labels::{METRIC_NAME, TYPE_LABEL, value_in};
use pharos_model::{CounterResetHint, FloatHistogram, LabelSet, TimestampMs};
use pharos_promql::Span;

use super::RowStream;
use super::context::QueryContext;
use super::input::{BatchWriter, batches};
use super::operator_context::OperatorContext;
use crate::annotation::Annotation;
use crate::batch::{Row, RowBatch};
use crate::error::QueryError;
use crate::error::fail;
use crate::functions::{
    FunctionAnnotations, Grid, PointsOut, RangeFunction, RangeKernel, RangeWindow, ScalarArg, Selection, SeriesContext,
    SeriesSamples, annotations,
};
use crate::plan::{NameRule, Op, RangeCall};
use crate::resolution::estimate::span_at;
use crate::source::{DownsampledSpan, SampleColumns};
use crate::warning::Warning;

/// A range kernel, together with the annotations and statistics for each series.
#[derive(Debug)]
pub(super) struct RangeEval {
    kernel: RangeKernel,
    function: RangeFunction,
    arg_spans: Vec<Span>,
    /// The name and type of the metric that was last checked for being a counter.
    judged: Option<(String, String)>,
    /// Whether the samples are the results of a subquery, and not from storage.
    is_over_subquery: bool,
}

impl RangeEval {
    pub(super) fn new(call: &RangeCall, window: RangeWindow, grid: Grid, params: Vec<ScalarArg>) -> Self {
        let kernel = RangeKernel::new(call.function, grid, window, params);
        Self {
            kernel,
            function: call.function,
            arg_spans: call.arg_spans.clone(),
            judged: None,
            is_over_subquery: false,
        }
    }

    /// Evaluates one series. `labels` are its labels before the function is applied. `samples` must not contain
    /// staleness markers, and are downsampled within `spans`.
    pub(super) fn eval(
        &mut self,
        samples: SeriesSamples<'_>,
        spans: &[DownsampledSpan],
        labels: &[u8],
        out: PointsOut<'_>,
        call: &OperatorContext,
    ) -> Result<(), QueryError> {
        let query = &*call.query;
        let mut annotations = FunctionAnnotations::default();
        let PointsOut { present, values, histograms } = out;
        let points = PointsOut { present: &mut *present, values: &mut *values, histograms: &mut *histograms };
        let go_on =
            || query.check_deadline().map_err(|e| QueryError::from_datafusion(&e, query.limits.memory_bytes_max));
        let metric_name = metric_name(labels);
        let around = SeriesContext { metric_name, go_on: &go_on };
        self.kernel.eval_series(samples, around, points, &mut annotations)?;
        if self.function == RangeFunction::Irate && !spans.is_empty() {
            let points = PointsOut { present: &mut *present, values: &mut *values, histograms: &mut *histograms };
            let around = SeriesContext { metric_name, go_on: &go_on };
            if self.kernel.replace_by_rate(samples, around, |ts| span_at(spans, ts).is_some(), points)? {
                query.annotations.warn(Warning::estimated().in_promql(), call.span);
            }
        }

        let has_floats = (0..present.len()).any(|at| present[at] & !histograms.word(at) != 0);
        if self.function.wants_counter() && has_floats {
            self.check_counter(metric_name, labels, query);
        }
        if !annotations.is_empty() {
            query.annotations.add_function_annotations(annotations, &self.arg_spans);
        }

        // The samples behind the results of a subquery have been counted already.
        if self.is_over_subquery {
            return Ok(());
        }
        if self.kernel.window().selection == Selection::Plain && !query.counts_per_step() {
            call.count_read(self.kernel.samples_read());
            call.count_reused(self.reused_floats(samples.floats.ts));
        } else {
            self.count(samples.floats.ts, |range| range.len() as u64, call);
        }
        if !samples.histograms.is_empty() {
            self.count(samples.histograms.ts, |range| samples.histograms.slice(range).weight(), call);
        }

        Ok(())
    }

    /// Adds an annotation if the series does not look like a counter. The series of a metric are consecutive, so each
    /// metric is checked only once.
    fn check_counter(&mut self, name: &str, labels: &[u8], query: &QueryContext) {
        let metric_type =
            if query.type_and_unit_labels { value_in(labels, TYPE_LABEL).unwrap_or_default() } else { "" };
        if self.judged.as_ref().is_some_and(|judged| (judged.0.as_str(), judged.1.as_str()) == (name, metric_type)) {
            return;
        }
        self.judged = Some((name.to_owned(), metric_type.to_owned()));
        let labels = LabelSet::from_canonical_trusted(labels);
        if let Some(note) = annotations::counter_check(&labels, query.type_and_unit_labels) {
            let span = self.arg_spans.first().copied().unwrap_or_default();
            query.annotations.add(Annotation { note, span });
        }
    }

    /// Returns how many of the floats that the kernel has counted were reused, without visiting the steps.
    fn reused_floats(&self, ts: &[TimestampMs]) -> u64 {
        let grid = self.kernel.grid();
        let window = self.kernel.window();
        let overlap = grid.n > 1 && (window.at_ms.is_some() || grid.step_ms < window.range_ms);
        if !overlap {
            return 0;
        }

        let first = ts.partition_point(|ts| *ts <= self.window_end(0).saturating_sub(window.range_ms));
        let end = ts.partition_point(|ts| *ts <= self.window_end(grid.n - 1));
        self.kernel.samples_read().saturating_sub(end.saturating_sub(first) as u64)
    }

    fn window_end(&self, step: usize) -> TimestampMs {
        let window = self.kernel.window();
        window.at_ms.unwrap_or(self.kernel.grid().at(step)).saturating_sub(window.offset_ms)
    }

    /// Counts the samples in each step's window as read. `weight` returns the sample count of an index range.
    fn count(&self, ts: &[TimestampMs], weight: impl Fn(Range<usize>) -> u64, call: &OperatorContext) {
        let range_ms = self.kernel.window().range_ms;
        let mut first = 0;
        let mut end = 0;
        let mut total = 0;
        let mut total_reused = 0;
        let mut per_step = Vec::new();

        for step in 0..self.kernel.grid().n {
            let window_end = self.window_end(step);
            let previous_end = end;
            while end < ts.len() && ts[end] <= window_end {
                end += 1;
            }
            while first < end && ts[first] <= window_end.saturating_sub(range_ms) {
                first += 1;
            }

            let read = weight(first..end);
            let reused = read - weight(first.max(previous_end)..end);
            total += read;
            total_reused += reused;
            per_step.extend(call.query.counts_per_step().then_some((read, reused)));
        }

        call.count_read(total);
        call.count_reused(total_reused);
        call.count_read_at(per_step.iter().map(|(read, _)| *read).enumerate());
        call.count_reused_at(per_step.iter().map(|(_, reused)| *reused).enumerate());
    }
}

/// Evaluates a range function over the rows of a subquery.
pub(super) fn over_subquery(call: OperatorContext) -> Result<RowStream> {
    let rows = call.rows(0)?;
    let evaluated = async move {
        let op = Arc::clone(&call.op);
        let Op::RangeOverSubquery { window, call: range_call, names } = &*op else {
            unreachable!("planned as a subquery")
        };
        let inner = window.grid(&call.grid).expect("the grid was made when the plan was bound");
        let params = call.params(&range_call.params).await?;

        let kernel_window = RangeWindow {
            range_ms: window.range_ms,
            offset_ms: window.shift.offset_ms,
            at_ms: window.shift.at,
            selection: Selection::Plain,
            lookback_ms: 0,
        };
        let mut rows_eval = RowsEval {
            range: RangeEval { is_over_subquery: true, ..RangeEval::new(range_call, kernel_window, call.grid, params) },
            inner,
            names: *names,
            samples: SampleColumns::default(),
            labels: Vec::new(),
        };

        let steps = call.grid.n;
        Ok::<_, DataFusionError>(
            rows.map(move |batch| rows_eval.eval(&batch?, steps, &call).map(batches)).try_flatten(),
        )
    };

    Ok(futures::stream::once(evaluated).try_flatten().boxed())
}

struct RowsEval {
    range: RangeEval,
    inner: Grid,
    names: NameRule,
    /// The samples of the current row.
    samples: SampleColumns,
    labels: Vec<u8>,
}

impl RowsEval {
    fn eval(&mut self, batch: &RowBatch, steps: usize, call: &OperatorContext) -> Result<Vec<RowBatch>> {
        let mut output = BatchWriter::new(steps);
        for row in batch.rows() {
            self.gather(row);
            let (labels, marked) = self.names.apply(row.labels, row.drop_name, &mut self.labels);
            let samples = SeriesSamples::from(&self.samples);
            let range = &mut self.range;
            let evaluated = output
                .builder()?
                .push_points(labels, marked, |out: PointsOut<'_>| range.eval(samples, &[], row.labels, out, call));
            evaluated.map_err(fail)?;
        }
        output.finish()
    }

    /// Converts the steps of a subquery row into samples.
    fn gather(&mut self, row: Row<'_>) {
        self.samples.clear();
        for step in row.float_steps() {
            self.samples.ts.push(self.inner.at(step));
            self.samples.values.push(row.values[step]);
        }
        for (step, histogram) in row.histogram_steps() {
            self.samples.histogram_ts.push(self.inner.at(step));
            self.samples.histograms.push(without_hint(histogram));
        }
    }
}

/// Clears a counter's reset hint. The hint refers to the previous sample in storage, which may not be the sample at the
/// previous step.
fn without_hint(histogram: &Arc<FloatHistogram>) -> Arc<FloatHistogram> {
    match histogram.counter_reset_hint {
        CounterResetHint::Unknown | CounterResetHint::Gauge => Arc::clone(histogram),
        CounterResetHint::CounterReset | CounterResetHint::NotCounterReset => {
            let counter_reset_hint = CounterResetHint::Unknown;
            Arc::new(FloatHistogram { counter_reset_hint, ..(**histogram).clone() })
        }
    }
}

/// Returns the metric name for use in annotations, or an empty string if there is none.
pub(super) fn metric_name(labels: &[u8]) -> &str {
    value_in(labels, METRIC_NAME).unwrap_or_default()
}
