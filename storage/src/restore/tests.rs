mod twins;

use std::sync::Arc;

use bytes::Bytes;
use object_store::memory::InMemory;
use pharos_model::{Matcher, TimeRange};

use super::*;
use crate::backup::{CopyProgress, GiveBack, Inventory, Takeover, copy};
use crate::deletion::Deletion;
use crate::keys::version_of;
use crate::manifest::{Catalog, PointerStore, WriterTerm};
use crate::object::faults::Operation;
use crate::object::{Claim, ClaimError, UnverifiedBucket};
use crate::seal::SealError;
use crate::test_node::{BLOCK_MS, Dump, GRACE_MS, PARTITION, TestNode, labels, memory_bucket, owner, tenant};

/// The leader of the old cluster. Its node id and its term are higher than any in the new cluster.
const OLD: WriterTerm = WriterTerm { node: 9, term: 50 };

fn append(node: &TestNode, job: &str, blocks: std::ops::Range<i64>) {
    for ts in (blocks.start * BLOCK_MS..blocks.end * BLOCK_MS).step_by(20_000) {
        node.append(&labels(&[("__name__", "m"), ("job", job)]), ts, ts as f64);
    }
}

/// Returns a node that has sealed blocks 0 to 2 of two series, and has block 3 in its head.
async fn old_node() -> TestNode {
    let node = TestNode::new();
    for block in 0..4 {
        append(&node, "kept", block..block + 1);
        append(&node, "deleted", block..block + 1);
    }
    assert_eq!(node.sealer().run(&tenant(), OLD, 0).await.unwrap().files, 3);
    node
}

async fn delete(node: &TestNode) {
    let tenant = tenant();
    let matchers = [Matcher::equal("job", "deleted")];
    let deletion = Deletion { tenant: &tenant, matchers: &matchers, range: TimeRange::ALL };
    deletion.run(&node.reader(), &*node.log(), OLD, 0).await.unwrap();
}

async fn adopt(node: &TestNode, expected: u64) -> Result<bool, SealError> {
    let log = node.log();
    let adoption = Adoption { log: Some(&*log), node: 1, expected, now_ms: 0 };
    node.catalog.begin_change(&tenant()).await.adopt(adoption).await
}

/// Returns the samples of the series that is not deleted.
async fn kept(blocks: std::ops::Range<i64>) -> Dump {
    let node = TestNode::new();
    append(&node, "kept", blocks);
    node.dump().await
}

#[tokio::test]
async fn an_adoption_that_fails_at_any_step_is_repeated_and_later_leaders_lose_nothing() {
    for takes_effect in [false, true] {
        // Two proposals, the manifest and the swap commit it. The copy and the pointer object follow.
        for working in 0..=6 {
            let old = old_node().await;
            delete(&old).await;
            let mut new = old.successor();
            new.faults.fail_after(working, takes_effect);
            assert_eq!(adopt(&new, 0).await.is_ok(), working >= 4, "after {working} steps");
            new.restart();
            adopt(&new, 0).await.unwrap();
            assert_eq!(new.dump().await, kept(0..3).await, "after {working} steps");

            append(&new, "kept", 3..14);
            for (node, term) in [(2, 1), (1, 2), (3, 60)] {
                new.restart();
                let owner = WriterTerm { node, term };
                new.sealer().run(&tenant(), owner, 0).await.unwrap();
                new.compact(owner).await.unwrap();
                new.catalog.collect_garbage(&tenant(), 2 * GRACE_MS).await.unwrap();
            }
            new.restart();
            assert_eq!(new.dump().await, kept(0..14).await, "after {working} steps");
            assert_eq!(new.manifest().await.files[0].level, 1);
            let left = new.bucket.list("v1").await.unwrap();
            assert!(!left.iter().any(|key| key.contains("-n9-")), "{left:?}");
        }
    }
}

#[tokio::test]
async fn the_head_is_closed_for_the_blocks_that_the_adopted_files_cover() {
    let new = old_node().await.successor();
    assert!(adopt(&new, 0).await.unwrap());
    assert_eq!(new.partition.extent(&tenant()).unwrap().sealed_until_ms, 3 * BLOCK_MS);
}

