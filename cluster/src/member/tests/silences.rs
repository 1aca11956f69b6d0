//! Tests that silences are committed by a quorum and replicated to every node.

use pharos_watch::Latest;

use super::*;
use crate::meta::{SilenceError, SilenceWrite};

impl TestCluster {
    async fn silence(&self, port: u16, id: &str, expected: u64, content: &str) -> Result<(), SilenceError> {
        let write = SilenceWrite { expected, keep_until_ms: i64::MAX, content: content.to_owned() };
        let meta = self.members[&port].node().meta().clone();
        meta.write_silences(BTreeMap::from([(id.to_owned(), write)]), i64::MIN).await
    }

    /// Waits until each of these nodes has exactly these silences in its local state.
    async fn has_silences(&self, ports: &[u16], expected: &[&str]) {
        for port in ports {
            let silences = self.members[port].node().meta().silences();
            let all = async || {
                silences.latest().iter().map(|(_, silence)| silence.content.clone()).eq(expected.iter().copied())
            };
            eventually("all silences are there", all).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silences_survive_a_lost_minority_and_a_full_restart() {
    let ports = [1, 2, 3];
    let mut cluster = TestCluster::of(&ports).await;
    eventually("silences can be written", async || cluster.silence(1, "a", 0, "one").await.is_ok()).await;
    cluster.has_silences(&ports, &["one"]).await;
    cluster.kill(1).await;
    eventually("another leads", async || cluster.silence(2, "b", 0, "two").await.is_ok()).await;
    let conflict = SilenceError::Conflict { id: "b".to_owned(), current: 1 };
    assert_eq!(cluster.silence(3, "b", 0, "three").await, Err(conflict));
    cluster.kill(2).await;
    cluster.has_silences(&[3], &["one", "two"]).await;
    cluster.kill(3).await;
    cluster.start(ports.iter().map(|&port| listed(port, &ports)).collect()).await;
    cluster.has_silences(&ports, &["one", "two"]).await;
    cluster.stop().await;
}
