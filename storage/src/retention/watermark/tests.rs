use std::sync::Arc;

use super::*;
use crate::compact::{Compactor, LeftOut};
use crate::manifest::Edit;
use crate::retention::{ExpiryContext, READS_MAX, SeriesExpiry};
use crate::test_node::{BLOCK_MS, TestNode, labels, owner, tenant};

const STEP_MS: i64 = 10_000;

/// Returns a node with three sealed blocks of the metrics. Unless it `records` expiries, it is of an earlier release.
async fn filled(records: bool, names: &[&str]) -> TestNode {
    let node = TestNode::new();
    node.pointers.set_records_removals(records);
    for ts in (0..4 * BLOCK_MS).step_by(STEP_MS as usize) {
        names.iter().for_each(|name| node.append(&labels(&[("__name__", name)]), ts, 1.0));
    }
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    node
}

/// Returns the watermarks of the metrics `debug` and `bills`.
async fn watermarks(node: &TestNode) -> [Option<TimestampMs>; 2] {
    let watermarks = ExpiryWatermarks::from_manifests([&*node.manifest().await]);
    ["debug", "bills"].map(|name| watermarks.until_ms(&[Matcher::equal("__name__", name)]))
}

/// Retains `debug` for `keep_ms`, and all other series for far longer than the node has existed.
fn cutoff(keep_ms: i64) -> SeriesCutoff {
    let debug = SelectorRetention { matchers: vec![Matcher::equal("__name__", "debug")], keep_ms: Some(keep_ms) };
    let rules = Arc::new(SeriesRetention { selectors: vec![debug], default_ms: Some(100 * BLOCK_MS) });
    SeriesCutoff { rules, newest_ms: 4 * BLOCK_MS, downsampled_ms: Default::default(), downsamples: false }
}

#[tokio::test]
async fn an_expiry_is_remembered_after_the_retention_is_raised() {
    let mut node = filled(true, &["bills"]).await;
    assert_eq!(watermarks(&node).await, [None; 2]);
    for time_ms in [Some(2 * BLOCK_MS), None] {
        node.retention.time_ms = time_ms;
        node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
        node.restart();
        assert_eq!(watermarks(&node).await, [Some(BLOCK_MS - STEP_MS); 2]);
    }

    let manifest = node.manifest().await;
    assert_eq!((manifest.files.len(), manifest.knows_all_expiries()), (2, true));
    assert!(manifest.encode().starts_with(br#"{"format":3,"#));
}

#[tokio::test]
async fn a_manifest_of_an_earlier_release_records_later_expiries_and_stays_incomplete() {
    let mut node = filled(false, &["bills"]).await;
    node.pointers.set_records_removals(true);
    node.retention.time_ms = Some(2 * BLOCK_MS);
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    assert_eq!(watermarks(&node).await, [Some(BLOCK_MS - STEP_MS); 2]);
    assert!(!node.manifest().await.knows_all_expiries());
}

#[tokio::test]
async fn files_that_expire_by_a_rule_raise_only_the_watermark_of_its_series() {
    let node = filled(true, &["debug"]).await;
    let context = ExpiryContext {
        catalog: node.catalog.clone(),
        cache: node.cache.clone(),
        metrics: node.metrics.clone(),
        clock: node.clock.clone(),
        reads_max: READS_MAX,
    };
    SeriesExpiry::default().run(&context, &tenant(), owner(1), &cutoff(2 * BLOCK_MS)).await.unwrap();
    assert_eq!(watermarks(&node).await, [Some(2 * BLOCK_MS - STEP_MS), None]);
}

#[tokio::test]
async fn series_that_a_compaction_leaves_out_raise_their_watermark() {
    let node = filled(true, &["bills", "debug"]).await;
    let retention = Some(LeftOut { cutoff: cutoff(2 * BLOCK_MS), rewrite: Vec::new() });
    Compactor { retention, ..node.compactor() }.run(&tenant(), owner(1), 12 * BLOCK_MS).await.unwrap().unwrap();
    assert_eq!(watermarks(&node).await, [Some(2 * BLOCK_MS), None]);
}

#[tokio::test]
async fn the_records_of_many_rules_are_bounded_and_understate_nothing() {
    let node = filled(true, &["debug"]).await;
    for keep_ms in BLOCK_MS..BLOCK_MS + 20 {
        let file = node.manifest().await.files[0].clone();
        let edit = Edit::Replace {
            keys: vec![file.key.clone()],
            by: vec![file],
            downsampled: Vec::new(),
            expired_by: Some((&cutoff(keep_ms)).into()),
        };
        node.catalog.begin_change(&tenant()).await.commit(&edit, owner(1), 0).await.unwrap();
    }
    assert_eq!(node.manifest().await.expired().records.len(), 8);
    assert_eq!(watermarks(&node).await, [Some(BLOCK_MS - STEP_MS); 2]);
}
