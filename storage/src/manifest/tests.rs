use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use object_store::memory::InMemory;
use parking_lot::Mutex;
use pharos_model::{BlockSpan, MatchOp};

use super::*;
use crate::inspect::StoreContents;
use crate::keys::{copy_key, manifest_key, pointer_key};
use crate::object::ObjectError;
use crate::test_node::{GRACE_MS, PARTITION, TestNode, memory_bucket, owner, tenant};

fn entry(start_ms: i64, read_at_version: u64) -> FileEntry {
    FileEntry {
        key: data_key(&tenant(), PARTITION, BlockSpan::new(start_ms, start_ms + 100), 0, owner(1)),
        start_ms,
        end_ms: start_ms + 100,
        min_ts: start_ms,
        max_ts: start_ms + 99,
        level: 0,
        rows: 1,
        samples: 2,
        bytes: 3,
        index_bytes: 4,
        crc: 5,
        owner: owner(1),
        read_at_version,
        resolution_ms: 0,
    }
}

fn empty() -> Manifest {
    Manifest { leader: Some(owner(1)), ..Manifest::empty(&tenant(), PARTITION) }
}

#[test]
fn a_file_of_a_backup_never_passes_for_a_whole_block() {
    let block = entry(100, 0).span();
    // Its samples reach from the first millisecond of the block to the last.
    let (backup, _) = empty().copied_with(vec![entry(100, 0)]);
    assert_eq!(backup.copied_with(vec![entry(100, 0)]).1, []);
    let mut restored = Manifest { leader: Some(owner(1)), ..backup.apply(&Edit::Fence, 0).unwrap() };
    for min_ts in [100, 150] {
        // A rewrite after a deletion keeps the span, but not the times of the samples.
        restored.files[0].min_ts = min_ts;
        assert!(!restored.covers(block, 0) && !restored.covers(BlockSpan::new(150, 160), 0));
        assert_eq!(restored.complete_until_ms(), None);
    }
}

#[test]
fn a_block_is_taken_once_whoever_wrote_it() {
    let one = empty().apply(&Edit::AddFile(entry(100, 0)), 0).unwrap();
    assert_eq!(one.version, 1);
    let other = FileEntry { key: "other".to_owned(), owner: owner(2), ..entry(100, 1) };
    assert_eq!(one.apply(&Edit::AddFile(other), 0), None);
    let two = one.apply(&Edit::AddFile(entry(0, 1)), 0).unwrap();
    assert_eq!(two.files.iter().map(|file| file.start_ms).collect::<Vec<_>>(), [0, 100]);
}

#[test]
fn removed_files_are_retired_with_their_index() {
    let one = empty().apply(&Edit::AddFile(entry(0, 0)), 0).unwrap();
    let remove = Edit::RemoveFiles(vec![entry(0, 0).key]);
    let two = one.apply(&remove, 77).unwrap();
    assert!(two.files.is_empty());
    let retired: Vec<_> = two.retired.iter().map(|retired| (retired.key.as_str(), retired.since_ms)).collect();
    assert_eq!(retired, [(entry(0, 0).key.as_str(), 77), (entry(0, 0).index_key().as_str(), 77)]);
    assert_eq!(two.apply(&remove, 78), None);
}

#[test]
fn tombstones_concern_files_read_before_them_and_go_with_the_last() {
    let matchers = vec![Matcher::equal("job", "a"), Matcher::new(MatchOp::NotRegex, "x", "a.*").unwrap()];
    let delete = Edit::Delete { matchers: matchers.clone(), range: TimeRange::new(0, 150) };
    let one = empty().apply(&Edit::AddFile(entry(100, 0)), 0).unwrap();
    let two = one.apply(&delete, 0).unwrap();
    assert_eq!(two.tombstones[0].matchers().unwrap(), matchers);
    // This file was started before the deletion and is committed after it.
    let three = two.apply(&Edit::AddFile(entry(0, 1)), 0).unwrap();
    // This file was started after the deletion.
    let four = three.apply(&Edit::AddFile(entry(200, 2)), 0).unwrap();
    let concerned: Vec<_> = four.files.iter().map(|file| four.tombstones[0].applies_to(file)).collect();
    assert_eq!(concerned, [true, true, false]);
    let gone = four.apply(&Edit::RemoveFiles(vec![entry(0, 0).key, entry(100, 0).key]), 0).unwrap();
    assert_eq!(gone.tombstones, []);
}

