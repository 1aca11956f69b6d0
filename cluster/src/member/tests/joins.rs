//! Tests of bootstrapping, joining and restarting.

use super::*;
use crate::group::GroupError;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_fresh_nodes_with_the_same_list_become_one_cluster() {
    let test_cluster = TestCluster::of(&[1, 2, 3]).await;
    let clusters: BTreeSet<String> =
        test_cluster.members.values().map(|member| member.node().cluster().id.clone()).collect();
    assert_eq!(clusters.len(), 1, "{clusters:?}");
    let status = test_cluster.members[&1].status().await;
    assert_eq!(status.cluster.map(|cluster| cluster.name), Some("main".to_owned()));
    assert_eq!(status.nodes.iter().map(|node| node.replicas).collect::<Vec<_>>(), [4, 4, 4]);
    test_cluster.write(3, "x").await;
    test_cluster.has(&[1, 2, 3], &["x"]).await;
    test_cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fourth_node_gets_its_share_including_earlier_writes() {
    let mut cluster = TestCluster::of(&[1, 2, 3]).await;
    cluster.write(1, "x").await;
    cluster.start(vec![coming(4, 2)]).await;
    cluster.rests(&[1, 2, 3, 4]).await;
    // Each node's own metadata eventually shows the even placement.
    let even = async |port: u16| {
        let status = cluster.members[&port].status().await;
        status.nodes.iter().map(|node| node.replicas).eq([3, 3, 3, 3])
    };
    for port in [1, 2, 3, 4] {
        eventually("every node has a quarter", async || even(port).await).await;
    }
    cluster.write(4, "y").await;
    cluster.has(&[1, 2, 3, 4], &["x", "y"]).await;
    // The nodes that gave up a replica have dropped it.
    let dropped = async || cluster.members.values().all(|member| member.node().replicas().len() == 3);
    eventually("nobody keeps what it does not hold", dropped).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_and_then_all_of_them_are_started_again() {
    let ports = [1, 2, 3];
    let mut cluster = TestCluster::of(&ports).await;
    let ids: Vec<NodeId> = ports.iter().map(|port| cluster.id(*port)).collect();
    cluster.write(1, "x").await;
    cluster.kill(2).await;
    cluster.write(1, "y").await;
    cluster.start(vec![listed(2, &ports)]).await;
    cluster.has(&ports, &["x", "y"]).await;
    for port in ports {
        cluster.kill(port).await;
    }
    cluster.start(ports.iter().map(|&port| listed(port, &ports)).collect()).await;
    cluster.write(3, "z").await;
    cluster.has(&ports, &["x", "y", "z"]).await;
    assert_eq!(ports.iter().map(|port| cluster.id(*port)).collect::<Vec<_>>(), ids);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_one_is_joined_by_others_when_it_listens() {
    let mut test_cluster = TestCluster::default();
    // Open the node as a binary without networking would.
    let sim = Sim::new();
    let dir = crate::node::NodeDir::lock(Arc::new(sim.clone()), Path::new("/node")).unwrap();
    let opening = sim.clone();
    let open: OpenPartition = Arc::new(move |partition| {
        let (machine, raft_state) = Journal::open(&opening, partition);
        Ok(RestoredStateMachine { machine, raft_state })
    });
    let node = RaftNode::open(dir, node_options(PARTITIONS), open).await.unwrap();
    node.proposer(PartitionId(1)).propose(Bytes::from("alone")).await.unwrap();
    let cluster = node.cluster().id.clone();
    node.shutdown().await;
    drop(node);

    test_cluster.sims.insert(1, sim);
    let listens = BootstrapFlags { name: "main".to_owned(), address: address(1), ..BootstrapFlags::default() };
    test_cluster.start(vec![listens]).await;
    test_cluster.start(vec![coming(2, 1), coming(3, 1)]).await;
    test_cluster.rests(&[1, 2, 3]).await;
    let status = test_cluster.members[&3].status().await.cluster.unwrap();
    assert_eq!((status.id, status.name.as_str()), (cluster, "main"));
    let has = async || test_cluster.stores[&3].lock().get(&PartitionId(1)).is_some_and(|at| at.commands() == ["alone"]);
    eventually("what was there comes along", has).await;
    test_cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_hear_each_other_before_they_need_to() {
    let mut cluster = TestCluster::of(&[1, 2, 3]).await;
    let is_alive = |one: u16, other: u16| {
        let network = cluster.members[&one].network();
        let id = cluster.id(other);
        network.since_last_message(id).is_some_and(|silence| silence < Duration::from_secs(1))
    };
    // There are no reads or writes, so these two nodes have not called each other.
    eventually("they hear each other", async || is_alive(2, 3) && is_alive(3, 2)).await;
    cluster.kill(1).await;
    cluster.write(2, "x").await;
    cluster.has(&[2, 3], &["x"]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_first_node_founds_nothing_while_the_others_start_again() {
    let ports = [1, 2, 3];
    let mut test_cluster = TestCluster::of(&ports).await;
    test_cluster.write(2, "x").await;
    let cluster = test_cluster.members[&2].node().cluster().id.clone();
    for port in ports {
        test_cluster.kill(port).await;
    }
    test_cluster.sims.insert(1, Sim::new());
    // The first of the initial nodes has an empty directory, and the others respond to its probes before they are open.
    test_cluster.start(ports.iter().map(|&port| listed(port, &ports)).collect()).await;
    assert_eq!(test_cluster.members[&1].node().cluster().id, cluster);
    test_cluster.write(1, "y").await;
    test_cluster.has(&ports, &["x", "y"]).await;
    test_cluster.stop().await;
}

/// Recreates the state of a node that was killed between its admission and the end of its first start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_was_killed_in_its_first_start_goes_on() {
    let mut cluster = TestCluster::default();
    cluster.start(vec![listed(1, &[1, 2]), listed(2, &[1, 2])]).await;
    cluster.rests(&[1, 2]).await;
    cluster.kill(2).await;
    let path = Path::new("/node/node.json");
    let complete = String::from_utf8(cluster.sims[&2].content(path).unwrap()).unwrap();
    let begun = complete.replace("\"initialized\":true", "\"initialized\":false");
    assert_ne!(begun, complete);
    cluster.sims[&2].put(path, begun.into_bytes());
    // The metadata group has two voters, so it commits nothing until this node is back.
    cluster.start(vec![listed(2, &[1, 2])]).await;
    cluster.write(2, "x").await;
    cluster.has(&[1, 2], &["x"]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_remembers_who_took_it_in_before_it_takes_part() {
    let mut test_cluster = TestCluster::of(&[1]).await;
    let mut options = test_cluster.options(coming(2, 1));
    options.node.leader_wait_max = Duration::ZERO;
    let sim = Sim::new();
    let open: OpenPartition = Arc::new(|partition| panic!("partition {partition} is none of this node's"));
    let started = Member::start(Arc::new(sim.clone()), Path::new("/node"), open, options).await;
    // Either of the two timeouts may expire first.
    let Err(MemberError::Node(NodeError::JoinTimeout { .. } | NodeError::Group(GroupError::NoLeader { .. }))) = started
    else {
        panic!("{started:?}");
    };
    let left = crate::node::NodeDir::lock(Arc::new(sim.kill()), Path::new("/node")).unwrap();
    assert_eq!(left.cluster().map(|cluster| &cluster.id), Some(&test_cluster.members[&1].node().cluster().id));
    test_cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_merging_node_gives_up_a_cluster_that_dissolved_after_admitting_it() {
    let adjust = |options: &mut MemberOptions| {
        (options.times.alone_after, options.times.admission) = (Some(Duration::ZERO), Duration::from_secs(2));
    };
    let mut cluster = TestCluster { adjust: Some(Box::new(adjust)), ..TestCluster::default() };
    let dissolved = crate::meta::Cluster { id: "f".repeat(32), name: "main".to_owned(), partitions: PARTITIONS };
    // The first node then finds no peer, and the second finds the first.
    for port in [1, 2] {
        let sim = cluster.sims.entry(port).or_default().clone();
        let mut dir = crate::node::NodeDir::lock(Arc::new(sim), Path::new("/node")).unwrap();
        let admitted = dir.node_id(NodeId(port.into())).unwrap();
        dir.join(&dissolved).unwrap();
        drop(dir);
        cluster.start(vec![listed(port, &[1, 2])]).await;
        assert_ne!(cluster.id(port), admitted);
    }
    cluster.rests(&[1, 2]).await;
    cluster.stop().await;
}
