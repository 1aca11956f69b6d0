//! Tests of read indexes: their cost, and that they are never stale.

use std::sync::atomic::{AtomicBool, AtomicU64};

use pharos_fs::sim::Random;
use pharos_rpc::peers::Method;

use super::*;
use crate::method;

impl TestCluster {
    /// Makes the three nodes use the messages of a protocol version.
    fn speak(&self, protocol: u32) {
        (1..=3).for_each(|node| self.node(NodeId(node)).context.protocol.store(protocol, Ordering::Relaxed));
    }

    /// Never delivers the messages of these methods.
    fn hold_back(&self, methods: &'static [Method]) {
        self.web.set_hook(Some(Arc::new(move |_, _, method| {
            if methods.contains(&method) { Box::pin(std::future::pending()) } else { Box::pin(async {}) }
        })));
    }

    /// Writes a command through node 1, and checks that a read on `reader` sees it.
    async fn check_read(&self, reader: NodeId, command: Bytes) {
        self.propose(NodeId(1), 0, command.clone()).await.unwrap();
        let index = self.node(reader).read_indexes([PartitionId(0)], SOON).await[&PartitionId(0)].clone().unwrap();
        self.group(reader, 0).wait_applied(index, SOON).await.unwrap();
        assert_eq!(self.commands(reader, 0).last(), Some(&command));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_after_a_write_sees_it_on_every_node() {
    let town = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    for (at, command) in numbered(30).into_iter().enumerate() {
        let (writer, reader) = (1 + at as u64 % 3, 1 + at as u64 / 3 % 3);
        town.propose(NodeId(writer), 0, command.clone()).await.unwrap();
        let points = town.node(NodeId(reader)).read_indexes([PartitionId(0)], SOON).await;
        let index = points[&PartitionId(0)].clone().unwrap();
        town.group(NodeId(reader), 0).wait_applied(index, SOON).await.unwrap();
        assert_eq!(town.commands(NodeId(reader), 0).last(), Some(&command));
    }
    town.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_points_of_many_partitions_cost_one_call_for_each_pair_of_nodes() {
    let town = TestCluster::of(&[1, 2, 3].map(NodeId), 8).await;
    town.speak(6);
    let all = || (0..8).map(PartitionId);
    let sent = || (town.web.sent(method::READ_INDEXES), town.web.sent(method::CONFIRM), town.web.sent(method::APPEND));
    let first = town.node(NodeId(2)).read_indexes(all(), SOON).await;
    assert!(first.values().all(Result::is_ok) && first.len() == 8, "{first:?}");
    let (points, confirms, _) = sent();
    town.node(NodeId(2)).read_indexes(all(), SOON).await;
    let (points, confirms) = (sent().0 - points, sent().1 - confirms);
    assert_eq!(points, 1);
    assert!((1..=2).contains(&confirms), "{confirms} calls to confirm");
    // On the leader, only confirmation calls to the voters are needed, however many reads there are.
    let before = sent();
    let asked: Vec<_> = (0..50).map(|_| town.node(NodeId(1)).read_indexes(all(), SOON)).collect();
    futures::future::join_all(asked).await;
    assert_eq!(sent().0, before.0);
    assert!(sent().1 - before.1 <= 4, "{} calls to confirm", sent().1 - before.1);
    town.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_and_a_follower_confirm_a_read_without_the_third_node() {
    let town = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    town.speak(7);
    town.hold_back(&[method::READ_INDEXES, method::CONFIRM]);
    for (reader, command) in (1..=3).map(NodeId).zip(numbered(3)) {
        let before = town.web.sent(method::CHECK_VOTES);
        town.check_read(reader, command).await;
        assert_eq!(town.web.sent(method::CHECK_VOTES) - before, 1, "a read on node {reader}");
    }
    town.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_falls_back_to_the_leader_if_the_check_of_votes_stalls() {
    let town = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    town.speak(7);
    town.hold_back(&[method::CHECK_VOTES]);
    for (reader, command) in (1..=3).map(NodeId).zip(numbered(3)) {
        town.check_read(reader, command).await;
        assert!(town.running(reader).metrics.raft.read_fallbacks.get() > 0, "a read on node {reader}");
    }
    town.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_its_voters_gives_no_read_point() {
    for protocol in [6, 7] {
        let town = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
        town.speak(protocol);
        town.web.cut_one_way(NodeId(2), NodeId(1));
        let points = town.node(NodeId(1)).read_indexes([PartitionId(0)], SOON).await;
        points[&PartitionId(0)].clone().unwrap();
        town.web.isolate(NodeId(1));
        let points = town.node(NodeId(1)).read_indexes([PartitionId(0)], Duration::from_millis(500)).await;
        points[&PartitionId(0)].clone().unwrap_err();
        town.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_restarts_in_its_term_reads_all_acknowledged_commands() {
    let mut town = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    for round in 1..=5 {
        let leader = town.leader(0).await;
        for command in numbered(10) {
            town.propose(leader, 0, command).await.unwrap();
        }
        town.kill(leader, None).await;
        town.start(leader, StartMode::Join).await;
        town.speak(6 + round as u32 % 2);
        let points = town.node(leader).read_indexes([PartitionId(0)], SOON).await;
        let index = points[&PartitionId(0)].clone().unwrap();
        town.group(leader, 0).wait_applied(index, SOON).await.unwrap();
        assert_eq!(town.commands(leader, 0).len(), round * 10);
    }
    town.stop().await;
}

/// Runs writers and readers while links are cut and leaders change. Each reader notes how many commands were
/// acknowledged before its read, and must then find at least that many.
async fn reads_are_never_stale(seed: u64, protocol: u32) {
    let town = Arc::new(TestCluster::of(&[1, 2, 3].map(NodeId), 1).await);
    town.speak(protocol);
    let acked = Arc::new(AtomicU64::new(0));
    let stop = Arc::new(AtomicBool::new(false));
    let reads = Arc::new(AtomicU64::new(0));
    let mut tasks = Vec::new();
    for node in 1..=3u64 {
        let (town, acked, stop) = (Arc::clone(&town), Arc::clone(&acked), Arc::clone(&stop));
        tasks.push(tokio::spawn(async move {
            while !stop.load(Ordering::SeqCst) {
                let sending = patient(Duration::from_millis(700));
                let answer = town.node(NodeId(node)).propose(PartitionId(0), Bytes::from("x"), sending).await;
                if let Ok(position) = answer {
                    let position: u64 = String::from_utf8_lossy(&position).parse().unwrap();
                    acked.fetch_max(position, Ordering::SeqCst);
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }));
    }
    for node in 1..=3u64 {
        let (town, acked, stop, reads) = (Arc::clone(&town), Arc::clone(&acked), Arc::clone(&stop), Arc::clone(&reads));
        tasks.push(tokio::spawn(async move {
            while !stop.load(Ordering::SeqCst) {
                let before = acked.load(Ordering::SeqCst);
                let points = town.node(NodeId(node)).read_indexes([PartitionId(0)], Duration::from_millis(700)).await;
                if let Ok(index) = points[&PartitionId(0)]
                    && town.group(NodeId(node), 0).wait_applied(index, Duration::from_millis(700)).await.is_ok()
                {
                    let found = town.commands(NodeId(node), 0).len() as u64;
                    assert!(found >= before, "seed {seed}, node {node}: {found} commands, {before} were answered");
                    reads.fetch_add(1, Ordering::SeqCst);
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }));
    }
    let delays = Mutex::new(Random(seed));
    town.web.set_hook(Some(Arc::new(move |_, _, _| {
        let ms = delays.lock().below(15);
        Box::pin(tokio::time::sleep(Duration::from_millis(ms)))
    })));
    let mut random = Random(seed);
    for _ in 0..12 {
        let (one, other) = (1 + random.below(3), 1 + random.below(3));
        match random.below(5) {
            0 => town.web.isolate(NodeId(one)),
            1 => town.web.cut_one_way(NodeId(one), NodeId(other)),
            2 => {
                drop(
                    tokio::time::timeout(
                        Duration::from_millis(500),
                        town.group(NodeId(one), 0).transfer(NodeId(other)),
                    )
                    .await,
                );
            }
            _ => town.web.heal(),
        }
        tokio::time::sleep(Duration::from_millis(random.below(600))).await;
    }
    town.web.heal();
    let enough = reads.load(Ordering::SeqCst) + 20;
    eventually(async || reads.load(Ordering::SeqCst) > enough || tasks.iter().any(|task| task.is_finished())).await;
    stop.store(true, Ordering::SeqCst);
    for task in tasks {
        task.await.unwrap();
    }
    Arc::into_inner(town).unwrap().stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_are_never_stale_whatever_is_cut() {
    for seed in 0..3 {
        futures::join!(reads_are_never_stale(seed, 6), reads_are_never_stale(seed, 7));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_learn_of_a_commit_from_a_read_without_waiting_for_a_heartbeat() {
    let hour = Duration::from_secs(3600);
    let times = RaftTimes { heartbeat: hour, election_min: 3 * hour, election_max: 6 * hour };
    let town = TestCluster::with_times(&[1, 2].map(NodeId), 1, times).await;
    let held = || town.running(NodeId(1)).metrics.raft.commit_notices_held.get();
    for (protocol, command) in [(6, "through the leader"), (7, "through a pair")] {
        [1, 2].iter().for_each(|node| town.node(NodeId(*node)).context.protocol.store(protocol, Ordering::Relaxed));
        let (held_before, applied_before) = (held(), town.commands(NodeId(2), 0));
        town.propose(NodeId(1), 0, command).await.unwrap();
        eventually(async || held() > held_before).await;
        assert_eq!(town.commands(NodeId(2), 0), applied_before);

        let index = town.node(NodeId(2)).read_indexes([PartitionId(0)], SOON).await[&PartitionId(0)].clone().unwrap();
        town.group(NodeId(2), 0).wait_applied(index, SOON).await.unwrap();
        assert_eq!(town.commands(NodeId(2), 0).last().unwrap(), command);
    }
    town.stop().await;
}
