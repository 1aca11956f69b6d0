//! The samples of one request, stored in columns. They are grouped by series, and in time order within each series.

use std::sync::Arc;

use pharos_model::{Exemplar, FloatHistogram, TimestampMs};

/// A batch of up to this size in memory is encoded and compressed in about half a millisecond.
const SMALL_BYTES_MAX: usize = 256 << 10;

/// A float sample.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct FloatSample {
    pub ts: TimestampMs,
    pub value: f64,
    /// The start timestamp of the counter, or 0 if it is unknown.
    pub start_ts: TimestampMs,
}

/// A native histogram.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct HistogramSample {
    pub ts: TimestampMs,
    pub histogram: Arc<FloatHistogram>,
    pub start_ts: TimestampMs,
}

/// The number of samples of each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub floats: usize,
    pub histograms: usize,
    pub exemplars: usize,
}

impl Counts {
    pub(crate) fn samples(self) -> usize {
        self.floats + self.histograms
    }

    /// Returns these counts minus `others`, saturating at zero.
    pub(crate) fn without(self, others: Self) -> Self {
        Self {
            floats: self.floats.saturating_sub(others.floats),
            histograms: self.histograms.saturating_sub(others.histograms),
            exemplars: self.exemplars.saturating_sub(others.exemplars),
        }
    }
}

/// The series, samples and exemplars that are sent in one request.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Batch {
    labels: Vec<u8>,
    ends: Vec<Ends>,
    floats: Vec<FloatSample>,
    histograms: Vec<HistogramSample>,
    exemplars: Vec<Exemplar>,
}

/// The end offsets of a series in each column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Ends {
    labels: usize,
    floats: usize,
    histograms: usize,
    exemplars: usize,
}

/// One series of a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Series<'a> {
    /// The labels in their canonical encoding.
    pub labels: &'a [u8],
    pub floats: &'a [FloatSample],
    pub histograms: &'a [HistogramSample],
    pub exemplars: &'a [Exemplar],
}

impl Batch {
    /// Takes the samples, and leaves room for as many again.
    pub(crate) fn take(&mut self) -> Self {
        let next = Self {
            labels: Vec::with_capacity(self.labels.len() + self.labels.len() / 8),
            ends: Vec::with_capacity(self.ends.len() + self.ends.len() / 8),
            floats: Vec::with_capacity(self.floats.len()),
            ..Self::default()
        };
        std::mem::replace(self, next)
    }

    pub(crate) fn is_small(&self) -> bool {
        let bytes = self.labels.len() + size_of_val(self.floats.as_slice());
        self.histograms.is_empty() && self.exemplars.is_empty() && bytes <= SMALL_BYTES_MAX
    }

    /// Starts a new series, to which subsequent samples are added. A series that gets nothing is omitted.
    pub(crate) fn begin_series(&mut self, labels: &[u8]) {
        if !self.ends.is_empty() && !self.is_in_series() {
            let before = self.before_last();
            self.ends.pop();
            self.labels.truncate(before.labels);
        }
        self.labels.extend_from_slice(labels);
        let Counts { floats, histograms, exemplars } = self.counts();
        self.ends.push(Ends { labels: self.labels.len(), floats, histograms, exemplars });
    }

    fn before_last(&self) -> Ends {
        self.ends.len().checked_sub(2).map_or_else(Ends::default, |before| self.ends[before])
    }

    pub(crate) fn push_float(&mut self, sample: FloatSample) {
        self.floats.push(sample);
        self.ends.last_mut().expect("a series was begun").floats += 1;
    }

    pub(crate) fn push_histogram(&mut self, sample: HistogramSample) {
        self.histograms.push(sample);
        self.ends.last_mut().expect("a series was begun").histograms += 1;
    }

    pub(crate) fn push_exemplar(&mut self, exemplar: Exemplar) {
        self.exemplars.push(exemplar);
        self.ends.last_mut().expect("a series was begun").exemplars += 1;
    }

    /// Returns whether the current series has a sample or an exemplar.
    pub(crate) fn is_in_series(&self) -> bool {
        let before = self.before_last();
        self.ends.last().is_some_and(|ends| Ends { labels: before.labels, ..*ends } != before)
    }

    pub(crate) fn counts(&self) -> Counts {
        Counts { floats: self.floats.len(), histograms: self.histograms.len(), exemplars: self.exemplars.len() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.counts() == Counts::default()
    }

    /// Returns the series that have samples or exemplars.
    pub(crate) fn series(&self) -> impl Iterator<Item = Series<'_>> {
        let mut start = Ends::default();
        let series = self.ends.iter().map(move |end| {
            let series = Series {
                labels: &self.labels[start.labels..end.labels],
                floats: &self.floats[start.floats..end.floats],
                histograms: &self.histograms[start.histograms..end.histograms],
                exemplars: &self.exemplars[start.exemplars..end.exemplars],
            };
            start = *end;
            series
        });
        series
            .filter(|series| !series.floats.is_empty() || !series.histograms.is_empty() || !series.exemplars.is_empty())
    }

