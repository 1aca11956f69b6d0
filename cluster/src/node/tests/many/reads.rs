//! Tests of read indexes: their cost, and that they are never stale.

use std::sync::atomic::{AtomicBool, AtomicU64};

use pharos_fs::sim::Random;
use pharos_rpc::peers::Method;

use super::*;
use crate::method;
use crate::read_error::ReadError;

/// The two ways to get a read index.
#[derive(Clone, Copy)]
enum Way {
    AskLeader,
    CheckVotes,
}

impl TestCluster {
    /// Returns the read index of partition 0.
    async fn read_index(&self, reader: NodeId, way: Way, timeout: Duration) -> Result<u64, ReadError> {
        let reads = &self.node(reader).reads;
        let group = group_of(PartitionId(0));
        let indexes = match way {
            Way::AskLeader => reads.request_from_leaders(vec![group], timeout).await,
            Way::CheckVotes => reads.read_indexes(vec![group], timeout).await,
        };
        indexes[&group].clone()
    }

    /// Never delivers the messages of these methods.
    fn hold_back(&self, methods: &'static [Method]) {
        self.network.set_hook(Some(Arc::new(move |_, _, method| {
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
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    for (at, command) in numbered(30).into_iter().enumerate() {
        let writer = 1 + at as u64 % 3;
        let reader = 1 + at as u64 / 3 % 3;
        cluster.propose(NodeId(writer), 0, command.clone()).await.unwrap();
        let points = cluster.node(NodeId(reader)).read_indexes([PartitionId(0)], SOON).await;
        let index = points[&PartitionId(0)].clone().unwrap();
        cluster.group(NodeId(reader), 0).wait_applied(index, SOON).await.unwrap();
        assert_eq!(cluster.commands(NodeId(reader), 0).last(), Some(&command));
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_points_of_many_partitions_cost_one_call_for_each_pair_of_nodes() {
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 8).await;
    let all = || Vec::from_iter((0..8).map(PartitionId).map(group_of));
    let ask_leaders = |node| cluster.node(NodeId(node)).reads.request_from_leaders(all(), SOON);
    let sent = || {
        (
            cluster.network.sent(method::READ_INDEXES),
            cluster.network.sent(method::CONFIRM),
            cluster.network.sent(method::APPEND),
        )
    };
    let first = ask_leaders(2).await;
    assert!(first.values().all(Result::is_ok) && first.len() == 8, "{first:?}");
    let (points, confirms, _) = sent();
    ask_leaders(2).await;
    let points = sent().0 - points;
    let confirms = sent().1 - confirms;
    assert_eq!(points, 1);
    assert!((1..=2).contains(&confirms), "{confirms} calls to confirm");
    // On the leader, only confirmation calls to the voters are needed, however many reads there are.
    let before = sent();
    let requests: Vec<_> = (0..50).map(|_| ask_leaders(1)).collect();
    futures::future::join_all(requests).await;
    assert_eq!(sent().0, before.0);
    assert!(sent().1 - before.1 <= 4, "{} calls to confirm", sent().1 - before.1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_and_a_follower_confirm_a_read_without_the_third_node() {
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    cluster.hold_back(&[method::READ_INDEXES, method::CONFIRM]);
    for (reader, command) in (1..=3).map(NodeId).zip(numbered(3)) {
        let before = cluster.network.sent(method::CHECK_VOTES);
        cluster.check_read(reader, command).await;
        assert_eq!(cluster.network.sent(method::CHECK_VOTES) - before, 1, "a read on node {reader}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_checks_three_of_five_votes_without_calls_of_the_leader() {
    let mut cluster = TestCluster::of(&[1, 2, 3, 4, 5].map(NodeId), 1).await;
    cluster.join(NodeId(6)).await;
    cluster.take_in(NodeId(6), 0).await;
    cluster.hold_back(&[method::READ_INDEXES, method::CONFIRM]);
    for ((reader, calls), command) in [(1, 2), (2, 2), (6, 3)].into_iter().zip(numbered(3)) {
        let before = cluster.network.sent(method::CHECK_VOTES);
        cluster.check_read(NodeId(reader), command).await;
        assert_eq!(cluster.network.sent(method::CHECK_VOTES) - before, calls, "a read on node {reader}");
    }

    // The leader, one follower and a learner are no quorum.
    [3, 4, 5].into_iter().for_each(|node| cluster.network.isolate(NodeId(node)));
    for reader in [1, 2, 6].map(NodeId) {
        let indexes = cluster.node(reader).read_indexes([PartitionId(0)], Duration::from_millis(300)).await;
        indexes[&PartitionId(0)].clone().unwrap_err();
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_falls_back_to_the_leader_if_the_check_of_votes_stalls() {
    let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    cluster.hold_back(&[method::CHECK_VOTES]);
    for (reader, command) in (1..=3).map(NodeId).zip(numbered(3)) {
        cluster.check_read(reader, command).await;
        assert!(cluster.running(reader).metrics.raft.read_fallbacks.get() > 0, "a read on node {reader}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_its_voters_gives_no_read_point() {
    for way in [Way::AskLeader, Way::CheckVotes] {
        let cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
        cluster.network.cut_one_way(NodeId(2), NodeId(1));
        cluster.read_index(NodeId(1), way, SOON).await.unwrap();
        cluster.network.isolate(NodeId(1));
        cluster.read_index(NodeId(1), way, Duration::from_millis(500)).await.unwrap_err();
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_restarts_in_its_term_reads_all_acknowledged_commands() {
    let mut cluster = TestCluster::of(&[1, 2, 3].map(NodeId), 1).await;
    for round in 1..=5 {
        let leader = cluster.leader(0).await;
        for command in numbered(10) {
            cluster.propose(leader, 0, command).await.unwrap();
        }
        cluster.kill(leader, None).await;
        cluster.start(leader, StartMode::Join).await;
        let way = [Way::AskLeader, Way::CheckVotes][round % 2];
        let index = cluster.read_index(leader, way, SOON).await.unwrap();
        cluster.group(leader, 0).wait_applied(index, SOON).await.unwrap();
        assert_eq!(cluster.commands(leader, 0).len(), round * 10);
    }
    cluster.stop().await;
}

/// Runs writers and readers while links are cut and leaders change. Each reader notes how many commands were
/// acknowledged before its read, and must then find at least that many.
async fn reads_are_never_stale(seed: u64, way: Way) {
    let cluster = Arc::new(TestCluster::of(&[1, 2, 3].map(NodeId), 1).await);
    let acked = Arc::new(AtomicU64::new(0));
    let stop = Arc::new(AtomicBool::new(false));
    let reads = Arc::new(AtomicU64::new(0));
    let mut tasks = Vec::new();
    for node in 1..=3u64 {
        let cluster = Arc::clone(&cluster);
        let acked = Arc::clone(&acked);
        let stop = Arc::clone(&stop);
        tasks.push(tokio::spawn(async move {
            while !stop.load(Ordering::SeqCst) {
                let sending = patient(Duration::from_millis(700));
                let response = cluster.node(NodeId(node)).propose(PartitionId(0), Bytes::from("x"), sending).await;
                if let Ok(position) = response {
                    let position: u64 = String::from_utf8_lossy(&position).parse().unwrap();
                    acked.fetch_max(position, Ordering::SeqCst);
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }));
    }
    for node in 1..=3u64 {
        let cluster = Arc::clone(&cluster);
        let acked = Arc::clone(&acked);
        let stop = Arc::clone(&stop);
        let reads = Arc::clone(&reads);
        tasks.push(tokio::spawn(async move {
            while !stop.load(Ordering::SeqCst) {
                let before = acked.load(Ordering::SeqCst);
                if let Ok(index) = cluster.read_index(NodeId(node), way, Duration::from_millis(700)).await
                    && cluster.group(NodeId(node), 0).wait_applied(index, Duration::from_millis(700)).await.is_ok()
                {
                    let found = cluster.commands(NodeId(node), 0).len() as u64;
                    assert!(found >= before, "seed {seed}, node {node}: {found} commands, {before} were answered");
                    reads.fetch_add(1, Ordering::SeqCst);
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }));
    }
    let delays = Mutex::new(Random(seed));
    cluster.network.set_hook(Some(Arc::new(move |_, _, _| {
        let ms = delays.lock().below(15);
        Box::pin(tokio::time::sleep(Duration::from_millis(ms)))
    })));
    let mut random = Random(seed);
    for _ in 0..12 {
        let one = 1 + random.below(3);
        let other = 1 + random.below(3);
        match random.below(5) {
            0 => cluster.network.isolate(NodeId(one)),
            1 => cluster.network.cut_one_way(NodeId(one), NodeId(other)),
            2 => {
                drop(
                    tokio::time::timeout(
                        Duration::from_millis(500),
                        cluster.group(NodeId(one), 0).transfer(NodeId(other)),
                    )
                    .await,
                );
            }
            _ => cluster.network.heal(),
        }
        tokio::time::sleep(Duration::from_millis(random.below(600))).await;
    }
    cluster.network.heal();
    let enough = reads.load(Ordering::SeqCst) + 20;
    eventually(async || reads.load(Ordering::SeqCst) > enough || tasks.iter().any(|task| task.is_finished())).await;
    stop.store(true, Ordering::SeqCst);
    for task in tasks {
        task.await.unwrap();
    }
    Arc::into_inner(cluster).unwrap().stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_are_never_stale_whatever_is_cut() {
    for seed in 0..3 {
        futures::join!(reads_are_never_stale(seed, Way::AskLeader), reads_are_never_stale(seed, Way::CheckVotes));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_learn_of_a_commit_from_a_read_without_waiting_for_a_heartbeat() {
    let hour = Duration::from_secs(3600);
    let times = RaftTimes { heartbeat: hour, election_min: 3 * hour, election_max: 6 * hour };
    let cluster = TestCluster::with_times(&[1, 2].map(NodeId), 1, times).await;
    let held = || cluster.running(NodeId(1)).metrics.raft.commit_notices_held.get();
    for (way, command) in [(Way::AskLeader, "through the leader"), (Way::CheckVotes, "through a pair")] {
        let held_before = held();
        let applied_before = cluster.commands(NodeId(2), 0);
        cluster.propose(NodeId(1), 0, command).await.unwrap();
        eventually(async || held() > held_before).await;
        assert_eq!(cluster.commands(NodeId(2), 0), applied_before);

        let index = cluster.read_index(NodeId(2), way, SOON).await.unwrap();
        cluster.group(NodeId(2), 0).wait_applied(index, SOON).await.unwrap();
        assert_eq!(cluster.commands(NodeId(2), 0).last().unwrap(), command);
    }
    cluster.stop().await;
}
