use std::sync::Arc;

use pharos_model::FloatHistogram;
use pharos_model::clock::ManualClock;
use pharos_model::histogram::CUSTOM_BUCKETS_SCHEMA;
use pharos_model::labels::push_label;

use super::*;
use crate::testing::destinations;

struct One {
    labels: Vec<u8>,
    ts: Vec<i64>,
    histogram_ts: Vec<i64>,
    histograms: Vec<Arc<FloatHistogram>>,
}

impl SeriesBatch for One {
    fn len(&self) -> usize {
        1
    }

    fn series(&mut self, _: usize) -> Result<SeriesSamples<'_>, SourceError> {
        Ok(SeriesSamples {
            labels: &self.labels,
            ts: &self.ts,
            values: &[1.0; 9][..self.ts.len()],
            start_ts: &[],
            histogram_ts: &self.histogram_ts,
            histograms: &self.histograms,
            histogram_start_ts: &[],
        })
    }
}

fn series() -> One {
    let mut labels = Vec::new();
    push_label(&mut labels, "__name__", "m");
    let exponential = Arc::new(FloatHistogram::default());
    let custom = Arc::new(FloatHistogram { schema: CUSTOM_BUCKETS_SCHEMA, ..FloatHistogram::default() });
    One { labels, ts: (1..8).collect(), histogram_ts: vec![8, 9], histograms: vec![exponential, custom] }
}

/// Returns the timestamps in each batch in which the series is sent.
fn sent(options: &str, sent_ms: i64, again: &[i64], late: &[i64]) -> (Vec<Vec<i64>>, SkippedSamples) {
    let destination = destinations(&format!("{{url: 'http://h'{options}}}"), &Arc::new(ManualClock::at(0))).remove(0);
    let mut filler = Filler::new(&destination);
    filler.begin(1, destination.config.protobuf_message);
    let mut series = series();
    let noted = |times: &[i64]| {
        let mut behind = Behind::default();
        times.iter().for_each(|ts| behind.add(&series.labels, *ts));
        behind
    };
    let position = Position { round: 1, sent_ms, watermark_ms: 99, resend: noted(again), behind: Behind::default() };
    let wanted = RoundSelection { position, behind: noted(late), part: Part::Whole };
    assert_eq!(filler.fill(&mut series, 0, &wanted).unwrap(), 1);
    let full = std::iter::from_fn(|| filler.next_full()).collect::<Vec<_>>();
    let batches = full.into_iter().chain(filler.finish()).map(|(_, batch)| {
        let of = |series: crate::batch::Series<'_>| {
            let floats = series.floats.iter().map(|sample| sample.ts);
            floats.chain(series.histograms.iter().map(|sample| sample.ts)).collect::<Vec<_>>()
        };
        batch.series().flat_map(of).collect()
    });
    (batches.collect(), filler.left)
}

#[test]
fn a_round_sends_new_and_late_samples_but_not_those_of_the_next_round() {
    assert_eq!(sent("", 0, &[], &[]).0, [[1, 2, 3, 4, 5, 6, 7]]);
    assert_eq!(sent("", 5, &[], &[]).0, [[6, 7]]);
    assert_eq!(sent("", 5, &[2, 3], &[]).0, [[2, 3, 6, 7]]);
    assert_eq!(sent("", 5, &[2], &[7]).0, [[2, 6]]);
    assert!(sent("", 7, &[], &[]).0.is_empty());
}

#[test]
fn a_long_series_goes_in_several_batches() {
    let options = ", queue_config: {max_samples_per_send: 3}";
    assert_eq!(sent(options, 0, &[], &[]).0, [vec![1, 2, 3], vec![4, 5, 6], vec![7]]);
}

#[test]
fn histograms_go_where_they_are_wanted_and_known() {
    let (batches, left) = sent(", send_native_histograms: true", 5, &[], &[]);
    assert_eq!((batches, left.counts(DropReason::CustomBuckets).histograms), (vec![vec![6, 7, 8]], 1));
    let (batches, left) =
        sent(", send_native_histograms: true, protobuf_message: io.prometheus.write.v2.Request", 5, &[], &[]);
    assert_eq!((batches, left), (vec![vec![6, 7, 8, 9]], SkippedSamples::default()));
    let (batches, left) =
        sent(", write_relabel_configs: [{source_labels: [__name__], regex: m, action: drop}]", 5, &[], &[]);
    assert_eq!((batches.len(), left.counts(DropReason::DroppedSeries).floats), (0, 2));
}

