//! Tests of queries where only downsampled data is left.

use std::time::Duration;

use pharos_storage::record::StartTimestampMode;

use super::*;
use crate::distributed::{FixedPlacement, InProcess, Worker, WorkerId};

const MINUTE_MS: i64 = 60_000;

/// Fills a partition with `up` for three instances, scraped every minute. The value is the minute of the scrape.
fn fill_up(partition: &Partition) {
    let limits = AppendLimits { out_of_order_window_ms: 0, max_timestamp_ms: TimestampMs::MAX, series_max: u32::MAX };
    let mut record = AppendRecordBuilder::new(TenantId::anonymous(), limits);
    let up = |instance: &str| LabelSet::from_pairs([("__name__", "up"), ("instance", instance)]);
    for minute in 0..30 * 60 {
        let ts = BEGAN_MS + minute * MINUTE_MS + 7_000;
        let value = minute as f64;
        // The gap is in the raw samples, which begin with the second day.
        if !(25 * 60..25 * 60 + 30).contains(&minute) {
            record.push_fresh(&up("steady"), ts, value);
        }
        if minute < 5 * 60 + 20 || (8 * 60..9 * 60).contains(&minute) {
            record.push_fresh(&up("vanishes"), ts, value);
        }
        if minute <= 5 * 60 + 20 {
            let value = if minute == 5 * 60 + 20 { f64::from_bits(STALE_NAN_BITS) } else { value };
            record.push_fresh(&up("ends"), ts, value);
        }
    }
    assert_eq!(AppendResponse::decode(&partition.apply(&record.finish())).unwrap().rejected, []);
}

/// Runs a range query between two minutes, with a step in minutes.
async fn range(engine: &Engine, query: &str, [first, last, step]: [i64; 3]) -> Value {
    let start_ms = BEGAN_MS + first * MINUTE_MS;
    let end_ms = BEGAN_MS + last * MINUTE_MS;
    let range = QueryRange { start_ms, end_ms, step: Duration::from_millis((step * MINUTE_MS) as u64) };
    let options = QueryOptions { resolution: Resolution::Auto, ..QueryOptions::default() };
    engine.range(&TenantId::anonymous(), query, range, options).await.unwrap().value
}

/// Returns the labels and the times of the points of each series.
fn presence(value: &Value) -> Vec<(String, Vec<TimestampMs>)> {
    let Value::Matrix(series) = value else { panic!("{value:?}") };
    let times = |series: &Series| series.samples.iter().map(|sample| sample.ts).collect();
    series.iter().map(|series| (series.labels.to_string(), times(series))).collect()
}

