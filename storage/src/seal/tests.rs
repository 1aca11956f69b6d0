use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use pharos_model::{Matcher, TimeRange};

use super::*;
use crate::deletion::Deletion;
use crate::keys::index_key;
use crate::manifest::{Catalog, FileEntry, Manifest, WriterTerm};
use crate::object::faults::Operation;
use crate::read::ReadError;
use crate::retention::Keep;
use crate::test_node::{BLOCK_MS, Dump, GRACE_MS, PARTITION, TestNode, labels, owner, rule, tenant};

/// Appends four blocks of two series, with a gap in the third block. One series starts late and ends with a staleness
/// marker.
fn fill(node: &TestNode) -> Dump {
    let steady = labels(&[("__name__", "steady"), ("job", "a")]);
    let late = labels(&[("__name__", "late"), ("job", "b")]);
    let mut expected = Dump::new();
    let times = (0..4 * BLOCK_MS).step_by(5_000).filter(|ts| ts / BLOCK_MS != 2);
    for ts in times {
        let value = ts as f64 / 8.0;
        node.append(&steady, ts, value);
        expected.entry(steady.clone()).or_default().push((ts, value.to_bits()));
        if ts >= 150_000 {
            let value = if ts == 395_000 { pharos_model::sample::stale_nan() } else { -1e-3 * ts as f64 };
            node.append(&late, ts, value);
            expected.entry(late.clone()).or_default().push((ts, value.to_bits()));
        }
    }
    expected
}

#[tokio::test]
async fn sealed_blocks_leave_the_head_and_read_the_same() {
    let node = TestNode::new();
    let expected = fill(&node);
    let report = node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    assert_eq!(report.files, 2, "blocks 0 and 1 have samples, 2 has none, 3 is open");
    let extent = node.partition.extent(&tenant()).unwrap();
    assert_eq!(extent.dropped_until_ms, 3 * BLOCK_MS);
    assert_eq!(node.dump().await, expected);
    assert_eq!((node.metrics.blocks_loaded.get(), node.metrics.compactions.get()), (2, 2));
    assert_eq!(node.metrics.blocks_bytes.get() as u64, node.manifest().await.bytes());
    let again = node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    assert_eq!(again.files, 0);
}

#[tokio::test]
async fn a_first_file_that_an_earlier_leader_never_committed_is_deleted() {
    let node = TestNode::new();
    fill(&node);
    let orphan = crate::manifest::data_key(&tenant(), PARTITION, BlockSpan::new(0, BLOCK_MS), 0, owner(1));
    node.bucket.put(&orphan, Bytes::from_static(b"never committed")).await.unwrap();
    for run in 0..3 {
        node.sealer().run(&tenant(), owner(2), run * 2 * GRACE_MS).await.unwrap();
    }
    assert!(!node.bucket.list("v1").await.unwrap().contains(&orphan));
}

/// Crashes the process at each of its writes in turn, with or without that write taking effect. A new process completes
/// the seal in a later term. At every point a query reads every sample exactly once.
#[tokio::test]
async fn a_crash_at_any_write_loses_nothing_and_doubles_nothing() {
    for takes_effect in [false, true] {
        let mut crashes = 0;
        for k in 0.. {
            let mut node = TestNode::new();
            let expected = fill(&node);
            node.faults.fail_after(k, takes_effect);
            let crashed = node.sealer().run(&tenant(), owner(1), 0).await.is_err();
            assert_eq!(node.dump().await, expected, "after a crash at write {k}, effect {takes_effect}");
            node.restart();
            assert_eq!(node.dump().await, expected, "after a restart at write {k}, effect {takes_effect}");
            node.sealer().run(&tenant(), owner(2), 0).await.unwrap();
            assert_eq!(node.dump().await, expected, "after resuming at write {k}, effect {takes_effect}");
            check_sealed(&node).await;
            if !crashed {
                break;
            }
            crashes += 1;
        }
        assert!(crashes > 10, "only {crashes} writes were swept");
    }
}