#[test]
fn a_mode_drops_samples_by_the_type_that_relabelling_leaves() {
    let mode = ", protobuf_message: io.prometheus.write.v2.Request, mode: stateless";
    let (batches, left) = sent(mode, 5, &[], &[]);
    assert_eq!((batches.len(), left.counts(DropReason::MissingType).samples()), (0, 4));

    let typed = format!("{mode}, write_relabel_configs: [{{target_label: __type__, replacement: histogram}}]");
    let (batches, left) = sent(&typed, 5, &[], &[]);
    assert_eq!((batches, left.counts(DropReason::ClassicHistogram).floats), (vec![vec![8, 9]], 2));
}

#[test]
fn very_late_samples_are_read_separately_and_sent_first() {
    let range = |start_ms, end_ms| TimeRange { start_ms, end_ms };
    let read = |late: &[i64], watermark_ms| {
        let mut resend = Behind::default();
        late.iter().for_each(|ts| resend.add(&series().labels, *ts));
        parts(&Position { round: 1, sent_ms: 100_000, watermark_ms, resend, behind: Behind::default() })
    };
    let late = Part::Late { metrics: vec!["m".to_owned()] };
    assert_eq!(read(&[], 110_000), [(Part::Whole, range(100_001, 110_000))]);
    assert_eq!(read(&[50_000], 110_000), [(Part::Whole, range(50_000, 110_000))]);
    assert_eq!(read(&[7, 9], 110_000), [(late.clone(), range(7, 9)), (Part::New, range(100_001, 110_000))]);
    assert_eq!(read(&[7], 100_000), [(late, range(7, 7))]);
}

#[test]
fn histograms_with_custom_buckets_are_sent_as_the_classic_ones_that_they_were() {
    let histogram = |bounds: &[f64], sum: f64| {
        let spans = vec![pharos_model::histogram::Span { offset: 0, length: bounds.len() as u32 + 1 }];
        Arc::new(FloatHistogram {
            schema: CUSTOM_BUCKETS_SCHEMA,
            custom_values: bounds.to_vec(),
            positive_spans: spans,
            positive_buckets: vec![1.0; bounds.len() + 1],
            count: bounds.len() as f64 + 1.0,
            sum,
            ..FloatHistogram::default()
        })
    };
    let marker = FloatHistogram { sum: pharos_model::sample::stale_nan(), ..FloatHistogram::default() };
    let mut series = series();
    series.ts.clear();
    series.histogram_ts = vec![1, 2, 3];
    series.histograms = vec![histogram(&[1.0, 2.5], 7.0), histogram(&[1.0], 8.0), Arc::new(marker)];
    let options = "{url: 'http://h', convert_nhcb_to_classic: true}";
    let destination = destinations(options, &Arc::new(ManualClock::at(0))).remove(0);
    let mut filler = Filler::new(&destination);
    filler.begin(1, destination.config.protobuf_message);
    let resend = Behind::default();
    let behind = Behind::default();
    let position = Position { round: 1, sent_ms: 0, watermark_ms: 99, resend, behind };
    let wanted = RoundSelection { position, behind: Behind::default(), part: Part::Whole };
    assert_eq!(filler.fill(&mut series, 0, &wanted).unwrap(), 1);
    let (_, batch) = filler.finish().next().unwrap();
    let shown = batch.series().map(|series| {
        let value = |value: f64| if pharos_model::sample::is_stale(value) { "stale".into() } else { value.to_string() };
        let values: Vec<_> =
            series.floats.iter().map(|sample| format!("{}@{}", value(sample.value), sample.ts)).collect();
        format!("{} {}", pharos_model::LabelSet::from_canonical(series.labels).unwrap(), values.join(" "))
    });
    assert_eq!(
        shown.collect::<Vec<_>>(),
        [
            "{__name__=\"m_bucket\", le=\"1.0\"} 1@1 1@2 stale@3",
            "{__name__=\"m_bucket\", le=\"2.5\"} 2@1 stale@2",
            "{__name__=\"m_bucket\", le=\"+Inf\"} 3@1 2@2 stale@3",
            "{__name__=\"m_count\"} 3@1 2@2 stale@3",
            "{__name__=\"m_sum\"} 7@1 8@2 stale@3",
        ]
    );
}
