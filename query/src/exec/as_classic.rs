//! Converts native histograms with custom buckets into the classic series that a selector names. Stored classic series
//! pass through.

use std::sync::Arc;

use async_trait::async_trait;
use pharos_model::labels::METRIC_NAME;
use pharos_model::matcher::all_match;
use pharos_model::number::format_openmetrics;
use pharos_model::sample::stale_nan;
use pharos_model::{FloatHistogram, LabelSet, TimestampMs};

use crate::plan::classic::{AsClassic, BOUND_LABEL, ClassicPart};
use crate::source::{
    DownsampledSpan, Estimate, LostSamples, Omissions, ReadError, ResolutionRead, SampleColumns, Selection,
    SeriesBatch, SeriesSamples,
};

/// A batch ends once its converted samples take this much memory, because it is charged only afterwards.
const CONVERTED_BYTES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct ClassicSelection {
    stored: Box<dyn Selection>,
    classic: AsClassic,
    /// The batch that is being converted, and the position of its next series.
    unfinished: Option<(Arc<dyn SeriesBatch>, usize)>,
}

#[derive(Debug)]
struct ClassicBatch {
    stored: Arc<dyn SeriesBatch>,
    /// The position of each series in `stored`, with its conversion unless it passes through.
    series: Vec<(usize, Option<Converted>)>,
    converted_bytes: usize,
}

type Converted = (LabelSet, SampleColumns);

impl ClassicSelection {
    pub(super) fn new(stored: Box<dyn Selection>, classic: AsClassic) -> Self {
        Self { stored, classic, unfinished: None }
    }

    fn add(&self, batch: &mut ClassicBatch, at: usize, scratch: &mut SampleColumns) -> Result<(), ReadError> {
        let labels = LabelSet::from_canonical_trusted(batch.stored.label_bytes(at));
        if labels.metric_name() == Some(&self.classic.name) {
            batch.series.extend(all_match(&self.classic.bounds, &labels).then_some((at, None)));
        } else if labels.iter().all(|label| label.name != BOUND_LABEL) {
            for (labels, columns) in convert(&self.classic, &labels, batch.stored.samples(at, scratch)?) {
                let numbers = 2 * columns.ts.len() + columns.start_ts.len() + columns.left_out.len();
                batch.converted_bytes += size_of::<Converted>() + labels.as_bytes().len() + size_of::<f64>() * numbers;
                batch.series.push((at, Some((labels, columns))));
            }
        }
        Ok(())
    }
}

fn convert(classic: &AsClassic, labels: &LabelSet, samples: SeriesSamples<'_>) -> Vec<Converted> {
    let mut histograms: Vec<_> = samples.histograms.list.iter().filter(|it| it.uses_custom_buckets()).collect();
    if histograms.is_empty() {
        return Vec::new();
    }

    let series = |bound: Option<f64>, value: &dyn Fn(&FloatHistogram) -> Option<f64>| {
        let mut builder = labels.to_builder();
        builder.set(METRIC_NAME, &classic.name);
        builder.set(BOUND_LABEL, &bound.map(format_openmetrics).unwrap_or_default());
        let labels = builder.build();
        all_match(&classic.bounds, &labels).then(|| (labels, floats(samples, value)))
    };
    match classic.part {
        ClassicPart::Count => Vec::from_iter(series(None, &|histogram| Some(histogram.count))),
        ClassicPart::Sum => Vec::from_iter(series(None, &|histogram| Some(histogram.sum))),
        ClassicPart::Buckets => {
            histograms.dedup_by(|next, before| next.custom_values == before.custom_values);
            let finite = histograms.iter().flat_map(|histogram| histogram.custom_values.iter().copied());
            let mut bounds: Vec<f64> = finite.chain([f64::INFINITY]).collect();
            bounds.sort_by(f64::total_cmp);
            bounds.dedup();
            bounds.into_iter().filter_map(|bound| series(Some(bound), &|it| count_up_to(it, bound))).collect()
        }
    }
}

