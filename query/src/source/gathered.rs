//! A source of series that were gathered from several stores before the query runs. They are merged and deduplicated
//! per selector.

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use hashbrown::HashMap;
use pharos_model::{CounterResetHint, FloatHistogram, LabelSet, PartitionId, TimestampMs};

use super::joined::JoinedSelections;
use super::{
    ChangesSince, InMemorySelection, InMemorySeries, Projection, ReadError, ReadUnit, RemoteSelector, Revision,
    SampleColumns, SelectRequest, Selection, SeriesSource, TrackedRange, partitions_of,
};
use crate::value::{Point, Series};

/// A source that holds everything that a query reads. It is filled once the query has been planned.
#[derive(Debug)]
pub(crate) struct GatheredSource {
    /// The series of each selector, or `None` if it is read from `stored`.
    gathered: OnceLock<Vec<(RemoteSelector, Option<InMemorySeries>)>>,
    /// The cluster's own series. Only they have downsampled data, which cannot be merged with other samples.
    stored: Arc<dyn SeriesSource>,
}

impl GatheredSource {
    pub(crate) fn new(stored: Arc<dyn SeriesSource>) -> Self {
        Self { gathered: OnceLock::new(), stored }
    }

    /// Sets the series that the source returns.
    pub(crate) fn fill(&self, series: Vec<(RemoteSelector, Option<InMemorySeries>)>) {
        self.gathered.set(series).expect("a query is gathered once");
    }

    fn find(&self, request: &SelectRequest) -> Option<&InMemorySeries> {
        let has = |of: &RemoteSelector| {
            let own = of.range;
            let requested = request.range;
            of.matchers == request.matchers && (requested.is_empty() || own.union(requested) == own)
        };
        self.gathered.get()?.iter().find_map(|(selector, series)| series.as_ref().filter(|_| has(selector)))
    }

    /// The range is not compared, because a scan widens it for downsampled data.
    fn reads_stored(&self, request: &SelectRequest) -> bool {
        let mut all = self.gathered.get().into_iter().flatten();
        all.any(|(selector, series)| series.is_none() && selector.matchers == request.matchers)
    }

    async fn select_stored(&self, request: &SelectRequest) -> Result<JoinedSelections, ReadError> {
        let units: Vec<_> = partitions_of(&*self.stored, request).collect();
        let mut parts = Vec::new();
        while parts.len() < units.len() {
            let selections = self.stored.select(&units[parts.len()..], request, Projection::ALL).await?;
            parts.extend(selections.into_iter().map(|selection| (None, selection)));
        }
        Ok(JoinedSelections::new(parts))
    }
}

#[async_trait]
impl SeriesSource for GatheredSource {
    fn partitions(&self) -> usize {
        1
    }

    fn partition_of(&self, _: usize, _: &SelectRequest) -> Option<PartitionId> {
        None
    }

    async fn select(
        &self,
        _: &[ReadUnit],
        request: &SelectRequest,
        _: Projection,
    ) -> Result<Vec<Box<dyn Selection>>, ReadError> {
        let selection: Box<dyn Selection> = match self.find(request) {
            Some(series) => Box::new(InMemorySelection::new(series.clone(), request.clone())),
            None if self.reads_stored(request) => Box::new(self.select_stored(request).await?),
            None => return Err(ReadError::Stopped("a selector was not gathered before the query ran".into())),
        };
        Ok(vec![selection])
    }

    async fn track_changes(&self, _: &TrackedRange, _: Option<&Revision>) -> Result<ChangesSince, ReadError> {
        Err(ReadError::Stopped("changes in remote stores cannot be tracked".into()))
    }
}

/// Merges the series of several stores by labels. If samples have the same timestamp, the earlier store in the list
/// wins.
pub(crate) fn merged(stores: impl IntoIterator<Item = Vec<Series>>) -> InMemorySeries {
    let mut by_labels: HashMap<LabelSet, Vec<Series>> = HashMap::new();
    for series in stores.into_iter().flatten() {
        by_labels.entry(series.labels.clone()).or_default().push(series);
    }
    let mut all: InMemorySeries =
        by_labels.into_iter().map(|(labels, parts)| (labels, Arc::new(columns(parts)))).collect();
    // Sort by labels, so that the order of the series does not depend on the hash map.
    all.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
    all
}

