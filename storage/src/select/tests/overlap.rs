//! Tests of times for which only downsampled files are left, and other files or the head also have samples.

use std::collections::BTreeMap;
use std::time::Duration;

use pharos_model::BlockSpan;

use super::*;
use crate::import::{ImportPart, Importer, ReadSeries};
use crate::manifest::ImportPosition;
use crate::read::{Aggregate, Downsampling};

const DAY_MS: i64 = 12 * BLOCK_MS;
const STEP_MS: i64 = 10_000;
/// The number of samples of `up`, which has one per step for two days.
const SAMPLES: i64 = 2 * DAY_MS / STEP_MS;

/// The sample count and the aggregate of each metric.
type Totals = BTreeMap<String, (i64, f64)>;

fn steps(from_ms: i64, until_ms: i64) -> Vec<i64> {
    (from_ms..until_ms).step_by(STEP_MS as usize).collect()
}

/// Imports one block with one series of a constant value.
async fn import(node: &TestNode, name: &str, ts: Vec<i64>, value: f64) {
    let window = BlockSpan::new(ts[0], ts[ts.len() - 1] + 1);
    let read = move |_: usize, samples: &mut SampleColumns| {
        (samples.ts, samples.values) = (ts.clone(), vec![value; ts.len()]);
        Ok(())
    };
    let part = ImportPart {
        block: format!("B{}", node.manifest().await.version),
        from: None,
        to: ImportPosition { until_ms: window.end_ms, series: 0 },
        window,
        labels: vec![labels(&[("__name__", name)])],
        has_start_timestamps: false,
        read: ReadSeries::Raw(Box::new(read)),
    };
    let importer = Importer { catalog: node.catalog.clone(), metrics: node.metrics.clone() };
    importer.run(&tenant(), part, owner(1), 0).await.unwrap();
}

/// Imports a series with the value 2 from `from_ms` to the end of the second day, and downsamples it.
async fn import_downsampled(node: &TestNode, name: &str, from_ms: i64) {
    import(node, name, steps(from_ms, DAY_MS), 2.0).await;
    import(node, name, steps(DAY_MS, 2 * DAY_MS), 2.0).await;
    node.clock.advance(Duration::from_millis(BLOCK_MS as u64));
    assert_eq!(node.compact(owner(1)).await.unwrap(), 1);
}

async fn expire_raw(node: &TestNode) {
    let keys = node.manifest().await.files.iter().map(|file| file.key.clone()).collect();
    node.catalog.begin_change(&tenant()).await.commit(&Edit::RemoveRaw(keys), owner(1), 0).await.unwrap();
}

/// Returns a node that has only downsampled files of `up`.
async fn past_raw_node() -> TestNode {
    let mut node = TestNode::new();
    node.resolutions_ms = vec![BLOCK_MS, 2 * BLOCK_MS];
    import_downsampled(&node, "up", 0).await;
    expire_raw(&node).await;
    node
}

async fn totals_in(node: &TestNode, aggregate: Aggregate, range: TimeRange) -> Totals {
    let downsampling = Some(Downsampling { aggregate, resolution_ms: 2 * BLOCK_MS, for_estimates: false });
    let requested = SelectRequest { downsampling, start_timestamps: false, ..request(Vec::new(), range) };
    let mut selection = node.reader().select(&requested).await.unwrap();
    let mut found = Totals::new();
    let mut scratch = SampleColumns::default();
    while let Some(batch) = selection.next_batch().await.unwrap() {
        for i in 0..batch.len() {
            let samples = batch.samples(i, &mut scratch).unwrap();
            assert!(samples.ts.is_sorted_by(|a, b| a < b));
            let count = samples.ts.len() as i64 + samples.left_out.iter().sum::<i64>();
            let value = samples.values.iter().copied().reduce(|a, b| match aggregate {
                Aggregate::Sum => a + b,
                Aggregate::Min => a.min(b),
                Aggregate::Max => a.max(b),
                Aggregate::Last | Aggregate::Ends { .. } => b,
            });
            let series = LabelSet::from_canonical(batch.label_bytes(i)).unwrap();
            found.insert(series.get("__name__").unwrap().to_owned(), (count, value.unwrap()));
        }
    }
    found
}

