//! Tests that compare queries over downsampled data files with the same queries over raw samples.

mod long_windows;
mod past_raw;

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use pharos_fs::Disk;
use pharos_model::clock::{ManualClock, SystemClock};
use pharos_model::histogram::Span;
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::sample::STALE_NAN_BITS;
use pharos_model::{FloatHistogram, LabelSet, PartitionId, TenantId, TimestampMs};
use pharos_promql::ParserOptions;
use pharos_storage::compact::{Compactor, MergeRule};
use pharos_storage::copy_budget::CopyBudget;
use pharos_storage::datafile::{FILE_CACHE_BYTES_MAX, FileCache};
use pharos_storage::head::SealRule;
use pharos_storage::manifest::{Catalog, Edit, MemoryPointers, WriterTerm};
use pharos_storage::metrics::StorageMetrics;
use pharos_storage::object::{Bucket, ObjectMetrics};
use pharos_storage::partition::{Metrics, Partition, PartitionOptions};
use pharos_storage::record::{AppendLimits, AppendRecordBuilder, AppendResponse};
use pharos_storage::retention::Keep;
use pharos_storage::seal::{HeadLog, HeadLogError, OnDamage, Sealer};
use pharos_storage::select::PartitionReader;
use prometheus::Registry;
use tempfile::TempDir;

use super::accuracy::{Accuracy, table};
use super::*;
use crate::engine::{Engine, EngineOptions, ExplainRequest, ExplainTimes, Explained, QueryOptions, QueryRange};
use crate::error::QueryError;
use crate::source::Local;
use crate::value::{QueryOutcome, Series, Value};

const HOUR_MS: i64 = 3_600_000;
const BLOCK_MS: i64 = 2 * HOUR_MS;
/// The beginning of a day.
const BEGAN_MS: TimestampMs = 1_699_920_000_000;
const OWNER: WriterTerm = WriterTerm { node: 1, term: 1 };

#[derive(Debug)]
struct DirectLog(Arc<Partition>);

#[async_trait]
impl HeadLog for DirectLog {
    async fn propose(&self, _: PartitionId, command: Bytes) -> Result<(), HeadLogError> {
        self.0.apply(&command);
        Ok(())
    }
}

/// A store with a day of samples in one data file that has downsampled files, plus the following hours.
struct Store {
    engine: Engine,
    source: Arc<Local>,
    catalog: Arc<Catalog>,
    metrics: StorageMetrics,
    _dir: TempDir,
}

/// The minimum gain per minute of the buckets with bounds 1, 2, 4 and 8, and the maximum additional gain.
const GAINS_MIN: [u32; 4] = [20, 20, 10, 10];
const GAIN_SPREAD: u32 = 4;

/// Adds series that change by bounded amounts, so that the error of one window is bounded too. They are a classic and a
/// native histogram with the same observations and with resets, a gauge, and a counter that is scraped every 10 s.
fn push_bounded(record: &mut AppendRecordBuilder) {
    let labels = |name: &str| LabelSet::from_pairs([("__name__", name), ("job", "y")]);
    let mut random = fastrand::Rng::with_seed(8);
    let mut buckets = [0.0; 4];
    let mut length = 0.0;
    for minute in 0..30 * 60 {
        let ts = BEGAN_MS + minute * 60_000 + 7_000;
        if minute % 397 == 0 {
            buckets = [0.0; 4];
        }
        let mut count = 0.0;
        for ((bucket, gain), le) in buckets.iter_mut().zip(GAINS_MIN).zip(["1", "2", "4", "8"]) {
            *bucket += f64::from(gain + random.u32(..=GAIN_SPREAD));
            count += *bucket;
            record.push_fresh(&classic_bucket(le), ts, count);
        }
        record.push_fresh(&classic_bucket("+Inf"), ts, count);
        let histogram = FloatHistogram {
            count,
            sum: count,
            positive_spans: vec![Span { offset: 0, length: 4 }],
            positive_buckets: buckets.to_vec(),
            ..FloatHistogram::default()
        };
        record.push_fresh_histogram(&labels("native_seconds"), ts, &PackedHistogram::try_from(&histogram).unwrap());
        length += f64::from(random.u32(..=GAIN_SPREAD)) - 1.0;
        record.push_fresh(&labels("queue_length"), ts, length);
        for ts in (ts..ts + 60_000).step_by(10_000) {
            record.push_fresh(&labels("frequent_total"), ts, ((ts - BEGAN_MS) as f64).powf(1.1));
        }
    }
}