/// Returns a node whose only file is compacted from blocks 1 to 11, so that its span is no block of any width.
async fn compacted_node() -> TestNode {
    let node = TestNode::new();
    append(&node, "kept", 1..13);
    node.sealer().run(&tenant(), OLD, 0).await.unwrap();
    node.compact(OLD).await.unwrap();
    let spans: Vec<_> = node.manifest().await.files.iter().map(|file| (file.start_ms, file.end_ms)).collect();
    assert_eq!(spans, [(BLOCK_MS, 12 * BLOCK_MS)]);
    node
}

#[tokio::test]
async fn the_head_is_closed_for_a_whole_compacted_file_and_the_sealer_then_drops_that_time() {
    let new = compacted_node().await.successor();
    assert!(adopt(&new, 0).await.unwrap());
    assert_eq!(new.partition.extent(&tenant()).unwrap().sealed_until_ms, 12 * BLOCK_MS);
    assert_eq!(new.sealer().run(&tenant(), owner(1), 0).await.unwrap().files, 0);
    assert_eq!(new.partition.extent(&tenant()).unwrap().dropped_until_ms, 12 * BLOCK_MS);
}

#[tokio::test]
async fn samples_that_the_adopted_files_of_their_time_lack_survive_seals_that_fail_at_any_step() {
    for takes_effect in [false, true] {
        for working in 0..12 {
            let mut new = old_node().await.successor();
            append(&new, "backlog", 1..4);
            let backlog = new.dump().await;
            assert!(adopt(&new, 0).await.unwrap());
            let expected = new.dump().await;
            assert!(expected.len() == 3 && backlog.iter().all(|(labels, samples)| expected[labels] == *samples));

            new.faults.fail_after(working, takes_effect);
            drop(new.sealer().run(&tenant(), owner(1), 0).await);
            new.faults.clear();
            new.sealer().run(&tenant(), owner(1), 0).await.unwrap();
            new.catalog.collect_garbage(&tenant(), 2 * GRACE_MS).await.unwrap();
            new.restart();
            assert_eq!(new.partition.extent(&tenant()).unwrap().dropped_until_ms, 3 * BLOCK_MS);
            assert_eq!(new.dump().await, expected, "after {working} steps");
            assert_eq!(new.manifest().await.files.len(), 5, "after {working} steps");
        }
    }
}

#[tokio::test]
async fn without_a_manifest_the_seal_floor_is_the_end_of_the_compacted_files() {
    let mut node = compacted_node().await;
    append(&node, "kept", 13..14);
    node.sealer().run(&tenant(), OLD, 0).await.unwrap();
    assert_eq!(node.catalog.seal_floor_ms(&tenant()).await.unwrap(), Some(13 * BLOCK_MS));
    for key in node.bucket.list("v1").await.unwrap().iter().filter(|key| !key.contains("/data/")) {
        node.bucket.delete(key).await.unwrap();
    }
    node.restart();
    assert_eq!(node.catalog.seal_floor_ms(&tenant()).await.unwrap(), Some(12 * BLOCK_MS));
}

#[tokio::test]
async fn a_deletion_whose_pointer_object_was_never_written_is_restored() {
    let old = old_node().await;
    old.faults.reject(Operation::Write, "/copies/");
    delete(&old).await;
    assert_eq!(old.catalog.recover_pointer(&tenant()).await.unwrap().unwrap().version, 3);
    let new = old.successor();
    assert!(adopt(&new, 0).await.unwrap());
    assert_eq!(new.dump().await, kept(0..3).await);
}

#[tokio::test]
async fn a_lost_manifest_is_rebuilt_with_the_deletions_of_the_version_before() {
    let old = old_node().await;
    delete(&old).await;
    append(&old, "kept", 4..5);
    old.sealer().run(&tenant(), OLD, 0).await.unwrap();
    for key in old.bucket.list("v1").await.unwrap() {
        if version_of(&key) == Some(5) && !key.contains("/pointers/") {
            old.bucket.delete(&key).await.unwrap();
        }
    }
    let new = old.successor();
    assert!(adopt(&new, 0).await.unwrap());
    assert_eq!(new.dump().await, kept(0..4).await);
}

