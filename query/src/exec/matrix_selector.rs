//! Evaluation of a query that consists of only a range selector. It is evaluated at one time and returns raw samples.

use std::sync::Arc;

use datafusion::common::{DataFusionError, Result};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use pharos_model::sample::is_stale;
use pharos_model::{LabelSet, Sample, TenantId, TimestampMs};

use super::RowStream;
use super::context::QueryContext;
use super::input::{BatchWriter, batches};
use super::operator_context::OperatorContext;
use super::select::{Selected, selections};
use crate::batch::{RowBatch, RowBuffer};
use crate::error::QueryError;
use crate::error::fail;
use crate::functions::{Grid, HistogramSamples, RangeWindow, Samples, Selection, StepWriter};
use crate::plan::classic::stored_matchers;
use crate::plan::{Op, RawRange, Selector};
use crate::source::{SampleColumns, SelectRequest, SeriesBatch, SeriesSamples};
use crate::value::{HistogramSample, Series};
use crate::wire::WireFormat;

fn window_of(selector: &Selector, range: RawRange) -> RangeWindow {
    RangeWindow {
        range_ms: range.range_ms,
        offset_ms: selector.shift.offset_ms,
        at_ms: selector.shift.at,
        selection: range.selection,
        lookback_ms: range.lookback_ms,
    }
}

/// Returns whether a window includes staleness markers, which PromQL does not treat as samples.
fn with_markers(window: &RangeWindow) -> bool {
    window.selection == Selection::Plain && window.lookback_ms == RawRange::WITH_MARKERS
}

/// Returns whether a window includes start timestamps. A caller asks for them by fixing the time of a window with
/// markers, which changes nothing else. Nodes of release 0.3.0 therefore neither refuse the request nor make it.
fn with_starts(window: &RangeWindow) -> bool {
    with_markers(window) && window.at_ms.is_some()
}

/// Returns the select request for a range selector evaluated at `at`.
pub fn raw_request(selector: &Selector, range: RawRange, at: TimestampMs, tenant: &TenantId) -> SelectRequest {
    let window = window_of(selector, range);
    let range = window.read_range(&Grid::instant(at));
    SelectRequest {
        tenant: tenant.clone(),
        matchers: stored_matchers(&selector.matchers),
        range,
        newest_only: false,
        totals_only: false,
        start_timestamps: with_starts(&window),
        downsampling: None,
    }
}

/// Returns one row for each series with samples in the window. The samples are packed into the `labels` column together
/// with the labels ([`unpack`]).
pub(super) fn run(call: OperatorContext) -> Result<RowStream> {
    let read = async move {
        let reader = Reader::new(call)?;
        Ok::<_, DataFusionError>(futures::stream::try_unfold(reader, |mut reader| async move {
            Ok::<_, DataFusionError>(reader.next().await?.map(|list| (batches(list), reader)))
        }))
    };
    Ok(futures::stream::once(read).try_flatten().try_flatten().boxed())
}

/// Unpacks the series from the rows, in no particular order.
pub fn unpack(mut rows: RowBuffer, query: &QueryContext) -> Result<Vec<Series>> {
    let memory = rows.reserve_derived();
    let mut list = Vec::new();
    while let Some(batch) = rows.pop() {
        query.check_deadline()?;
        for row in batch.rows() {
            let series =
                Series::from_bytes(row.labels).map_err(|error| fail(QueryError::Internal(error.to_string())))?;
            let histograms = series.histograms.iter().map(|sample| sample.histogram.size_bytes());
            let starts = size_of_val(series.start_timestamps.as_slice());
            memory.try_grow(size_of_val(series.samples.as_slice()) + starts + histograms.sum::<usize>())?;
            query.reserve_samples(weight(&series))?;
            list.push(series);
        }
    }
    query.keep_for_result(memory);
    Ok(list)
}

/// Returns the number of samples of a series. A histogram counts in proportion to its size.
fn weight(series: &Series) -> u64 {
    let histograms = series.histograms.iter().map(|sample| sample.histogram.size_in_samples() as u64);
    series.samples.len() as u64 + histograms.sum::<u64>()
}

struct Reader {
    call: OperatorContext,
    selections: BoxStream<'static, Result<Selected>>,
    selected: Option<Selected>,
    window: RangeWindow,
    /// The end of the window.
    end: TimestampMs,
    /// The buffer that the source decodes a series into.
    decoded: SampleColumns,
}

impl Reader {
    fn new(call: OperatorContext) -> Result<Self> {
        let Op::Raw { selector, range } = &*call.op else { unreachable!("planned as raw samples") };
        let window = window_of(selector, *range);
        let request = raw_request(selector, *range, call.grid.start_ms, &call.query.tenant);
        let end = selector.shift.reference(call.grid.start_ms);
        let selections = selections(&call, request)?;
        Ok(Self { call, selections, selected: None, window, end, decoded: SampleColumns::default() })
    }

    /// Returns the rows for the source's next batch of series.
    async fn next(&mut self) -> Result<Option<Vec<RowBatch>>> {
        loop {
            self.call.query.checkpoint().await?;
            if let Some(selected) = &mut self.selected {
                match selected.next_batch(&**self.call.query.clock()).await? {
                    Some(series) => return self.pack(&*series).map(Some),
                    None => self.selected = None,
                }
                continue;
            }
            match self.selections.next().await {
                Some(selected) => {
                    let selected = selected?;
                    self.call.record_resolution(selected.resolution(), false);
                    self.selected = Some(selected);
                }
                None => return Ok(None),
            }
        }
    }

