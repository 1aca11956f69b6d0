//! Tests of draining, removing and replacing nodes.

use pharos_watch::Latest;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_drained_and_removed() {
    let mut cluster = TestCluster::of(&[1, 2, 3]).await;
    cluster.start(vec![coming(4, 1)]).await;
    cluster.rests(&[1, 2, 3, 4]).await;
    cluster.write(2, "x").await;
    let gone = cluster.id(1);
    cluster.members[&3].change_members(MemberChange::Drain(gone)).await.unwrap();
    cluster.rests(&[2, 3, 4]).await;
    let drained = async || cluster.members[&2].status().await.drains.iter().all(|drain| drain.done);
    eventually("nothing is left on the node", drained).await;
    let rests = async || cluster.members[&2].status().await.left == Imbalance::default();
    eventually("nothing is left to do", rests).await;
    cluster.members[&2].change_members(MemberChange::Remove { node: gone, force: false }).await.unwrap();
    cluster.kill(1).await;
    cluster.write(2, "y").await;
    cluster.has(&[2, 3, 4], &["x", "y"]).await;
    let known = async || {
        let status = cluster.members[&2].status().await;
        (status.nodes.len(), status.nodes_removed) == (3, 1)
    };
    eventually("it is known to be removed", known).await;
    // The removed node cannot rejoin.
    let refused = cluster.try_start(vec![listed(1, &[1, 2, 3])]).await.remove(0).unwrap_err().to_string();
    assert!(refused.contains("was removed from the cluster"), "{refused}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_node_that_starts_alone_learns_of_its_removal_later() {
    let mut cluster = TestCluster::of(&[1, 2, 3, 4]).await;
    let gone = cluster.id(1);
    cluster.members[&2].change_members(MemberChange::Drain(gone)).await.unwrap();
    cluster.rests(&[2, 3, 4]).await;
    cluster.kill(1).await;
    cluster.members[&2].change_members(MemberChange::Remove { node: gone, force: false }).await.unwrap();
    for other in [2, 3, 4] {
        cluster.kill(other).await;
    }
    let all = [1, 2, 3, 4];
    cluster.start(vec![listed(1, &all)]).await;
    cluster.start([2, 3, 4].map(|port| listed(port, &all)).into()).await;
    tokio::time::timeout(SOON, cluster.members[&1].removed()).await.expect("somebody tells it");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_node_at_the_same_address_takes_the_place_of_the_old_one() {
    let mut cluster = TestCluster::of(&[1, 2, 3]).await;
    cluster.write(1, "x").await;
    let old = cluster.id(3);
    cluster.kill(3).await;
    cluster.sims.insert(3, Sim::new());
    cluster.start(vec![listed(3, &[1, 2, 3])]).await;
    assert_ne!(cluster.id(3), old);
    cluster.rests(&[1, 2, 3]).await;
    cluster.write(3, "y").await;
    cluster.has(&[1, 2, 3], &["x", "y"]).await;
    let topology = cluster.members[&1].node().meta().topology().latest();
    assert_eq!(topology.state(old), Some(MemberState::Removed));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_stops_hands_its_leads_over() {
    let mut cluster = TestCluster::of(&[1, 2, 3]).await;
    let leads = async || {
        let status = cluster.members[&1].status().await;
        status.nodes.iter().all(|node| node.leaders > 0)
    };
    eventually("every node leads something", leads).await;
    let leaving = cluster.members.remove(&1).unwrap();
    leaving.shutdown().await;
    // No election was needed: other nodes already lead. Each remaining node knows its own leaderships, and learns of
    // the other's later.
    let led: BTreeSet<_> = [2, 3]
        .iter()
        .flat_map(|port| cluster.members[port].node().groups())
        .filter(|group| group.status().is_leader)
        .map(|group| group.id())
        .collect();
    assert_eq!(led.len(), usize::from(PARTITIONS) + 1, "all partitions and the metadata: {led:?}");
    cluster.write(2, "x").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_find_each_other_after_all_of_their_addresses_have_changed() {
    let mut cluster = TestCluster::of(&[1, 2, 3]).await;
    cluster.write(1, "x").await;
    for (old, new) in [(1, 4), (2, 5), (3, 6)] {
        cluster.kill(old).await;
        let disk = cluster.sims.remove(&old).unwrap();
        cluster.sims.insert(new, disk);
    }
    cluster.start([4, 5, 6].map(|port| listed(port, &[4, 5, 6])).into()).await;
    cluster.rests(&[4, 5, 6]).await;
    cluster.write(5, "y").await;
    cluster.has(&[4, 5, 6], &["x", "y"]).await;
    let recorded = || {
        let topology = cluster.members[&4].node().meta().topology().latest();
        topology.current_members().map(|member| member.spec.peer.clone()).collect::<BTreeSet<_>>()
    };
    eventually("the new addresses are recorded", async || recorded().into_iter().eq(addresses(&[4, 5, 6]))).await;
    cluster.stop().await;
}