#[tokio::test]
async fn a_store_is_newer_than_metadata_that_lacks_a_published_version() {
    let node = old_node().await;
    let of = tenant();
    for (known, expected) in [(0, Some(3)), (2, Some(3)), (3, None), (4, None)] {
        assert_eq!(newer_version(&node.bucket, &of, PARTITION, known).await.unwrap(), expected);
    }
    assert_eq!(stored_partitions(&node.bucket).await.unwrap(), [(of, PARTITION)]);
}

#[tokio::test]
async fn the_partition_count_is_derived_from_the_hashes_of_the_series() {
    let node = TestNode::new();
    let series = (0..1_000).map(|at| labels(&[("__name__", "m"), ("instance", &at.to_string()), ("job", "j")]));
    let series: Vec<_> = series.filter(|labels| partition::of_series(&tenant(), labels, 9) == PARTITION).collect();
    for ts in [0, 2 * BLOCK_MS] {
        series.iter().for_each(|labels| node.append(labels, ts, 1.0));
    }
    node.sealer().run(&tenant(), OLD, 0).await.unwrap();
    assert_eq!(possible_partition_counts(&node.bucket, 1024).await.unwrap(), [9]);
}

#[tokio::test]
async fn a_cluster_whose_store_was_taken_over_neither_deletes_nor_commits() {
    for commits in [false, true] {
        let mut old = old_node().await;
        old.bucket.force_claim().await;
        let store = UnverifiedBucket::new(old.bucket.clone(), "aa");
        store.release();
        old.catalog = Arc::new(Catalog::new(PARTITION, store.guarded().clone(), old.pointers.clone(), GRACE_MS));
        old.manifest().await;

        let claim = Claim::new("bb", "m", vec!["aa".to_owned()]);
        old.bucket.replace_claim(&claim).await.unwrap();
        let before = old.bucket.list("v1").await.unwrap();
        if commits {
            let owner = WriterTerm { term: 51, ..OLD };
            old.catalog.begin_change(&tenant()).await.fence_older_leaders(owner, 0).await.unwrap_err();
        } else {
            old.catalog.collect_garbage(&tenant(), 2 * GRACE_MS).await.unwrap();
        }
        assert_eq!(old.bucket.list("v1").await.unwrap(), before);
        assert!(!store.is_released());
        assert!(matches!(old.bucket.claim("bb", "m").await, Err(ClaimError::Restoring)));
    }
}

async fn newest(bucket: &Bucket) -> Result<Option<Bytes>, StateObjectError> {
    StateObjects::list(bucket).await?.newest().await
}

#[tokio::test]
async fn the_newest_intact_state_object_is_read_and_few_are_kept() {
    let bucket = memory_bucket(Arc::new(InMemory::new()));
    assert_eq!(newest(&bucket).await.unwrap(), None);
    for number in 1..=7 {
        StateObjects::list(&bucket).await.unwrap().add(format!("state {number}").as_bytes()).await.unwrap();
    }
    assert_eq!(newest(&bucket).await.unwrap().unwrap(), "state 7");
    let keys = bucket.list("state").await.unwrap();
    assert_eq!(keys.len(), 5);

    let whole = bucket.get(&keys[4]).await.unwrap();
    for len in 0..whole.len() {
        bucket.put(&keys[4], whole.slice(..len)).await.unwrap();
        assert_eq!(newest(&bucket).await.unwrap().unwrap(), "state 6", "torn after {len} bytes");
    }
    bucket.put(&keys[4], Bytes::from_static(b"{\"format\":2}\n")).await.unwrap();
    assert!(matches!(newest(&bucket).await, Err(StateObjectError::Format { format: 2, .. })));
}