#[tokio::test]
async fn a_block_that_is_too_large_for_one_index_is_sealed_as_shards_whenever_the_process_crashes() {
    for takes_effect in [false, true] {
        for k in 0.. {
            let mut node = TestNode::with_one_series_per_file();
            let expected = fill(&node);
            node.faults.fail_after(k, takes_effect);
            let crashed = node.sealer().run(&tenant(), owner(1), 0).await.is_err();
            node.restart();
            assert_eq!(node.dump().await, expected, "after a restart at write {k}, effect {takes_effect}");

            node.sealer().run(&tenant(), owner(2), 0).await.unwrap();
            assert_eq!(node.dump().await, expected, "after resuming at write {k}, effect {takes_effect}");
            assert_eq!(node.partition.extent(&tenant()).unwrap().dropped_until_ms, 3 * BLOCK_MS);
            let manifest = node.manifest().await;
            let shards: Vec<_> = manifest.files.iter().map(|file| (file.start_ms, file.is_shard())).collect();
            assert_eq!(shards, [(0, true), (BLOCK_MS, true), (BLOCK_MS, true)], "write {k}, effect {takes_effect}");
            if !crashed {
                assert!(k > 10, "only {k} writes were swept");
                break;
            }
        }
    }
}

#[tokio::test]
async fn sealed_shards_are_compacted() {
    let node = TestNode::with_one_series_per_file();
    fill(&node);
    node.append(&labels(&[("__name__", "next_day")]), 13 * BLOCK_MS, 1.0);
    let expected = node.dump().await;
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    assert_eq!(node.manifest().await.files.len(), 5);

    node.compact(owner(1)).await.unwrap();
    assert_eq!(node.manifest().await.files.len(), 1);
    assert_eq!(node.dump().await, expected);
}

/// Checks that each block is covered once, that its objects exist, and that the head holds only the open block.
async fn check_sealed(node: &TestNode) {
    check_sealed_with_files(node, 2).await;
}

async fn check_sealed_with_files(node: &TestNode, files: usize) {
    let manifest = node.manifest().await;
    // A rebuilt manifest has narrowed spans.
    let spans: BTreeSet<_> =
        manifest.files.iter().map(|file| BlockSpan::aligned(file.start_ms, BLOCK_MS).start_ms).collect();
    assert_eq!(spans, BTreeSet::from([0, BLOCK_MS]));
    assert_eq!(manifest.files.len(), files);
    for file in &manifest.files {
        assert_eq!(node.bucket.size(&file.key).await.unwrap(), file.bytes);
        assert_eq!(node.bucket.size(&index_key(&file.key)).await.unwrap(), file.index_bytes);
    }
    assert_eq!(node.partition.extent(&tenant()).unwrap().dropped_until_ms, 3 * BLOCK_MS);
    let published = node.catalog.recover_pointer(&tenant()).await.unwrap().unwrap();
    assert_eq!(published.version, manifest.version, "the bucket alone knows the current version");
}

#[tokio::test]
async fn a_deposed_leader_does_not_bring_a_block_in_twice() {
    let node = TestNode::new();
    let expected = fill(&node);
    let theirs = Arc::new(Catalog::new(PARTITION, node.bucket.clone(), node.pointers.clone(), GRACE_MS));
    let old = node.sealer();
    let new = Sealer { catalog: theirs, ..node.sealer() };
    let a = tenant();
    let b = tenant();
    let (old, new) = tokio::join!(old.run(&a, owner(1), 0), new.run(&b, owner(2), 0));
    assert!(old.is_ok() || new.is_ok());
    node.sealer().run(&tenant(), owner(3), 0).await.unwrap();
    check_sealed(&node).await;
    assert_eq!(node.dump().await, expected);
}