fn columns(mut parts: Vec<Series>) -> SampleColumns {
    let is_ordered = |series: &Series| {
        series.samples.is_sorted_by(|a, b| a.ts < b.ts) && series.histograms.is_sorted_by(|a, b| a.ts < b.ts)
    };
    match parts.pop() {
        Some(only) if parts.is_empty() && only.start_timestamps.is_empty() && is_ordered(&only) => SampleColumns {
            ts: only.samples.iter().map(|sample| sample.ts).collect(),
            values: only.samples.iter().map(|sample| sample.value).collect(),
            histogram_ts: only.histograms.iter().map(|sample| sample.ts).collect(),
            histograms: only.histograms.into_iter().map(|sample| sample.histogram).collect(),
            ..SampleColumns::default()
        },
        last => {
            parts.extend(last);
            merged_columns(parts)
        }
    }
}

/// A sample with the index of the store that it came from, and its start timestamp.
type StoreSample = (TimestampMs, usize, Point, TimestampMs);

fn merged_columns(parts: Vec<Series>) -> SampleColumns {
    let mut samples: Vec<StoreSample> = Vec::new();
    for (store, series) in parts.iter().enumerate() {
        let floats = series.samples.iter().map(|own| (own.ts, Point::Float(own.value)));
        let histograms = series.histograms.iter().map(|own| (own.ts, Point::Histogram(Arc::clone(&own.histogram))));
        samples.extend(floats.chain(histograms).map(|(ts, point)| (ts, store, point, series.start_of(ts))));
    }
    let has_starts = parts.into_iter().any(|series| !series.start_timestamps.is_empty());
    samples.sort_by_key(|(ts, store, ..)| (*ts, *store));
    samples.dedup_by_key(|(ts, ..)| *ts);

    let mut columns = SampleColumns::default();
    let mut before = None;
    for (ts, store, point, start_ts) in samples {
        match point {
            Point::Float(value) => {
                columns.ts.push(ts);
                columns.values.push(value);
                columns.start_ts.extend(has_starts.then_some(start_ts));
            }
            Point::Histogram(mut histogram) => {
                // A reset hint is valid only relative to the previous sample from the same store.
                if before != Some(store) && histogram.counter_reset_hint != CounterResetHint::Gauge {
                    let unknown = CounterResetHint::Unknown;
                    histogram = Arc::new(FloatHistogram { counter_reset_hint: unknown, ..(*histogram).clone() });
                }
                columns.histogram_ts.push(ts);
                columns.histograms.push(histogram);
                columns.histogram_start_ts.extend(has_starts.then_some(start_ts));
            }
        }
        before = Some(store);
    }

    columns
}

#[cfg(test)]
mod tests {
    use pharos_model::Sample;

    use super::*;
    use crate::value::HistogramSample;

    fn series(name: &str, samples: &[(i64, f64)]) -> Series {
        let samples = samples.iter().map(|(ts, value)| Sample { ts: *ts, value: *value }).collect();
        Series { labels: LabelSet::from_pairs([("__name__", name)]), samples, ..Series::default() }
    }

    #[test]
    fn a_series_of_several_stores_is_one_and_the_first_store_counts() {
        let own = vec![series("a", &[(3, 3.0), (4, 4.0)]), series("b", &[(1, 1.0)])];
        let far = vec![series("a", &[(2, 20.0), (1, 10.0), (3, 30.0)]), series("c", &[(2, 0.0), (1, 5.0)])];
        let all: Vec<_> = merged([own, far])
            .into_iter()
            .map(|(labels, columns)| {
                let SampleColumns { ts, values, .. } = &*columns;
                (labels.metric_name().unwrap().to_owned(), ts.clone(), values.clone())
            })
            .collect();
        assert_eq!(
            all,
            [
                ("a".into(), vec![1, 2, 3, 4], vec![10.0, 20.0, 3.0, 4.0]),
                ("b".into(), vec![1], vec![1.0]),
                ("c".into(), vec![1, 2], vec![5.0, 0.0]),
            ]
        );
    }

    #[test]
    fn a_reset_is_unknown_where_another_store_begins() {
        let hinted = |ts, counter_reset_hint| {
            let histogram = FloatHistogram { counter_reset_hint, ..FloatHistogram::default() };
            HistogramSample { ts, histogram: Arc::new(histogram) }
        };
        let not = CounterResetHint::NotCounterReset;
        let part = |times: &[i64]| Series {
            histograms: times.iter().map(|ts| hinted(*ts, not)).collect(),
            ..series("a", &[])
        };
        let merged = merged([vec![part(&[3, 4])], vec![part(&[1, 2, 3, 5])]]);
        let hints: Vec<_> = merged[0].1.histograms.iter().map(|own| own.counter_reset_hint).collect();
        let unknown = CounterResetHint::Unknown;
        assert_eq!(hints, [unknown, not, unknown, not, unknown]);
    }
}
