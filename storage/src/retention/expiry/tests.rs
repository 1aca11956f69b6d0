use pharos_model::{LabelSet, Matcher, TimeRange, TimestampMs};

use super::*;
use crate::compact::{Compactor, LeftOut};
use crate::deletion::Deletion;
use crate::downsample::RESOLUTIONS_MS;
use crate::read::{Aggregate, Downsampling, SampleColumns, SelectRequest};
use crate::retention::SelectorRetention;
use crate::test_node::{BLOCK_MS, Dump, TestNode, labels, owner, request, tenant};

fn series(name: &str) -> LabelSet {
    labels(&[("__name__", name), ("job", "a")])
}

/// Returns a node with three sealed blocks and an open one. The series `debug` has a third of the bytes.
async fn filled() -> (TestNode, Dump) {
    let node = TestNode::new();
    let mut expected = Dump::new();
    for ts in (0..4 * BLOCK_MS).step_by(1_000) {
        for (at, name) in ["bills", "debug", "more"].into_iter().enumerate() {
            let value = (ts as f64 + at as f64).sin();
            node.append(&series(name), ts, value);
            expected.entry(series(name)).or_default().push((ts, value.to_bits()));
        }
    }
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    assert_eq!(node.manifest().await.files.len(), 3);
    (node, expected)
}

/// Returns a cutoff that retains `debug` for one block and all other series for `default_ms`.
fn cutoff(default_ms: Option<i64>) -> SeriesCutoff {
    let debug = SelectorRetention { matchers: vec![Matcher::equal("__name__", "debug")], keep_ms: Some(BLOCK_MS) };
    let rules = Arc::new(SeriesRetention { selectors: vec![debug], default_ms });
    SeriesCutoff { rules, newest_ms: 4 * BLOCK_MS, downsampled_ms: Default::default(), downsamples: false }
}

fn context(node: &TestNode) -> ExpiryContext {
    ExpiryContext {
        catalog: node.catalog.clone(),
        cache: node.cache.clone(),
        metrics: node.metrics.clone(),
        clock: node.clock.clone(),
        reads_max: READS_MAX,
    }
}

async fn look(node: &TestNode, expiry: &SeriesExpiry, cutoff: &SeriesCutoff) -> Vec<String> {
    expiry.run(&context(node), &tenant(), owner(1), cutoff).await.unwrap()
}

#[tokio::test]
async fn files_are_rewritten_without_expired_series() {
    let (node, mut expected) = filled().await;
    let expiry = SeriesExpiry::default();
    let cutoff = cutoff(None);
    let rewrite = look(&node, &expiry, &cutoff).await;
    assert_eq!(rewrite.len(), 3);
    assert_eq!(node.dump().await, expected, "until then it is read");

    let compactor =
        Compactor { retention: Some(LeftOut { cutoff: cutoff.clone(), rewrite: rewrite.clone() }), ..node.compactor() };
    for _ in &rewrite {
        assert!(compactor.run(&tenant(), owner(1), TimestampMs::MIN).await.unwrap().is_some());
    }
    assert!(compactor.run(&tenant(), owner(1), TimestampMs::MIN).await.unwrap().is_none());
    expected.get_mut(&series("debug")).unwrap().retain(|(ts, _)| *ts >= 3 * BLOCK_MS);
    assert_eq!(node.dump().await, expected);
    assert_eq!(look(&node, &expiry, &cutoff).await, [""; 0]);
}

#[tokio::test]
async fn merged_files_omit_expired_samples() {
    let (node, mut expected) = filled().await;
    let compactor =
        Compactor { retention: Some(LeftOut { cutoff: cutoff(None), rewrite: Vec::new() }), ..node.compactor() };
    // Force the window of the three blocks to be closed.
    assert!(compactor.run(&tenant(), owner(1), 12 * BLOCK_MS).await.unwrap().is_some());
    assert_eq!(node.manifest().await.files.len(), 1);
    expected.get_mut(&series("debug")).unwrap().retain(|(ts, _)| *ts >= 3 * BLOCK_MS);
    assert_eq!(node.dump().await, expected);
}

