//! Tests of copies of a store that is being shipped to.

use std::collections::BTreeSet;

use object_store::memory::InMemory;

use super::*;
use crate::backup::{
    BackupError, CopyError, CopyProgress, Hole, HoleKind, Inventory, Survey, Takeover, copy, partitions_in,
};
use crate::object::{Bucket, Claim, ObjectMetrics};
use crate::receipt::{PartitionReceipt, StoreReceipt};
use crate::record::{NewValue, ReplaceCommand, ReplacedSeries};
use crate::test_node::{BLOCK_MS, Dump, memory_bucket, tenant};

/// Returns a leader that has sealed and shipped block 0, and has shipped a sample of block 1.
async fn leader() -> Leader {
    let leader = Leader::new();
    leader.node.bucket.force_claim().await;
    leader.append(1);
    leader.ship().await;
    advance(&leader, 1).await;
    leader
}

/// Writes a sample to `block`, seals the blocks before it, and ships that.
async fn advance(leader: &Leader, block: i64) {
    leader.append(block * BLOCK_MS + 50_000);
    leader.node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    leader.ship().await;
}

/// Makes the leader start a new chain.
async fn renew(leader: &Leader) {
    leader.clock.advance(plan::CHAIN_AGE_MAX);
    leader.ship().await;
}

fn empty_bucket() -> Bucket {
    memory_bucket(Arc::new(InMemory::new()))
}

async fn keys(bucket: &Bucket) -> BTreeSet<String> {
    bucket.list("").await.unwrap().into_iter().collect()
}

/// Copies objects as another tool would.
async fn sync(from: &Bucket, to: &Bucket, folder: &str) {
    for key in from.list(folder).await.unwrap() {
        to.put(&key, from.get(&key).await.unwrap()).await.unwrap();
    }
}

async fn holes(bucket: &Bucket) -> Vec<Hole> {
    let dir = tempfile::tempdir().unwrap();
    let inventory = Inventory::read(bucket).await.unwrap();
    let mut holes = match &inventory {
        Some(inventory) => inventory.holes(bucket).await.unwrap(),
        None => Vec::new(),
    };
    let inventory = &inventory.unwrap_or_default();
    let version_floors = &BTreeMap::new();
    let scratch = &dir.path().join("s");
    let survey = Survey { bucket, inventory, version_floors, is_deep: true, files: Arc::new(Disk), scratch };
    for (partition, tenants) in partitions_in(bucket, inventory).await.unwrap() {
        holes.extend(Box::pin(survey.run(partition, &tenants)).await.unwrap().holes);
    }
    holes
}

/// Returns what a restore from a copy of the store brings back.
async fn restored(bucket: &Bucket) -> Dump {
    let node = TestNode::new();
    sync(bucket, &node.bucket, "").await;
    let adoption = crate::restore::Adoption { log: Some(&*node.log()), node: 2, expected: 0, now_ms: 0 };
    node.catalog.begin_change(&tenant()).await.adopt(adoption).await.unwrap();
    replay(&node).await.unwrap();
    node.dump().await
}

async fn back_up(from: &Bucket, to: &Bucket) -> Result<u64, CopyError> {
    let progress = CopyProgress::default();
    Box::pin(copy(from, to, &progress, 0)).await.map(|()| progress.objects.load(Ordering::SeqCst))
}

#[tokio::test]
async fn the_record_of_a_replacement_is_downloaded_only_once() {
    let leader = leader().await;
    let replaced = ReplacedSeries { labels: series("up"), samples: vec![(1, NewValue::Removed)] };
    let command = ReplaceCommand { tenant: tenant(), series: vec![replaced] };
    record_replacement(&leader.node.catalog, &command, "ours", 7).await.unwrap();
    let source = &leader.node.bucket;
    let key = keys(source).await.into_iter().find(|key| key.ends_with(".replacement")).unwrap();
    let record = source.get(&key).await.unwrap();

    let target = empty_bucket();
    back_up(source, &target).await.unwrap();
    source.put(&key, Bytes::from_static(b"damaged")).await.unwrap();
    back_up(source, &target).await.unwrap();
    assert_eq!(target.get(&key).await.unwrap(), record);
}