fn classic_bucket(le: &str) -> LabelSet {
    LabelSet::from_pairs([("__name__", "classic_seconds_bucket"), ("job", "y"), ("le", le)])
}

/// Fills a partition with samples a minute apart: a counter with resets and gaps, a gauge with NaNs and staleness
/// markers, a native histogram with resets, and a float series that becomes a histogram after the downsampled day.
fn fill(partition: &Partition) {
    let limits = AppendLimits { out_of_order_window_ms: 0, max_timestamp_ms: TimestampMs::MAX, series_max: u32::MAX };
    let mut record = AppendRecordBuilder::new(TenantId::anonymous(), limits);
    let labels = |name: &str| LabelSet::from_pairs([("__name__", name), ("job", "x"), ("of", name)]);
    let counter = labels("requests_total");
    let gauge = labels("temperature");
    let native = labels("latency");
    let converted = labels("converted");
    let mut random = fastrand::Rng::with_seed(7);
    let mut total = 0;
    let mut observed = 0.0;
    for minute in 0..30 * 60 {
        let ts = BEGAN_MS + minute * 60_000 + 7_000;
        total = if random.u32(..300) == 0 { 0 } else { total + random.i64(0..100) };
        if !(400..550).contains(&minute) && random.u32(..50) > 0 {
            record.push_fresh(&counter, ts, total as f64);
        }
        let value = match random.u32(..600) {
            0 => f64::from_bits(STALE_NAN_BITS),
            1 => f64::NAN,
            _ => random.f64() * 10.0,
        };
        record.push_fresh(&gauge, ts, value);
        observed = if random.u32(..400) == 0 { 0.0 } else { observed + f64::from(random.u8(..9)) };
        let histogram =
            FloatHistogram { count: observed, zero_count: observed, sum: observed / 2.0, ..FloatHistogram::default() };
        let histogram = PackedHistogram::try_from(&histogram).unwrap();
        record.push_fresh_histogram(&native, ts, &histogram);
        if minute < 24 * 60 {
            record.push_fresh(&converted, ts, observed);
        } else {
            record.push_fresh_histogram(&converted, ts, &histogram);
        }
    }
    push_bounded(&mut record);
    let result = AppendResponse::decode(&partition.apply(&record.finish())).unwrap();
    assert_eq!(result.rejected, []);
}

impl Store {
    async fn new() -> Self {
        Self::filled(fill, u64::MAX).await
    }

