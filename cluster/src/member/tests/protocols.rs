//! Tests of rolling upgrades.

use pharos_rpc::protocol::PROTOCOL;

use super::*;
use crate::raft::Peek;

const OLD: Versions = Versions { oldest: 1, newest: 1 };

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
    let mut cluster = TestCluster { spoken: OLD, ..TestCluster::default() };
    cluster.start(vec![listed(1, &[1, 2]), listed(2, &[1, 2])]).await;
    cluster.rests(&[1, 2]).await;
    cluster.upgrade(1, Versions::default()).await.unwrap();
    cluster.rests(&[1, 2]).await;
    cluster.write(2, "one").await;
    cluster.has(&[1, 2], &["one"]).await;
    assert_eq!(cluster.members[&1].status().await.protocol, 1, "while node 2 speaks no other");
    cluster.upgrade(2, Versions::default()).await.unwrap();
    cluster.speaks(&[1, 2], PROTOCOL).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_an_old_program_is_refused_once_a_newer_protocol_is_in_force() {
    let mut cluster = TestCluster::of(&[1, 2]).await;
    cluster.speaks(&[1, 2], PROTOCOL).await;
    let refused = cluster.upgrade(2, OLD).await.unwrap_err().to_string();
    assert!(refused.contains("speaks protocol versions") && refused.contains("upgrade the older one"), "{refused}");
    cluster.stop().await;
}
