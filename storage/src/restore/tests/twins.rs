//! Tests of a twin that has adopted the manifest, while the original goes on committing the versions that were skipped.

use std::time::Duration;

use super::*;
use crate::manifest::Edit;
use crate::read::{Aggregate, Downsampling, SampleColumns, SelectRequest};
use crate::record::{NewValue, ReplaceCommand, ReplacedSeries};
use crate::replacement::Replacer;
use crate::test_node::request;

const HOUR: Duration = Duration::from_secs(3_600);
const TWIN: WriterTerm = WriterTerm { term: OLD.term + 1, ..OLD };

async fn twin_of(original: &TestNode) -> TestNode {
    let twin = original.successor();
    twin.pointers.set_records_removals(true);
    assert!(adopt(&twin, 0).await.unwrap());
    twin
}

/// Appends to the blocks, and seals all but the last.
async fn seal(node: &TestNode, owner: WriterTerm, job: &str, blocks: std::ops::Range<i64>) {
    append(node, job, blocks);
    assert!(node.sealer().run(&tenant(), owner, 0).await.unwrap().files > 0);
}

/// Removes the sample of `kept` at `ts`, which hides the whole metric there and copies the rest.
async fn remove_sample(node: &TestNode, owner: WriterTerm, ts: i64) {
    let labels = labels(&[("__name__", "m"), ("job", "kept")]);
    let series = vec![ReplacedSeries { labels, samples: vec![(ts, NewValue::Removed)] }];
    let replacer = Replacer {
        partition: node.partition.clone(),
        catalog: node.catalog.clone(),
        cache: node.cache.clone(),
        log: node.log(),
        block_ms: BLOCK_MS,
        owner,
        now_ms: 0,
    };
    replacer.run(&Arc::new(ReplaceCommand { tenant: tenant(), series })).await.unwrap();
}

/// Adopts the store's manifest, and deletes all objects that it does not need.
async fn take_over(node: &TestNode) {
    assert!(adopt(node, node.manifest().await.version).await.unwrap());
    assert!(!is_forked(&node.bucket, &tenant(), PARTITION).await.unwrap());
    node.catalog.begin_change(&tenant()).await.fence_older_leaders(owner(99), 0).await.unwrap();
    node.catalog.collect_garbage(&tenant(), 2 * GRACE_MS).await.unwrap();
}

/// Checks the number of samples that each job has in the data files.
async fn check(node: &TestNode, expected: &[(&str, usize)]) {
    let dump = node.peer().dump().await;
    let mut found = Vec::from_iter(dump.iter().map(|(labels, samples)| (labels.get_or_empty("job"), samples.len())));
    found.sort_unstable();
    assert_eq!(found, expected);
}

#[tokio::test]
async fn a_catch_up_a_restore_and_a_backup_keep_the_files_of_the_lower_versions() {
    let original = old_node().await;
    let twin = twin_of(&original).await;
    seal(&twin, TWIN, "twin", 3..6).await;
    seal(&original, OLD, "kept", 4..8).await;
    let expected = [("deleted", 20), ("kept", 35), ("twin", 10)];

    let restored = TestNode::new();
    original.bucket.replace_claim(&Claim::new("ab", "mark", Vec::new())).await.unwrap();
    copy(&original.bucket, &restored.bucket, &CopyProgress::default(), 0).await.unwrap();
    for node in [&restored, &original] {
        take_over(node).await;
        check(node, &expected).await;
    }
}

#[tokio::test]
async fn a_catch_up_keeps_its_files_after_the_twin_has_forgotten_the_common_versions() {
    let original = old_node().await;
    let twin = twin_of(&original).await;
    seal(&original, OLD, "kept", 4..8).await;
    twin.catalog.collect_garbage(&tenant(), 2 * GRACE_MS).await.unwrap();
    seal(&twin, TWIN, "twin", 3..6).await;

    take_over(&original).await;
    check(&original, &[("deleted", 20), ("kept", 35), ("twin", 10)]).await;
}

