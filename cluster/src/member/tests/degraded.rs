//! Tests of slow links, slow disks and lost quorums, with the timeouts and sizes of production, on simulated time.

mod broken_links;
mod overload;

use pharos_wal::LogOptions;
use pharos_wal::entry::{GroupId, group_of};
use pharos_watch::Latest;
use tokio::time::{Instant, sleep};

use super::slow_link::{LinkTransport, SlowLink};
use super::*;
use crate::determinism::Running;
use crate::proposer::{ProposeError, ProposerOptions};
use crate::test_clock::PausedClock;

const SECOND: Duration = Duration::from_secs(1);
const PORTS: [u16; 3] = [1, 2, 3];
/// The port of the node that has the fault.
const SICK: u16 = 3;
const BITS_PER_SECOND: u64 = 20_000_000;
const ROUND_TRIP: Duration = Duration::from_millis(200);

struct Scene {
    cluster: TestCluster,
    link: SlowLink,
    partitions: u16,
    _simulated: Running,
}

impl Scene {
    async fn start(partitions: u16) -> Self {
        Self::with_links(partitions, Vec::new()).await
    }

    /// Starts a cluster in which `others` can be slowed down in addition to the link of the sick node.
    async fn with_links(partitions: u16, others: Vec<SlowLink>) -> Self {
        let seed = std::env::var("PHAROS_SIM_SEED").map_or(1, |seed| seed.parse().unwrap());
        let simulated = Running::with_seed(seed);
        let link = SlowLink { address: address(SICK), ..SlowLink::default() };
        let shared = link.clone();
        let clock = Arc::new(PausedClock::new());
        let adjust = move |options: &mut MemberOptions| {
            let metrics = ClockMetrics::register(&Registry::new()).unwrap();
            options.clock = Arc::new(AgreedClock::new(Arc::clone(&clock) as _, metrics));
            options.node.clock = Arc::clone(&clock) as _;
            options.node.partitions = partitions;
            options.node.log = LogOptions { segment_bytes: 8 << 20, ..LogOptions::default() };
            options.node.proposer = ProposerOptions::default();
            options.node.cluster.times = RaftTimes::default();
            options.times = MemberTimes::default();
            for link in others.iter().chain([&shared]).cloned() {
                let own = options.listen.clone();
                let inner = Arc::clone(&options.transport);
                options.transport = Arc::new(LinkTransport { own, link, inner });
            }
        };
        let mut cluster = TestCluster { adjust: Some(Box::new(adjust)), ..TestCluster::default() };
        cluster.start(PORTS.map(|port| listed(port, &PORTS)).into()).await;
        let scene = Self { cluster, link, partitions, _simulated: simulated };
        scene.wait_until_well().await;
        scene
    }

    fn node(&self, port: u16) -> &RaftNode {
        self.cluster.members[&port].node()
    }

    async fn problems(&self, port: u16) -> String {
        self.cluster.members[&port].status().await.problems().join(" ")
    }

    async fn wait_until_well(&self) {
        let deadline = Instant::now() + SOON;
        loop {
            sleep(SECOND).await;
            let problems = self.problems(1).await;
            if problems.is_empty() {
                return;
            }
            assert!(Instant::now() < deadline, "{problems}");
        }
    }

    /// Writes to all partitions as the write path does, and returns how long that took.
    async fn write(&self, port: u16, command: Bytes) -> Result<Duration, ProposeError> {
        let sending = SendOptions { linger: Duration::ZERO, timeout: 25 * SECOND, repeat: OnUnknownOutcome::Retry };
        let began = Instant::now();
        let write = |partition| self.node(port).propose(PartitionId(partition), command.clone(), sending);
        futures::future::try_join_all((0..self.partitions).map(write)).await?;
        Ok(began.elapsed())
    }

    async fn write_small(&self, port: u16) -> Result<Duration, ProposeError> {
        self.write(port, Bytes::from("small")).await
    }

    /// Writes `count` commands of 128 KiB to each partition, and returns their total size.
    async fn write_large(&self, count: u64) -> u64 {
        let command = Bytes::from(vec![7; 128 << 10]);
        for _ in 0..count {
            self.write(1, command.clone()).await.unwrap();
        }
        count * command.len() as u64 * u64::from(self.partitions)
    }

