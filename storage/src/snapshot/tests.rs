use std::sync::Arc;

use object_store::memory::InMemory;

use super::{DataSnapshot, HEAD_BLOCKS_MAX};
use crate::manifest::{Catalog, MemoryPointers, PointerStore};
use crate::object::Bucket;
use crate::object::faults::{Faults, FaultyStore};
use crate::select::PartitionReader;
use crate::test_node::{BLOCK_MS, PARTITION, TestNode, labels, memory_bucket, owner, tenant};

#[tokio::test]
async fn a_copy_serves_the_same_samples_without_the_head() {
    let node = TestNode::new();
    for ts in (0..3 * BLOCK_MS).step_by(10_000) {
        node.append(&labels(&[("__name__", "m"), ("job", "x")]), ts, ts as f64);
    }
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    let expected = node.dump().await;
    let target = memory_bucket(Arc::new(InMemory::new()));
    let manifest = snapshot(&node).write(&tenant(), &target).await.unwrap();
    assert_eq!(manifest.files.len(), 3, "two sealed blocks and the head's");

    let other = node_of_copy(target).await;
    assert_eq!(PartitionReader::file_stats(&other.reader(), &tenant()).await.unwrap().files, 3);
    assert_eq!(other.dump().await, expected);
}

#[tokio::test]
async fn a_head_that_is_too_large_for_one_index_is_copied_as_shards() {
    let node = TestNode::with_one_series_per_file();
    for job in ["x", "y"] {
        node.append(&labels(&[("__name__", "m"), ("job", job)]), 10, 1.0);
    }

    let target = memory_bucket(Arc::new(InMemory::new()));
    assert_eq!(snapshot(&node).write(&tenant(), &target).await.unwrap().files.len(), 2);
    assert_eq!(node_of_copy(target).await.dump().await, node.dump().await);
}

#[tokio::test]
async fn a_missing_or_truncated_index_does_not_prevent_a_backup() {
    let node = TestNode::new();
    for ts in (0..3 * BLOCK_MS).step_by(10_000) {
        node.append(&labels(&[("__name__", "m"), ("job", "x")]), ts, ts as f64);
    }
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    let expected = node.dump().await;
    let manifest = node.catalog.current(&tenant()).await.unwrap();
    node.catalog.bucket().delete(&manifest.files[0].index_key()).await.unwrap();
    node.catalog.bucket().put(&manifest.files[1].index_key(), "cut".into()).await.unwrap();

    let target = memory_bucket(Arc::new(InMemory::new()));
    snapshot(&node).write(&tenant(), &target).await.unwrap();
    assert_eq!(node_of_copy(target).await.dump().await, expected);
}

/// Returns a node that has only the directory of a backup.
async fn node_of_copy(copy: Bucket) -> TestNode {
    let mut node = TestNode::new();
    let pointers = Arc::new(MemoryPointers::default());
    node.catalog = Arc::new(Catalog::new(PARTITION, copy, pointers.clone(), i64::MAX));
    let pointer = node.catalog.recover_pointer(&tenant()).await.unwrap().expect("the copy has a pointer");
    pointers.compare_and_swap(&tenant(), PARTITION, 0, pointer).await.unwrap();
    node
}

#[tokio::test]
async fn a_node_restored_from_a_backup_keeps_new_samples_in_the_blocks_of_the_backup() {
    let series = labels(&[("__name__", "m"), ("job", "x")]);
    let node = TestNode::new();
    let all = TestNode::new();
    for ts in (0..BLOCK_MS / 2).step_by(10_000) {
        node.append(&series, ts, 1.0);
        all.append(&series, ts, 1.0);
    }
    let target = memory_bucket(Arc::new(InMemory::new()));
    snapshot(&node).write(&tenant(), &target).await.unwrap();

    let other = node_of_copy(target).await;
    for ts in (BLOCK_MS / 2..3 * BLOCK_MS).step_by(10_000) {
        other.append(&series, ts, 2.0);
        all.append(&series, ts, 2.0);
    }
    let sealed = other.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    assert_eq!(sealed.files, 2, "the rest of the first block, and the second");
    assert_eq!(other.dump().await, all.dump().await);
}