#[tokio::test]
async fn what_is_reported_as_expired_is_deleted_or_rewritten() {
    let (node, _) = filled().await;
    let cutoff = cutoff(Some(2 * BLOCK_MS));
    let manifest = node.manifest().await;
    let expired = SeriesExpiry::expired(&context(&node), &tenant(), &manifest, &cutoff).await.unwrap();
    assert_eq!(Vec::from_iter(manifest.files.iter().map(|file| expired[&file.key].series)), [3, 3, 1]);
    assert_eq!(look(&node, &SeriesExpiry::default(), &cutoff).await, [manifest.files[2].key.clone()]);
    assert_eq!(node.manifest().await.files.len(), 1);
}

/// The retention of hourly data in the tests below.
const HOURLY_MS: i64 = 1_000 * BLOCK_MS;
/// The number of samples that each series of [`filled`] has in data files.
const SEALED_SAMPLES: i64 = 3 * BLOCK_MS / 1_000;

/// Returns a node whose three blocks are compacted into one file with downsampled files.
async fn downsampled() -> TestNode {
    let (mut node, _) = filled().await;
    node.resolutions_ms = RESOLUTIONS_MS.to_vec();
    node.compactor().run(&tenant(), owner(1), 12 * BLOCK_MS).await.unwrap().unwrap();
    node
}

/// Returns a cutoff that retains `bills` for `bills_ms`, other series for one block, and hourly data for [`HOURLY_MS`].
/// The file of [`downsampled`] is `age_ms` old.
fn with_hourly(bills_ms: Option<i64>, age_ms: i64) -> SeriesCutoff {
    let bills = SelectorRetention { matchers: vec![Matcher::equal("__name__", "bills")], keep_ms: bills_ms };
    let rules = Arc::new(SeriesRetention { selectors: vec![bills], default_ms: Some(BLOCK_MS) });
    SeriesCutoff { rules, newest_ms: 3 * BLOCK_MS + age_ms, downsampled_ms: [None, Some(HOURLY_MS)], downsamples: true }
}

/// Applies retention as a node does, and then runs all compactions.
async fn maintain(node: &TestNode, cutoff: SeriesCutoff, closed_until_ms: TimestampMs) {
    let rewrite = look(node, &SeriesExpiry::default(), &cutoff).await;
    let compactor = Compactor { retention: Some(LeftOut { cutoff, rewrite }), ..node.compactor() };
    while compactor.run(&tenant(), owner(1), closed_until_ms).await.unwrap().is_some() {}
}

/// Returns how many sealed samples the hourly data of a series represents.
async fn hourly_count(node: &TestNode, name: &str) -> i64 {
    let downsampling =
        Some(Downsampling { aggregate: Aggregate::Sum, resolution_ms: RESOLUTIONS_MS[1], for_estimates: false });
    let all = request(vec![Matcher::equal("__name__", name)], TimeRange::new(0, RESOLUTIONS_MS[1]));
    let mut selection = node.reader().select(&SelectRequest { downsampling, ..all }).await.unwrap();
    assert_eq!(selection.resolution().coarsest_ms, RESOLUTIONS_MS[1]);
    let sealed_until_ms = node.partition.extent(&tenant()).unwrap().dropped_until_ms;
    let mut count = 0;
    let mut scratch = SampleColumns::default();
    while let Some(batch) = selection.next_batch().await.unwrap() {
        let samples = batch.samples(0, &mut scratch).unwrap();
        let sealed = (0..samples.ts.len()).filter(|at| samples.ts[*at] < sealed_until_ms);
        count += sealed.map(|at| 1 + samples.left_out.get(at).unwrap_or(&0)).sum::<i64>();
    }
    count
}