    async fn filled(fill: fn(&Partition), fetched_bytes_max: u64) -> Self {
        let registry = Registry::new();
        let tenant = TenantId::anonymous();
        let dir = tempfile::tempdir().unwrap();
        let metrics = Metrics::register(&registry).unwrap();
        let opened = Partition::open(&dir.path().join("head"), Arc::new(Disk), PartitionOptions::default(), &metrics);
        let partition = Arc::new(opened.unwrap().partition);
        fill(&partition);
        let objects = format!("file://{}", dir.path().join("objects").display());
        let bucket = Bucket::open(&objects, [], Arc::new(Disk), ObjectMetrics::register(&registry).unwrap());
        let pointers = Arc::new(MemoryPointers::default());
        let catalog = Arc::new(Catalog::new(PartitionId(0), bucket.unwrap(), pointers, 0));
        let metrics = StorageMetrics::register(&registry).unwrap();
        let cache = Arc::new(FileCache::new(FILE_CACHE_BYTES_MAX, metrics.clone()).with_pages(8 << 20));
        let sealer = Sealer {
            partition: partition.clone(),
            catalog: catalog.clone(),
            cache: cache.clone(),
            log: Arc::new(DirectLog(partition.clone())),
            metrics: metrics.clone(),
            rule: SealRule { block_ms: BLOCK_MS, grace_ms: 0, ..SealRule::default() },
            retention: Keep::default(),
            damage: OnDamage::Fail,
        };
        sealer.run(&tenant, OWNER, BEGAN_MS + 40 * HOUR_MS).await.unwrap();
        let compactor = Compactor {
            catalog: catalog.clone(),
            cache: cache.clone(),
            metrics: metrics.clone(),
            clock: Arc::new(ManualClock::default()),
            rule: MergeRule::for_blocks(BLOCK_MS),
            memory: CopyBudget::default(),
            resolutions_ms: RESOLUTIONS_MS.to_vec(),
            retention: None,
        };
        compactor.run(&tenant, OWNER, BEGAN_MS + 24 * HOUR_MS).await.unwrap().unwrap();
        assert_eq!(catalog.current(&tenant).await.unwrap().downsampled.len(), 2);
        let source = Local::new(Arc::new(vec![PartitionReader::new(partition, catalog.clone(), cache)]));
        let source = Arc::new(source.with_fetched_bytes_max(fetched_bytes_max));
        let options = EngineOptions { parser: ParserOptions::ALL, ..EngineOptions::default() };
        let engine = Engine::new(source.clone(), options, Arc::new(SystemClock::default())).unwrap();
        Self { engine, source, catalog, metrics, _dir: dir }
    }

    async fn evaluate(&self, query: &str, steps: (i64, i64), resolution: Resolution) -> QueryOutcome {
        self.try_evaluate(query, steps.0, steps.1, resolution).await.unwrap_or_else(|error| panic!("{query}: {error}"))
    }

    /// Runs a range query that starts `off_ms` after the third hour.
    async fn try_evaluate(
        &self,
        query: &str,
        step_ms: i64,
        off_ms: i64,
        resolution: Resolution,
    ) -> Result<QueryOutcome, QueryError> {
        let start_ms = BEGAN_MS + 3 * HOUR_MS + off_ms;
        let range = QueryRange {
            start_ms,
            end_ms: start_ms + 26 * HOUR_MS,
            step: std::time::Duration::from_millis(step_ms as u64),
        };
        let options = QueryOptions { resolution, ..QueryOptions::default() };
        self.engine.range(&TenantId::anonymous(), query, range, options).await
    }

    /// Asserts that every resolution gives the raw result, within the error of one window at each end of the range. For
    /// an evaluation time, `per_minute` returns how much one minute can change each of the [`numbers`].
    async fn assert_near(&self, query: &str, per_minute: impl Fn(TimestampMs) -> Vec<f64>) {
        for steps in [(HOUR_MS, 0), (HOUR_MS, 17 * 60_000)] {
            let all = numbers(&self.evaluate(query, steps, Resolution::Raw).await.value);
            assert_eq!(all.len(), 27, "{query}");
            for resolution_ms in RESOLUTIONS_MS {
                let found = self.evaluate(query, steps, Resolution::UpTo(resolution_ms)).await;
                assert_eq!(found.stats.resolution_ms, resolution_ms, "{query}");
                let found = numbers(&found.value);
                let minutes = (2 * resolution_ms / 60_000) as f64;
                assert_eq!(found.len(), all.len(), "{query}");
                for ((_, found), (ts, all)) in found.iter().zip(&all) {
                    let bounds = per_minute(*ts);
                    assert_eq!((found.len(), all.len()), (bounds.len(), bounds.len()), "{query} at {ts}");
                    let is_near = (0..all.len()).all(|at| (found[at] - all[at]).abs() <= minutes * bounds[at]);
                    assert!(is_near, "{query} at {ts}, {resolution_ms} ms: {found:?} and {all:?}");
                }
            }
        }
    }
}