#[tokio::test]
async fn a_slow_writer_does_not_replace_newer_state() {
    let bucket = memory_bucket(Arc::new(InMemory::new()));
    let slow = StateObjects::list(&bucket).await.unwrap();
    StateObjects::list(&bucket).await.unwrap().add(b"new").await.unwrap();
    slow.add(b"old").await.unwrap_err();
    assert_eq!(newest(&bucket).await.unwrap().unwrap(), "new");
}

/// Returns a node and its twin, which have each sealed other samples in the same version of the manifest.
async fn forked_nodes(twin_blocks: i64) -> (TestNode, TestNode) {
    let original = old_node().await;
    let twin = original.successor();
    let pointer = original.pointers.get(&tenant(), &[PARTITION]).await.unwrap().remove(0).unwrap();
    twin.pointers.compare_and_swap(&tenant(), PARTITION, 0, pointer).await.unwrap();
    append(&original, "kept", 4..5);
    original.sealer().run(&tenant(), OLD, 0).await.unwrap();
    append(&twin, "twin", 3..twin_blocks);
    twin.sealer().run(&tenant(), WriterTerm { term: OLD.term + 1, ..OLD }, 0).await.unwrap();
    (original, twin)
}

#[tokio::test]
async fn a_backup_and_an_adoption_keep_the_files_of_both_clusters_that_have_committed_one_version() {
    for twin_blocks in [5, 6] {
        let (original, twin) = forked_nodes(twin_blocks).await;
        let expected = TestNode::new();
        for block in 0..4 {
            append(&expected, "kept", block..block + 1);
            append(&expected, "deleted", block..block + 1);
        }
        append(&expected, "twin", 3..twin_blocks - 1);
        let new = TestNode::new();
        original.bucket.replace_claim(&Claim::new("ab", "mark", Vec::new())).await.unwrap();
        copy(&original.bucket, &new.bucket, &CopyProgress::default(), 0).await.unwrap();
        for node in [&original, &twin] {
            let own = node.pointers.get(&tenant(), &[PARTITION]).await.unwrap().remove(0);
            let stored = StoredManifests::compare(&new.bucket, &tenant(), PARTITION, own.as_ref()).await.unwrap();
            assert!(stored.newer_version.is_some(), "a recovery from either cluster adopts");
        }
        assert!(is_forked(&new.bucket, &tenant(), PARTITION).await.unwrap());
        assert!(adopt(&new, 0).await.unwrap());
        assert!(!is_forked(&new.bucket, &tenant(), PARTITION).await.unwrap());
        new.sealer().run(&tenant(), owner(99), 0).await.unwrap();
        new.catalog.collect_garbage(&tenant(), 2 * GRACE_MS).await.unwrap();
        assert_eq!(new.dump().await, expected.dump().await);

        let only_in_fork = original.manifest().await.files[3].key.clone();
        new.bucket.delete(&only_in_fork).await.unwrap();
        let holes = Inventory::read(&new.bucket).await.unwrap().unwrap().holes(&new.bucket).await.unwrap();
        assert!(holes.iter().any(|hole| hole.reason.contains(&only_in_fork)), "{holes:?}");
    }
}

#[tokio::test]
async fn a_manifest_that_a_give_back_repairs_keeps_the_files_of_its_fork() {
    let (original, _) = forked_nodes(5).await;
    let files = original.manifest().await.files.clone();
    let claim = Claim::new("ab", "mark", Vec::new());
    let mut takeover = Takeover::new(claim, "cd".to_owned(), 0, Default::default());
    takeover.update(&original.bucket).await.unwrap();
    original.bucket.delete(&files[0].key).await.unwrap();
    GiveBack::plan(&original.bucket, takeover).await.unwrap().run(&original.bucket).await.unwrap();

    let previous = original.successor();
    assert!(adopt(&previous, 0).await.unwrap());
    let manifest = previous.manifest().await;
    assert_eq!(manifest.lost_in(TimeRange::ALL).count(), 1);
    assert!(manifest.files.iter().any(|file| file.key == files[3].key), "{:?}", manifest.files);
}
