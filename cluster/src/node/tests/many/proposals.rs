//! Tests of routing proposals to the leader.

use super::*;
use crate::generation::Generation;
use crate::leader_router::Outbox;
use crate::method;

/// Proposes to each partition its number, repeated as often as `sizes` says, through one outbox.
async fn propose_together(cluster: &TestCluster, node: NodeId, sizes: &[usize]) -> Vec<Result<Bytes, ProposeError>> {
    let outbox = Outbox::new(Arc::clone(&cluster.node(node).router));
    let propose = |(partition, size): (u16, &usize)| {
        let command = Bytes::from(partition.to_string().repeat(*size));
        outbox.propose_in(PartitionId(partition), Generation::FIRST, command, patient(SOON))
    };
    futures::future::join_all((0..).zip(sizes).map(propose)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposals_for_one_node_share_a_call_and_each_gets_its_own_outcome() {
    let cluster = TestCluster::of(&[1, 2].map(NodeId), 3).await;
    let sent = || [method::PROPOSE, method::PROPOSE_MANY].map(|method| cluster.network.sent(method));
    let before = sent();
    let outcomes = propose_together(&cluster, NodeId(2), &[1, 20_000, 1]).await;
    assert!(matches!(outcomes[..], [Ok(_), Err(ProposeError::TooLarge { .. }), Ok(_)]), "{outcomes:?}");
    assert_eq!(sent(), [before[0], before[1] + 1]);
    assert_eq!([0, 1, 2].map(|partition| cluster.commands(NodeId(1), partition).concat()), [&b"0"[..], b"", b"2"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_proposal_whose_leader_has_moved_is_sent_again() {
    let mut cluster = TestCluster::of(&[1, 2].map(NodeId), 3).await;
    cluster.join(NodeId(3)).await;
    assert!(propose_together(&cluster, NodeId(3), &[1; 3]).await.iter().all(Result::is_ok));
    cluster.group(NodeId(1), 1).transfer(NodeId(2)).await.unwrap();
    assert!(propose_together(&cluster, NodeId(3), &[2; 3]).await.iter().all(Result::is_ok));
    let commands = [(1, 0), (2, 1), (1, 2)].map(|(node, partition)| cluster.commands(NodeId(node), partition));
    assert_eq!(commands, [["0", "00"], ["1", "11"], ["2", "22"]]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_response_is_an_unknown_outcome() {
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    cluster.network.lose_responses(method::PROPOSE, true);
    let sending = patient(Duration::from_millis(300));
    let once = cluster.node(NodeId(2)).propose(PartitionId(0), Bytes::from("once"), sending).await.unwrap_err();
    assert_eq!(once.retry(), RetryAdvice::IfIdempotent);
    let repeated = {
        let sending = SendOptions { repeat: OnUnknownOutcome::Retry, timeout: Duration::from_millis(300), ..sending };
        cluster.node(NodeId(2)).propose(PartitionId(0), Bytes::from("again"), sending).await.unwrap_err()
    };
    assert_eq!(repeated.retry(), RetryAdvice::IfIdempotent, "{repeated}");
    cluster.network.lose_responses(method::PROPOSE, false);
    cluster.propose(NodeId(2), 0, "last").await.unwrap();
    let commands = cluster.commands(NodeId(1), 0);
    let count = |command: &str| commands.iter().filter(|kept| *kept == command).count();
    assert_eq!(count("once"), 1);
    assert!(count("again") >= 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_replica_finds_the_leader_and_remembers_it() {
    let mut cluster = TestCluster::of(&[1, 2].map(NodeId), 1).await;
    cluster.join(NodeId(3)).await;
    cluster.propose(NodeId(3), 0, "a").await.unwrap();
    cluster.group(NodeId(1), 0).transfer(NodeId(2)).await.unwrap();
    cluster.propose(NodeId(3), 0, "b").await.unwrap();
    let before = cluster.network.sent(method::PROPOSE);
    for _ in 0..5 {
        cluster.propose(NodeId(3), 0, "c").await.unwrap();
    }
    assert_eq!(cluster.network.sent(method::PROPOSE) - before, 5);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_of_the_embedder_reach_the_leader_from_any_node() {
    let mut cluster = TestCluster::of(&[1, 2].map(NodeId), 1).await;
    cluster.join(NodeId(3)).await;
    let leader = cluster.leader(0).await;
    for node in [1, 2, 3] {
        let call = |at| std::future::ready((at == leader).then_some(at));
        assert_eq!(cluster.node(NodeId(node)).call_leader(PartitionId(0), SOON, call).await, Some(leader));
    }
    let nobody = |_| std::future::ready(None::<()>);
    assert_eq!(cluster.node(NodeId(3)).call_leader(PartitionId(0), Duration::from_millis(50), nobody).await, None);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejections_of_the_leader_are_forwarded_unchanged() {
    let cluster = TestCluster::of(&[1, 2].map(NodeId), 1).await;
    let large = cluster.propose(NodeId(2), 0, vec![0; 20_000]).await.unwrap_err();
    assert_eq!(large, ProposeError::TooLarge { bytes: 20_000, max: 16 << 10 });
    // The command is sent, but it is unknown whether it arrives.
    cluster.network.isolate(NodeId(1));
    let cut =
        cluster.node(NodeId(2)).propose(PartitionId(0), Bytes::from("x"), patient(Duration::from_millis(200))).await;
    assert_eq!(cut.unwrap_err().retry(), RetryAdvice::IfIdempotent);
    let unknown =
        cluster.node(NodeId(2)).propose(PartitionId(7), Bytes::from("x"), patient(Duration::from_millis(200))).await;
    assert!(unknown.is_err());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_metadata_is_changed_and_read_from_every_node() {
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let tenant = TenantId::anonymous();
    for (version, node) in [(0, 2), (1, 3), (2, 1)] {
        let object = format!("object {version}");
        cluster
            .node(NodeId(node))
            .meta()
            .swap_manifest(PartitionId(0), &tenant, version, object.clone())
            .await
            .unwrap();
        for node in [1, 2, 3] {
            let found =
                cluster.node(NodeId(node)).meta().manifests_of(&tenant, &[PartitionId(0)]).await.unwrap().remove(0);
            assert_eq!(found, Some(ManifestPointer { version: version + 1, object: object.clone() }));
        }
    }
    cluster.stop().await;
}