/// Expires the files of the first day that are finer than `resolution_ms`.
async fn keep_only(store: &Store, resolution_ms: i64) {
    let tenant = TenantId::anonymous();
    let manifest = store.catalog.current(&tenant).await.unwrap();
    let finer = manifest.all_files().filter(|file| file.level > 0 && file.resolution_ms < resolution_ms);
    let expire = Edit::RemoveRaw(finer.map(|file| file.key.clone()).collect());
    store.catalog.begin_change(&tenant).await.commit(&expire, OWNER, 0).await.unwrap();
}

/// Returns the exact representation of a result: the bits of its floats, and its histograms.
fn bits(value: &Value) -> Vec<String> {
    let Value::Matrix(series) = value else { panic!("{value:?}") };
    let of_series = |series: &Series| {
        let floats: Vec<_> = series.samples.iter().map(|sample| (sample.ts, sample.value.to_bits())).collect();
        let histograms = series.histograms.iter().map(|one| (one.ts, one.histogram.count, one.histogram.sum));
        format!("{} {floats:?} {:?}", series.labels, histograms.collect::<Vec<_>>())
    };
    series.iter().map(of_series).collect()
}

/// Returns the numbers of the only series at each time: its value, or the count, sum and buckets of its histogram.
fn numbers(value: &Value) -> Vec<(TimestampMs, Vec<f64>)> {
    let Value::Matrix(series) = value else { panic!("{value:?}") };
    let [Series { samples, histograms, .. }] = &series[..] else { panic!("{series:?}") };
    let of_histogram = |one: &FloatHistogram| [&[one.count, one.sum], &one.positive_buckets[..]].concat();
    let floats = samples.iter().map(|sample| (sample.ts, vec![sample.value]));
    floats.chain(histograms.iter().map(|one| (one.ts, of_histogram(&one.histogram)))).collect()
}

fn call(function: &str, range: &str) -> String {
    match function {
        "quantile_over_time" => format!("quantile_over_time(0.5, {{job=\"x\"}}[{range}])"),
        "predict_linear" => format!("predict_linear({{job=\"x\"}}[{range}], 60)"),
        "double_exponential_smoothing" => format!("double_exponential_smoothing({{job=\"x\"}}[{range}], 0.5, 0.5)"),
        _ => format!("{function}({{job=\"x\"}}[{range}])"),
    }
}

#[tokio::test]
async fn exact_functions_read_downsampled_files_and_are_bit_identical() {
    let store = Store::new().await;
    let mut queries = vec![
        ("{job=\"x\"}".to_owned(), true),
        ("timestamp({job=\"x\"} offset 2h)".into(), true),
        ("count_over_time({__name__=~\"requests_total|temperature\"}[2h])".into(), true),
    ];
    for (accuracy, functions) in table() {
        let any_range = accuracy == Some(Accuracy::Exact);
        if any_range || matches!(accuracy, Some(Accuracy::ExactForWholeWindows | Accuracy::ExactByEnds)) {
            queries.extend(functions.iter().map(|function| (call(function, "2h"), true)));
            queries.extend(functions.iter().map(|function| (call(function, "37m"), any_range)));
        }
    }
    for (query, has_whole_range) in queries {
        for (step_ms, off_ms, coarsest_ms) in
            [(HOUR_MS, 0, HOUR_MS), (300_000, 0, 300_000), (HOUR_MS, 900_000, 300_000), (HOUR_MS, 1, 0), (90_000, 0, 0)]
        {
            let steps = (step_ms, off_ms);
            let all = store.evaluate(&query, steps, Resolution::Raw).await;
            let found = store.evaluate(&query, steps, Resolution::Auto).await;
            assert_eq!(bits(&found.value), bits(&all.value), "{query} at {steps:?}");
            assert_eq!((&found.warnings, &found.infos), (&all.warnings, &all.infos), "{query} at {steps:?}");
            assert_eq!(all.stats.resolution_ms, 0);
            // Histograms are counted from raw samples.
            if !query.starts_with("count_over_time({job") {
                assert_eq!(
                    found.stats.resolution_ms,
                    if has_whole_range { coarsest_ms } else { 0 },
                    "{query} at {steps:?}"
                );
            }
        }
    }
}

