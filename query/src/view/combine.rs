//! Checks the responses of the sources, and joins them into the input of the plan.

use std::sync::Arc;

use pharos_model::TimestampMs;
use pharos_model::time::rfc3339_millis;

use super::plan::ViewPlan;
use super::scope::SourceScope;
use super::split::LeafKind;
use super::{SourceError, SourceResponse, View};
use crate::error::QueryError;
use crate::functions::Grid;
use crate::plan::Query;
use crate::value::{HistogramSample, Series};
use crate::warning::WarningKind;

/// Partial sums up to this size cannot overflow when they are added.
const PARTIAL_SUM_MAX: f64 = 1e300;

/// The response to one request.
#[derive(Debug)]
pub(crate) struct Part {
    /// The positions of the source in the view, and of the fetch in the plan.
    pub source: usize,
    pub fetch: usize,
    pub response: SourceResponse,
}

impl Part {
    /// Returns whether the source has moved the requested steps to multiples of their interval.
    pub(crate) fn has_moved_steps(&self, plan: &ViewPlan) -> bool {
        let grid = plan.fetches[self.fetch].grid;
        let is_multiple = |ts: TimestampMs| ts % grid.step_ms == 0;
        let is_moved = |series: &Series| {
            let first = series.samples.first().map(|it| it.ts).or(series.histograms.first().map(|it| it.ts));
            first.is_some_and(is_multiple)
        };
        grid.n > 1 && !is_multiple(grid.start_ms) && self.response.series.iter().any(is_moved)
    }

    /// Returns whether the second stage of an aggregation would get the right result from this response.
    pub(crate) fn is_usable(&self, plan: &ViewPlan) -> bool {
        let SourceResponse { series, warnings, .. } = &self.response;
        // Such a group must also vanish from the total, but the response does not say which group it is.
        let lacks_group = || warnings.iter().any(|warning| warning.kind == WarningKind::MixedKinds);
        let is_huge = |series: &Series| series.samples.iter().any(|sample| sample.value.abs() > PARTIAL_SUM_MAX);
        match plan.fetches[self.fetch].kind {
            LeafKind::Exact => true,
            LeafKind::Sum => !lacks_group(),
            LeafKind::Mean => !lacks_group() && !series.iter().any(is_huge),
        }
    }
}

/// The evaluation times and the series of a fetch.
type Combined = (Grid, Arc<[Series]>);

/// Returns the result of each fetch. The series have the view's label, and are sorted.
pub(crate) fn combine(view: &View, plan: &ViewPlan, parts: Vec<Part>) -> Result<Vec<Combined>, QueryError> {
    let mut lists: Vec<Vec<Series>> = vec![Vec::new(); plan.fetches.len()];
    for Part { source, fetch, response } in parts {
        let scope = SourceScope { label: &view.label, source: &view.sources[source].name, enforced: &[] };
        for series in response.series {
            let labels = scope.labels(&series.labels).map_err(|error| view.failure(scope.source, error))?;
            lists[fetch].push(Series { labels, ..series });
        }
    }

    let is_raw = matches!(plan.lowered.query, Query::Raw { .. });
    let mut combined: Vec<Combined> = Vec::new();
    for (mut list, fetch) in lists.into_iter().zip(&plan.fetches) {
        merge_equal(&mut list);
        for series in &list {
            check_times(series, (!is_raw).then_some(fetch.grid))
                .map_err(|error| view.failure(series.labels.get_or_empty(&view.label), error))?;
        }
        combined.push((fetch.grid, Arc::from(list)));
    }

    Ok(combined)
}

/// Returns the memory that series take.
pub(crate) fn series_bytes(list: &[Series]) -> usize {
    let of_histogram = |sample: &HistogramSample| size_of::<HistogramSample>() + sample.histogram.size_bytes();
    let of_series = |series: &Series| {
        let histograms: usize = series.histograms.iter().map(of_histogram).sum();
        size_of::<Series>() + series.labels.as_bytes().len() + size_of_val(series.samples.as_slice()) + histograms
    };
    list.iter().map(of_series).sum()
}

/// Sorts the series, and joins the pieces that several requests have returned.
fn merge_equal(list: &mut Vec<Series>) {
    list.sort_by(|a, b| a.labels.cmp(&b.labels));
    list.dedup_by(|later, first| {
        let is_same = later.labels == first.labels;
        if is_same {
            first.samples.append(&mut later.samples);
            first.histograms.append(&mut later.histograms);
        }
        is_same
    });
    for series in list {
        series.samples.sort_by_key(|sample| sample.ts);
        series.histograms.sort_by_key(|sample| sample.ts);
    }
}

/// Fails if a series has two samples at one time, or one at a time that was not requested.
fn check_times(series: &Series, grid: Option<Grid>) -> Result<(), SourceError> {
    let mut times: Vec<TimestampMs> = series.samples.iter().map(|sample| sample.ts).collect();
    times.extend(series.histograms.iter().map(|sample| sample.ts));
    times.sort_unstable();
    if times.windows(2).any(|pair| pair[0] == pair[1]) {
        return Err(SourceError::Refused(format!("it returns the series {} twice", series.labels)));
    }
    let Some(grid) = grid else { return Ok(()) };
    let is_step = |ts: TimestampMs| grid.range().contains(ts) && (ts - grid.start_ms) % grid.step_ms.max(1) == 0;
    match times.into_iter().find(|ts| !is_step(*ts)) {
        Some(ts) => Err(SourceError::Refused(format!(
            "it returns a sample at {}, which is not a step of the query: turn off its alignment of steps",
            rfc3339_millis(ts)
        ))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::{LabelSet, Sample};

    use super::*;

    fn series(job: &str, times: &[TimestampMs]) -> Series {
        let samples = times.iter().map(|ts| Sample { ts: *ts, value: 1.0 }).collect();
        Series { labels: LabelSet::from_pairs([("job", job)]), samples, ..Series::default() }
    }

    #[test]
    fn the_pieces_of_a_series_are_joined() {
        let mut list = vec![series("b", &[30]), series("a", &[10]), series("b", &[10, 20])];
        merge_equal(&mut list);
        assert_eq!(list, [series("a", &[10]), series("b", &[10, 20, 30])]);
    }

    #[test]
    fn a_sample_must_be_alone_at_a_step() {
        let grid = Grid { start_ms: 5, step_ms: 10, n: 3 };
        assert!(check_times(&series("a", &[5, 25]), Some(grid)).is_ok());
        assert!(check_times(&series("a", &[5]), Some(Grid::instant(5))).is_ok());
        assert!(check_times(&series("a", &[1, 2]), None).is_ok());
        for times in [[5, 10], [-5, 5], [25, 35], [15, 15]] {
            assert!(check_times(&series("a", &times), Some(grid)).is_err(), "{times:?}");
        }
    }
}
