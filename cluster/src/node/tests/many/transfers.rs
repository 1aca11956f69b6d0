//! Tests of leadership transfers.

use super::*;
use crate::group::LeaderTransferError;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lead_is_handed_over_under_load_and_nothing_is_lost() {
    let cluster = Arc::new(TestCluster::of(&[1, 2, 3].map(NodeId), 1).await);
    let stop = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (1..=3u64)
        .flat_map(|node| (0..4).map(move |writer| (node, writer)))
        .map(|(node, writer)| {
            let cluster = Arc::clone(&cluster);
            let stop = Arc::clone(&stop);
            tokio::spawn(async move {
                let mut acked = Vec::new();
                while !stop.load(Ordering::SeqCst) {
                    let command = Bytes::from(format!("{node} {writer} {}", acked.len()));
                    cluster.propose(NodeId(node), 0, command.clone()).await.unwrap();
                    acked.push(command);
                }
                acked
            })
        })
        .collect();
    for round in 0..6 {
        let from = cluster.leader(0).await;
        let to = NodeId(1 + (from.0 + round) % 3);
        let enough = cluster.commands(from, 0).len() + 50;
        eventually(async || cluster.commands(from, 0).len() > enough).await;
        cluster.group(from, 0).transfer(to).await.unwrap();
        assert_eq!(cluster.leader(0).await, to);
    }
    stop.store(true, Ordering::SeqCst);
    let mut acked: Vec<Bytes> = Vec::new();
    for writer in writers {
        acked.extend(writer.await.unwrap());
    }
    acked.sort();
    let mut found = cluster.commands(cluster.leader(0).await, 0);
    found.sort();
    assert_eq!(found, acked, "each once, none else");
    Arc::into_inner(cluster).unwrap().stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lead_that_cannot_be_handed_over_stays() {
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let group = cluster.group(NodeId(1), 0);
    assert_eq!(group.transfer(NodeId(9)).await, Err(LeaderTransferError::NotVoter { node: NodeId(9) }));
    assert_eq!(
        cluster.group(NodeId(2), 0).transfer(NodeId(3)).await,
        Err(LeaderTransferError::NotLeader { leader: Some(NodeId(1)) })
    );
    group.transfer(NodeId(1)).await.unwrap();
    cluster.network.isolate(NodeId(3));
    cluster.propose(NodeId(1), 0, "not at 3").await.unwrap();
    let refused = group.transfer(NodeId(3)).await.unwrap_err();
    assert!(matches!(refused, LeaderTransferError::Behind { node: NodeId(3), .. }), "{refused}");
    cluster.propose(NodeId(2), 0, "goes on").await.unwrap();
    assert!(group.status().is_leader);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_five_voters_too_one_gets_the_lead() {
    let cluster = TestCluster::of(&[1, 2, 3, 4, 5].map(NodeId), 1).await;
    cluster.propose(NodeId(3), 0, "x").await.unwrap();
    cluster.group(NodeId(1), 0).transfer(NodeId(4)).await.unwrap();
    assert_eq!(cluster.leader(0).await, NodeId(4));
    cluster.propose(NodeId(1), 0, "y").await.unwrap();
    cluster.stop().await;
}
