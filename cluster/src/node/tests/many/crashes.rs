//! Tests of power loss under load: every acknowledged write survives.

use pharos_fs::sim::Random;
use pharos_wal::entry::GroupId;

use super::*;

/// Writes `count` commands through the given nodes and returns those that were acknowledged.
async fn write(cluster: &TestCluster, nodes: &[NodeId], count: usize, serial: &mut u64) -> Vec<Bytes> {
    let mut acked = Vec::new();
    for _ in 0..count {
        *serial += 1;
        let command = Bytes::from(format!("command {serial}"));
        let node = nodes[*serial as usize % nodes.len()];
        let sending = SendOptions { repeat: OnUnknownOutcome::Retry, ..patient(SOON) };
        cluster.node(node).propose(PartitionId(0), command.clone(), sending).await.unwrap();
        acked.push(command);
    }
    acked
}

fn assert_holds(found: &[Bytes], acked: &[Bytes]) {
    let missing: Vec<_> = acked.iter().filter(|command| !found.contains(command)).collect();
    assert!(missing.is_empty(), "lost: {missing:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_power_losses_lose_no_acknowledged_command() {
    let mut cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let mut acked = Vec::new();
    let mut serial = 0;
    for round in 0..6u64 {
        acked.extend(write(&cluster, &[1, 2, 3].map(NodeId), 20, &mut serial).await);
        // Kill the leader as often as each follower.
        let leader = cluster.leader(0).await;
        let victim = NodeId(1 + (leader.0 - 1 + round) % 3);
        if round % 2 == 0 {
            cluster.group(victim, 0).checkpoint().await.unwrap();
        }
        cluster.kill(victim, Some(round)).await;
        let others: Vec<NodeId> = (1..=3).map(NodeId).filter(|&node| node != victim).collect();
        acked.extend(write(&cluster, &others, 20, &mut serial).await);
        cluster.start(victim, StartMode::Join).await;
        eventually(async || cluster.commands(victim, 0).len() >= acked.len()).await;
        assert_holds(&cluster.commands(victim, 0), &acked);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_power_loss_of_all_nodes_during_writes_loses_no_acknowledged_command() {
    let mut cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    let mut acked = Vec::new();
    let mut serial = 0;
    for round in 0..5u64 {
        let mut random = Random(round);
        acked.extend(write(&cluster, &[1, 2, 3].map(NodeId), 10, &mut serial).await);
        // Each node loses power in the middle of a disk operation, possibly while it starts a new segment.
        for sim in cluster.sims.values() {
            sim.lose_power_after(random.below(60), random.below(u64::MAX));
        }
        let writing = async {
            loop {
                serial += 1;
                let command = Bytes::from(format!("command {serial}"));
                let sending = patient(Duration::from_millis(500));
                if cluster.node(NodeId(1 + serial % 3)).propose(PartitionId(0), command.clone(), sending).await.is_ok()
                {
                    acked.push(command);
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        // With two nodes down, the third does no more I/O, so its power is cut directly.
        let dark = eventually(async || cluster.sims.values().filter(|sim| sim.is_dark()).count() >= 2);
        tokio::select! { () = writing => {}, () = dark => {} }
        for node in 1..=3 {
            cluster.kill(NodeId(node), Some(round)).await;
        }
        cluster.start_all(&[3, 1, 2].map(NodeId)).await;
        let leader = cluster.leader(0).await;
        cluster.propose(NodeId(2), 0, format!("round {round}")).await.unwrap();
        for node in 1..=3 {
            eventually(async || {
                cluster.commands(NodeId(node), 0).last() == Some(&Bytes::from(format!("round {round}")))
            })
            .await;
            assert_holds(&cluster.commands(NodeId(node), 0), &acked);
        }
        let all: Vec<_> = (1..=3).map(|node| cluster.commands(NodeId(node), 0)).collect();
        assert!(all[0] == all[1] && all[1] == all[2], "led by {leader}: replicas differ");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_takes_no_writes_is_replaced() {
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    cluster.propose(NodeId(1), 0, "before").await.unwrap();
    cluster.sims[&NodeId(1)].set_write_error(Some(std::io::ErrorKind::Other));
    // The metadata group's write blocks the WAL. The partition's group has nothing in flight.
    let held = cluster.node(NodeId(1)).meta_group();
    let held = tokio::spawn(async move { held.proposer().propose(Bytes::from("held")).await });
    let next = cluster.leader_among(&[2, 3].map(NodeId), 0).await;
    // Until it hears of the new leader, the old one reports a full disk, which means that the command was certainly not
    // written.
    eventually(async || match cluster.propose(NodeId(2), 0, "after").await {
        Ok(_) => true,
        Err(error) => {
            assert!(matches!(error, ProposeError::DiskFull { .. }), "{error}");
            false
        }
    })
    .await;
    cluster.sims[&NodeId(1)].set_write_error(None);
    cluster.wait_for_commands(NodeId(1), 0, &[Bytes::from("before"), Bytes::from("after")]).await;
    eventually(async || cluster.group(NodeId(1), 0).status().leader == Some(next)).await;
    drop(held.await);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_lost_entries_others_count_on_does_not_take_part() {
    let mut cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 2).await;
    for command in numbered(3) {
        cluster.propose(NodeId(1), 0, command).await.unwrap();
    }
    cluster.wait_for_commands(NodeId(3), 0, &numbered(3)).await;
    // Fill the first segment, so that the next one records how many records each group had in it.
    let large: Vec<Bytes> = (0..20).map(|at| Bytes::from(vec![at; 15_000])).collect();
    for command in &large {
        cluster.propose(NodeId(1), 1, command.clone()).await.unwrap();
    }
    cluster.wait_for_commands(NodeId(3), 1, &large).await;
    cluster.kill(NodeId(3), None).await;
    let path = segment::path(Path::new("/node/log"), 1);
    let mut bytes = cluster.sims[&NodeId(3)].content(&path).unwrap();
    let victim = {
        let scan = segment::scan(&bytes, 1, segment::SegmentPosition::NotLast);
        let entries = scan.records.iter().filter(|(_, r)| r.group == GroupId(1) && r.kind == Kind::Entry);
        // Corrupt the group's last entry in the segment, so that no gap reveals the loss.
        entries.map(|(at, _)| *at as usize).next_back().unwrap()
    };
    bytes[victim + 30] ^= 1;
    cluster.sims[&NodeId(3)].put(&path, bytes);
    cluster.start(NodeId(3), StartMode::Join).await;
    let damaged = |cluster: &TestCluster| cluster.node(NodeId(3)).damaged_replicas().into_iter().collect::<Vec<_>>();
    assert_eq!(damaged(&cluster), [PartitionId(0)]);
    // The WAL has been repaired by now and no longer shows the damage itself.
    cluster.kill(NodeId(3), Some(1)).await;
    cluster.start(NodeId(3), StartMode::Join).await;
    assert_eq!(damaged(&cluster), [PartitionId(0)]);
    assert!(
        cluster.node(NodeId(3)).replica(PartitionId(0)).is_none()
            && cluster.node(NodeId(3)).replica(PartitionId(1)).is_some()
    );
    cluster.propose(NodeId(3), 0, "on").await.unwrap();

    // Remove the replica from the group, drop it and add it again.
    cluster.group(cluster.leader(0).await, 0).remove(NodeId(3)).await.unwrap();
    cluster.node(NodeId(3)).drop_replica(PartitionId(0), 0).await.unwrap();
    assert!(damaged(&cluster).is_empty());
    cluster.take_in(NodeId(3), 0).await;
    let mut expected = numbered(3);
    expected.push(Bytes::from("on"));
    cluster.wait_for_commands(NodeId(3), 0, &expected).await;
    cluster.stop().await;
}