/// Pauses an old leader before each of its steps in turn. Meanwhile another node becomes the leader, deletes a series
/// and seals. Then the old leader resumes.
#[tokio::test]
async fn an_old_leader_neither_replaces_nor_removes_the_files_of_a_newer_one() {
    let old_owner = WriterTerm { node: 1, term: 5 };
    for new_owner in [WriterTerm { node: 2, term: 6 }, WriterTerm { node: 2, term: 5 }] {
        for k in 0.. {
            let old = TestNode::new();
            let mut expected = Dump::new();
            let new = old.peer();
            for node in [&old, &new] {
                expected = fill(node);
            }
            let sealer = Sealer { rule: SealRule { idle: false, ..rule() }, ..old.sealer() };
            let tenant = tenant();
            let pause = old.faults.pause_after(k);
            let mut running = pin!(sealer.run(&tenant, old_owner, 2 * GRACE_MS));
            tokio::select! {
                done = &mut running => {
                    done.unwrap();
                    assert!(k > 20, "only {k} steps were swept");
                    break;
                }
                () = pause.reached() => {}
            }
            let matchers = [Matcher::equal("__name__", "late")];
            let deletion = Deletion { tenant: &tenant, matchers: &matchers, range: TimeRange::ALL };
            deletion.run(&new.reader(), &*new.log(), new_owner, 0).await.unwrap();
            expected.remove(&labels(&[("__name__", "late"), ("job", "b")]));
            // A file with a tombstone does not prove that it has the head's samples, so its block is written again.
            let files = 2 + new.manifest().await.files_with_deleted();
            new.sealer().run(&tenant, new_owner, 0).await.unwrap();
            let written = new.manifest().await;
            pause.end();
            // The old leader is either rejected or has nothing left to do.
            let _ = running.await;
            assert_eq!(new.manifest().await, written, "changed by {old_owner:?}, paused at {k}");
            check_sealed_with_files(&new, files).await;
            assert_eq!(new.dump().await, expected, "paused at {k}");
            new.sealer().run(&tenant, new_owner, 2 * GRACE_MS).await.unwrap();
            assert_eq!(new.dump().await, expected, "paused at {k}, without what was retired");
        }
    }
}

#[tokio::test]
async fn failed_deletions_listings_and_publications_block_nothing_and_are_retried() {
    let mut node = TestNode::new();
    let expected = fill(&node);
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    let first = node.manifest().await.files[0].clone();
    node.retention = Keep { time_ms: Some(250_000), after_ms: None, ..Keep::default() };
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    node.restart();
    node.retention = Keep::default();
    for (operation, part) in
        [(Operation::Delete, ".parquet"), (Operation::List, "data"), (Operation::Write, "/pointers/")]
    {
        node.faults.reject(operation, part);
    }
    let steady = labels(&[("__name__", "steady"), ("job", "a")]);
    node.append(&steady, 6 * BLOCK_MS, 1.0);
    assert_eq!(node.sealer().run(&tenant(), owner(2), GRACE_MS).await.unwrap().files, 2);
    assert!(node.bucket.size(&first.key).await.is_ok());
    assert!(node.bucket.size(&first.index_key()).await.is_err(), "the others are deleted");
    assert_eq!(node.bucket.metrics.retries.get(), 3);
    let samples = node.dump().await.remove(&steady).unwrap();
    assert_eq!(samples.len(), expected[&steady].iter().filter(|(ts, _)| *ts >= BLOCK_MS).count() + 1);

    node.faults.clear();
    node.sealer().run(&tenant(), owner(2), GRACE_MS + 60_000).await.unwrap();
    assert!(node.bucket.size(&first.key).await.is_err());
    assert_eq!(node.bucket.metrics.retries.get(), 0);
}

#[tokio::test]
async fn a_lost_manifest_is_rebuilt_from_the_files_only_on_request_and_with_a_record() {
    let mut node = TestNode::new();
    let expected = fill(&node);
    node.bucket.force_claim().await;
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    let whole = node.manifest().await;
    lose_lists(&node).await;
    node.restart();
    let refused = node.reader().select(&crate::test_node::request(Vec::new(), TimeRange::ALL)).await.unwrap_err();
    assert!(refused.to_string().contains("its copy are lost"), "{refused}");
    node.sealer().run(&tenant(), owner(2), 0).await.unwrap_err();
    node.accept_loss().await;
    assert_eq!(node.manifest().await.lost_in(TimeRange::new(0, 0)).count(), 1);
    node.sealer().run(&tenant(), owner(2), 0).await.unwrap();
    assert_eq!(entries(&*node.manifest().await), entries(&whole));
    assert_eq!(node.dump().await, expected);
}

