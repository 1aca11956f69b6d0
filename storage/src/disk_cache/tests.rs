use std::path::Path;

use pharos_fs::Disk;
use pharos_model::TimeRange;
use prometheus::Registry;

use super::*;
use crate::datafile::{FILE_CACHE_BYTES_MAX, FileCache};
use crate::object::faults::Operation;
use crate::test_node::{BLOCK_MS, Dump, TestNode, labels, owner, tenant};

/// Returns a node with three data files.
async fn sealed() -> (TestNode, Dump) {
    let node = TestNode::new();
    for ts in (0..4 * BLOCK_MS).step_by(20_000) {
        node.append(&labels(&[("__name__", "a")]), ts, ts as f64 / 8.0);
    }
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    let expected = node.dump().await;
    (node, expected)
}

fn restart(node: &mut TestNode, dir: &Path, bytes_max: u64) -> Arc<DiskCache> {
    let metrics = DiskCacheMetrics::register(&Registry::new()).unwrap();
    let disk = Arc::new(DiskCache::open(dir, Arc::new(Disk), |_| bytes_max, metrics).unwrap());
    node.restart();
    node.cache = Arc::new(FileCache::new(FILE_CACHE_BYTES_MAX, node.metrics.clone()).with_disk(Some(disk.clone())));
    disk
}

fn cached(dir: &Path) -> Vec<PathBuf> {
    std::fs::read_dir(dir.join(FOLDER)).unwrap().map(|entry| entry.unwrap().path()).collect()
}

#[tokio::test]
async fn after_a_restart_cached_data_needs_no_bucket_request() {
    let (mut node, expected) = sealed().await;
    let dir = tempfile::tempdir().unwrap();
    let disk = restart(&mut node, dir.path(), 1 << 20);
    assert_eq!(node.dump().await, expected);
    disk.flushed().await;
    restart(&mut node, dir.path(), 1 << 20);
    node.faults.reject(Operation::Get, "/data/");
    assert_eq!(node.dump().await, expected);
}

#[tokio::test]
async fn indexes_are_prefetched_and_evicted_with_their_files() {
    let (mut node, expected) = sealed().await;
    let dir = tempfile::tempdir().unwrap();
    restart(&mut node, dir.path(), 1 << 20);
    node.cache.follow_manifests(&node.bucket, &[node.manifest().await]).await.unwrap();
    assert_eq!(cached(dir.path()).len(), 3);
    let disk = restart(&mut node, dir.path(), 1 << 20);
    node.faults.reject(Operation::Get, ".idx");
    assert_eq!(node.dump().await, expected);
    disk.flushed().await;
    node.cache.follow_manifests(&node.bucket, &[]).await.unwrap();
    assert_eq!((cached(dir.path()).len(), disk.metrics.bytes.get()), (0, 0));
}

#[tokio::test]
async fn damaged_truncated_or_missing_pieces_are_read_from_the_bucket() {
    let flipped = |path: &Path| {
        let mut bytes = std::fs::read(path).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(path, bytes).unwrap();
    };
    let damages: [fn(&Path); 3] =
        [flipped, |path| std::fs::write(path, []).unwrap(), |path| std::fs::remove_file(path).unwrap()];
    for damage in damages {
        let (mut node, expected) = sealed().await;
        let dir = tempfile::tempdir().unwrap();
        let disk = restart(&mut node, dir.path(), 1 << 20);
        node.dump().await;
        disk.flushed().await;
        let disk = restart(&mut node, dir.path(), 1 << 20);
        let pieces = cached(dir.path());
        pieces.iter().for_each(|path| damage(path));
        assert_eq!(node.dump().await, expected);
        disk.flushed().await;
        assert_eq!(disk.metrics.damaged.get(), pieces.len() as u64);
        restart(&mut node, dir.path(), 1 << 20);
        node.faults.reject(Operation::Get, "/data/");
        assert!(node.dump_matching(Vec::new(), TimeRange::ALL).await.is_ok(), "it was written anew");
    }
}

#[tokio::test]
async fn it_keeps_to_its_size_also_when_that_was_lowered() {
    let (mut node, expected) = sealed().await;
    let dir = tempfile::tempdir().unwrap();
    for blocks in [5, 2, 0] {
        let disk = restart(&mut node, dir.path(), blocks * 4096);
        assert_eq!(node.dump().await, expected);
        disk.flushed().await;
        assert_eq!(cached(dir.path()).len() as u64, blocks);
    }
}
