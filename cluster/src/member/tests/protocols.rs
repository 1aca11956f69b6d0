//! Tests of rolling upgrades, and of upgrades from earlier releases.

use pharos_rpc::protocol::{PROTOCOL, PROTOCOL_OLDEST};

use super::*;
use crate::raft::Peek;

const PREVIOUS: Versions = Versions { oldest: 1, newest: PROTOCOL_OLDEST };
const EARLIER: Versions = Versions { oldest: 1, newest: PROTOCOL_OLDEST - 1 };

impl TestCluster {
    async fn speaks(&self, ports: &[u16], protocol: u32) {
        let all = async || ports.iter().all(|port| self.members[port].node().protocol() == protocol);
        if tokio::time::timeout(SOON / 2, eventually("the protocol is in force everywhere", all)).await.is_err() {
            let mut report = String::new();
            for port in ports {
                let member = &self.members[port];
                let raft = member.node().meta_group().raft().metrics().peek(Clone::clone);
                let status = member.status().await;
                report += &format!("node {port} speaks {}: {raft:?}\n{status:?}\n", member.node().protocol());
            }
            panic!("protocol version {protocol} is not in force everywhere\n{report}");
        }
    }

    /// Stops a node and restarts it with different protocol versions.
    async fn upgrade(&mut self, port: u16, to: Versions) -> Result<u16, MemberError> {
        self.kill(port).await;
        self.spoken = to;
        self.try_start(vec![listed(port, &[1, 2])]).await.remove(0)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_newer_protocol_comes_into_force_with_the_last_node_that_is_upgraded() {
    let mut cluster = TestCluster { spoken: PREVIOUS, ..TestCluster::default() };
    cluster.start(vec![listed(1, &[1, 2]), listed(2, &[1, 2])]).await;
    cluster.rests(&[1, 2]).await;
    cluster.upgrade(1, Versions::default()).await.unwrap();
    cluster.rests(&[1, 2]).await;
    cluster.write(2, "one").await;
    cluster.has(&[1, 2], &["one"]).await;
    assert_eq!(cluster.members[&1].status().await.protocol, PROTOCOL_OLDEST, "while node 2 speaks no other");
    cluster.upgrade(2, Versions::default()).await.unwrap();
    cluster.speaks(&[1, 2], PROTOCOL).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_an_old_program_is_refused_once_a_newer_protocol_is_in_force() {
    let mut cluster = TestCluster::of(&[1, 2]).await;
    cluster.speaks(&[1, 2], PROTOCOL).await;
    let refused = cluster.upgrade(2, PREVIOUS).await.unwrap_err().to_string();
    assert!(refused.contains("speaks protocol versions") && refused.contains("upgrade the older one"), "{refused}");
    cluster.stop().await;
}

/// Starts a cluster of an earlier release whose nodes do not name each other, except for the first.
async fn earlier_cluster() -> TestCluster {
    let mut cluster = TestCluster { spoken: EARLIER, ..TestCluster::default() };
    cluster.start(vec![listed(1, &[1]), coming(2, 1), coming(3, 1)]).await;
    cluster.rests(&[1, 2, 3]).await;
    cluster.write(1, "one").await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_cluster_of_an_earlier_release_is_upgraded_by_a_quorum() {
    let mut cluster = earlier_cluster().await;
    for port in [1, 2, 3] {
        cluster.kill(port).await;
    }

    cluster.spoken = Versions::default();
    cluster.start(vec![listed(1, &[1]), coming(2, 1)]).await;
    assert_eq!([1, 2].map(|port| cluster.members[&port].node().protocol()), [PROTOCOL; 2]);
    cluster.write(2, "two").await;

    cluster.start(vec![coming(3, 1)]).await;
    assert_eq!(cluster.members[&3].node().protocol(), PROTOCOL);
    cluster.has(&[1, 2, 3], &["one", "two"]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_node_of_an_earlier_release_prevents_the_upgrade() {
    let mut cluster = earlier_cluster().await;
    // The first node finds the third only in its metadata.
    let flags = || vec![listed(1, &[1]), coming(2, 3)];
    cluster.kill(1).await;
    cluster.kill(2).await;

    cluster.spoken = Versions::default();
    for started in cluster.try_start(flags()).await {
        assert!(matches!(started, Err(MemberError::Node(NodeError::Outdated { .. }))), "{started:?}");
    }

    cluster.spoken = EARLIER;
    cluster.start(flags()).await;
    cluster.has(&[1, 2, 3], &["one"]).await;
    cluster.speaks(&[1, 2, 3], EARLIER.newest).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_must_work_alone_opens_without_a_quorum_and_is_upgraded_with_the_next() {
    let mut cluster = earlier_cluster().await;
    for port in [1, 2, 3] {
        cluster.kill(port).await;
    }

    cluster.spoken = Versions::default();
    cluster.adjust =
        Some(Box::new(|options| options.node.cluster.migration_wait_max = Some(Duration::from_millis(100))));
    cluster.start(vec![listed(1, &[1])]).await;
    assert_eq!(cluster.members[&1].node().protocol(), EARLIER.newest);

    cluster.adjust = None;
    cluster.start(vec![coming(2, 1)]).await;
    cluster.speaks(&[1, 2], PROTOCOL).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_removed_while_it_missed_the_upgrade_says_so() {
    let mut cluster = earlier_cluster().await;
    let removal = MemberChange::Remove { node: cluster.id(1), force: true };
    for port in [1, 2, 3] {
        cluster.kill(port).await;
    }

    cluster.spoken = Versions::default();
    cluster.start(vec![coming(2, 3), coming(3, 2)]).await;
    cluster.members[&2].change_members(removal).await.unwrap();
    cluster.members[&2].node().meta().read_topology().await.unwrap();
    let started = cluster.try_start(vec![listed(1, &[1])]).await.remove(0);
    assert!(matches!(started, Err(MemberError::Node(NodeError::Removed))), "{started:?}");
    cluster.stop().await;
}