#[tokio::test]
async fn a_rebuilt_manifest_has_files_whose_index_is_lost() {
    let mut node = TestNode::new();
    let expected = fill(&node);
    node.bucket.force_claim().await;
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    let whole = entries(&*node.manifest().await);
    node.bucket.delete(&whole[0].index_key()).await.unwrap();
    node.bucket.put(&whole[1].index_key(), Bytes::from_static(b"damaged")).await.unwrap();
    lose_lists(&node).await;
    node.restart();
    node.accept_loss().await;
    node.sealer().run(&tenant(), owner(2), 0).await.unwrap();
    assert_eq!(entries(&*node.manifest().await), whole);
    check_sealed(&node).await;
    assert_eq!(node.dump().await, expected);

    node.bucket.delete(&whole[0].index_key()).await.unwrap();
    node.bucket.put(&whole[0].key, Bytes::from_static(b"damaged")).await.unwrap();
    lose_lists(&node).await;
    node.restart();
    node.accept_loss().await;
    node.sealer().run(&tenant(), owner(3), 0).await.unwrap();
    assert_eq!(entries(&*node.manifest().await), whole[1..], "nothing is left of the other");
    // The next leader deletes the orphans of earlier leaders.
    for _ in 0..2 {
        node.sealer().run(&tenant(), owner(4), i64::MAX / 2).await.unwrap();
    }
    assert_eq!(node.bucket.get(&whole[0].key).await.unwrap(), "damaged", "what is left of a file is nowhere else");
}

#[tokio::test]
async fn a_rebuilt_manifest_has_both_parts_of_a_block_continued_from_a_backup() {
    let before = TestNode::new();
    let mut after = before.peer();
    let steady = labels(&[("__name__", "steady")]);
    let times: Vec<_> = (0..4 * BLOCK_MS).step_by(5_000).collect();
    // The backup was made in the middle of the first block, so its files end there.
    let is_copied = |ts: i64| ts < BLOCK_MS / 2;
    for ts in &times {
        let node = if is_copied(*ts) || *ts >= 3 * BLOCK_MS { &before } else { &after };
        node.append(&steady, *ts, *ts as f64);
    }
    after.append(&steady, 4 * BLOCK_MS, 0.0);
    before.bucket.force_claim().await;
    before.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    let sealed =
        |dump: Dump| dump[&steady].iter().map(|(ts, _)| *ts).filter(|ts| *ts < 3 * BLOCK_MS).collect::<Vec<_>>();
    for term in 2..4 {
        lose_lists(&after).await;
        after.restart();
        after.accept_loss().await;
        after.sealer().run(&tenant(), owner(term), 0).await.unwrap();
        let all: Vec<_> = times.iter().copied().filter(|ts| *ts < 3 * BLOCK_MS).collect();
        assert_eq!(sealed(after.dump().await), all, "in term {term}");
    }
}

#[tokio::test]
async fn the_files_of_a_committed_manifest_that_the_metadata_never_had_are_not_orphans() {
    let original = TestNode::new();
    let expected = fill(&original);
    original.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    let other = original.successor();
    fill(&other);
    for term in 2..4 {
        other.sealer().run(&tenant(), owner(term), 0).await.unwrap();
    }
    assert_eq!(original.dump().await, expected);
}

/// Deletes every manifest version and its copy.
async fn lose_lists(node: &TestNode) {
    for part in ["manifests", "copies"] {
        for key in node.bucket.list(&format!("v1/anonymous/{PARTITION:05}/{part}")).await.unwrap() {
            node.bucket.delete(&key).await.unwrap();
        }
    }
}

/// Returns the file entries of a manifest, normalized to ignore their versions and any span beyond their samples.
fn entries(manifest: &Manifest) -> Vec<FileEntry> {
    let entry =
        |file: &FileEntry| FileEntry { read_at_version: 0, start_ms: file.min_ts, end_ms: file.max_ts, ..file.clone() };
    manifest.files.iter().map(entry).collect()
}

#[tokio::test]
async fn a_block_with_lost_chunks_waits_and_is_then_sealed_without_them() {
    let mut node = TestNode::new();
    let series = ["a", "b"].map(|job| labels(&[("__name__", "lossy"), ("job", job)]));
    for ts in (0..6 * BLOCK_MS).step_by(500) {
        node.append(&series[(ts / 200_000) as usize % 2], ts, ts as f64);
    }
    let whole = node.dump().await;
    node.damage_chunks();
    let refused = node.sealer().run(&tenant(), owner(1), 0).await.unwrap_err();
    assert!(matches!(refused, SealError::Read(ReadError::DamagedChunk { .. })), "{refused}");
    assert!(node.manifest().await.files.is_empty());

    node.damage = OnDamage::LeaveOut;
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    let left = node.dump().await;
    let count = |dump: &Dump| dump.values().map(Vec::len).sum::<usize>();
    assert!(left.iter().all(|(labels, samples)| samples.iter().all(|sample| whole[labels].contains(sample))));
    assert!(count(&left) < count(&whole) && count(&left) > count(&whole) / 3, "{} of {}", count(&left), count(&whole));
}