#[tokio::test]
async fn a_series_is_present_at_the_same_steps_as_with_raw_samples() {
    let store = Store::filled(fill_up, u64::MAX).await;
    let all_steps = [[0, 26 * 60, 2], [30, 26 * 60, 60], [130, 140, 1], [150, 150, 1], [330, 330, 1]];
    let mut raw = Vec::new();
    for query in ["up", "timestamp(up offset 7m)"] {
        for steps in all_steps {
            raw.push((query, steps, presence(&range(&store.engine, query, steps).await)));
        }
    }
    for resolution_ms in RESOLUTIONS_MS {
        keep_only(&store, resolution_ms).await;
        for (query, steps, expected) in &raw {
            let found = presence(&range(&store.engine, query, *steps).await);
            assert_eq!(&found, expected, "{query} at {steps:?} with a resolution of {resolution_ms} ms");
        }
    }
    let minutes = range(&store.engine, r#"up{instance="steady"}"#, [150, 270, 60]).await;
    assert_eq!(numbers(&minutes).into_iter().map(|(_, value)| value[0]).collect::<Vec<_>>(), [149.0, 209.0, 269.0]);
}

#[tokio::test]
async fn steady_series_that_begin_end_and_return_give_the_raw_results_over_short_ranges() {
    let store = Store::filled(fill_up, u64::MAX).await;
    let steps = [0, 26 * 60, 7];
    let mut raw = Vec::new();
    for function in ["rate", "increase", "delta", "count_over_time", "ts_of_first_over_time"] {
        for length in ["5m", "30m15s", "90m"] {
            let query = format!("sum({function}(up[{length}]))");
            raw.push((numbers(&range(&store.engine, &query, steps).await), query));
        }
    }

    for resolution_ms in RESOLUTIONS_MS {
        keep_only(&store, resolution_ms).await;
        for (expected, query) in &raw {
            let found = numbers(&range(&store.engine, query, steps).await);
            assert_eq!(found.len(), expected.len(), "{query} with a resolution of {resolution_ms} ms");
            for ((ts, found), (_, expected)) in found.iter().zip(expected) {
                let is_near = (found[0] - expected[0]).abs() <= expected[0] * 1e-12;
                assert!(is_near, "{query} at {ts} with a resolution of {resolution_ms} ms: {found:?} and {expected:?}");
            }
        }
    }
}

#[tokio::test]
async fn an_estimate_does_not_depend_on_the_other_steps() {
    let store = Store::new().await;
    keep_only(&store, HOUR_MS).await;
    let functions = ["rate", "irate", "delta", "count_over_time", "max_over_time", "first_over_time"];
    let calls = functions.iter().flat_map(|function| [call(function, "10m"), call(function, "100m")]);
    for query in calls.chain(["{job=\"x\"}".to_owned()]) {
        let points = |value: Value| -> Vec<String> {
            let Value::Matrix(series) = value else { panic!("{value:?}") };
            let of_series = |series: &Series| {
                let floats = series.samples.iter().map(|one| (one.ts, one.value));
                let all = floats.chain(series.histograms.iter().map(|one| (one.ts, one.histogram.count)));
                all.map(|point| format!("{} {point:?}", series.labels)).collect::<Vec<_>>()
            };
            series.iter().flat_map(of_series).collect()
        };
        let mut together = points(range(&store.engine, &query, [0, 26 * 60, 26]).await);
        let mut apart = Vec::new();
        for minute in (0..=26 * 60).step_by(26) {
            apart.extend(points(range(&store.engine, &query, [minute, minute, 1]).await));
        }

        together.sort();
        apart.sort();
        assert!(together.len() > 100, "{query}");
        assert_eq!(together, apart, "{query}");
    }
}

#[tokio::test]
async fn cached_and_distributed_queries_estimate_in_the_same_way() {
    let store = Store::filled(fill_up, u64::MAX).await;
    let clock = Arc::new(ManualClock::at(BEGAN_MS + 100 * HOUR_MS));
    let engine = |results_cache_bytes| {
        let options = EngineOptions { results_cache_bytes, ..EngineOptions::default() };
        Engine::new(store.source.clone(), options, clock.clone()).unwrap()
    };
    let id = WorkerId::new("a").unwrap();
    let workers = InProcess::new([(id.clone(), Worker::new(store.source.clone(), clock.clone(), 1))]);
    let placement = FixedPlacement { replicas: vec![vec![id]], local_worker: None };
    let distributed = engine(1 << 20).with_workers(Arc::new(placement), Arc::new(workers)).unwrap();
    let plain = engine(0);
    let cached = engine(1 << 20);

    let query = "sum(up) + sum(avg_over_time(up[5m]))";
    let steps = [20 * 60, 26 * 60, 2];
    // This fills the caches with results from raw samples.
    let raw = range(&cached, query, steps).await;
    assert_eq!(bits(&range(&distributed, query, steps).await), bits(&raw));
    keep_only(&store, HOUR_MS).await;
    let expected = range(&plain, query, steps).await;
    assert_eq!(presence(&expected), presence(&raw));
    assert_ne!(bits(&expected), bits(&raw));
    for engine in [&cached, &distributed, &cached, &distributed] {
        assert_eq!(bits(&range(engine, query, steps).await), bits(&expected));
    }
}

/// Fills a partition with a counter that gains 1 a minute. Only its start timestamps show that it is reset at 03:20.
fn fill_started(partition: &Partition) {
    let limits = AppendLimits { out_of_order_window_ms: 0, max_timestamp_ms: TimestampMs::MAX, series_max: u32::MAX };
    let mut record = AppendRecordBuilder::new(TenantId::anonymous(), limits);
    record.use_start_timestamps(StartTimestampMode { stored: true, zero_samples: false });
    for minute in 0..30 * 60 {
        let ts = BEGAN_MS + minute * MINUTE_MS + 7_000;
        record.push_fresh(&LabelSet::from_pairs([("__name__", "m_total")]), ts, minute as f64);
        record.start_fresh(BEGAN_MS + if minute < 200 { 0 } else { 200 * MINUTE_MS });
    }
    assert_eq!(AppendResponse::decode(&partition.apply(&record.finish())).unwrap().rejected, []);
}

#[tokio::test]
async fn estimates_follow_start_timestamps() {
    let store = Store::filled(fill_started, u64::MAX).await;
    let options = EngineOptions { use_start_timestamps: true, ..EngineOptions::default() };
    let engine = Engine::new(store.source.clone(), options, Arc::new(SystemClock::default())).unwrap();
    let increases = async || -> Vec<_> {
        let all = numbers(&range(&engine, "increase(m_total[20m])", [0, 26 * 60, 7]).await);
        all.into_iter().map(|(ts, value)| (ts, (value[0] * 1e6).round())).collect()
    };

    let raw = increases().await;
    assert!(raw.iter().any(|(_, increase)| *increase > 200e6), "{raw:?}");
    keep_only(&store, HOUR_MS).await;
    assert_eq!(increases().await, raw);
}