    fn times(&self) -> impl Iterator<Item = TimestampMs> {
        self.floats.iter().map(|sample| sample.ts).chain(self.histograms.iter().map(|sample| sample.ts))
    }

    /// Returns a batch with the samples whose timestamp `keep` accepts.
    fn filtered(&self, keep: impl Fn(TimestampMs) -> bool) -> Self {
        let mut kept = Self::default();
        for series in self.series() {
            kept.begin_series(series.labels);
            series.floats.iter().filter(|sample| keep(sample.ts)).for_each(|sample| kept.push_float(*sample));
            let histograms = series.histograms.iter().filter(|sample| keep(sample.ts));
            histograms.for_each(|sample| kept.push_histogram(sample.clone()));
            if series.floats.iter().any(|sample| keep(sample.ts))
                || series.histograms.iter().any(|sample| keep(sample.ts))
            {
                series.exemplars.iter().for_each(|exemplar| kept.push_exemplar(exemplar.clone()));
            }
        }
        kept
    }

    /// Removes the samples that are older than `oldest_ms`. Returns how many were removed.
    pub(crate) fn drop_before(&mut self, oldest_ms: TimestampMs) -> Counts {
        if self.times().all(|ts| ts >= oldest_ms) {
            return Counts::default();
        }
        let before = self.counts();
        *self = self.filtered(|ts| ts >= oldest_ms);
        before.without(self.counts())
    }

    /// Removes all exemplars. Returns how many were removed.
    pub(crate) fn take_exemplars(&mut self) -> Counts {
        self.ends.iter_mut().for_each(|ends| ends.exemplars = 0);
        Counts { exemplars: std::mem::take(&mut self.exemplars).len(), ..Counts::default() }
    }

    /// Splits the batch into two parts that can be sent in order. The split is by time, with the older samples first,
    /// or by series if all timestamps are equal. Returns `None` for a single sample. A split by time copies a series'
    /// exemplars into both parts.
    pub(crate) fn halves(&self) -> Option<(Self, Self)> {
        let mut times: Vec<_> = self.times().collect();
        if times.len() < 2 {
            return None;
        }

        times.sort_unstable();
        let middle = times[(times.len() - 1) / 2];
        if middle < times[times.len() - 1] {
            return Some((self.filtered(|ts| ts <= middle), self.filtered(|ts| ts > middle)));
        }
        if times[0] < middle {
            return Some((self.filtered(|ts| ts < middle), self.filtered(|ts| ts >= middle)));
        }

        // All samples have the same timestamp, so each series has exactly one.
        let mut first = Self::default();
        let mut second = Self::default();
        for (i, series) in self.series().enumerate() {
            let part = if i < times.len() / 2 { &mut first } else { &mut second };
            part.begin_series(series.labels);
            series.floats.iter().for_each(|sample| part.push_float(*sample));
            series.histograms.iter().for_each(|sample| part.push_histogram(sample.clone()));
        }
        Some((first, second))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(series: &[(&str, &[i64])]) -> Batch {
        let mut batch = Batch::default();
        for (labels, times) in series {
            batch.begin_series(labels.as_bytes());
            times.iter().for_each(|ts| batch.push_float(FloatSample { ts: *ts, value: 1.0, start_ts: 0 }));
        }
        batch
    }

    /// Formats a batch as series with their timestamps: `a:1,2 b:3`.
    fn shown(batch: &Batch) -> String {
        let series = batch.series().map(|series| {
            let times: Vec<_> = series.floats.iter().map(|sample| sample.ts.to_string()).collect();
            format!("{}:{}", str::from_utf8(series.labels).unwrap(), times.join(","))
        });
        series.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn series_without_samples_are_not_there() {
        let mut batch = batch(&[("a", &[]), ("b", &[1, 2]), ("c", &[]), ("d", &[3]), ("e", &[])]);
        assert_eq!(shown(&batch), "b:1,2 d:3");
        assert_eq!(batch.drop_before(2), Counts { floats: 1, ..Counts::default() });
        assert_eq!(shown(&batch), "b:2 d:3");
        assert_eq!(batch.drop_before(9).samples(), 2);
        assert!(batch.is_empty());
    }

    #[test]
    fn halves_keep_the_order_within_a_series() {
        for (whole, first, second) in [
            (batch(&[("a", &[1, 2, 3, 4])]), "a:1,2", "a:3,4"),
            (batch(&[("a", &[1, 2]), ("b", &[1, 2])]), "a:1 b:1", "a:2 b:2"),
            (batch(&[("a", &[1, 2]), ("b", &[2]), ("c", &[2])]), "a:1", "a:2 b:2 c:2"),
            (batch(&[("a", &[5]), ("b", &[5]), ("c", &[5])]), "a:5", "b:5 c:5"),
        ] {
            let (one, other) = whole.halves().unwrap();
            assert_eq!((shown(&one).as_str(), shown(&other).as_str()), (first, second));
        }
        assert_eq!(batch(&[("a", &[5])]).halves(), None);
    }
}