#[tokio::test]
async fn manifests_that_are_older_than_the_chain_leave_a_hole() {
    for renews in [false, true] {
        let leader = leader().await;
        let mixed = empty_bucket();
        sync(&leader.node.bucket, &mixed, "v1").await;
        advance(&leader, 2).await;
        if renews {
            renew(&leader).await;
        }
        sync(&leader.node.bucket, &mixed, "wal-v1").await;
        let [hole] = &holes(&mixed).await[..] else { panic!("not one hole") };
        let expected = (HoleKind::ManifestOutdated, Some(BLOCK_MS), Some(2 * BLOCK_MS - 1));
        assert_eq!((hole.kind, hole.min_time_ms, hole.max_time_ms), expected);
    }
}

#[tokio::test]
async fn a_chain_that_is_older_than_the_manifests_and_empty_blocks_leave_no_hole() {
    let leader = leader().await;
    let mixed = empty_bucket();
    sync(&leader.node.bucket, &mixed, "wal-v1").await;
    advance(&leader, 9).await;
    renew(&leader).await;
    sync(&leader.node.bucket, &mixed, "v1").await;
    assert_eq!((holes(&mixed).await, holes(&leader.node.bucket).await), (vec![], vec![]));
}

#[tokio::test]
async fn a_chain_from_before_an_upgrade_is_replaced_by_one_that_the_receipt_names() {
    let leader = Leader::new();
    leader.append(1);
    leader.ship().await;
    leader.rewrite_in_format_1().await;
    leader.successor(2, |_| {}).ship().await;
    let without_wal = empty_bucket();
    sync(&leader.node.bucket, &without_wal, "state").await;
    assert_eq!(Vec::from_iter(holes(&without_wal).await.iter().map(|hole| hole.kind)), [HoleKind::ShippedWal]);
}

#[tokio::test]
async fn a_delayed_write_of_a_deposed_leader_does_not_replace_the_receipt_of_its_successor() {
    for key_part in ["state/receipts/", "state/shipped/"] {
        let old = Leader::new();
        old.append(1);
        let pause = old.node.faults.pause_at(key_part);
        let succession = async {
            pause.reached().await;
            // It does not ship, and so deletes the chain that the delayed receipt names.
            let new = old.successor(2, |context| context.interval = None);
            new.ship().await;
            pause.end();
        };
        futures::future::join(Box::pin(old.ship()), Box::pin(succession)).await;
        let shipped = old.node.bucket.list("wal-v1").await.unwrap();
        assert_eq!((shipped.len(), holes(&old.node.bucket).await), (0, vec![]), "{key_part}");
    }
}

#[tokio::test]
async fn only_the_newest_version_of_a_receipt_is_kept() {
    let leader = leader().await;
    let first = leader.node.bucket.list("state/receipts").await.unwrap();
    renew(&leader).await;
    let second = leader.node.bucket.list("state/receipts").await.unwrap();
    assert!(second.len() == 1 && first < second, "{first:?} {second:?}");
}

#[tokio::test]
async fn after_the_loss_of_any_object_a_hole_is_found_or_nothing_is_missing() {
    let leader = leader().await;
    let copied = empty_bucket();
    advance(&leader, 2).await;
    back_up(&leader.node.bucket, &copied).await.unwrap();
    for store in [&leader.node.bucket, &copied] {
        for key in keys(store).await {
            let damaged = empty_bucket();
            sync(store, &damaged, "").await;
            damaged.delete(&key).await.unwrap();
            let is_loss = [".parquet", ".base", ".segment", "chain.end"].iter().any(|suffix| key.ends_with(suffix));
            assert_eq!(!holes(&damaged).await.is_empty(), is_loss, "{key}");
            assert!(is_loss || restored(&damaged).await == leader.node.dump().await, "{key}");
        }
    }
}