#[test]
fn bytes_are_checked_before_they_are_read() {
    let manifest = empty().apply(&Edit::AddFile(entry(0, 0)), 0).unwrap();
    let bytes = manifest.encode();
    let checksum = crc32fast::hash(&bytes);
    assert_eq!(Manifest::decode(&bytes, checksum).unwrap(), manifest);
    assert!(matches!(Manifest::decode(&bytes, checksum ^ 1), Err(ManifestError::Checksum { .. })));
    let newer = String::from_utf8(bytes).unwrap().replace("\"format\":2", "\"format\":4").into_bytes();
    assert!(matches!(Manifest::decode(&newer, crc32fast::hash(&newer)), Err(ManifestError::Format(4))));
}

#[test]
fn keys_are_pinned() {
    assert_eq!(entry(0, 0).key, "v1/anonymous/00007/data/0-100-l0-n1-t1.parquet");
    assert_eq!(entry(0, 0).index_key(), "v1/anonymous/00007/data/0-100-l0-n1-t1.idx");
    assert_eq!(
        manifest_key(&tenant(), PARTITION, 12, 0xabc, owner(3)),
        "v1/anonymous/00007/manifests/00000000000000000012-00000abc-n1-t3.json"
    );
    assert_eq!(pointer_key(&tenant(), PARTITION, 12), "v1/anonymous/00007/pointers/00000000000000000012.json");
}

fn catalog(pointers: &Arc<MemoryPointers>, bucket: &crate::object::Bucket) -> Catalog {
    Catalog::new(PARTITION, bucket.clone(), pointers.clone(), 1_000)
}

#[tokio::test]
async fn a_commit_over_a_stale_view_reads_again_and_keeps_both_changes() {
    let pointers = Arc::new(MemoryPointers::default());
    let bucket = memory_bucket(Arc::new(InMemory::new()));
    let ours = catalog(&pointers, &bucket);
    let theirs = catalog(&pointers, &bucket);
    ours.begin_change(&tenant()).await.commit(&Edit::AddFile(entry(0, 0)), owner(1), 0).await.unwrap();
    theirs.begin_change(&tenant()).await.commit(&Edit::AddFile(entry(100, 0)), owner(2), 0).await.unwrap();
    let done = ours.begin_change(&tenant()).await.commit(&Edit::AddFile(entry(200, 0)), owner(1), 0).await.unwrap();
    assert_eq!(done.files.len(), 3);
    assert_eq!(theirs.current(&tenant()).await.unwrap(), done);
}

/// A pointer store that lets another commit of the same owner happen right after the first read.
#[derive(Debug)]
struct Overtaken {
    inner: Arc<MemoryPointers>,
    by: Mutex<Option<(Catalog, Edit)>>,
}

#[async_trait]
impl PointerStore for Overtaken {
    async fn get(
        &self,
        tenant: &TenantId,
        partitions: &[PartitionId],
    ) -> Result<Vec<Option<ManifestPointer>>, PointerError> {
        let seen = self.inner.get(tenant, partitions).await?;
        let by = self.by.lock().take();
        if let Some((catalog, edit)) = by {
            catalog.begin_change(tenant).await.commit(&edit, owner(1), 0).await.unwrap();
        }
        Ok(seen)
    }

    async fn versions(&self, partition: PartitionId) -> Result<Vec<(TenantId, u64)>, PointerError> {
        self.inner.versions(partition).await
    }

    async fn compare_and_swap(
        &self,
        tenant: &TenantId,
        partition: PartitionId,
        expected: u64,
        next: ManifestPointer,
    ) -> Result<SwapOutcome, PointerError> {
        self.inner.compare_and_swap(tenant, partition, expected, next).await
    }

    fn records_removals(&self) -> bool {
        self.inner.records_removals()
    }
}

#[tokio::test]
async fn an_overtaken_commit_of_the_same_owner_harms_nothing_and_leaves_nothing() {
    let inner = Arc::new(MemoryPointers::default());
    let bucket = memory_bucket(Arc::new(InMemory::new()));
    let by = Mutex::new(Some((catalog(&inner, &bucket), Edit::AddFile(entry(0, 0)))));
    let ours = Catalog::new(PARTITION, bucket.clone(), Arc::new(Overtaken { inner: inner.clone(), by }), 1_000);
    let done = ours.begin_change(&tenant()).await.commit(&Edit::AddFile(entry(100, 0)), owner(1), 0).await.unwrap();
    assert_eq!(done.files.len(), 2);
    assert_eq!(catalog(&inner, &bucket).current(&tenant()).await.unwrap(), done, "read by another process");
    let manifests = bucket.list("v1/anonymous/00007/manifests").await.unwrap();
    assert_eq!(manifests.len(), 2, "the one that was refused is gone: {manifests:?}");
}