#[tokio::test]
async fn a_rule_for_one_series_leaves_the_downsampled_data_of_others_for_its_whole_retention() {
    let node = downsampled().await;
    let cutoff = with_hourly(None, HOURLY_MS - 1);
    assert_eq!(look(&node, &SeriesExpiry::default(), &cutoff).await, [""; 0]);
    maintain(&node, cutoff, TimestampMs::MIN).await;
    assert_eq!(hourly_count(&node, "more").await, SEALED_SAMPLES);

    maintain(&node, with_hourly(None, HOURLY_MS), TimestampMs::MIN).await;
    assert_eq!([hourly_count(&node, "more").await, hourly_count(&node, "bills").await], [0, SEALED_SAMPLES]);
}

#[tokio::test]
async fn a_rewrite_for_a_deletion_keeps_the_downsampled_data_of_expired_series() {
    let node = downsampled().await;
    let matchers = [Matcher::equal("__name__", "debug")];
    let deletion = Deletion { tenant: &tenant(), matchers: &matchers, range: TimeRange::ALL };
    deletion.run(&node.reader(), &*node.log(), owner(1), 0).await.unwrap();
    maintain(&node, with_hourly(None, 10 * BLOCK_MS), TimestampMs::MIN).await;
    assert_eq!([hourly_count(&node, "more").await, hourly_count(&node, "debug").await], [SEALED_SAMPLES, 0]);
}

#[tokio::test]
async fn a_merge_keeps_the_downsampled_data_of_expired_series() {
    let node = downsampled().await;
    node.append(&series("bills"), 90 * BLOCK_MS, 1.0);
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    maintain(&node, with_hourly(None, 87 * BLOCK_MS), 84 * BLOCK_MS).await;
    assert_eq!(node.manifest().await.files[0].level, 2);
    // The fourth block had expired before it was first downsampled.
    assert_eq!(hourly_count(&node, "more").await, SEALED_SAMPLES / 3 * 4);
}

#[tokio::test]
async fn a_fully_expired_file_is_deleted_and_its_hourly_data_stays() {
    let node = downsampled().await;
    maintain(&node, with_hourly(Some(5 * BLOCK_MS), 2 * BLOCK_MS), TimestampMs::MIN).await;
    maintain(&node, with_hourly(Some(5 * BLOCK_MS), 5 * BLOCK_MS), TimestampMs::MIN).await;
    assert_eq!(node.manifest().await.files, []);
    assert_eq!(hourly_count(&node, "more").await, SEALED_SAMPLES);
}

#[tokio::test]
async fn series_that_expire_before_their_first_compaction_get_their_hourly_data() {
    for bills_ms in [None, Some(BLOCK_MS)] {
        let (mut node, _) = filled().await;
        node.resolutions_ms = RESOLUTIONS_MS.to_vec();
        for _ in 0..2 {
            maintain(&node, with_hourly(bills_ms, 10 * BLOCK_MS), 12 * BLOCK_MS).await;
        }
        assert_eq!(node.manifest().await.files.is_empty(), bills_ms.is_some());
        assert_eq!(hourly_count(&node, "more").await, SEALED_SAMPLES);
    }
}

#[tokio::test]
async fn an_unreadable_file_is_reported_and_holds_up_no_other() {
    let (node, _) = filled().await;
    let lost = node.manifest().await.files[0].clone();
    for key in [&lost.key, &lost.index_key()] {
        node.bucket.delete(key).await.unwrap();
    }
    let expiry = SeriesExpiry::default();
    look(&node, &expiry, &cutoff(None)).await;
    for _ in 0..2 {
        assert_eq!(look(&node, &expiry, &cutoff(None)).await.len(), 2);
    }
    assert!(node.metrics.stalls.problems()[0].contains(&lost.key));
    for _ in 0..2 {
        look(&node, &expiry, &cutoff(Some(BLOCK_MS))).await;
    }
    assert_eq!(node.manifest().await.files, []);
    assert!(node.metrics.stalls.problems().is_empty());
}