#[tokio::test]
async fn a_backup_has_the_samples_of_the_head_that_the_file_of_their_time_lacks() {
    let node = TestNode::new();
    [1, 2 * BLOCK_MS].into_iter().for_each(|ts| node.append(&labels(&[("__name__", "sealed")]), ts, 1.0));
    node.sealer().run(&tenant(), owner(9), 0).await.unwrap();
    let old = node.peer();
    old.append(&labels(&[("__name__", "backlog")]), 2, 1.0);

    let target = memory_bucket(Arc::new(InMemory::new()));
    snapshot(&old).write(&tenant(), &target).await.unwrap();
    let restored = node_of_copy(target).await.dump().await;
    assert_eq!((restored.len(), restored), (2, old.dump().await));
}

fn snapshot(node: &TestNode) -> DataSnapshot<'_> {
    DataSnapshot {
        partition: &node.partition,
        catalog: &node.catalog,
        block_ms: BLOCK_MS,
        owner: owner(9),
        with_head: true,
    }
}

#[tokio::test]
async fn a_head_with_a_hole_of_years_is_copied_whole() {
    let node = TestNode::new();
    let series = labels(&[("__name__", "m"), ("job", "x")]);
    for ts in [0, 1_000_000_000_000] {
        node.append(&series, ts, 1.0);
    }
    let manifest = snapshot(&node).write(&tenant(), &memory_bucket(Arc::new(InMemory::new()))).await.unwrap();
    assert_eq!(manifest.files.iter().map(|file| file.min_ts).collect::<Vec<_>>(), [0, 1_000_000_000_000]);
}

#[tokio::test]
async fn a_head_of_too_many_blocks_is_not_copied_in_part() {
    let node = TestNode::new();
    let series = labels(&[("__name__", "m"), ("job", "x")]);
    for block in 0..=HEAD_BLOCKS_MAX as i64 {
        node.append(&series, block * BLOCK_MS, 1.0);
    }
    let target = memory_bucket(Arc::new(InMemory::new()));
    let refused = snapshot(&node).write(&tenant(), &target).await.unwrap_err();
    assert_eq!(
        refused.to_string(),
        "samples of tenant `anonymous` in memory are spread over more than 1024 data files"
    );
    assert_eq!(target.list("v1").await.unwrap(), [""; 0]);
}

#[tokio::test]
async fn files_that_another_node_replaces_meanwhile_are_copied_as_they_are_then() {
    let node = TestNode::new();
    for ts in (0..14 * BLOCK_MS).step_by(10_000) {
        node.append(&labels(&[("__name__", "m"), ("job", "x")]), ts, ts as f64);
    }
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    let expected = node.dump().await;
    let faults = Faults::default();
    let target = memory_bucket(Arc::new(FaultyStore { inner: Arc::new(InMemory::new()), faults: faults.clone() }));

    let pause = faults.pause_at("/data/0-");
    let snapshot = snapshot(&node);
    let leader = async {
        pause.reached().await;
        let peer = node.peer();
        peer.compactor().run(&tenant(), owner(2), 12 * BLOCK_MS).await.unwrap().expect("a day of files");
        peer.catalog.collect_garbage(&tenant(), i64::MAX).await.unwrap();
        pause.end();
    };
    let of = tenant();
    let (copied, ()) = tokio::join!(snapshot.write(&of, &target), leader);
    assert_eq!(copied.unwrap().files[0].level, 1);
    assert_eq!(node_of_copy(target).await.dump().await, expected);
}

#[tokio::test]
async fn a_backup_has_the_late_samples_that_are_not_flushed() {
    let node = crate::late_tests::sealed_node().await;
    crate::late_tests::write(&node, &[("late", 5, 1.0)]);
    node.partition.apply(&crate::record::freeze_late(&tenant(), 0));
    crate::late_tests::write(&node, &[("late", 6, 2.0), ("up", 7, 3.0)]);
    let target = memory_bucket(Arc::new(InMemory::new()));
    snapshot(&node).write(&tenant(), &target).await.unwrap();
    assert_eq!(node.dump().await.len(), 2);
    assert_eq!(node_of_copy(target).await.dump().await, node.dump().await);
}
