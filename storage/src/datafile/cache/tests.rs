use std::pin::pin;

use futures::{join, poll};

use super::*;
use crate::object::faults::Operation;
use crate::test_node::{BLOCK_MS, TestNode, labels, owner, tenant};

/// Returns a node with ten data files of about the same size, and their identities.
async fn sealed_node() -> (TestNode, Vec<FileIdentity>) {
    let node = TestNode::new();
    for block in 0..11 {
        node.append(&labels(&[("__name__", &format!("metric_{block:02}"))]), block * BLOCK_MS + BLOCK_MS / 2, 1.0);
    }
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    let files: Vec<_> = node.manifest().await.files.iter().map(FileIdentity::from).collect();
    assert_eq!(files.len(), 10);
    (node, files)
}

/// Opens the files in order, and returns how many were in memory.
async fn hits(node: &TestNode, files: &[FileIdentity]) -> u64 {
    let before = node.metrics.index_cache_hits.get();
    for file in files {
        node.cache.open(&node.bucket, file).await.unwrap();
    }
    node.metrics.index_cache_hits.get() - before
}

/// Gives the node an empty cache with room for four of its files.
async fn shrink_cache(node: &mut TestNode, files: &[FileIdentity]) {
    node.restart();
    hits(node, &files[..4]).await;
    let bytes_max = node.metrics.index_cache_bytes.get() as usize + 32;
    node.cache = Arc::new(FileCache::new(bytes_max, node.metrics.clone()));
}

#[tokio::test]
async fn a_scan_evicts_no_file_that_is_in_use() {
    let (mut node, files) = sealed_node().await;
    shrink_cache(&mut node, &files).await;
    assert_eq!(hits(&node, &files[..4]).await, 0);
    assert_eq!(hits(&node, &files[4..]).await, 0);
    assert_eq!(hits(&node, &files[..4]).await, 4);
}

#[tokio::test]
async fn a_repeated_scan_finds_as_many_files_as_fit() {
    let (mut node, files) = sealed_node().await;
    shrink_cache(&mut node, &files).await;
    assert_eq!([hits(&node, &files).await, hits(&node, &files).await, hits(&node, &files).await], [0, 4, 4]);
}

#[tokio::test]
async fn a_file_that_is_opened_again_replaces_an_unused_one() {
    let (mut node, files) = sealed_node().await;
    shrink_cache(&mut node, &files).await;
    hits(&node, &files[..4]).await;
    let bytes_max = node.metrics.index_cache_bytes.get() + 32;
    let recent = &files[8..];
    assert_eq!([hits(&node, recent).await, hits(&node, recent).await, hits(&node, recent).await], [0, 0, 2]);
    assert!(node.metrics.index_cache_bytes.get() <= bytes_max);
}

#[tokio::test]
async fn concurrent_readers_share_a_load_that_outlives_its_first_reader() {
    let (mut node, files) = sealed_node().await;
    node.cache = Arc::new(FileCache::new(0, node.metrics.clone()));
    let open = || node.cache.open(&node.bucket, &files[0]);
    let pause = node.faults.pause_after(0);
    let mut first = Box::pin(open());
    let mut second = pin!(open());
    let mut third = pin!(open());
    assert!(poll!(&mut first).is_pending() && poll!(&mut second).is_pending() && poll!(&mut third).is_pending());
    drop(first);
    pause.end();
    let (second, third) = join!(second, third);
    assert!(Arc::ptr_eq(&second.unwrap(), &third.unwrap()));
    assert!(node.cache.state.lock().loads.is_empty());
}

#[tokio::test]
async fn a_failed_or_abandoned_load_is_not_remembered() {
    let (mut node, files) = sealed_node().await;
    node.restart();
    node.faults.reject(Operation::Get, "/data/");
    assert!(node.cache.open(&node.bucket, &files[0]).await.is_err());
    node.faults.clear();
    let _pause = node.faults.pause_after(0);
    let mut abandoned = Box::pin(node.cache.open(&node.bucket, &files[0]));
    assert!(poll!(&mut abandoned).is_pending());
    drop(abandoned);
    assert!(node.cache.state.lock().loads.is_empty());
    node.faults.clear();
    node.cache.open(&node.bucket, &files[0]).await.unwrap();
}
