//! Tests of nodes that gossip over loopback.

use tokio_util::task::AbortOnDropHandle;

use super::*;

const SOON: Duration = Duration::from_secs(120);

/// A node that gossips until it is dropped.
struct Running {
    gossip: Arc<Gossip>,
    metrics: GossipMetrics,
    _task: AbortOnDropHandle<()>,
}

/// Nodes 1, 2, ... that know each other.
struct TestCluster {
    sockets: Vec<Arc<UdpSocket>>,
    roster: watch::Sender<Addresses>,
    started: u64,
}

impl TestCluster {
    async fn of(nodes: u64) -> Self {
        let mut sockets = Vec::new();
        for _ in 0..nodes {
            sockets.push(Arc::new(UdpSocket::bind("127.0.0.1:0").await.unwrap()));
        }
        let addresses = sockets.iter().map(|socket| Some(socket.local_addr().unwrap()));
        let roster = watch::Sender::new((1..).map(NodeId).zip(addresses).collect());
        Self { sockets, roster, started: 0 }
    }

    fn start(&mut self, node: NodeId, secrets: Secrets) -> Running {
        let read = secrets.clone();
        self.start_reading(node, secrets, Arc::new(move || Ok(read.clone())))
    }

    fn start_reading(&mut self, node: NodeId, secrets: Secrets, read_secrets: ReadSecrets) -> Running {
        self.started += 1;
        let socket = Arc::clone(&self.sockets[node.0 as usize - 1]);
        let metrics = metrics();
        let local_node = LocalNode {
            node,
            process: self.started,
            cluster: "c".to_owned(),
            address: socket.local_addr().unwrap().to_string(),
            zone: "z".to_owned(),
            members: members(self.roster.subscribe()),
            addresses: addresses(self.roster.subscribe()),
            clock: Arc::new(SystemClock::default()),
            seed: self.started,
        };
        let ms = Duration::from_millis;
        let options = GossipOptions {
            socket,
            secrets,
            read_secrets,
            times: GossipTimes { round: ms(20), refresh: ms(10), publish: ms(50) },
            version: "1.2.3".to_owned(),
            read_load: Arc::new(move || LoadCounters { series: node.0 * 10, ..LoadCounters::default() }),
            metrics: metrics.clone(),
        };
        let gossip = Arc::new(Gossip::new(local_node, options));
        let task = AbortOnDropHandle::new(tokio::spawn(Arc::clone(&gossip).run(move || node.0)));
        Running { gossip, metrics, _task: task }
    }
}