#[tokio::test]
async fn the_rate_of_a_counter_is_exact_from_copies_where_its_range_is_a_scrape_interval_longer() {
    let store = Store::new().await;
    for (query, resolution_ms) in [
        ("rate(requests_total[1h15s])", HOUR_MS),
        ("increase(requests_total[5h1m])", HOUR_MS),
        ("delta(requests_total[2h54s] offset 3h)", HOUR_MS),
        ("rate(requests_total[11m])", 300_000),
        ("histogram_quantile(0.9, rate(classic_seconds_bucket[1h1m]))", HOUR_MS),
        ("max_over_time(rate(requests_total[5m])[2h:5m])", 300_000),
        ("rate(requests_total[1h61s])", 0),
        ("rate(requests_total[1m])", 0),
        // The downsampled files lack the data that these queries need.
        ("rate(temperature[1h])", 0),
        ("rate(latency[1h])", 0),
        // Each window has two samples in its last 15 s.
        ("rate(frequent_total[1h])", HOUR_MS),
        ("rate(frequent_total[1h13s])", HOUR_MS),
        ("rate(frequent_total[1h13s1ms])", 0),
        ("rate(frequent_total[1h15s])", 0),
    ] {
        let all = store.evaluate(query, (HOUR_MS, 0), Resolution::Raw).await;
        let found = store.evaluate(query, (HOUR_MS, 0), Resolution::Auto).await;
        assert_eq!((bits(&found.value), found.stats.resolution_ms), (bits(&all.value), resolution_ms), "{query}");
        assert_eq!(bits(&all.value).len(), usize::from(query != "rate(requests_total[1m])"), "{query}");
    }
}

#[tokio::test]
async fn functions_that_need_raw_samples_read_them() {
    let store = Store::new().await;
    let (_, functions) = table().into_iter().find(|(accuracy, _)| accuracy.is_none()).unwrap();
    let queries = functions.iter().map(|function| call(function, "2h"));
    for query in queries.chain(["increase(requests_total[2h] anchored)".into()]) {
        let all = store.evaluate(&query, (HOUR_MS, 0), Resolution::Raw).await;
        let found = store.evaluate(&query, (HOUR_MS, 0), Resolution::UpTo(HOUR_MS)).await;
        assert_eq!((bits(&found.value), found.stats.resolution_ms), (bits(&all.value), 0), "{query}");
    }
}

#[tokio::test]
async fn approximate_functions_read_downsampled_files_on_request_within_a_tolerance() {
    let store = Store::new().await;
    for (query, tolerance) in [
        ("sum_over_time(temperature[2h])", 1e-12),
        ("avg_over_time(temperature[2h])", 1e-12),
        ("sum_over_time(requests_total[2h])", 0.0),
        ("avg_over_time(requests_total[2h])", 1e-12),
        ("increase(requests_total[10h])", 0.02),
        ("rate(requests_total[10h])", 0.02),
    ] {
        let all = store.evaluate(query, (HOUR_MS, 0), Resolution::Auto).await;
        assert_eq!(all.stats.resolution_ms, if query.contains("_over_time") { 0 } else { HOUR_MS }, "{query}");
        let found = store.evaluate(query, (HOUR_MS, 0), Resolution::UpTo(300_000)).await;
        assert_eq!(found.stats.resolution_ms, 300_000, "{query}");
        let (Value::Matrix(all), Value::Matrix(found)) = (all.value, found.value) else { panic!("{query}") };
        assert_eq!((all.len(), found.len()), (1, 1), "{query}");
        assert_eq!(found[0].samples.len(), all[0].samples.len(), "{query}");
        for (found, all) in found[0].samples.iter().zip(&all[0].samples) {
            let is_near = (found.value - all.value).abs() <= tolerance * all.value.abs()
                || all.value.is_nan() && found.value.is_nan();
            assert!(is_near, "{query} at {}: {} and {}", all.ts, found.value, all.value);
        }
    }
}