#[tokio::test]
async fn a_copy_that_fails_at_any_request_keeps_the_previous_one_and_can_be_continued() {
    for working in 0.. {
        let leader = leader().await;
        let target = TestNode::new();
        back_up(&leader.node.bucket, &target.bucket).await.unwrap();
        let before = leader.node.dump().await.remove(&series("up")).unwrap();
        advance(&leader, 2).await;
        renew(&leader).await;
        advance(&leader, 3).await;
        target.faults.fail_after(working, working % 2 == 0);
        let has_ended = back_up(&leader.node.bucket, &target.bucket).await.is_ok();
        target.faults.clear();
        assert_eq!(holes(&target.bucket).await, [], "{working}");
        assert!(restored(&target.bucket).await[&series("up")].starts_with(&before), "{working}");

        back_up(&leader.node.bucket, &target.bucket).await.unwrap();
        assert_eq!(restored(&target.bucket).await, leader.node.dump().await, "{working}");
        assert_eq!(back_up(&leader.node.bucket, &target.bucket).await.unwrap(), 0, "nothing is copied twice");
        let fresh = empty_bucket();
        back_up(&leader.node.bucket, &fresh).await.unwrap();
        assert_eq!(keys(&target.bucket).await, keys(&fresh).await);
        if has_ended {
            assert!(working > 10);
            break;
        }
    }
}

#[tokio::test]
async fn a_copy_overwrites_neither_a_store_nor_a_newer_copy_nor_the_copy_of_another_store() {
    let leader = leader().await;
    let older = empty_bucket();
    let newer = empty_bucket();
    let live = &leader.node.bucket;
    back_up(live, &older).await.unwrap();
    advance(&leader, 2).await;
    back_up(live, &newer).await.unwrap();
    assert!(matches!(back_up(&older, live).await, Err(CopyError::NotACopy)));
    assert!(matches!(back_up(&older, &newer).await, Err(CopyError::Backup(BackupError::OlderSource { .. }))));
    live.replace_claim(&Claim::new("bb", "restored", Vec::new())).await.unwrap();
    assert!(matches!(back_up(live, &newer).await, Err(CopyError::OtherStore)));
    assert_eq!(restored(&newer).await, leader.node.dump().await);
}

#[tokio::test]
async fn the_kept_copy_of_format_1_is_read_with_its_chain_of_format_2() {
    let url = format!("file://{}/testdata/backup-v1", env!("CARGO_MANIFEST_DIR"));
    let kept = Bucket::open(&url, [], Arc::new(Disk), ObjectMetrics::register(&Registry::new()).unwrap()).unwrap();
    assert_eq!(holes(&kept).await, []);
    assert_eq!(Inventory::read(&kept).await.unwrap().unwrap().began_ms, Some(1_798_595_684_005));
    assert_eq!(recorded_end(&kept, PartitionId(0)).await.unwrap().map(|end| end.number), Some(2));
    let takeover = Takeover::read(&kept).await.unwrap().unwrap();
    assert_eq!(Some(takeover.previous), kept.read_claim().await.unwrap());

    let only_wal = empty_bucket();
    sync(&kept, &only_wal, "wal-v1").await;
    assert_eq!(Vec::from_iter(holes(&only_wal).await.iter().map(|hole| hole.kind)), [HoleKind::ManifestOutdated]);
}

#[tokio::test]
async fn the_kept_receipts_of_format_1_are_read() {
    let url = format!("file://{}/testdata/receipts-v1", env!("CARGO_MANIFEST_DIR"));
    let kept = Bucket::open(&url, [], Arc::new(Disk), ObjectMetrics::register(&Registry::new()).unwrap()).unwrap();
    let StoreReceipt { state, partitions } = StoreReceipt::read(&kept).await.unwrap().unwrap();
    assert_eq!((state.as_str(), partitions), ("state/00000000000000000008.jsonl", 1));
    let expected = PartitionReceipt { has_chain: true, manifests: [("anonymous".to_owned(), 13)].into() };
    assert_eq!(PartitionReceipt::read(&kept, PartitionId(0)).await.unwrap(), Some(expected));
}
