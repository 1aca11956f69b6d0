//! The series of one metric in the temporary head.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use pharos_model::matcher::all_match;
use pharos_model::vector::Point;
use pharos_model::{CounterResetHint, LabelSet, Matcher, Sample, TimeRange, TimestampMs};
use pharos_query::{HistogramSample, Series};

/// The memory of a series besides its labels and samples.
const SERIES_BYTES: usize = 192;

#[derive(Debug, Default)]
pub(super) struct MetricBuffer {
    pub name: String,
    /// Whether the metric did not fit into memory. It then takes no series any more.
    pub is_dropped: bool,
    by_labels: HashMap<LabelSet, usize>,
    series: Vec<SeriesBuffer>,
    bytes: usize,
}

#[derive(Debug)]
pub(super) struct SeriesBuffer {
    pub first_ts: Option<TimestampMs>,
    keep_ms: i64,
    samples: VecDeque<(TimestampMs, Point)>,
}

impl MetricBuffer {
    pub(super) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn drop_series(&mut self) {
        *self = Self { is_dropped: true, ..Self::new(&self.name) };
    }

    pub(super) fn find_or_create(&mut self, labels: &LabelSet, keep_ms: i64) -> Option<usize> {
        if self.is_dropped {
            return None;
        }
        Some(*self.by_labels.entry(labels.clone()).or_insert_with(|| {
            self.bytes += SERIES_BYTES + labels.as_bytes().len();
            self.series.push(SeriesBuffer { first_ts: None, keep_ms, samples: VecDeque::new() });
            self.series.len() - 1
        }))
    }

    /// Ignores a sample that is not the newest of its series.
    pub(super) fn append(&mut self, series: usize, ts: TimestampMs, mut point: Point) {
        let Some(SeriesBuffer { first_ts, keep_ms, samples }) = self.series.get_mut(series) else { return };
        if samples.back().is_some_and(|(newest, _)| *newest >= ts) {
            return;
        }

        while let Some((_, expired)) = samples.pop_front_if(|(oldest, _)| *oldest < ts.saturating_sub(*keep_ms)) {
            self.bytes -= heap_bytes(&expired);
        }

        // The hint of a rule's result is about the previous sample of its input.
        if let Point::Histogram(histogram) = &mut point
            && histogram.counter_reset_hint == CounterResetHint::NotCounterReset
        {
            Arc::make_mut(histogram).counter_reset_hint = CounterResetHint::Unknown;
        }

        let capacity = samples.capacity();
        self.bytes += heap_bytes(&point);
        first_ts.get_or_insert(ts);
        samples.push_back((ts, point));
        self.bytes += (samples.capacity() - capacity) * size_of::<(TimestampMs, Point)>();
    }

    pub(super) fn matching(&self, matchers: &[Matcher]) -> impl Iterator<Item = (&LabelSet, &SeriesBuffer)> {
        let matching = self.by_labels.iter().filter(|(labels, _)| all_match(matchers, labels));
        matching.map(|(labels, at)| (labels, &self.series[*at]))
    }
}

impl SeriesBuffer {
    pub(super) fn newest(&self, range: TimeRange) -> Option<(TimestampMs, Point)> {
        self.samples.iter().rfind(|(ts, _)| range.contains(*ts)).cloned()
    }

    pub(super) fn read(&self, labels: &LabelSet, range: TimeRange) -> Series {
        let mut series = Series { labels: labels.clone(), ..Series::default() };
        for (ts, point) in self.samples.iter().filter(|(ts, _)| range.contains(*ts)).cloned() {
            match point {
                Point::Float(value) => series.samples.push(Sample { ts, value }),
                Point::Histogram(histogram) => series.histograms.push(HistogramSample { ts, histogram }),
            }
        }
        series
    }
}

fn heap_bytes(point: &Point) -> usize {
    match point {
        Point::Float(_) => 0,
        Point::Histogram(histogram) => histogram.size_bytes(),
    }
}
