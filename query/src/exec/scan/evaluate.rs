//! Evaluation of scanned series on the grid, producing one row per series.

use std::ops::Range;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::execution::memory_pool::MemoryReservation;
use pharos_model::FloatHistogram;

use super::request::SampleWindow;
use crate::batch::{BatchBuilder, RowBatch};
use crate::error::fail;
use crate::exec::condensing::condensing;
use crate::exec::inline;
use crate::exec::instant::{self, InstantRead, InstantSeries, ReferenceTimes};
use crate::exec::operator_context::OperatorContext;
use crate::exec::operator_metrics::Counters;
use crate::exec::range::{RangeEval, metric_name};
use crate::functions::histogram::stats::reduce_to_totals;
use crate::functions::{FunctionAnnotations, HistogramSamples, PointsOut, SeriesSamples};
use crate::plan::{NameRule, Op, Read, Scan, TimeShift};
use crate::resolution::estimate::{Caveats, Estimator};
use crate::resolution::lookback::WideLookback;
use crate::source::{SampleColumns, SeriesBatch};
use crate::warning::Warning;

/// An evaluator that processes series one at a time.
pub(super) struct Evaluator {
    call: OperatorContext,
    read: Counters,
    kernel: Kernel,
    names: NameRule,
    /// Whether the buckets of native histograms are dropped.
    totals_only: bool,
    builder: BatchBuilder,
    estimator: Estimator,
    /// The caveats that the query has been warned of.
    warned: Caveats,
    /// The buffer that the source decodes a series into.
    decoded: SampleColumns,
    /// The current series with the estimates of omitted samples.
    estimated: SampleColumns,
    /// The memory of those estimates. A fine subquery asks for far more of them than a file has samples.
    estimates_memory: Option<MemoryReservation>,
    /// The current series without its staleness markers.
    live: SampleColumns,
    /// The current series' native histograms without their buckets.
    totals: Vec<Arc<FloatHistogram>>,
    labels: Vec<u8>,
}

enum Kernel {
    Instant { read: InstantRead, shift: TimeShift },
    Range(Box<RangeEval>),
}

impl Evaluator {
    pub(super) async fn new(call: &OperatorContext) -> Result<Self> {
        let Op::Scan(scan) = &*call.op else { unreachable!("planned as a scan") };
        Ok(Self {
            kernel: Kernel::new(scan, call).await?,
            read: call.read.clone().expect("a node that scans counts what it reads"),
            names: scan.names,
            totals_only: scan.totals_only,
            builder: BatchBuilder::new(call.grid.n),
            estimator: Estimator::for_scan(scan, &call.grid, condensing(&call.op, &call.grid)),
            warned: Caveats::default(),
            decoded: SampleColumns::default(),
            estimated: SampleColumns::default(),
            estimates_memory: None,
            live: SampleColumns::default(),
            totals: Vec::new(),
            labels: Vec::new(),
            call: call.clone(),
        })
    }

    /// Returns whether no rows are waiting to be taken.
    pub(super) fn is_empty(&self) -> bool {
        self.builder.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.builder.is_full()
    }

    /// Takes the rows produced so far.
    pub(super) fn finish(&mut self) -> Result<RowBatch> {
        self.builder.finish()
    }

    /// Evaluates the series in `some` until the batch is full, or until the plan has to leave the caller's thread.
    /// Returns the index of the first series that was not evaluated.
    pub(super) fn evaluate(&mut self, series: &dyn SeriesBatch, some: Range<usize>) -> Result<usize> {
        for i in some.clone() {
            if self.is_full() || !inline::allows_series(series, i, self.call.grid.n, &**self.call.query.clock()) {
                return Ok(i);
            }
            self.call.query.check_cancelled()?;
            self.evaluate_one(series, i)?;
        }
        Ok(some.end)
    }