#[tokio::test]
async fn files_are_kept_while_a_query_reads_them() {
    let mut node = TestNode::new();
    fill(&node);
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    let first = node.manifest().await.files[0].clone();
    let selection = node.reader().select(&crate::test_node::request(Vec::new(), TimeRange::ALL)).await.unwrap();
    node.retention = Keep { time_ms: Some(250_000), after_ms: None, ..Keep::default() };
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    node.sealer().run(&tenant(), owner(1), 10 * GRACE_MS).await.unwrap();
    assert!(node.bucket.size(&first.key).await.is_ok(), "a query longer than the grace still reads it");
    drop(selection);
    node.sealer().run(&tenant(), owner(1), 10 * GRACE_MS).await.unwrap();
    assert!(node.bucket.size(&first.key).await.is_err());
}

#[tokio::test]
async fn retention_drops_files_and_then_their_objects() {
    let mut node = TestNode::new();
    fill(&node);
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    let first = node.manifest().await.files[0].clone();
    node.retention = Keep { time_ms: Some(250_000), after_ms: None, ..Keep::default() };
    let report = node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    assert_eq!(report.expired, 1);
    assert_eq!(node.metrics.blocks_loaded.get(), 1);
    assert!(node.dump().await.values().flatten().all(|(ts, _)| *ts >= BLOCK_MS));
    assert!(node.bucket.size(&first.key).await.is_ok(), "queries under way may still read it");
    node.retention = Keep { time_ms: Some(150_000), after_ms: None, ..Keep::default() };
    node.sealer().run(&tenant(), owner(1), GRACE_MS).await.unwrap();
    assert!(node.bucket.size(&first.key).await.is_err());
    assert!(node.bucket.size(&first.index_key()).await.is_err());
}

#[tokio::test]
async fn retired_objects_make_room_when_nothing_can_be_written() {
    let mut node = TestNode::new();
    fill(&node);
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    let first = node.manifest().await.files[0].clone();
    node.retention = Keep { time_ms: Some(250_000), after_ms: None, ..Keep::default() };
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    node.append(&labels(&[("__name__", "steady"), ("job", "a")]), 6 * BLOCK_MS, 1.0);
    node.retention = Keep::default();
    node.faults.reject_writes();
    assert!(node.sealer().run(&tenant(), owner(1), GRACE_MS).await.is_err());
    assert!(node.bucket.size(&first.key).await.is_err(), "a full disk gets its room back");
    node.faults.clear();
    assert_eq!(node.sealer().run(&tenant(), owner(1), GRACE_MS).await.unwrap().files, 2);
    assert!(node.manifest().await.retired.iter().all(|retired| retired.key != first.key));
}

#[test]
fn the_next_step_follows_from_the_head_alone() {
    let extent = |sealed_until_ms, dropped_until_ms| HeadExtent {
        min_ts: Some(10),
        max_ts: Some(3 * BLOCK_MS),
        sealed_until_ms,
        dropped_until_ms,
        series: 1,
        chunks: 1,
    };
    for (sealed, dropped, expected) in [
        (i64::MIN, i64::MIN, Some(SealStep::Close { until_ms: BLOCK_MS })),
        (BLOCK_MS, i64::MIN, Some(SealStep::Move { span: BlockSpan::new(0, BLOCK_MS) })),
        (BLOCK_MS, BLOCK_MS, Some(SealStep::Close { until_ms: 2 * BLOCK_MS })),
        (2 * BLOCK_MS, 2 * BLOCK_MS, None),
        (9 * BLOCK_MS, 2 * BLOCK_MS, None),
    ] {
        assert_eq!(next_step(&extent(sealed, dropped), &rule(), 0), expected);
    }
}