#[tokio::test]
async fn old_versions_are_deleted_after_their_grace() {
    let pointers = Arc::new(MemoryPointers::default());
    let bucket = memory_bucket(Arc::new(InMemory::new()));
    let catalog = catalog(&pointers, &bucket);
    for (i, now_ms) in [0, 10, 20, 5_000].into_iter().enumerate() {
        catalog.collect_garbage(&tenant(), now_ms).await.unwrap();
        let add = Edit::AddFile(entry(i as i64 * 100, 0));
        catalog.begin_change(&tenant()).await.commit(&add, owner(1), now_ms).await.unwrap();
    }
    let keys = bucket.list("v1/anonymous/00007").await.unwrap();
    let versions: Vec<_> = keys.iter().filter(|key| key.contains("manifests")).collect();
    assert_eq!(versions.len(), 2, "the current one and the one it replaced: {keys:?}");
    assert_eq!(keys.iter().filter(|key| key.contains("pointers")).count(), 2);
}

#[tokio::test]
async fn a_torn_published_pointer_is_written_again() {
    let node = TestNode::new();
    let key = pointer_key(&tenant(), PARTITION, 1);
    node.bucket.put(&key, Bytes::from_static(b"{\"ver")).await.unwrap();
    assert_eq!(node.catalog.recover_pointer(&tenant()).await.unwrap(), None);
    node.catalog.begin_change(&tenant()).await.commit(&Edit::AddFile(entry(0, 0)), owner(1), 0).await.unwrap();
    assert_eq!(node.catalog.recover_pointer(&tenant()).await.unwrap().unwrap().version, 1);
}

#[tokio::test]
async fn a_new_leader_fences_earlier_ones_and_deletes_their_orphans() {
    let pointers = Arc::new(MemoryPointers::default());
    let bucket = memory_bucket(Arc::new(InMemory::new()));
    let old = catalog(&pointers, &bucket);
    let new = catalog(&pointers, &bucket);
    let kept = entry(0, 0);
    bucket.put(&kept.key, Bytes::from_static(b"kept")).await.unwrap();
    old.begin_change(&tenant()).await.commit(&Edit::AddFile(kept.clone()), owner(1), 0).await.unwrap();
    let orphan = |term| data_key(&tenant(), PARTITION, BlockSpan::new(500, 600), 0, owner(term));
    for term in [1, 2] {
        bucket.put(&orphan(term), Bytes::from_static(b"never committed")).await.unwrap();
    }
    let uncommitted = manifest_key(&tenant(), PARTITION, 2, 7, owner(1));
    bucket.put(&uncommitted, Bytes::from_static(b"{}")).await.unwrap();

    new.begin_change(&tenant()).await.fence_older_leaders(owner(2), 0).await.unwrap();
    new.collect_garbage(&tenant(), 0).await.unwrap();
    let keys = bucket.list("v1/anonymous/00007").await.unwrap();
    let gone = |key: &String| !keys.contains(key);
    assert!(gone(&orphan(1)) && gone(&uncommitted), "{keys:?}");
    assert!(!gone(&orphan(2)) && !gone(&kept.key), "of this term, or named: {keys:?}");
    let add = Edit::AddFile(entry(100, 1));
    let refused = old.begin_change(&tenant()).await.commit(&add, WriterTerm { node: 2, term: 1 }, 0).await.unwrap_err();
    assert_eq!(
        refused.to_string(),
        "no longer the leader of partition 7 (term 1 has ended): the new leader continues, no action needed"
    );
    assert_eq!(new.current(&tenant()).await.unwrap().files, [kept]);
    let rebuilt = old.begin_change(&tenant()).await.commit(&add, owner(1), 0).await.unwrap();
    assert_eq!(rebuilt.files.len(), 2, "the same node, whose group had to begin anew");
}

#[tokio::test]
async fn leading_again_in_the_same_term_changes_nothing() {
    let node = TestNode::new();
    node.catalog.begin_change(&tenant()).await.fence_older_leaders(owner(1), 0).await.unwrap();
    assert_eq!(node.manifest().await.version, 0, "nothing is written for a tenant without files");
    node.catalog.begin_change(&tenant()).await.commit(&Edit::AddFile(entry(0, 0)), owner(1), 0).await.unwrap();
    node.catalog.begin_change(&tenant()).await.fence_older_leaders(owner(1), 0).await.unwrap();
    assert_eq!(node.manifest().await.version, 1);
}