#[tokio::test]
async fn quantiles_of_classic_and_native_histograms_differ_by_the_windows_at_the_ends() {
    // Given the bounds on the gains, the quantile of any minute is between 4.8 and 6.2. A minute shifts the quantile of
    // a range in proportion to its share of the observations, which is less than 1.4 times its share of the sampled
    // time.
    let per_minute = |ts: TimestampMs| vec![(6.2 - 4.8) * 1.4 / ((ts - BEGAN_MS).min(10 * HOUR_MS) / 60_000) as f64];
    let store = Store::new().await;
    store.assert_near("histogram_quantile(0.9, rate(classic_seconds_bucket[10h]))", per_minute).await;
    store.assert_near("histogram_quantile(0.9, rate(native_seconds[10h]))", per_minute).await;
}

#[tokio::test]
async fn each_bucket_of_the_rate_of_a_native_histogram_differs_by_the_windows_at_the_ends() {
    let buckets = GAINS_MIN.map(|gain| f64::from(gain + GAIN_SPREAD) / 36_000.0);
    let count: f64 = buckets.iter().sum();
    Store::new().await.assert_near("rate(native_seconds[10h])", |_| [&[count, count], &buckets[..]].concat()).await;
}

#[tokio::test]
async fn delta_differs_by_the_windows_at_the_ends() {
    Store::new().await.assert_near("delta(queue_length[10h])", |_| vec![f64::from(GAIN_SPREAD)]).await;
}

#[tokio::test]
async fn a_query_that_fetches_too_much_fails_with_advice() {
    let store = Store::filled(fill, 1).await;
    let error = store.try_evaluate("requests_total", HOUR_MS, 0, Resolution::Raw).await.unwrap_err();
    let QueryError::Execution(text) = error else { panic!("{error}") };
    assert!(text.starts_with("the query reads more than 1 bytes from the object store"), "{text}");
    assert!(text.contains("requests_total") && text.ends_with("a longer step with resolution=step"), "{text}");
}

#[tokio::test]
async fn by_step_an_explanation_of_short_steps_reads_all_samples_as_the_query_does() {
    fn samples(node: &Explained) -> Vec<String> {
        let own = format!("{} {:?}", node.operator, node.measured.map(|measured| measured.figures.samples));
        std::iter::once(own).chain(node.children.iter().flat_map(samples)).collect()
    }
    let store = Store::new().await;
    let start_ms = BEGAN_MS + 20 * HOUR_MS;
    let range = QueryRange { start_ms, end_ms: start_ms + HOUR_MS, step: std::time::Duration::from_secs(60) };
    // The subquery's own steps would be long enough for downsampled data.
    let text = "max_over_time(rate(requests_total[5h2m])[6h:2h])";
    let request = ExplainRequest { text, times: ExplainTimes::Range(range), analyze: true };
    let explain = async |resolution| {
        let options = QueryOptions { resolution, ..QueryOptions::default() };
        samples(&store.engine.explain(&TenantId::anonymous(), request, options).await.unwrap().plan)
    };
    let all = explain(Resolution::Raw).await;
    assert_eq!(explain(Resolution::Step).await, all);
    assert_ne!(explain(Resolution::UpTo(HOUR_MS)).await, all);
}

