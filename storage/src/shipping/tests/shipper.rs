//! Tests of what is written and deleted, and of the reported age.

use futures::FutureExt;

use super::*;
use crate::manifest::Catalog;
use crate::object::UnverifiedBucket;
use crate::object::faults::Operation;
use crate::partition::RecordingBudget;
use crate::record::{AppendLimits, AppendRecordBuilder};
use crate::shipping::plan::CHAIN_AGE_MAX;
use crate::test_node::{BLOCK_MS, PARTITION, tenant};

#[tokio::test]
async fn a_base_is_shipped_at_once_and_a_segment_after_each_interval() {
    let leader = Leader::new();
    leader.append(1);
    leader.shipper.step().await;
    assert_eq!(leader.kinds().await, ["base"]);

    leader.append(2);
    leader.clock.advance(INTERVAL / 2);
    leader.shipper.step().await;
    assert_eq!((leader.kinds().await.len(), leader.age()), (1, INTERVAL / 2));
    leader.clock.advance(INTERVAL / 2);
    leader.shipper.step().await;
    assert_eq!(leader.kinds().await, ["base", "segment"]);
    assert_eq!(leader.context.budget.used_bytes(), 0);
    leader.assert_all_is_shipped().await;
}

#[tokio::test]
async fn an_idle_partition_makes_no_requests() {
    let leader = Leader::new();
    let assert_no_requests = async || {
        let request = leader.node.faults.pause_after(0);
        leader.clock.advance(10 * CHAIN_AGE_MAX);
        tokio::select! {
            () = leader.ship() => assert_eq!(leader.shipper.status(), ShippingStatus::default()),
            () = request.reached() => panic!("a request was made"),
        }
        leader.node.faults.clear();
    };
    assert_no_requests().await;
    leader.append(1);
    leader.ship().await;
    assert_no_requests().await;
}

#[tokio::test]
async fn an_old_chain_is_replaced_and_deleted() {
    let leader = Leader::new();
    for ts in 1..4 {
        leader.append(ts);
        leader.ship().await;
    }
    leader.clock.advance(CHAIN_AGE_MAX);
    leader.ship().await;
    assert_eq!(leader.kinds().await, ["base"]);
    leader.append(4);
    leader.ship().await;
    assert_eq!(leader.kinds().await, ["base", "segment"]);
    leader.assert_all_is_shipped().await;
}

#[tokio::test]
async fn whichever_request_fails_the_reported_state_is_in_the_store() {
    for (working, takes_effect) in (0..24).flat_map(|working| [(working, false), (working, true)]) {
        let leader = Leader::new();
        leader.node.faults.fail_after(working, takes_effect);
        let mut shipped = 0;
        for ts in 1..8 {
            leader.append(ts);
            if ts == 3 {
                leader.clock.advance(CHAIN_AGE_MAX);
            }
            leader.ship().await;
            if leader.age().is_zero() {
                shipped = ts as usize;
            }
            let restored = leader.restored().await.dump().await;
            assert!(restored.get(&series("up")).map_or(0, Vec::len) >= shipped, "{working} {takes_effect} {ts}");
            if leader.shipper.status().error.is_some() {
                leader.node.faults.clear();
            }
        }
        leader.node.faults.clear();
        leader.ship().await;
        leader.assert_all_is_shipped().await;
        assert_eq!(leader.kinds().await.iter().filter(|kind| *kind == "base").count(), 1);
    }
}

#[tokio::test]
async fn an_outage_that_fills_the_buffer_is_reported_and_followed_by_a_base() {
    let small = |context: &mut ShippingContext| context.budget = Arc::new(RecordingBudget::new(500));
    let leader = Leader::with(TestNode::new(), 1, Arc::new(ManualClock::at(NOW_MS)), small);
    leader.append(0);
    leader.ship().await;
    leader.node.faults.reject_writes();
    for round in 1..=20 {
        leader.append(i64::from(round));
        leader.ship().await;
        assert!(leader.shipper.status().error.is_some() && leader.context.budget.used_bytes() <= 500);
        assert_eq!(leader.age(), INTERVAL * round);
    }
    assert_eq!(leader.context.metrics.overflows.get(), 1);
    leader.node.faults.clear();
    leader.ship().await;
    assert_eq!(leader.kinds().await, ["base"]);
    leader.assert_all_is_shipped().await;
}

#[tokio::test]
async fn a_new_leader_inherits_the_age() {
    let first = Leader::new();
    first.append(NOW_MS - 1000);
    first.shipper.step().await;
    first.append(NOW_MS);
    first.clock.advance(5 * INTERVAL);

    let second = first.successor(2, |_| {});
    assert!(second.shipper.status().is_preliminary);
    second.node.faults.reject(Operation::List, "wal-v1");
    second.shipper.step().await;
    assert!(!second.shipper.status().is_preliminary);
    assert_eq!(second.age(), 5 * INTERVAL + Duration::from_secs(1), "all of the head may be missing");
    second.node.faults.clear();
    second.node.faults.reject_writes();
    second.shipper.step().await;
    assert_eq!(second.age(), 5 * INTERVAL);
    second.node.faults.clear();
    second.shipper.step().await;
    assert_eq!(second.kinds().await, ["base"]);
    second.assert_all_is_shipped().await;
}