async fn until(what: &str, condition: impl Fn() -> bool) {
    let waits = async {
        while !condition() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(SOON, waits).await.unwrap_or_else(|_| panic!("not in time: {what}"));
}

#[tokio::test]
async fn members_hear_each_other_and_notice_who_is_gone() {
    let mut cluster = TestCluster::of(3).await;
    let secret = secrets(&[SECRET]);
    let mut all: Vec<Running> = (1..=3).map(|node| cluster.start(NodeId(node), secret.clone())).collect();
    all[2].gossip.publish_config("f00d".to_owned());
    let all_alive = |all: &[Running]| {
        all.iter()
            .zip(1..)
            .all(|(one, own)| (1..=3).filter(|node| *node != own).all(|node| one.gossip.is_alive(NodeId(node))))
    };
    until("all hear all", || all_alive(&all)).await;
    let publishes = |running: &Running, series| {
        running.gossip.peer_state(NodeId(3)).is_some_and(|peer_state| {
            peer_state.published.load.is_some_and(|load| load.series == series && load.leads == 3)
                && peer_state.published.config.as_deref() == Some("f00d")
                && peer_state.published.info.is_some_and(|info| info.version == "1.2.3" && info.zone == "z")
        })
    };
    until("what node 3 says is heard", || publishes(&all[0], 30) && publishes(&all[2], 30)).await;
    assert_eq!(all[0].metrics.nodes_alive.get(), 2);

    drop(all.pop());
    until("its silence is noticed", || all.iter().all(|one| !one.gossip.is_alive(NodeId(3)))).await;
    assert!(all[0].gossip.is_alive(NodeId(2)) && all[1].gossip.is_alive(NodeId(1)));
    let silent_since = all[0].gossip.peer_state(NodeId(3)).unwrap().last_contact_at;
    all.push(cluster.start(NodeId(3), secret.clone()));
    until("it is heard again", || all_alive(&all)).await;
    assert!(all[0].gossip.peer_state(NodeId(3)).unwrap().last_contact_at > silent_since);
    // By now the node has contacted each peer that it knows several times.
    assert_eq!(all[2].metrics.rejected("own").get(), 0, "it does not call itself");

    cluster.roster.send_modify(|roster| _ = roster.insert(NodeId(3), None));
    until("who is removed is ignored", || all[..2].iter().all(|one| one.gossip.peer_state(NodeId(3)).is_none())).await;
    until("and refused", || all[0].metrics.rejected("removed").get() > 0).await;
    assert_eq!(all.iter().map(|one| one.metrics.restarts.get()).sum::<u64>(), 0);
}

#[tokio::test]
async fn a_secret_mismatch_is_reported_on_both_sides_and_fixed_without_a_restart() {
    let mut cluster = TestCluster::of(2).await;
    let one = cluster.start(NodeId(1), secrets(&[SECRET]));
    let two = cluster.start(NodeId(2), secrets(&[OTHER_SECRET]));
    for (running, other) in [(&one, 2), (&two, 1)] {
        until("it is told", || running.gossip.rejected(NodeId(other)).is_some()).await;
        let reason = running.gossip.rejected(NodeId(other)).unwrap();
        assert!(reason.contains("another secret"), "{reason}");
        assert!(running.metrics.rejected("other_secret").get() > 0);
        assert!(!running.gossip.is_alive(NodeId(other)));
    }
    two.gossip.replace_secrets(&secrets(&[SECRET]));
    until("they hear each other", || one.gossip.is_alive(NodeId(2)) && two.gossip.is_alive(NodeId(1))).await;
}

#[tokio::test]
async fn a_secret_whose_file_changes_is_used_and_a_bad_one_is_not() {
    let mut cluster = TestCluster::of(2).await;
    let one = cluster.start(NodeId(1), secrets(&[SECRET]));
    let file = Arc::new(Mutex::new(Err("half written".to_owned())));
    let read = Arc::clone(&file);
    let two = cluster.start_reading(NodeId(2), secrets(&[SECRET]), Arc::new(move || read.lock().clone()));
    two.gossip.renew_secrets();
    until("the old one is in use", || one.gossip.is_alive(NodeId(2)) && two.gossip.is_alive(NodeId(1))).await;
    *file.lock() = Ok(secrets(&[OTHER_SECRET]));
    two.gossip.renew_secrets();
    until("the new one is in use", || {
        one.gossip.rejected(NodeId(2)).is_some_and(|reason| reason.contains("another secret"))
    })
    .await;
}

#[tokio::test]
async fn a_flood_is_bounded_and_gossip_comes_back_after_it() {
    let mut cluster = TestCluster::of(2).await;
    let secret = secrets(&[SECRET]);
    let one = cluster.start(NodeId(1), secret.clone());
    let two = cluster.start(NodeId(2), secret);
    let both_alive = || one.gossip.is_alive(NodeId(2)) && two.gossip.is_alive(NodeId(1));
    until("they hear each other", both_alive).await;
    let to = cluster.sockets[0].local_addr().unwrap();
    let flood = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let pausing = || one.metrics.pauses.get() > 0;
    let pours = async {
        while !pausing() {
            // The kernel drops what does not fit into the socket buffer.
            let _ = flood.send_to(b"a flood of nothing", to).await;
        }
    };
    timeout(SOON, pours).await.unwrap();
    assert!(one.metrics.rejected("foreign").get() > 0);
    until("they hear each other", both_alive).await;
    assert_eq!(one.metrics.restarts.get(), 0);
}
