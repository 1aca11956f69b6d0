//! Compares long windows over condensed rows with the same windows over all samples, which statistics per step need.

use std::time::Duration;

use pharos_model::{BlockSpan, Matcher, TimeRange};
use pharos_storage::import::{ImportPart, Importer, ReadSeries};
use pharos_storage::manifest::ImportPosition;

use super::*;
use crate::source::SampleColumns;

const FUNCTIONS: [&str; 8] = [
    "rate",
    "increase",
    "sum_over_time",
    "avg_over_time",
    "count_over_time",
    "present_over_time",
    "min_over_time",
    "max_over_time",
];
const SAMPLE_MS: TimestampMs = BEGAN_MS + 7_000;

/// Adds series whose sums overflow or cancel out.
fn fill_with_extremes(partition: &Partition) {
    let limits = AppendLimits { out_of_order_window_ms: 0, max_timestamp_ms: TimestampMs::MAX, series_max: u32::MAX };
    let mut record = AppendRecordBuilder::new(TenantId::anonymous(), limits);
    for minute in 0..30 * 60 {
        let cancelling = match minute {
            600 => 1e100,
            1_500 => -1e100,
            _ => 1.0,
        };
        for (name, value) in [("huge", 1.2e305), ("overflowing", f64::MAX), ("cancelling", cancelling)] {
            let labels = LabelSet::from_pairs([("__name__", name), ("job", "x"), ("of", name)]);
            record.push_fresh(&labels, SAMPLE_MS + minute * 60_000, value);
        }
    }
    assert_eq!(AppendResponse::decode(&partition.apply(&record.finish())).unwrap().rejected, []);
}

async fn run(store: &Store, query: &str, start_ms: TimestampMs, steps: i64, per_step_stats: bool) -> QueryOutcome {
    let range = QueryRange { start_ms, end_ms: start_ms + (steps - 1) * HOUR_MS, step: Duration::from_hours(1) };
    let resolution = Resolution::RawFirst;
    let options = QueryOptions { per_step_stats, resolution, bypass_cache: true, ..QueryOptions::default() };
    store.engine.range(&TenantId::anonymous(), query, range, options).await.unwrap()
}

fn values(value: &Value) -> Vec<f64> {
    let Value::Matrix(all) = value else { panic!("{value:?}") };
    all.iter().flat_map(|series| &series.samples).map(|sample| sample.value).collect()
}