#[tokio::test]
async fn a_lost_or_damaged_manifest_is_made_again_from_its_copy() {
    let mut node = TestNode::new();
    node.catalog.begin_change(&tenant()).await.commit(&Edit::AddFile(entry(0, 0)), owner(1), 0).await.unwrap();
    let whole = node.manifest().await;
    let key = node.catalog.pointer(&tenant()).await.unwrap().unwrap().key;
    for damaged in [None, Some(&b""[..]), Some(b"{}")] {
        match damaged {
            Some(bytes) => node.bucket.put(&key, Bytes::from_static(bytes)).await.unwrap(),
            None => node.bucket.delete(&key).await.unwrap(),
        }
        node.restart();
        assert_eq!(node.manifest().await, whole);
        assert_eq!(node.bucket.get(&key).await.unwrap(), whole.encode());
    }
    node.bucket.put(&copy_key(&key), Bytes::from_static(b"{}")).await.unwrap();
    node.restart();
    assert_eq!(node.manifest().await, whole, "one of the two is enough");
}

#[tokio::test]
async fn a_manifest_of_a_later_release_is_not_replaced() {
    let whole = String::from_utf8(empty().apply(&Edit::AddFile(entry(0, 0)), 0).unwrap().encode()).unwrap();
    for later in [whole.replace("\"format\":2", "\"format\":4"), whole.replacen('{', "{\"unknown\":1,", 1)] {
        let node = TestNode::new();
        node.bucket.force_claim().await;
        let checksum = crc32fast::hash(later.as_bytes());
        let key = manifest_key(&tenant(), PARTITION, 1, checksum, owner(1));
        for key in [copy_key(&key), key.clone()] {
            node.bucket.put(&key, Bytes::from(later.clone())).await.unwrap();
        }
        let pointer = ManifestPointer { version: 1, key, checksum };
        node.pointers.compare_and_swap(&tenant(), PARTITION, 0, pointer.clone()).await.unwrap();
        let refused = node.catalog.begin_change(&tenant()).await.fence_older_leaders(owner(2), 0).await.unwrap_err();
        assert!(matches!(refused, CommitError::Manifest { .. }), "{refused}");
        assert_eq!(node.catalog.pointer(&tenant()).await.unwrap(), Some(pointer));
    }
}

#[tokio::test]
async fn a_store_that_is_not_there_has_no_list_made_of_it() {
    let node = TestNode::new();
    node.catalog.begin_change(&tenant()).await.commit(&Edit::AddFile(entry(0, 0)), owner(1), 0).await.unwrap();
    let pointer = node.catalog.pointer(&tenant()).await.unwrap();
    let unmounted = catalog(&node.pointers, &memory_bucket(Arc::new(InMemory::new())));
    let refused = unmounted.begin_change(&tenant()).await.fence_older_leaders(owner(2), 0).await.unwrap_err();
    assert!(matches!(refused, CommitError::Object(ObjectError::NotFound { .. })), "{refused}");
    assert_eq!(node.catalog.pointer(&tenant()).await.unwrap(), pointer);
}

#[test]
fn of_two_leaders_in_one_term_the_greater_node_is_the_later() {
    let led_by = |node, term| Manifest { leader: Some(WriterTerm { node, term }), ..empty() };
    let owner = WriterTerm { node: 2, term: 5 };
    let deposed = [(1, 6), (3, 5), (1, 5), (9, 4), (2, 6)].map(|(node, term)| led_by(node, term).fences(owner));
    assert_eq!(deposed, [true, true, false, false, false], "the last is its own group, begun anew");
}

#[tokio::test]
async fn a_commit_that_fails_at_any_point_leaves_no_permanent_garbage() {
    for (working, takes_effect) in (0..8).flat_map(|working| [(working, false), (working, true)]) {
        let node = TestNode::new();
        node.bucket.force_claim().await;
        let commit = async |start_ms, now_ms| {
            node.catalog
                .begin_change(&tenant())
                .await
                .commit(&Edit::AddFile(entry(start_ms, 0)), owner(1), now_ms)
                .await
        };
        commit(0, 0).await.unwrap();
        node.faults.fail_after(working, takes_effect);
        let _ = commit(100, 1).await;
        node.faults.clear();
        commit(100, 2).await.unwrap();
        let last = commit(200, 3).await.unwrap();
        assert_eq!(last.files.len(), 3);
        node.catalog.publish(&tenant(), 10 * GRACE_MS).await;
        node.catalog.collect_garbage(&tenant(), 10 * GRACE_MS).await.unwrap();
        let contents = StoreContents::read(&node.bucket).await.unwrap();
        let left: Vec<_> = contents.unnamed().chain(contents.retired()).collect();
        assert_eq!(left, [], "after {working} operations, the next took effect: {takes_effect}");
    }
}
