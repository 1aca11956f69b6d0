//! Tests of draining, removing and replacing nodes.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_drained_and_removed() {
    let mut village = TestCluster::of(&[1, 2, 3]).await;
    village.start(vec![coming(4, 1)]).await;
    village.rests(&[1, 2, 3, 4]).await;
    village.write(2, "x").await;
    let gone = village.id(1);
    village.members[&3].change_members(MemberChange::Drain(gone)).await.unwrap();
    village.rests(&[2, 3, 4]).await;
    let drained = async || village.members[&2].status().await.drains.iter().all(|drain| drain.done);
    eventually("nothing is left on the node", drained).await;
    let rests = async || village.members[&2].status().await.left == Imbalance::default();
    eventually("nothing is left to do", rests).await;
    village.members[&2].change_members(MemberChange::Remove { node: gone, force: false }).await.unwrap();
    village.kill(1).await;
    village.write(2, "y").await;
    village.has(&[2, 3, 4], &["x", "y"]).await;
    let known = async || {
        let status = village.members[&2].status().await;
        (status.nodes.len(), status.nodes_removed) == (3, 1)
    };
    eventually("it is known to be removed", known).await;
    // The removed node cannot rejoin.
    let refused = village.try_start(vec![listed(1, &[1, 2, 3])]).await.remove(0).unwrap_err().to_string();
    assert!(refused.contains("was removed from the cluster"), "{refused}");
    village.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_node_that_starts_alone_learns_of_its_removal_later() {
    let mut village = TestCluster::of(&[1, 2, 3, 4]).await;
    let gone = village.id(1);
    village.members[&2].change_members(MemberChange::Drain(gone)).await.unwrap();
    village.rests(&[2, 3, 4]).await;
    village.kill(1).await;
    village.members[&2].change_members(MemberChange::Remove { node: gone, force: false }).await.unwrap();
    for other in [2, 3, 4] {
        village.kill(other).await;
    }
    let all = [1, 2, 3, 4];
    village.start(vec![listed(1, &all)]).await;
    village.start([2, 3, 4].map(|port| listed(port, &all)).into()).await;
    tokio::time::timeout(SOON, village.members[&1].removed()).await.expect("somebody tells it");
    village.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_node_at_the_same_address_takes_the_place_of_the_old_one() {
    let mut village = TestCluster::of(&[1, 2, 3]).await;
    village.write(1, "x").await;
    let old = village.id(3);
    village.kill(3).await;
    village.sims.insert(3, Sim::new());
    village.start(vec![listed(3, &[1, 2, 3])]).await;
    assert_ne!(village.id(3), old);
    village.rests(&[1, 2, 3]).await;
    village.write(3, "y").await;
    village.has(&[1, 2, 3], &["x", "y"]).await;
    let topology = Arc::clone(&village.members[&1].node().meta().topology().borrow());
    assert_eq!(topology.state(old), Some(MemberState::Removed));
    village.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_stops_hands_its_leads_over() {
    let mut village = TestCluster::of(&[1, 2, 3]).await;
    let leads = async || {
        let status = village.members[&1].status().await;
        status.nodes.iter().all(|node| node.leaders > 0)
    };
    eventually("every node leads something", leads).await;
    let leaving = village.members.remove(&1).unwrap();
    leaving.shutdown().await;
    // No election was needed: other nodes already lead. Each remaining node knows its own leaderships, and learns of
    // the other's later.
    let led: BTreeSet<_> = [2, 3]
        .iter()
        .flat_map(|port| village.members[port].node().groups())
        .filter(|group| group.status().is_leader)
        .map(|group| group.id())
        .collect();
    assert_eq!(led.len(), usize::from(PARTITIONS) + 1, "all partitions and the metadata: {led:?}");
    village.write(2, "x").await;
    village.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_find_each_other_after_all_of_their_addresses_have_changed() {
    let mut village = TestCluster::of(&[1, 2, 3]).await;
    village.write(1, "x").await;
    for (old, new) in [(1, 4), (2, 5), (3, 6)] {
        village.kill(old).await;
        let disk = village.sims.remove(&old).unwrap();
        village.sims.insert(new, disk);
    }
    village.start([4, 5, 6].map(|port| listed(port, &[4, 5, 6])).into()).await;
    village.rests(&[4, 5, 6]).await;
    village.write(5, "y").await;
    village.has(&[4, 5, 6], &["x", "y"]).await;
    let recorded = || {
        let topology = Arc::clone(&village.members[&4].node().meta().topology().borrow());
        topology.current_members().map(|member| member.spec.peer.clone()).collect::<BTreeSet<_>>()
    };
    eventually("the new addresses are recorded", async || recorded().into_iter().eq(addresses(&[4, 5, 6]))).await;
    village.stop().await;
}