#[tokio::test]
async fn by_step_a_step_has_two_samples_and_a_range_five_and_the_rest_is_exact() {
    let store = Store::new().await;
    for (query, steps, resolution_ms) in [
        ("rate(requests_total[5h])", (2 * HOUR_MS, 1), HOUR_MS),
        ("rate(requests_total[5h])", (HOUR_MS, 1), 300_000),
        ("rate(requests_total[4h])", (2 * HOUR_MS, 1), 300_000),
        ("rate(requests_total[20m])", (2 * HOUR_MS, 1), 0),
        ("rate(requests_total[5h])", (300_000, 1), 0),
        ("rate(requests_total[20m])", (2 * HOUR_MS, 0), 300_000),
    ] {
        assert_eq!(store.evaluate(query, steps, Resolution::Step).await.stats.resolution_ms, resolution_ms, "{query}");
    }
    // The counter has a gap of several hours, in which a longer lookback would still find it.
    for query in ["requests_total", "max_over_time(requests_total[5h])"] {
        let query = format!("{query} unless on (job) rate(requests_total[5h]) < 0");
        let evaluate = async |resolution| store.evaluate(&query, (2 * HOUR_MS, 600_000), resolution).await;
        assert_eq!(
            bits(&evaluate(Resolution::Step).await.value),
            bits(&evaluate(Resolution::Raw).await.value),
            "{query}"
        );
    }
}

#[test]
fn by_step_is_to_other_releases_a_resolution_that_no_copy_has() {
    use crate::wire::WireFormat;
    let mut step = Vec::new();
    let mut below = Vec::new();
    Resolution::Step.encode(&mut step);
    Resolution::UpTo(-1).encode(&mut below);
    assert_eq!((&step, Resolution::decode(&mut &step[..]).unwrap()), (&below, Resolution::Step));
}

#[tokio::test]
async fn past_raw_retention_downsampled_files_are_read_and_the_result_says_so() {
    let store = Store::new().await;
    let tenant = TenantId::anonymous();
    let before = store.evaluate("requests_total", (HOUR_MS, 0), Resolution::Raw).await;
    let rate_before = store.evaluate("rate(requests_total[1h15s])", (HOUR_MS, 0), Resolution::Raw).await;
    let keys = vec![store.catalog.current(&tenant).await.unwrap().files[0].key.clone()];
    store.catalog.begin_change(&tenant).await.commit(&Edit::RemoveRaw(keys), OWNER, 0).await.unwrap();
    let after = store.evaluate("requests_total", (HOUR_MS, 0), Resolution::Auto).await;
    assert_eq!(bits(&after.value), bits(&before.value));
    assert!(after.warnings[0].text.contains("read at a resolution of 5m"), "{:?}", after.warnings);
    let after = store.evaluate("rate(requests_total[1h15s])", (HOUR_MS, 0), Resolution::Auto).await;
    assert_eq!((bits(&after.value), after.warnings.len()), (bits(&rate_before.value), 1));
    let lacks = store.evaluate("deriv(requests_total[1h])", (HOUR_MS, 0), Resolution::Auto).await;
    assert!(lacks.warnings[0].text.contains("cannot serve this query"), "{:?}", lacks.warnings);
}

#[test]
fn a_resolution_is_named_as_in_thanos_too() {
    for (text, expected) in [
        ("raw", Resolution::Raw),
        ("0s", Resolution::Raw),
        ("auto", Resolution::Auto),
        ("step", Resolution::Step),
        ("5m", Resolution::UpTo(300_000)),
        ("59m", Resolution::UpTo(300_000)),
        ("1h", Resolution::UpTo(HOUR_MS)),
        ("30d", Resolution::UpTo(HOUR_MS)),
    ] {
        assert_eq!(text.parse(), Ok(expected), "{text}");
    }
    assert_eq!("fine".parse::<Resolution>(), Err(UnknownResolution));
}

/// Checks that the manual has a row for each accuracy that lists all of its functions.
#[test]
fn the_manual_has_the_table() {
    let page = include_str!("../../../docs/manual/storage.md");
    let beginnings =
        ["| exact |", "| exact where", "| exact for counters", "| near", "| rough", "| needs all samples |"];
    let all: Vec<_> = table().into_iter().flat_map(|(_, functions)| functions).collect();
    for ((accuracy, functions), beginning) in table().into_iter().zip(beginnings) {
        let row = page.lines().find(|line| line.starts_with(beginning)).expect("a row");
        let listed: Vec<_> = row.split('`').skip(1).step_by(2).filter(|name| all.contains(name)).collect();
        assert_eq!(listed, functions, "{accuracy:?}");
    }
}
