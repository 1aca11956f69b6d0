//! Tests of replicas that have applied different entries.

use super::*;
use crate::group::Group;

const PORTS: [u16; 3] = [1, 2, 3];
const PARTITION: PartitionId = PartitionId(0);

fn replica(cluster: &TestCluster, port: u16) -> Arc<Group> {
    cluster.members[&port].node().partition(PARTITION)
}

/// Returns a cluster in which all replicas have the same hash, and the followers of the partition.
async fn with_hashes() -> (TestCluster, Vec<u16>) {
    let cluster = TestCluster::of(&PORTS).await;
    let agree = async || {
        let newest = PORTS.map(|port| replica(&cluster, port).hash_marks().pop());
        newest[0].is_some() && newest.iter().all(|mark| *mark == newest[0])
    };
    eventually("all replicas have the same hash", agree).await;
    let followers = PORTS.into_iter().filter(|port| !replica(&cluster, *port).status().is_leader).collect();
    (cluster, followers)
}

fn saved_states(cluster: &TestCluster, port: u16) -> Vec<Vec<u8>> {
    let disk = &cluster.sims[&port];
    let saved = disk.paths().into_iter().filter(|path| path.extension().is_some_and(|it| it == "snapshot"));
    saved.filter_map(|path| disk.content(&path)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_against_which_two_agree_is_saved_and_rebuilt() {
    let (cluster, followers) = with_hashes().await;
    let outvoted = followers[0];
    replica(&cluster, outvoted).apply_forged(Bytes::from("forged"));
    cluster.write(1, "x").await;

    cluster.has(&PORTS, &["x"]).await;
    let saved = PORTS.map(|port| saved_states(&cluster, port));
    assert_eq!(saved.each_ref().map(Vec::len), PORTS.map(|port| usize::from(port == outvoted)));
    assert!(String::from_utf8_lossy(&saved.concat()[0]).contains("forged"));
    eventually("all is well", async || cluster.members[&1].status().await.problems().is_empty()).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_replicas_that_differ_are_only_reported_even_after_a_restart() {
    let (mut cluster, followers) = with_hashes().await;
    for port in &followers {
        replica(&cluster, *port).apply_forged(Bytes::from(format!("forged {port}")));
    }
    cluster.write(1, "x").await;
    replica(&cluster, followers[0]).checkpoint().await.unwrap();
    cluster.kill(followers[0]).await;
    cluster.start(vec![listed(followers[0], &PORTS)]).await;

    let is_reported = async || {
        let problems = cluster.members[&1].status().await.problems();
        problems.iter().filter(|problem| problem.contains("differs from another replica of partition 0")).count() == 3
    };
    eventually("all three are reported", is_reported).await;
    assert!(PORTS.iter().all(|port| saved_states(&cluster, *port).is_empty()));
    cluster.stop().await;
}