#[tokio::test]
async fn a_deposed_leader_does_not_affect_its_successor_wherever_it_was_paused() {
    for working in 0.. {
        let first = Leader::new();
        for ts in [0, 1] {
            first.append(ts);
            first.ship().await;
        }
        // The next step writes a segment, a base and the receipt, and deletes the old chain.
        first.append(2);
        first.clock.advance(CHAIN_AGE_MAX);
        let pause = first.node.faults.pause_after(working);
        let mut step = Box::pin(first.ship());
        tokio::select! {
            () = &mut step => {
                assert!(working > 5, "the step made only {working} requests");
                break;
            }
            () = pause.reached() => {}
        }
        first.leadership.is_deposed.store(true, Ordering::SeqCst);
        let second = first.successor(2, |_| {});
        second.append(3);
        second.ship().await;
        pause.end();
        step.await;
        first.append(4);
        first.clock.advance(CHAIN_AGE_MAX);
        first.ship().await;
        second.assert_all_is_shipped().await;
    }
}

#[tokio::test]
async fn a_recreated_group_replaces_the_chain_only_after_the_replay() {
    let old = Leader::with(TestNode::new(), 9, Arc::new(ManualClock::at(NOW_MS)), |_| {});
    old.append(1);
    old.ship().await;
    let shipped = old.keys().await;

    let new = Leader::with(old.node.peer(), 1, old.clock.clone(), |_| {});
    new.ship().await;
    assert_eq!(new.keys().await, shipped, "an empty partition ships nothing");
    protect(&new.node.bucket, PARTITION).await.unwrap();
    new.node.append(&series("other"), 2, 2.0);
    new.ship().await;
    assert!(new.shipper.status().error.unwrap().contains("a restore of the partition has not finished"));

    assert_eq!(new.leadership.replay(ReplayTarget::Group).await.unwrap().samples, 1);
    new.node.faults.reject(Operation::Delete, "wal-v1");
    new.ship().await;
    assert_eq!(heads(&new.restored().await.partition).len(), 2, "the chain of the lower term is the newer one");
    new.node.faults.clear();
    new.ship().await;
    assert_eq!(new.kinds().await, ["base"]);
}

#[tokio::test]
async fn a_cluster_that_was_replaced_by_a_restore_starts_no_chain() {
    let mut node = TestNode::new();
    node.bucket.claim("new", "m").await.unwrap();
    let store = UnverifiedBucket::new(node.bucket.clone(), "old");
    store.release();
    node.catalog = Arc::new(Catalog::new(PARTITION, store.guarded().clone(), node.pointers.clone(), 0));
    let leader = Leader::with(node, 1, Arc::new(ManualClock::at(NOW_MS)), |_| {});
    leader.append(1);
    leader.ship().await;
    assert!(leader.shipper.status().error.unwrap().contains("taken over"));
    assert!(leader.keys().await.is_empty());
}

#[tokio::test]
async fn a_flush_returns_once_its_commands_are_shipped() {
    let leader = Leader::new();
    leader.append(1);
    leader.ship().await;
    leader.append(2);
    let mut flush = Box::pin(leader.shipper.flush());
    assert!((&mut flush).now_or_never().is_none());
    leader.shipper.step().await;
    flush.await;
    leader.assert_all_is_shipped().await;
}

#[tokio::test]
async fn without_shipping_the_age_is_that_of_the_head_and_old_chains_are_deleted() {
    let first = Leader::new();
    first.append(NOW_MS);
    first.ship().await;

    let off = first.successor(2, |context| context.interval = None);
    off.ship().await;
    off.shipper.flush().await;
    assert_eq!((off.kinds().await.len(), off.age()), (0, 2 * INTERVAL));
}

#[tokio::test]
async fn a_drop_is_not_shipped_before_the_store_names_the_data_file() {
    let leader = Leader::new();
    leader.append(1);
    leader.append(2 * BLOCK_MS);
    leader.ship().await;
    leader.node.faults.reject(Operation::Write, "pointers");
    assert_eq!(leader.node.sealer().run(&tenant(), owner(1), 0).await.unwrap().files, 1);
    leader.ship().await;
    assert_eq!(leader.kinds().await, ["base"]);
    leader.node.faults.clear();
    leader.ship().await;
    assert_eq!(leader.kinds().await, ["base", "segment"]);
    let pointer = leader.node.catalog.recover_pointer(&tenant()).await.unwrap().unwrap();
    assert_eq!(pointer.version, leader.node.manifest().await.version);
}

#[tokio::test]
async fn a_large_head_is_split_into_parts_and_a_large_backlog_into_segments() {
    let leader = Leader::new();
    // Long label values that do not compress make large objects from few series.
    let mut random = 1_u64;
    let mut append_large = |count: usize| {
        for _ in 0..count {
            let limits = AppendLimits { out_of_order_window_ms: 0, max_timestamp_ms: 1, series_max: u32::MAX };
            let mut builder = AppendRecordBuilder::new(tenant(), limits);
            let mut word = |_| {
                random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                format!("{random:016x}")
            };
            for _ in 0..100 {
                builder.push_fresh(&series(&(0..250).map(&mut word).collect::<String>()), 1, 1.0);
            }
            leader.node.partition.apply(&builder.finish());
        }
    };
    append_large(22);
    leader.node.faults.reject(Operation::Write, ".base");
    for _ in 0..2 {
        leader.ship().await;
        assert_eq!(leader.kinds().await, ["part"], "the parts of a failed attempt are deleted");
    }
    leader.node.faults.clear();
    leader.ship().await;
    append_large(13);
    leader.shipper.step().await;
    assert_eq!(leader.kinds().await, ["part", "base", "segment", "segment"]);
    leader.assert_all_is_shipped().await;
}
