use pharos_model::{FloatHistogram, Matcher, TimeRange};

use crate::compact::{Compactor, MergeLimits, MergeRule};
use crate::deletion::Deletion;
use crate::downsample::RESOLUTIONS_MS;
use crate::manifest::Edit;
use crate::read::{Aggregate, Downsampling, SampleColumns, SelectRequest};
use crate::test_node::{BLOCK_MS, TestNode, labels, owner, request, tenant};

const DAY_MS: i64 = 12 * BLOCK_MS;
const WEEK_MS: i64 = 7 * DAY_MS;
const RULE: MergeRule = MergeRule { span_ms_max: DAY_MS, ..MergeRule::for_blocks(BLOCK_MS) };

/// Returns a node with a week of daily files. The series `converted` has histograms from the given day on.
async fn week(converted_on: i64) -> TestNode {
    let mut node = TestNode::new();
    node.resolutions_ms = RESOLUTIONS_MS.to_vec();
    let series = |name: &str| labels(&[("__name__", name)]);
    for day in 0..7 {
        for at in 0..10 {
            let ts = day * DAY_MS + at * BLOCK_MS / 5;
            node.append(&series("requests_total"), ts, ((day * 10 + at) % 23) as f64);
            node.append(&series("gauge"), ts, (at * 7 % 5) as f64 / 3.0);
            node.append(&series(&format!("pod_{day}")), ts, at as f64);
            if day < converted_on {
                node.append(&series("converted"), ts, (at * 3 % 7) as f64);
            } else {
                let histogram = FloatHistogram { sum: at as f64, ..FloatHistogram::default() };
                node.append_histogram(&series("converted"), ts, &histogram);
            }
        }
    }
    node.append(&series("newest"), WEEK_MS + DAY_MS, 1.0);
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    assert_eq!(compact(&node, RULE).await, [7, 7]);
    node
}

/// Runs all jobs, and returns the numbers of 5-minute and hourly files.
async fn compact(node: &TestNode, rule: MergeRule) -> [usize; 2] {
    let compactor = Compactor { rule, ..node.compactor() };
    while !matches!(compactor.run(&tenant(), owner(1), WEEK_MS).await, Ok(None)) {
        assert!(node.metrics.compactions.get() + node.metrics.compactions_failed.get() < 30, "the work does not end");
    }
    let manifest = node.manifest().await;
    RESOLUTIONS_MS.map(|of_ms| manifest.downsampled.iter().filter(|file| file.resolution_ms == of_ms).count())
}

async fn expire(node: &TestNode, resolution_ms: i64, until_ms: i64) {
    let manifest = node.manifest().await;
    let old = manifest.all_files().filter(|file| file.resolution_ms == resolution_ms && file.end_ms <= until_ms);
    let edit = Edit::RemoveRaw(old.map(|file| file.key.clone()).collect());
    node.catalog.begin_change(&tenant()).await.commit(&edit, owner(1), 0).await.unwrap();
}

/// Returns every aggregate of every series.
async fn aggregates(node: &TestNode) -> Vec<String> {
    let mut found = Vec::new();
    let mut scratch = SampleColumns::default();
    for aggregate in [Aggregate::Last, Aggregate::Sum, Aggregate::Min, Aggregate::Max, Aggregate::Ends { tail_secs: 0 }]
    {
        let downsampling = Some(Downsampling { aggregate, resolution_ms: RESOLUTIONS_MS[1], for_estimates: false });
        let all = SelectRequest { downsampling, ..request(Vec::new(), TimeRange::ALL) };
        let mut selection = node.reader().select(&all).await.unwrap();
        while let Some(batch) = selection.next_batch().await.unwrap() {
            for at in 0..batch.len() {
                let samples = batch.samples(at, &mut scratch).unwrap();
                found.push(format!("{aggregate:?} {} {samples:?}", batch.label_bytes(at).escape_ascii()));
            }
        }
    }
    found.sort();
    found
}

#[tokio::test]
async fn merged_files_have_the_same_aggregates_at_both_resolutions() {
    let with_limits = |limits| MergeRule { limits, ..RULE };
    let cases = [
        (0, RULE, 1),
        (3, RULE, 2),
        (7, with_limits(MergeLimits { inputs_max: 3, ..MergeLimits::LARGEST }), 3),
        (7, with_limits(MergeLimits { memory_bytes_target: 0, ..MergeLimits::LARGEST }), 7),
    ];
    for (converted_on, rule, files) in cases {
        let daily = week(converted_on).await;
        let merged = week(converted_on).await;
        for (resolution_ms, expected) in [(0, [files, files]), (RESOLUTIONS_MS[0], [0, files])] {
            expire(&daily, resolution_ms, WEEK_MS).await;
            expire(&merged, resolution_ms, WEEK_MS).await;
            assert_eq!(compact(&merged, rule).await, expected);
            assert_eq!(aggregates(&merged).await, aggregates(&daily).await);
        }
        assert_eq!(merged.metrics.compactions_failed.get(), 0);
    }
}

#[tokio::test]
async fn a_window_waits_for_the_expiry_of_all_files_whose_retention_is_too_short_for_it() {
    let node = week(7).await;
    let only_hourly = MergeRule { downsampled_span_ms_max: [DAY_MS, WEEK_MS], ..RULE };
    expire(&node, 0, 6 * DAY_MS).await;
    assert_eq!(compact(&node, RULE).await, [7, 7]);
    expire(&node, 0, WEEK_MS).await;
    assert_eq!(compact(&node, only_hourly).await, [7, 7]);
    expire(&node, RESOLUTIONS_MS[0], 6 * DAY_MS).await;
    assert_eq!(compact(&node, only_hourly).await, [1, 7]);
    expire(&node, RESOLUTIONS_MS[0], WEEK_MS).await;
    assert_eq!(compact(&node, only_hourly).await, [0, 1]);
}

#[tokio::test]
async fn a_merge_brings_no_deleted_sample_back() {
    let node = week(7).await;
    expire(&node, 0, WEEK_MS).await;
    let matchers = [Matcher::equal("__name__", "gauge")];
    let deletion = Deletion { tenant: &tenant(), matchers: &matchers, range: TimeRange::new(DAY_MS, 3 * DAY_MS) };
    deletion.run(&node.reader(), &*node.log(), owner(1), 0).await.unwrap();
    let before = aggregates(&node).await;
    assert_eq!(compact(&node, RULE).await, [1, 1]);
    assert_eq!(aggregates(&node).await, before);
}

#[tokio::test]
async fn merges_go_around_a_lost_file() {
    let node = week(7).await;
    expire(&node, 0, WEEK_MS).await;
    node.bucket.delete(&node.manifest().await.downsampled[7].key).await.unwrap();
    let before = aggregates(&node).await;
    assert_eq!(compact(&node, RULE).await, [3, 3]);
    assert_eq!(aggregates(&node).await, before);
}