async fn totals(node: &TestNode, aggregate: Aggregate) -> Totals {
    totals_in(node, aggregate, TimeRange::ALL).await
}

/// Checks that each metric has the given number of samples with the value 2.
async fn check(node: &TestNode, counts: &[(&str, i64)]) {
    let expected = |value: fn(i64) -> f64| -> Totals {
        counts.iter().map(|(name, count)| ((*name).to_owned(), (*count, value(*count)))).collect()
    };
    assert_eq!(totals(node, Aggregate::Sum).await, expected(|count| 2.0 * count as f64));
    for aggregate in [Aggregate::Min, Aggregate::Max, Aggregate::Ends { tail_secs: 0 }] {
        assert_eq!(totals(node, aggregate).await, expected(|_| 2.0), "{aggregate:?}");
    }
}

#[tokio::test]
async fn an_import_of_another_metric_hides_no_downsampled_data() {
    let node = past_raw_node().await;
    let last = totals(&node, Aggregate::Last).await["up"];
    import(&node, "other", steps(BLOCK_MS, 2 * BLOCK_MS), 2.0).await;
    check(&node, &[("other", 10), ("up", SAMPLES)]).await;
    assert_eq!(totals(&node, Aggregate::Last).await["up"], last);
    let all = request(Vec::new(), TimeRange::ALL);
    assert_eq!(PartitionReader::series(vec![node.reader()], &all, &up_to(9)).await.unwrap().len(), 2);
    assert!(node.reader().select(&all).await.unwrap().resolution().is_past_raw, "a raw query gets a warning");
}

#[tokio::test]
async fn imported_samples_that_a_downsampled_file_represents_count_once() {
    let node = past_raw_node().await;
    // The import has part of a window, two whole windows and part of another.
    import(&node, "up", steps(150_000, 450_000), 2.0).await;
    check(&node, &[("up", SAMPLES)]).await;
    // Where the raw samples are complete, they are read, even if the range starts within a window.
    assert_eq!(totals_in(&node, Aggregate::Sum, TimeRange::new(235_000, 375_000)).await["up"], (14, 28.0));
}

#[tokio::test]
async fn head_samples_that_a_downsampled_file_represents_count_once() {
    let node = past_raw_node().await;
    for ts in steps(2 * DAY_MS - 50_000, 2 * DAY_MS + 30_000) {
        node.append(&labels(&[("__name__", "up")]), ts, 2.0);
    }
    check(&node, &[("up", SAMPLES + 3)]).await;
    node.append(&labels(&[("__name__", "up")]), 3 * DAY_MS, 2.0);
    assert!(node.sealer().run(&tenant(), owner(1), 0).await.unwrap().files > 0);
    check(&node, &[("up", SAMPLES + 4)]).await;
}

#[tokio::test]
async fn extremes_come_from_both_the_downsampled_file_and_the_import() {
    let node = past_raw_node().await;
    import(&node, "up", vec![155_000], 9.0).await;
    import(&node, "up", steps(310_000, 410_000), 1.0).await;
    assert_eq!(totals(&node, Aggregate::Max).await["up"], (SAMPLES, 9.0));
    assert_eq!(totals(&node, Aggregate::Min).await["up"], (SAMPLES, 1.0));
    assert_eq!(totals_in(&node, Aggregate::Max, TimeRange::new(300_001, 400_000)).await["up"], (10, 2.0));
}

#[tokio::test]
async fn a_later_import_is_read_with_the_first_before_and_after_its_raw_file_expires() {
    for (name, expected) in [("other", vec![("other", SAMPLES - 5), ("up", SAMPLES)]), ("up", vec![("up", SAMPLES)])] {
        let node = past_raw_node().await;
        import_downsampled(&node, name, 5 * STEP_MS).await;
        check(&node, &expected).await;
        expire_raw(&node).await;
        check(&node, &expected).await;
    }
}
