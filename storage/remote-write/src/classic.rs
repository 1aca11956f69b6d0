//! Converts native histograms with custom buckets back into classic histograms (`convert_nhcb_to_classic`), for stores
//! that support only those.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use pharos_model::fixed_bound::FixedBound;
use pharos_model::labels::METRIC_NAME;
use pharos_model::number::format_openmetrics;
use pharos_model::sample::{is_stale, stale_nan};
use pharos_model::{Exemplar, FloatHistogram, LabelSet};
use twox_hash::XxHash3_64;

use crate::batch::{FloatSample, HistogramSample};

/// The maximum number of series whose bounds are cached. Beyond it, buckets that disappear get no staleness marker.
const CACHED_SERIES_MAX: usize = 1 << 20;

/// The bounds of each series' newest sample, keyed by the hash of its labels. They are used to send staleness markers
/// for buckets that disappear.
#[derive(Debug, Default)]
pub(crate) struct ClassicLayouts(HashMap<u64, Arc<[f64]>>);

/// The `_bucket`, `_count` and `_sum` series into which one native histogram is converted.
#[derive(Debug, Default)]
pub(crate) struct ClassicSeries {
    buckets: BTreeMap<Bound, Vec<FloatSample>>,
    count: Vec<FloatSample>,
    sum: Vec<FloatSample>,
}

/// A bucket bound with a total numeric order.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Bound(f64);

impl Eq for Bound {}

impl Ord for Bound {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.0.total_cmp(&other.0)
    }
}

impl PartialOrd for Bound {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl ClassicLayouts {
    /// Returns whether a histogram must be converted: either it has custom buckets, or it is the staleness marker of a
    /// series that had them.
    pub(crate) fn takes(&self, labels: &[u8], histogram: &FloatHistogram) -> bool {
        histogram.uses_custom_buckets() || is_stale(histogram.sum) && self.0.contains_key(&XxHash3_64::oneshot(labels))
    }

    /// Converts a histogram and adds it to its classic series. The samples of a series must be passed in time order.
    pub(crate) fn convert(&mut self, labels: &[u8], sample: &HistogramSample, into: &mut ClassicSeries) {
        let HistogramSample { ts, histogram, start_ts } = sample;
        let key = XxHash3_64::oneshot(labels);
        let before = self.0.get(&key).cloned();
        let is_over = is_stale(histogram.sum);
        let bounds: Arc<[f64]> = match &before {
            Some(before) if is_over || **before == *histogram.custom_values => Arc::clone(before),
            _ => histogram.custom_values.as_slice().into(),
        };

        let float = |value| FloatSample { ts: *ts, value, start_ts: *start_ts };
        let mut buckets = histogram.buckets().peekable();
        let mut count = 0.0;
        for bound in bounds.iter().copied().chain([f64::INFINITY]) {
            while let Some(bucket) = buckets.next_if(|bucket| bucket.upper <= bound) {
                count += bucket.count;
            }
            let value = if is_over { histogram.sum } else { count };
            into.buckets.entry(Bound(bound)).or_default().push(float(value));
        }
        into.count.push(float(if is_over { histogram.sum } else { histogram.count }));
        into.sum.push(float(histogram.sum));

        let gone = before.iter().flat_map(|before| before.iter()).filter(|bound| !bounds.contains(bound));
        for bound in gone {
            // The staleness marker of a removed bucket has no start timestamp, because the histogram's does not apply
            // to it.
            let marker = FloatSample { ts: *ts, value: stale_nan(), start_ts: 0 };
            into.buckets.entry(Bound(*bound)).or_default().push(marker);
        }

        if is_over {
            self.0.remove(&key);
        } else {
            if self.0.len() >= CACHED_SERIES_MAX && !self.0.contains_key(&key) {
                FixedBound::ConvertedHistograms.record_exceeded();
                self.0.clear();
            }
            self.0.insert(key, bounds);
        }
    }
}

impl ClassicSeries {
    pub(crate) fn is_empty(&self) -> bool {
        self.count.is_empty()
    }

    /// Returns the labels and samples of each classic series, with the exemplars that fall into its bucket. Returns
    /// nothing for a histogram without a metric name.
    pub(crate) fn series(
        self,
        labels: &[u8],
        mut exemplars: Vec<Exemplar>,
    ) -> Vec<(LabelSet, Vec<FloatSample>, Vec<Exemplar>)> {
        let labels = LabelSet::from_canonical_trusted(labels);
        let Some(name) = labels.metric_name() else { return Vec::new() };
        let named = |suffix: &str, bound: Option<f64>| {
            let mut builder = labels.to_builder();
            builder.set(METRIC_NAME, &format!("{name}{suffix}"));
            bound.map(|bound| builder.set("le", &format_openmetrics(bound)));
            builder.build()
        };

        let mut all = Vec::with_capacity(self.buckets.len() + 2);
        for (Bound(bound), samples) in self.buckets {
            let own = exemplars.extract_if(.., |exemplar| exemplar.value <= bound).collect();
            all.push((named("_bucket", Some(bound)), samples, own));
        }
        all.push((named("_count", None), self.count, Vec::new()));
        all.push((named("_sum", None), self.sum, Vec::new()));
        all
    }
}
