//! Tests of what a replay brings back.

use std::cell::Cell;
use std::path::Path;

use pharos_model::{Exemplar, MatchOp, Matcher};

use super::*;
use crate::head::{SealRule, closed_blocks};
use crate::manifest::Catalog;
use crate::object::{Bucket, ObjectMetrics};
use crate::record::{self, AppendLimits, AppendRecordBuilder, AppendResponse, StartTimestampMode};
use crate::test_histograms::{counter, packed};
use crate::test_node::{BLOCK_MS, GRACE_MS, PARTITION, tenant};

const HOUR_MS: i64 = 3_600_000;
const STALE_BITS: u64 = 0x7ff0_0000_0000_0002;

fn apply(node: &TestNode, tenant: &str, push: impl FnOnce(&mut AppendRecordBuilder)) -> AppendResponse {
    let limits = AppendLimits { out_of_order_window_ms: HOUR_MS, max_timestamp_ms: 100 * HOUR_MS, series_max: 100 };
    let mut builder = AppendRecordBuilder::new(TenantId::new(tenant).unwrap(), limits);
    push(&mut builder);
    AppendResponse::decode(&node.partition.apply(&builder.finish())).unwrap()
}

fn delete(node: &TestNode, name: &str, range: TimeRange) {
    let matchers = [Matcher::new(MatchOp::Equal, "__name__", name).unwrap()];
    node.partition.apply(&record::delete_series(&tenant(), &matchers, range).unwrap());
}

/// Applies commands of every kind of sample, with timestamps from `ts` on.
fn write_all_kinds(node: &TestNode, ts: TimestampMs) {
    let stale = f64::from_bits(STALE_BITS);
    let known = apply(node, "anonymous", |builder| builder.push_fresh(&series("up"), ts + 10, 1.0)).fresh[0].unwrap();
    let response = apply(node, "anonymous", |builder| {
        builder.use_start_timestamps(StartTimestampMode { stored: true, zero_samples: false });
        builder.push_known(known, ts + 20, stale);
        builder.push_known(known, ts + 5, 0.5);
        builder.push_known(known, 101 * HOUR_MS, 9.0);
        builder.push_fresh_histogram(&series("mixed"), ts + 10, &packed(&counter(2)));
        builder.start_fresh(7);
        builder.push_fresh(&series("mixed"), ts + 20, 3.0);
        builder.push_fresh_histogram(&series("mixed"), ts + 5, &packed(&counter(1)));
        builder.push_fresh(&series("started"), ts + 10, 4.0);
        builder.start_fresh(3);
        builder.push_fresh(&series("deleted"), ts + 10, 5.0);
        builder.push_exemplar(&series("up"), &Exemplar { labels: labels(&[("trace", "a")]), value: 1.0, ts });
    });
    assert_eq!(response.rejected.len(), 1, "only the sample in the future");
    apply(node, "team-a", |builder| {
        builder.set_delta(true);
        builder.push_fresh(&series("delta"), ts + 10, 2.0);
    });
}

/// Ships a base and two segments. The last segment deletes samples of both the base and the first segment.
async fn ship_all_kinds(leader: &Leader) {
    for ts in [1000, 2000] {
        write_all_kinds(&leader.node, ts);
        leader.ship().await;
    }
    delete(&leader.node, "deleted", TimeRange::ALL);
    delete(&leader.node, "up", TimeRange::new(1010, 1010));
    leader.ship().await;
    assert_eq!(leader.kinds().await, ["base", "segment", "segment"]);
}

#[tokio::test]
async fn all_kinds_of_samples_come_back_and_deleted_ones_do_not() {
    let leader = Leader::new();
    ship_all_kinds(&leader).await;
    leader.assert_all_is_shipped().await;
    let restored = leader.restored().await;
    let dump = restored.dump().await;
    let half = 0.5_f64.to_bits();
    let one = 1.0_f64.to_bits();
    assert_eq!(dump[&series("up")], [(1005, half), (1020, STALE_BITS), (2005, half), (2010, one), (2020, STALE_BITS)]);
    assert!(!dump.contains_key(&series("deleted")));
    let exemplars = restored.partition.exemplars(&tenant(), &[Vec::new()], TimeRange::ALL);
    assert_eq!(exemplars[0].exemplars.len(), 2);
}

#[tokio::test]
async fn a_replay_that_stopped_halfway_can_be_repeated() {
    let leader = Leader::new();
    ship_all_kinds(&leader).await;
    let restored = leader.node.peer();
    let proposed = Cell::new(0);
    let failing = |command: Bytes| {
        restored.partition.apply(&command);
        proposed.set(proposed.get() + 1);
        Err("no leader".to_owned())
    };
    assert!(matches!(replay_with(&restored, failing).await, Err(ReplayError::Propose(_))));
    assert_eq!(proposed.get(), 1);
    assert!(leader.kinds().await.contains(&"pending".to_owned()), "the chain stays protected");
    for _ in 0..2 {
        let until_ms = Some(NOW_MS + 3 * INTERVAL.as_millis() as i64);
        assert_eq!(replay(&restored).await.unwrap(), Replayed { until_ms, samples: 15, rejected: 0 });
        assert_eq!(heads(&restored.partition), heads(&leader.node.partition));
    }
}

#[tokio::test]
async fn samples_that_were_sealed_after_they_were_shipped_come_back_and_are_read_once() {
    let leader = Leader::new();
    [1, BLOCK_MS - 1, BLOCK_MS, BLOCK_MS + 50_000].into_iter().for_each(|ts| leader.append(ts));
    leader.ship().await;
    assert_eq!(leader.node.sealer().run(&tenant(), owner(1), 0).await.unwrap().files, 1);
    let restored = leader.node.peer();
    assert_eq!(replay(&restored).await.unwrap().samples, 4);
    assert_eq!(restored.dump().await, leader.node.dump().await);
}