/// Returns how many rows the queries have found condensed.
async fn compare_all(store: &Store) -> u64 {
    let before = store.metrics.condensed_hits.get();
    // The edges of a window fall on a sample, beside it, and on a whole hour.
    let windows = [
        ("[26h]", 0, 1),
        ("[26h]", -1, 1),
        ("[26h]", 61_000, 1),
        ("[26h]", 1_000_000, 1),
        ("[2d]", -7_000, 1),
        ("[9h] offset 9h", 0, 3),
        ("[14h] offset 6h10m", 0, 2),
        ("[5h30m]", 0, 1),
    ];
    for function in FUNCTIONS {
        for (window, shift_ms, steps) in windows {
            let query = format!(r#"{function}({{job="x"}}{window})"#);
            let start_ms = SAMPLE_MS + 29 * HOUR_MS + shift_ms;
            let expected = run(store, &query, start_ms, steps, true).await;
            let found = run(store, &query, start_ms, steps, false).await;
            if function == "avg_over_time" {
                let is_near = |(a, b): (f64, f64)| (a.is_nan() && b.is_nan()) || (a - b).abs() <= b.abs() * 1e-12;
                assert_eq!(values(&found.value).len(), values(&expected.value).len());
                let is_same = values(&found.value).into_iter().zip(values(&expected.value)).all(is_near);
                assert!(is_same, "{query}: {:?} and {:?}", found.value, expected.value);
            } else {
                assert_eq!(bits(&found.value), bits(&expected.value), "{query} at {shift_ms}");
            }
            assert_eq!((found.warnings, found.infos), (expected.warnings, expected.infos), "{query}");
            assert_eq!(found.stats.total_queryable_samples, expected.stats.total_queryable_samples, "{query}");
        }
    }
    store.metrics.condensed_hits.get() - before
}

/// Gives the counter two more samples, in a file of their own.
async fn import_late(store: &Store, late_ms: TimestampMs) {
    let read = move |_: usize, samples: &mut SampleColumns| {
        samples.ts = vec![late_ms, late_ms + 1];
        samples.values = vec![1e9, -1.0];
        Ok(())
    };
    let part = ImportPart {
        block: "B".to_owned(),
        from: None,
        to: ImportPosition { until_ms: late_ms + 2, series: 0 },
        window: BlockSpan::new(late_ms, late_ms + 2),
        labels: vec![LabelSet::from_pairs([("__name__", "requests_total"), ("job", "x"), ("of", "requests_total")])],
        has_start_timestamps: false,
        read: ReadSeries::Raw(Box::new(read)),
    };
    let importer = Importer { catalog: store.catalog.clone(), metrics: store.metrics.clone() };
    importer.run(&TenantId::anonymous(), part, OWNER, 0).await.unwrap();
}

#[tokio::test]
async fn condensed_rows_give_the_same_results_also_after_late_samples_and_deletions() {
    let tenant = TenantId::anonymous();
    let store = Store::filled(fill, u64::MAX).await;
    assert!(compare_all(&store).await > 0);

    let late_ms = SAMPLE_MS + 15 * HOUR_MS;
    import_late(&store, late_ms).await;
    assert!(compare_all(&store).await > 0);

    let range = TimeRange::new(late_ms, late_ms + HOUR_MS);
    let delete = Edit::Delete { matchers: vec![Matcher::equal("job", "x")], range };
    store.catalog.begin_change(&tenant).await.commit(&delete, OWNER, 0).await.unwrap();
    assert!(compare_all(&store).await > 0);
}

#[tokio::test]
async fn condensed_rows_give_the_same_results_where_raw_samples_have_expired() {
    let store = Store::filled(fill, u64::MAX).await;
    for resolution_ms in RESOLUTIONS_MS {
        keep_only(&store, resolution_ms).await;
        assert!(compare_all(&store).await > 0);
    }

    import_late(&store, SAMPLE_MS + 15 * HOUR_MS).await;
    assert!(compare_all(&store).await > 0);
}

#[tokio::test]
async fn condensed_sums_survive_overflow_and_cancellation() {
    assert!(compare_all(&Store::filled(fill_with_extremes, u64::MAX).await).await > 0);
}

#[tokio::test]
async fn a_rule_reads_its_files_once_and_then_only_its_edge_once_an_hour() {
    let store = Store::filled(fill, u64::MAX).await;
    let evaluate = async |minute: i64| {
        let before = store.metrics.condensed_misses.get();
        let outcome = run(&store, "increase(requests_total[26h])", SAMPLE_MS + minute * 60_000, 1, false).await;
        assert!(outcome.stats.peak_samples < 400, "{:?}", outcome.stats);
        store.metrics.condensed_misses.get() - before
    };
    assert!(evaluate(29 * 60).await > 1);
    assert_eq!([evaluate(29 * 60 + 1).await, evaluate(29 * 60 + 59).await, evaluate(30 * 60).await], [0, 0, 1]);
}

#[tokio::test]
async fn a_rule_reads_no_page_twice_where_raw_samples_have_expired() {
    let store = Store::filled(fill, u64::MAX).await;
    let pages_read = || store.metrics.page_cache_hits.get() + store.metrics.page_cache_misses.get();
    let rules =
        ["increase(requests_total[26h])", "sum_over_time(temperature[26h]) / count_over_time(temperature[26h])"];
    let first_ms = SAMPLE_MS + 31 * HOUR_MS + 15 * 60_000;

    for resolution_ms in RESOLUTIONS_MS {
        keep_only(&store, resolution_ms).await;
        for rule in rules {
            let before = pages_read();
            run(&store, rule, first_ms, 1, false).await;
            let after_first = pages_read();
            assert!(after_first > before, "{rule} at {resolution_ms} ms");

            for minute in [1, 10, 30] {
                let stats = run(&store, rule, first_ms + minute * 60_000, 1, false).await.stats;
                assert_eq!(stats.resolution_ms, resolution_ms, "{rule}");
                assert_eq!(pages_read(), after_first, "{rule} at {resolution_ms} ms, {minute} minutes later");
            }
        }
    }
}