/// Returns the cumulative count of a bucket, or `None` if the histogram has no such bound.
fn count_up_to(histogram: &FloatHistogram, bound: f64) -> Option<f64> {
    let has_bound = bound == f64::INFINITY || histogram.custom_values.contains(&bound);
    let buckets = histogram.buckets().take_while(|bucket| bucket.upper <= bound);
    has_bound.then(|| buckets.fold(0.0, |sum, bucket| sum + bucket.count))
}

/// Returns one value for each histogram. Any sample that has none ends the series with a staleness marker.
fn floats(samples: SeriesSamples<'_>, value: &dyn Fn(&FloatHistogram) -> Option<f64>) -> SampleColumns {
    let native = samples.histograms;
    let value_at = |at: usize| {
        let histogram = &*native.list[at];
        value(histogram).filter(|_| histogram.uses_custom_buckets() && !native.is_stale(at))
    };
    let mut times: Vec<(TimestampMs, Option<usize>)> = samples.floats.ts.iter().map(|ts| (*ts, None)).collect();
    times.extend(native.ts.iter().enumerate().map(|(at, ts)| (*ts, Some(at))));
    times.sort();

    let mut columns = SampleColumns::default();
    let mut is_live = false;
    for (ts, at) in times {
        let value = at.and_then(value_at);
        if value.is_some() || is_live {
            let of_histogram = |column: &[i64]| {
                (!column.is_empty()).then(|| at.filter(|_| value.is_some()).map_or(0, |at| column[at]))
            };
            columns.ts.push(ts);
            columns.values.push(value.unwrap_or_else(stale_nan));
            columns.start_ts.extend(of_histogram(native.start_ts));
            columns.left_out.extend(of_histogram(native.left_out));
        }
        is_live = value.is_some();
    }
    columns
}

#[async_trait]
impl Selection for ClassicSelection {
    fn series_count(&self) -> usize {
        self.stored.series_count()
    }

    fn estimate(&self) -> Estimate {
        self.stored.estimate()
    }

    fn memory_bytes(&self) -> usize {
        self.stored.memory_bytes()
    }

    fn resolution(&self) -> ResolutionRead {
        self.stored.resolution()
    }

    fn lost(&self) -> &[LostSamples] {
        self.stored.lost()
    }

    fn fetched_bytes(&self) -> u64 {
        self.stored.fetched_bytes()
    }

    async fn next_batch(&mut self) -> Result<Option<Box<dyn SeriesBatch>>, ReadError> {
        let (stored, mut next) = match self.unfinished.take() {
            Some(unfinished) => unfinished,
            None => match self.stored.next_batch().await? {
                Some(stored) => (Arc::from(stored), 0),
                None => return Ok(None),
            },
        };

        let mut batch = ClassicBatch { stored, series: Vec::new(), converted_bytes: 0 };
        let mut scratch = SampleColumns::default();
        while next < batch.stored.len() && batch.converted_bytes < CONVERTED_BYTES_MAX {
            self.add(&mut batch, next, &mut scratch)?;
            next += 1;
        }
        self.unfinished = (next < batch.stored.len()).then(|| (Arc::clone(&batch.stored), next));
        Ok(Some(Box::new(batch) as Box<dyn SeriesBatch>))
    }
}

impl SeriesBatch for ClassicBatch {
    fn len(&self) -> usize {
        self.series.len()
    }

    fn label_bytes(&self, i: usize) -> &[u8] {
        match &self.series[i] {
            (_, Some((labels, _))) => labels.as_bytes(),
            (at, None) => self.stored.label_bytes(*at),
        }
    }

    fn memory_bytes(&self) -> usize {
        self.stored.memory_bytes() + self.converted_bytes
    }

    fn samples<'a>(&'a self, i: usize, scratch: &'a mut SampleColumns) -> Result<SeriesSamples<'a>, ReadError> {
        match &self.series[i] {
            (_, Some((_, columns))) => Ok(SeriesSamples::from(columns)),
            (at, None) => self.stored.samples(*at, scratch),
        }
    }

    fn omissions(&self, i: usize) -> Omissions {
        self.stored.omissions(self.series[i].0)
    }

    fn downsampled(&self, i: usize) -> &[DownsampledSpan] {
        self.stored.downsampled(self.series[i].0)
    }
}