#[tokio::test]
async fn a_deletion_by_either_cluster_holds_before_and_after_its_files_are_rewritten() {
    for (is_by_twin, is_rewritten) in [(false, false), (false, true), (true, false), (true, true)] {
        let original = old_node().await;
        let twin = twin_of(&original).await;
        let (deleting, leader) = if is_by_twin { (&twin, TWIN) } else { (&original, OLD) };
        original.catalog.begin_change(&tenant()).await.commit(&Edit::Fence, OLD, 0).await.unwrap();
        let tenant = tenant();
        let matchers = [Matcher::equal("job", "deleted")];
        let deletion = Deletion { tenant: &tenant, matchers: &matchers, range: TimeRange::ALL };
        deletion.run(&deleting.reader(), &*deleting.log(), leader, 0).await.unwrap();
        if is_rewritten {
            deleting.clock.advance(HOUR);
            assert!(deleting.compact(leader).await.unwrap() > 0);
            assert_eq!(deleting.manifest().await.tombstones, []);
        }

        take_over(&original).await;
        check(&original, &[("kept", 15)]).await;
    }
}

#[tokio::test]
async fn a_replacement_hides_no_sample_that_only_the_other_cluster_has() {
    let original = old_node().await;
    let twin = twin_of(&original).await;
    seal(&twin, TWIN, "kept", 3..5).await;
    remove_sample(&twin, TWIN, 3 * BLOCK_MS).await;
    seal(&original, OLD, "kept", 4..5).await;
    remove_sample(&original, OLD, 0).await;

    take_over(&original).await;
    check(&original, &[("deleted", 20), ("kept", 19)]).await;
}

#[tokio::test]
async fn downsampled_files_without_raw_files_are_kept_and_count_once() {
    for is_by_both in [false, true] {
        let mut original = TestNode::new();
        seal(&original, OLD, "kept", 0..13).await;
        let mut twin = twin_of(&original).await;
        twin.sealer().run(&tenant(), TWIN, 0).await.unwrap();
        for (node, leader) in [(&mut original, OLD), (&mut twin, TWIN)].into_iter().take(1 + usize::from(is_by_both)) {
            node.resolutions_ms = vec![BLOCK_MS, 2 * BLOCK_MS];
            assert_eq!(node.compact(leader).await.unwrap(), 1);
            let keys = node.manifest().await.files.iter().map(|file| file.key.clone()).collect();
            node.catalog.begin_change(&tenant()).await.commit(&Edit::RemoveRaw(keys), leader, 0).await.unwrap();
        }

        take_over(&original).await;
        assert_eq!(original.manifest().await.files, []);
        let downsampling = Downsampling { aggregate: Aggregate::Sum, resolution_ms: BLOCK_MS, for_estimates: false };
        let all = request(Vec::new(), TimeRange::ALL);
        let sums = SelectRequest { downsampling: Some(downsampling), start_timestamps: false, ..all };
        let mut selection = original.peer().reader().select(&sums).await.unwrap();
        let batch = selection.next_batch().await.unwrap().unwrap();
        let sum: f64 = batch.samples(0, &mut SampleColumns::default()).unwrap().values.iter().sum();
        assert_eq!((batch.len(), sum), (1, (0..12 * BLOCK_MS).step_by(20_000).sum::<i64>() as f64));
    }
}

#[tokio::test]
async fn a_forgotten_version_that_another_tool_has_kept_brings_no_deleted_sample_back() {
    let node = old_node().await;
    let mut objects = Vec::new();
    for key in node.bucket.list("v1").await.unwrap() {
        objects.push((node.bucket.get(&key).await.unwrap(), key));
    }
    delete(&node).await;
    node.clock.advance(HOUR);
    assert!(node.compact(OLD).await.unwrap() > 0);
    node.catalog.collect_garbage(&tenant(), 3_600_000 + 2 * GRACE_MS).await.unwrap();
    node.catalog.begin_change(&tenant()).await.commit(&Edit::Fence, OLD, 0).await.unwrap();
    for (bytes, key) in objects {
        node.bucket.put(&key, bytes).await.unwrap();
    }

    let restored = node.successor();
    take_over(&restored).await;
    check(&restored, &[("kept", 15)]).await;
}
