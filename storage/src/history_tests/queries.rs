//! Reads a partition in the forms that the model checks.

use std::collections::BTreeMap;

use pharos_model::{LabelSet, TimeRange, TimestampMs};

use super::HOUR_MS;
use crate::downsample::window_end;
use crate::read::{Aggregate, Downsampling, SampleColumns, SelectRequest};
use crate::test_node::{TestNode, labels, request};

/// The values by series and timestamp.
pub(super) type RawSamples = BTreeMap<(usize, TimestampMs), f64>;
/// The totals by series and end of the hour.
pub(super) type WindowTotals = BTreeMap<(usize, TimestampMs), Totals>;

/// The aggregates of some samples. Values are positive integers, so sums are exact and grow with every sample.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Totals {
    pub count: i64,
    pub sum: f64,
    pub min: f64,
    pub max: f64,
}

impl Totals {
    pub(super) const EMPTY: Self = Self { count: 0, sum: 0.0, min: f64::INFINITY, max: f64::NEG_INFINITY };

    pub(super) fn of(values: impl Iterator<Item = f64>) -> Self {
        values.fold(Self::EMPTY, |Self { count, sum, min, max }, value| Self {
            count: count + 1,
            sum: sum + value,
            min: min.min(value),
            max: max.max(value),
        })
    }

    /// Returns whether `part` can be the totals of a subset of these samples.
    pub(super) fn includes(&self, part: &Self) -> bool {
        part.count <= self.count && part.sum <= self.sum && part.min >= self.min && part.max <= self.max
    }
}

pub(super) fn series_labels(series: usize) -> LabelSet {
    labels(&[("__name__", "m"), ("series", &series.to_string())])
}

/// Calls `each` with the series, timestamp and value of every sample, and the number of raw samples that it represents.
async fn read(node: &TestNode, downsampling: Option<Downsampling>, mut each: impl FnMut(usize, TimestampMs, f64, i64)) {
    let all = SelectRequest { downsampling, start_timestamps: false, ..request(Vec::new(), TimeRange::ALL) };
    let mut selection = node.reader().select(&all).await.unwrap();
    let mut scratch = SampleColumns::default();
    while let Some(batch) = selection.next_batch().await.unwrap() {
        for i in 0..batch.len() {
            let series =
                LabelSet::from_canonical(batch.label_bytes(i)).unwrap().get("series").unwrap().parse().unwrap();
            let samples = batch.samples(i, &mut scratch).unwrap();
            assert!(samples.ts.is_sorted_by(|a, b| a < b), "series {series} is out of order");
            for (at, (ts, value)) in samples.ts.iter().zip(samples.values).enumerate() {
                each(series, *ts, *value, 1 + samples.left_out.get(at).unwrap_or(&0));
            }
        }
    }
}

/// Reads the raw samples, or with a resolution the samples that selectors see at that resolution.
pub(super) async fn samples(node: &TestNode, resolution_ms: Option<i64>) -> RawSamples {
    let downsampling = resolution_ms.map(|resolution_ms| Downsampling {
        aggregate: Aggregate::Last,
        resolution_ms,
        for_estimates: false,
    });
    let mut found = RawSamples::new();
    read(node, downsampling, |series, ts, value, _| {
        assert_eq!(found.insert((series, ts), value), None, "series {series} appears twice");
    })
    .await;
    found
}

pub(super) async fn totals(node: &TestNode, resolution_ms: i64) -> WindowTotals {
    let mut found = WindowTotals::new();
    for aggregate in [Aggregate::Sum, Aggregate::Min, Aggregate::Max] {
        read(
            node,
            Some(Downsampling { aggregate, resolution_ms, for_estimates: false }),
            |series, ts, value, count| {
                let totals = found.entry((series, window_end(ts, HOUR_MS))).or_insert(Totals::EMPTY);
                match aggregate {
                    Aggregate::Min => totals.min = totals.min.min(value),
                    Aggregate::Max => totals.max = totals.max.max(value),
                    _ => (totals.count, totals.sum) = (totals.count + count, totals.sum + value),
                }
            },
        )
        .await;
    }
    found
}