    fn evaluate_one(&mut self, series: &dyn SeriesBatch, i: usize) -> Result<()> {
        let labels = series.label_bytes(i);
        let mut samples = series.samples(i, &mut self.decoded).map_err(fail)?;
        let query = &self.call.query;
        let grid = &self.call.grid;
        let mut held = samples.weight();
        query.reserve_samples(held)?;
        self.read.add_samples(held);

        if !query.use_start_timestamps {
            samples = samples.without_start_timestamps();
        }
        if self.totals_only && !samples.histograms.is_empty() {
            reduce_to_totals(samples.histograms.list, &mut self.totals);
            samples.histograms = HistogramSamples { list: &self.totals, ..samples.histograms };
        }

        let spans = series.downsampled(i);
        let has_omitted = !(samples.left_out.is_empty() && samples.histograms.left_out.is_empty());
        if has_omitted && !spans.is_empty() {
            let memory = self.estimates_memory.get_or_insert_with(|| query.reserve_result());
            memory.try_resize(self.estimator.added_bytes_max(&samples))?;

            let caveats = self.estimator.fill(samples, spans, metric_name(labels), &mut self.estimated);
            warn_once(&self.call, caveats, &mut self.warned);
            samples = SeriesSamples::from(&self.estimated);
            let added = samples.weight().saturating_sub(held);
            query.reserve_samples(added)?;
            held += added;
        }

        let (sent, marked) = self.names.apply(labels, false, &mut self.labels);
        let evaluated = match &mut self.kernel {
            Kernel::Instant { read, shift } => self.builder.push_points(sent, marked, |mut out: PointsOut<'_>| {
                let mut annotations = FunctionAnnotations::default();
                let lookback_ms = read.lookback_ms().saturating_sub(query.resolution.window_ms());
                let wide_lookback = WideLookback { spans, lookback_ms };
                let series = InstantSeries { samples, metric_name: metric_name(labels), wide_lookback };
                instant::eval(*read, series, ReferenceTimes { grid, shift }, &mut out, &mut annotations);
                self.call.add_annotations(annotations);
                count_instant(&self.call, &out);
                Ok(())
            }),
            Kernel::Range(range) => {
                let omissions = series.omissions(i);
                if omissions.may_undercount {
                    query.annotations.warn(Warning::undercount().in_promql(), self.call.span);
                }
                if omissions.condensed_samples > 0 {
                    // They are in the window of every step.
                    self.call.count_read(omissions.condensed_samples * grid.n as u64);
                    self.call.count_reused(omissions.condensed_samples * grid.n.saturating_sub(1) as u64);
                }

                let live = instant::without_stale(samples, &mut self.live);
                self.builder
                    .push_points(sent, marked, |out: PointsOut<'_>| range.eval(live, spans, labels, out, &self.call))
            }
        };

        query.release_samples(held);
        evaluated.map_err(fail)
    }
}

impl Kernel {
    async fn new(scan: &Scan, call: &OperatorContext) -> Result<Self> {
        Ok(match (SampleWindow::of(scan), &scan.read) {
            (SampleWindow::Range(window), Read::Range { call: range_call, .. }) => {
                let params = call.params(&range_call.params).await?;
                Self::Range(Box::new(RangeEval::new(range_call, window, call.grid, params)))
            }
            (SampleWindow::Instant(read), _) => Self::Instant { read, shift: scan.selector.shift },
            (SampleWindow::Range(_), _) => unreachable!("only a range is looked at as one"),
        })
    }
}

fn warn_once(call: &OperatorContext, caveats: Caveats, warned: &mut Caveats) {
    if caveats.is_estimated && !std::mem::replace(&mut warned.is_estimated, true) {
        call.query.annotations.warn(Warning::estimated().in_promql(), call.span);
    }
    if caveats.lacks_histograms && !std::mem::replace(&mut warned.lacks_histograms, true) {
        call.query.annotations.warn(Warning::expired().in_promql(), call.span);
    }
}

/// Counts the sample that each present step has read. A histogram counts in proportion to its size.
fn count_instant(call: &OperatorContext, out: &PointsOut<'_>) {
    let floats: u64 = out.present.iter().map(|word| u64::from(word.count_ones())).sum();
    let weight = |histogram: &FloatHistogram| histogram.size_in_samples() as u64;
    call.count_read(floats + out.histograms.iter().map(|(_, histogram)| weight(histogram) - 1).sum::<u64>());
    if call.query.counts_per_step() {
        let weight_at = |step| out.histograms.get(step).map_or(1, |histogram| weight(histogram));
        call.count_read_at(crate::functions::grid::set_steps(out.present).map(|step| (step, weight_at(step))));
    }
}