#[tokio::test]
async fn no_sample_is_too_old_even_if_blocks_are_closed_during_the_replay() {
    let leader = Leader::new();
    for ts in (0..9 * HOUR_MS).step_by(600_000) {
        apply(&leader.node, "anonymous", |builder| {
            // Long labels make the replay take several records.
            (0..90).for_each(|at| builder.push_fresh(&series(&format!("{at:04000}")), ts, 1.0));
        });
    }
    leader.ship().await;
    let restored = leader.node.peer();
    let apply_and_close = |command: Bytes| {
        let response = restored.partition.apply(&command);
        let rule = SealRule { block_ms: 60_000, ..SealRule::default() };
        let extent = restored.partition.extent(&tenant()).unwrap();
        let from_floor = crate::head::HeadExtent { dropped_until_ms: extent.sealed_until_ms, ..extent };
        if let Some(block) = closed_blocks(&from_floor, &rule, 0).last() {
            restored.partition.apply(&record::seal_floor(&tenant(), block.end_ms));
        }
        Ok(response.into())
    };
    assert_eq!(replay_with(&restored, apply_and_close).await.unwrap().rejected, 0);
    assert!(restored.partition.extent(&tenant()).unwrap().sealed_until_ms > HOUR_MS);
    assert_eq!(heads(&restored.partition), heads(&leader.node.partition));
}

#[tokio::test]
async fn a_missing_or_corrupt_object_is_an_error_that_names_it() {
    for at in 0..3 {
        let leader = Leader::new();
        ship_all_kinds(&leader).await;
        let keys = leader.keys().await;
        let bucket = &leader.node.bucket;
        let restored = leader.node.peer();
        // The contents are intact, but belong to another key.
        bucket.put(&keys[at], bucket.get(&keys[(at + 1) % 3]).await.unwrap()).await.unwrap();
        let error = replay(&restored).await.unwrap_err().to_string();
        assert!(error.contains(&keys[at]) && error.contains("checksum"), "{error}");
        if let Some(next) = keys.get(at + 1) {
            bucket.delete(&keys[at]).await.unwrap();
            let error = replay(&restored).await.unwrap_err().to_string();
            assert!(error.contains(next) && error.contains("missing"), "{error}");
        }
        assert!(restored.partition.tenants().is_empty());
    }
}

/// Returns an empty replica whose store is a directory with a copy of the kept chain.
fn node_with_kept_chain(dir: &Path) -> TestNode {
    let folder = dir.join("wal-v1/00007");
    std::fs::create_dir_all(&folder).unwrap();
    for file in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/shipped-wal-v1")).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), folder.join(file.file_name())).unwrap();
    }
    let metrics = ObjectMetrics::register(&Registry::new()).unwrap();
    let mut node = TestNode::new();
    node.bucket = Bucket::open(&format!("file://{}", dir.display()), [], Arc::new(Disk), metrics).unwrap();
    node.catalog = Arc::new(Catalog::new(PARTITION, node.bucket.clone(), node.pointers.clone(), GRACE_MS));
    node
}

#[tokio::test]
async fn the_kept_chain_of_format_1_is_replayed() {
    let dir = tempfile::tempdir().unwrap();
    let leader = Leader::new();
    ship_all_kinds(&leader).await;
    let restored = node_with_kept_chain(dir.path());
    assert_eq!(replay(&restored).await.unwrap().samples, 15);
    assert_eq!(heads(&restored.partition), heads(&leader.node.partition));
}

#[tokio::test]
async fn a_last_object_that_a_power_loss_tore_is_skipped() {
    let dir = tempfile::tempdir().unwrap();
    let restored = node_with_kept_chain(dir.path());
    let last = restored.bucket.list("wal-v1").await.unwrap().pop().unwrap();
    restored.bucket.put(&last, Bytes::new()).await.unwrap();
    assert_eq!(replay(&restored).await.unwrap().samples, 18);
}

#[tokio::test]
async fn nothing_is_replayed_from_a_store_without_a_chain() {
    let leader = Leader::new();
    assert_eq!(replay(&leader.node).await.unwrap(), Replayed::default());
    assert!(leader.keys().await.is_empty());
}

#[tokio::test]
async fn late_samples_come_back_whether_or_not_they_were_flushed() {
    let leader = Leader::new();
    let late = |name: &str, ts| {
        let response = apply(&leader.node, "anonymous", |builder| {
            builder.use_version_7_rules(true);
            builder.push_fresh(&series(name), ts, 1.0);
        });
        assert_eq!(response.rejected, []);
    };
    [1, BLOCK_MS + 50_000].into_iter().for_each(|ts| leader.append(ts));
    assert_eq!(leader.node.sealer().run(&tenant(), owner(1), 0).await.unwrap().files, 1);
    late("flushed", 2);
    leader.ship().await;
    leader.node.flush_late(BLOCK_MS, owner(1)).await.unwrap();
    late("frozen", 3);
    late("deleted", 3);
    leader.node.partition.apply(&record::freeze_late(&tenant(), 1));
    late("up", 4);
    delete(&leader.node, "deleted", TimeRange::ALL);
    leader.ship().await;

    let restored = leader.node.peer();
    // A restore closes the head for the sealed blocks first.
    apply(&restored, "anonymous", |_| {});
    restored.partition.apply(&record::drop_covered(&tenant(), BLOCK_MS));
    let replayed = replay(&restored).await.unwrap();
    assert_eq!((replayed.samples, replayed.rejected), (3, 0));
    assert_eq!(restored.dump().await.len(), 3);
    assert_eq!(restored.dump().await, leader.node.dump().await);
}