    fn terms(&self, port: u16) -> BTreeMap<GroupId, u64> {
        self.node(port).groups().iter().map(|group| (group.id(), group.status().term)).collect()
    }

    fn leaderships(&self, port: u16) -> usize {
        self.node(port).groups().iter().filter(|group| group.status().is_leader).count()
    }

    fn applied(&self, port: u16) -> Vec<u64> {
        let applied =
            |partition| self.node(port).partition(PartitionId(partition)).applied().latest().map(|id| id.index);
        (0..self.partitions).map(|partition| applied(partition).unwrap_or(0)).collect()
    }

    fn set_disk_latency(&self, port: u16, latency: Duration) {
        self.cluster.sims[&port].set_latency(latency, latency, 0);
    }

    /// Restarts the sick node behind the slow link, and checks how it catches up with `backlog` bytes.
    async fn check_catch_up(&mut self, backlog: u64) {
        // Let the leaders notice that the node is behind.
        sleep(6 * SECOND).await;
        let terms = self.terms(1);
        let wanted = self.applied(1);
        let fast_write = self.write_small(1).await.unwrap();
        for direction in [&self.link.inbound, &self.link.outbound] {
            direction.lock().limit = Some((BITS_PER_SECOND, ROUND_TRIP / 2));
        }
        let began = Instant::now();
        let sent_before = self.link.inbound.lock().bytes;
        self.cluster.start(vec![listed(SICK, &PORTS)]).await;
        let transfer_time = Duration::from_secs(backlog * 8 / BITS_PER_SECOND);
        while self.applied(SICK).iter().zip(&wanted).any(|(applied, wanted)| applied < wanted) {
            assert!(began.elapsed() < 2 * transfer_time + 15 * SECOND, "{:?} of {wanted:?}", self.applied(SICK));
            assert_eq!(self.terms(1), terms, "an election after {:?}", began.elapsed());
            let write = self.write_small(1).await.unwrap();
            assert!(write <= fast_write + ROUND_TRIP / 10, "a write took {write:?} instead of {fast_write:?}");
            if began.elapsed() < transfer_time / 2 {
                assert_ne!(self.problems(2).await, "");
            }
            sleep(SECOND).await;
        }
        let sent = self.link.inbound.lock().bytes - sent_before;
        assert!((backlog..backlog * 3 / 2).contains(&sent), "{sent} bytes sent for a backlog of {backlog}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_behind_a_slow_link_catches_up_from_the_log() {
    let mut scene = Scene::start(24).await;
    // The node already has these entries, and the leaders that replace it must not send them again.
    scene.write_large(8).await;
    sleep(SECOND).await;
    scene.cluster.kill(SICK).await;
    let backlog = scene.write_large(6).await;
    scene.check_catch_up(backlog).await;
    scene.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn raft_snapshots_get_through_a_slow_link() {
    let mut scene = Scene::start(4).await;
    scene.cluster.kill(SICK).await;
    let backlog = scene.write_large(32).await;
    sleep(SECOND).await;
    for port in [1, 2] {
        for group in (0..scene.partitions).map(|partition| scene.node(port).partition(PartitionId(partition))) {
            let last = group.applied().latest().unwrap().index;
            group.checkpoint().await.unwrap();
            group.checkpoint().await.unwrap();
            group.trim_log(u64::MAX, true).await;
            eventually("the Raft log is purged", async || group.log_begins_after() >= Some(last)).await;
        }
    }
    scene.check_catch_up(backlog).await;
    scene.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_slow_or_hung_disk_leads_nothing_until_it_has_recovered() {
    let scene = Scene::start(6).await;
    // The second latency is a disk that hangs for as long as the test watches it.
    for latency in [Duration::from_millis(700), 30 * SECOND] {
        assert!(scene.leaderships(SICK) > 0);
        scene.set_disk_latency(SICK, latency);
        let began = Instant::now();
        while began.elapsed() < 9 * SECOND {
            scene.write_small(1).await.unwrap();
            sleep(SECOND / 4).await;
        }
        assert!(began.elapsed() < 10 * SECOND, "writes were blocked for {:?}", began.elapsed());
        let terms = scene.terms(1);
        while began.elapsed() < 25 * SECOND {
            assert_eq!((scene.leaderships(SICK), scene.leaderships(1) + scene.leaderships(2)), (0, 7));
            for port in PORTS {
                assert!(scene.write_small(port).await.unwrap() < SECOND / 2);
                assert!(scene.problems(port).await.contains("has a slow disk"));
            }
            sleep(SECOND).await;
        }
        assert_eq!(scene.terms(1), terms);
        scene.set_disk_latency(SICK, Duration::ZERO);
        scene.wait_until_well().await;
    }
    scene.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_cluster_whose_disks_are_all_slow_keeps_its_leaders() {
    let scene = Scene::start(6).await;
    let terms = scene.terms(1);
    for latency in [Duration::from_millis(600), 3 * SECOND] {
        PORTS.into_iter().for_each(|port| scene.set_disk_latency(port, latency));
        let began = Instant::now();
        while began.elapsed() < 20 * SECOND {
            scene.write_small(1).await.unwrap();
        }
        assert_eq!(scene.problems(1).await.matches("has a slow disk").count(), 3);
    }
    PORTS.into_iter().for_each(|port| scene.set_disk_latency(port, Duration::ZERO));
    scene.wait_until_well().await;
    assert_eq!(PORTS.map(|port| scene.terms(port)), [terms.clone(), terms.clone(), terms]);
    scene.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_gives_up_its_leaderships_while_its_wal_still_has_room() {
    let scene = Scene::start(3).await;
    scene.cluster.sims[&SICK].set_space_left(Some(1 << 20));
    sleep(5 * SECOND).await;
    assert_eq!(scene.leaderships(SICK), 0);
    assert!(scene.problems(1).await.contains("its disk is full"));
    scene.cluster.sims[&SICK].set_space_left(None);
    scene.wait_until_well().await;
    assert!(scene.leaderships(SICK) > 0);
    scene.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn requests_survive_an_election_but_fail_within_three_seconds_without_a_quorum() {
    let mut scene = Scene::start(3).await;
    let ids = [2, 3].map(|port| scene.cluster.id(port));
    scene.cluster.kill(3).await;
    scene.write_small(1).await.unwrap();

    scene.cluster.kill(2).await;
    let began = Instant::now();
    let node = scene.node(1);
    let (write, reads, silences) = tokio::join!(
        scene.write_small(1),
        node.read_indexes((0..3).map(PartitionId), SOON),
        node.meta().read_silences()
    );
    assert!(began.elapsed() < 3 * SECOND, "{:?}", began.elapsed());
    let mut errors = vec![write.unwrap_err().to_string(), pharos_model::causes::with_causes(&silences.unwrap_err())];
    errors.extend(reads.into_values().map(|read| read.unwrap_err().to_string()));
    for error in errors {
        assert!(error.contains("no quorum") && ids.iter().all(|id| error.contains(&id.to_string())), "{error}");
    }
    // Now that the loss is known, nothing is written, not even to a partition that this node leads.
    let sending = SendOptions { linger: Duration::ZERO, timeout: SOON, repeat: OnUnknownOutcome::Report };
    for partition in (0..3).map(PartitionId) {
        let topology = node.meta().topology().latest();
        let unreachable = ids.iter().map(|id| topology.describe(*id)).collect();
        let lost = crate::quorum::NoQuorum { group: group_of(partition), unreachable };
        assert_eq!(node.propose(partition, Bytes::new(), sending).await, Err(ProposeError::NoQuorum(lost)));
    }
    sleep(SECOND).await;
    assert!(scene.problems(1).await.contains("3 partitions have no quorum"));

    scene.cluster.start(vec![listed(2, &PORTS)]).await;
    scene.write_small(1).await.unwrap();
    scene.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_a_slow_disk_shows_every_document_that_a_follower_has_shown() {
    let scene = Scene::start(1).await;
    let leads = |port: &u16| scene.node(*port).meta_group().status().is_leader;
    let leader = PORTS.into_iter().find(leads).unwrap();
    let follower = PORTS.into_iter().find(|port| *port != leader).unwrap();
    scene.set_disk_latency(leader, SECOND * 2 / 5);
    let is_shown = async |port| scene.node(port).meta().read_documents().await.unwrap().get("a").is_some();
    let read = async {
        while !is_shown(follower).await {
            sleep(SECOND / 100).await;
        }
        assert!(is_shown(leader).await);
    };
    tokio::join!(scene.node(leader).meta().put_document("a", 0, "b".to_owned(), 0), read).0.unwrap();
    scene.cluster.stop().await;
}