    fn pack(&mut self, batch: &dyn SeriesBatch) -> Result<Vec<RowBatch>> {
        let query = &self.call.query;
        let mut output = BatchWriter::new(self.call.grid.n);
        for i in 0..batch.len() {
            query.check_cancelled()?;
            let raw = batch.samples(i, &mut self.decoded).map_err(fail)?;
            let histograms = histograms_in_window(raw.histograms, &self.window, self.end).map_err(fail)?;
            let samples = in_window(raw.floats, &self.window, self.end);
            if samples.is_empty() && histograms.is_empty() {
                continue;
            }

            let labels = LabelSet::from_canonical_trusted(batch.label_bytes(i));
            let start_timestamps = if with_starts(&self.window) { known_starts(raw) } else { Vec::new() };
            let series = Series { labels, samples, histograms, start_timestamps };
            self.call.count_read(weight(&series));
            query.reserve_samples(weight(&series))?;
            let Ok(()) = output.builder()?.push_with(&series.to_bytes(), false, |mut row: StepWriter<'_>| {
                row.set(0, 0.0);
                Ok::<_, std::convert::Infallible>(())
            });
            query.release_samples(weight(&series));
        }

        output.finish()
    }
}

fn known_starts(raw: SeriesSamples<'_>) -> Vec<(TimestampMs, TimestampMs)> {
    let floats = raw.floats.ts.iter().zip(raw.float_start_ts);
    let all = floats.chain(raw.histograms.ts.iter().zip(raw.histograms.start_ts));
    let mut known: Vec<_> = all.map(|(ts, start)| (*ts, *start)).filter(|(_, start)| *start != 0).collect();
    known.sort_unstable();
    known
}

/// Returns the float samples in the left-open window. With `anchored` or `smoothed`, a sample is added on each
/// boundary.
fn in_window(raw: Samples<'_>, window: &RangeWindow, end: TimestampMs) -> Vec<Sample> {
    let start = end.saturating_sub(window.range_ms);
    let with_markers = with_markers(window);
    let live = raw.ts.iter().zip(raw.values).filter(|(_, value)| with_markers || !is_stale(**value));
    let all: Vec<Sample> = live.map(|(ts, value)| Sample { ts: *ts, value: *value }).collect();
    if window.selection == Selection::Plain {
        return all.into_iter().filter(|sample| sample.ts > start && sample.ts <= end).collect();
    }
    let (ts, values): (Vec<i64>, Vec<f64>) = all.iter().map(|sample| (sample.ts, sample.value)).unzip();
    extended(Samples { ts: &ts, values: &values }, window.selection == Selection::Smoothed, start, end)
}

/// Returns the histograms in the left-open window. Fails for an `anchored` or `smoothed` window with histograms,
/// because no boundary samples are computed for them.
fn histograms_in_window(
    raw: HistogramSamples<'_>,
    window: &RangeWindow,
    end: TimestampMs,
) -> Result<Vec<HistogramSample>, QueryError> {
    let read = window.read_range(&Grid::instant(end + window.offset_ms));
    let with_markers = with_markers(window);
    let live = (0..raw.ts.len()).filter(|at| with_markers || !raw.is_stale(*at));

    let modifier = match window.selection {
        Selection::Plain => {
            let inside = live.filter(|at| end - window.range_ms < raw.ts[*at] && raw.ts[*at] <= end);
            let sample = |at: usize| HistogramSample { ts: raw.ts[at], histogram: Arc::clone(&raw.list[at]) };
            return Ok(inside.map(sample).collect());
        }
        Selection::Anchored => "anchored",
        Selection::Smoothed => "smoothed",
    };

    if live.into_iter().any(|at| read.contains(raw.ts[at])) {
        return Err(QueryError::Execution(format!("{modifier} modifier is not supported with histograms")));
    }
    Ok(Vec::new())
}

/// Returns the samples strictly inside the window, plus one on each boundary. Returns nothing if all samples are at or
/// before the start.
fn extended(samples: Samples<'_>, smoothed: bool, start: TimestampMs, end: TimestampMs) -> Vec<Sample> {
    let value_at = |at: TimestampMs, fallback: Option<usize>| {
        let next = samples.ts.partition_point(|ts| *ts <= at);
        let before = next.checked_sub(1);
        match (before, samples.ts.get(next)) {
            (Some(before), Some(after_ts)) if smoothed && samples.ts[before] < at => {
                let share = (at - samples.ts[before]) as f64 / (after_ts - samples.ts[before]) as f64;
                Some(samples.values[before] + (samples.values[next] - samples.values[before]) * share)
            }
            (Some(before), _) => Some(samples.values[before]),
            (None, _) => fallback.map(|i| samples.values[i]),
        }
    };

    if samples.ts.last().is_none_or(|last| *last <= start) {
        return Vec::new();
    }
    let Some(left) = value_at(start, Some(0)) else { return Vec::new() };
    let Some(right) = value_at(end, Some(0)) else { return Vec::new() };

    let inside = samples.ts.iter().zip(samples.values).filter(|(ts, _)| **ts > start && **ts < end);
    std::iter::once(Sample { ts: start, value: left })
        .chain(inside.map(|(ts, value)| Sample { ts: *ts, value: *value }))
        .chain(std::iter::once(Sample { ts: end, value: right }))
        .collect()
}
