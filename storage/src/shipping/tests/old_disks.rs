//! Tests of leaders whose Raft log may lack commands of the stored chain.

use super::*;

/// Returns a leader that has shipped the samples 1 and 2, and one from a copy of its disk that lacks the second.
async fn original_and_copy(has_ledger: bool, adjust: impl FnOnce(&mut ShippingContext)) -> (Leader, Leader) {
    let original = Leader::new();
    original.leadership.has_ledger.store(has_ledger, Ordering::SeqCst);
    original.append(1);
    original.node.append(&series("other"), 1, 1.0);
    original.ship().await;
    let copy = original.successor(5, adjust);
    original.append(2);
    original.ship().await;
    if !has_ledger {
        original.rewrite_in_format_1().await;
    }
    (original, copy)
}

#[tokio::test]
async fn an_old_disk_leaves_a_newer_chain_alone_until_it_has_replayed_it() {
    for (has_new_base, interval) in [(false, Some(INTERVAL)), (true, Some(INTERVAL)), (false, None)] {
        let (original, copy) = original_and_copy(true, |context| context.interval = interval).await;
        if has_new_base {
            original.successor(2, |_| {}).ship().await;
        }
        let shipped = original.keys().await;
        copy.append(3);
        copy.ship().await;
        assert_eq!(copy.keys().await, shipped);
        assert_eq!(copy.shipper.status().foreign.map(|found| found.key).as_ref(), shipped.last());

        assert_eq!(copy.leadership.replay(ReplayTarget::Group).await.unwrap().samples, 3);
        copy.ship().await;
        assert_eq!(copy.shipper.status().foreign, None);
        assert_eq!(copy.keys().await.len(), usize::from(interval.is_some()));
        assert_eq!(copy.node.dump().await[&series("up")].len(), 3);
    }
}

#[tokio::test]
async fn a_disk_from_before_the_first_sample_of_a_partition_reports_its_chain() {
    let (original, _) = original_and_copy(true, |_| {}).await;
    let empty = Leader::with(original.node.peer(), 2, original.clock.clone(), |_| {});
    empty.ship().await;
    assert!(empty.shipper.status().foreign.is_some());
    empty.append(3);
    empty.ship().await;
    original.assert_all_is_shipped().await;
}

#[tokio::test]
async fn a_chain_of_an_earlier_release_is_adopted_and_only_series_that_lack_samples_are_replayed() {
    for is_old in [false, true] {
        let (original, copy) = original_and_copy(false, |_| {}).await;
        let upgraded = if is_old { copy } else { original.successor(2, |_| {}) };
        tokio::join!(upgraded.shipper.wait_for_adoption(), upgraded.ship());
        assert_eq!(upgraded.leadership.adopted_samples.load(Ordering::SeqCst), if is_old { 2 } else { 0 });
        assert_eq!(heads(&upgraded.node.partition), heads(&original.node.partition));
        assert_eq!(upgraded.kinds().await, ["base"]);
        upgraded.assert_all_is_shipped().await;
    }
}

#[tokio::test]
async fn a_known_chain_is_not_replayed() {
    let (leader, _) = original_and_copy(true, |_| {}).await;
    assert_eq!(leader.leadership.replay(ReplayTarget::Group).await.unwrap(), Replayed::default());
    assert_eq!(leader.kinds().await, ["base", "segment"]);
}

#[tokio::test]
async fn a_segment_that_a_replaced_cluster_adds_after_the_replay_does_not_stop_shipping() {
    let (replaced, restored) = original_and_copy(true, |_| {}).await;
    restored.leadership.replay(ReplayTarget::Group).await.unwrap();
    replaced.append(3);
    replaced.ship().await;
    restored.ship().await;
    restored.assert_all_is_shipped().await;
}

#[tokio::test]
async fn chains_that_the_operator_has_given_up_are_replaced_without_a_replay() {
    for has_ledger in [false, true] {
        let (_, copy) = original_and_copy(has_ledger, |_| {}).await;
        give_up_chains(&copy.node.bucket, PARTITION).await.unwrap();
        copy.ship().await;
        assert_eq!(copy.node.dump().await[&series("up")].len(), 1);
        copy.assert_all_is_shipped().await;
    }
}
