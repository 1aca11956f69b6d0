//! Tests a rolling upgrade from the previous release to this one, while the cluster serves writes and queries.
//!
//! The test needs the binary of a release, so `cargo test` does not include it. Run `make test-upgrade RELEASED=FILE`
//! after every change to a stored format or to a message between nodes.

#[path = "upgrade/features.rs"]
mod features;
#[path = "node/harness.rs"]
#[allow(dead_code, unreachable_pub, reason = "the harness is shared with the whole-node tests, which use all of it")]
mod harness;
#[path = "upgrade/peer_requests.rs"]
mod peer_requests;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, RwLock};

use serde_json::Value;
use tempfile::tempdir;

use crate::harness::{BINARY, NO_SCRAPES, Node, WRITE_HEADERS, eventually, free_port, now_ms, send, write_request};

/// The environment variable with the path of the released binary.
const RELEASED: &str = "PHAROS_RELEASED";
/// The number of nodes. It exceeds the replicas per partition, so that every node has to read from others.
const NODES: usize = 5;
/// The number of upgraded nodes at which the features that both releases have are used.
const MIXED_AT: usize = 2;
const PARTITIONS: usize = 4;
const SERIES: usize = 40;
/// The number of queries that each node in service must complete between two upgrades.
const QUERIES: usize = 12;
const QUERY_CLIENTS: usize = 2;

/// The expected value of an expression in round `k`. It is known because every series has the round number as its
/// value.
type Expected = fn(f64) -> f64;
const EXPRESSIONS: &[(&str, Expected)] = &[
    ("sum(m)", |k| k * SERIES as f64),
    ("count(m)", |_| SERIES as f64),
    ("sum(m) / count(m)", |k| k),
    ("max(max_over_time(m[10m]))", |k| k),
    ("quantile(0.5, m)", |k| k),
    ("scalar(topk(1, m)) + 0 * count(m)", |k| k),
    ("sum(m * on (instance) group_left () m)", |k| k * k * SERIES as f64),
    ("sum(sum_over_time(m[1ms]))", |k| k * SERIES as f64),
    ("count(m > 0) + on () absent(none)", |_| SERIES as f64 + 1.0),
];

/// A node as clients see it.
struct Served {
    address: String,
    /// Whether the node receives requests, as a load balancer would decide from its readiness.
    in_service: bool,
    is_new: bool,
    completed: AtomicUsize,
}

/// The state that all clients share.
struct Clients {
    nodes: Vec<RwLock<Served>>,
    /// The timestamp and number of the newest acknowledged round.
    acked: Mutex<(i64, u32)>,
    ended: AtomicBool,
    figures: Mutex<Figures>,
}

#[derive(Debug, Default)]
struct Figures {
    rounds: usize,
    /// The number of writes that were retried.
    writes_repeated: usize,
    queries: usize,
    wrong: Vec<String>,
    /// The queries that failed on nodes of this version.
    failed: Vec<String>,
    failed_on_released: Vec<String>,
}

impl Clients {
    fn of(nodes: &[Node]) -> Self {
        let served = |node: &Node| Served {
            address: node.address.clone(),
            in_service: true,
            is_new: false,
            completed: AtomicUsize::new(0),
        };
        Self {
            nodes: nodes.iter().map(|node| RwLock::new(served(node))).collect(),
            acked: Mutex::default(),
            ended: AtomicBool::new(false),
            figures: Mutex::default(),
        }
    }

    /// Writes one round after another, retrying each until it is acknowledged.
    fn write(&self) {
        let names: Vec<String> = (0..SERIES).map(|i| format!("i{i}")).collect();
        let labels: Vec<_> = names.iter().map(|name| [("__name__", "m"), ("instance", name), ("job", "j")]).collect();
        let mut round = 0;
        let mut last_ms = 0;
        let mut at = 0;
        while !self.ended.load(Ordering::Relaxed) {
            round += 1;
            last_ms = now_ms().max(last_ms + 1);
            let sample = [(last_ms, f64::from(round))];
            let series: Vec<_> = labels.iter().map(|labels| (labels.as_slice(), sample.as_slice())).collect();
            let body = write_request(&series);
            loop {
                at = (at + 1) % self.nodes.len();
                let node = self.nodes[at].read().unwrap();
                if !node.in_service {
                    continue;
                }
                let response = send("POST /api/v1/write HTTP/1.1", &node.address, &WRITE_HEADERS, &body);
                match response {
                    Some((200..=299, _)) => break,
                    Some((status @ 400..=499, text)) if status != 429 => {
                        panic!("a sender drops what is refused: {text}")
                    }
                    _ => self.figures.lock().unwrap().writes_repeated += 1,
                }
            }
            *self.acked.lock().unwrap() = (last_ms, round);
            self.figures.lock().unwrap().rounds += 1;
        }
    }

    /// Queries all nodes in turn.
    fn query(&self, first: usize) {
        let mut at = first;
        while !self.ended.load(Ordering::Relaxed) {
            at += 1;
            let node = self.nodes[at % self.nodes.len()].read().unwrap();
            let (ts, round) = *self.acked.lock().unwrap();
            if !node.in_service || round == 0 {
                continue;
            }
            let (text, expected) = EXPRESSIONS[at / self.nodes.len() % EXPRESSIONS.len()];
            let expected = expected(f64::from(round));
            let form = form_urlencoded::Serializer::new(String::new())
                .append_pair("query", text)
                .append_pair("time", &format!("{}.{:03}", ts / 1000, ts % 1000))
                .finish();
            let response = send(&format!("GET /api/v1/query?{form} HTTP/1.1"), &node.address, &[], b"");
            let mut figures = self.figures.lock().unwrap();
            figures.queries += 1;
            match response {
                Some((200, body)) => {
                    let value = number(&body);
                    if value != Some(expected) {
                        figures.wrong.push(format!("{text} in round {round}: {value:?}, not {expected}: {body}"));
                    }
                    node.completed.fetch_add(1, Ordering::Relaxed);
                }
                other => {
                    let failed = if node.is_new { &mut figures.failed } else { &mut figures.failed_on_released };
                    failed.push(format!("{text}: {other:?}"));
                }
            }
        }
    }

    /// Waits until every node in service has completed `QUERIES` more queries.
    fn wait_for_responses(&self) {
        let all = || self.nodes.iter().map(|node| node.read().unwrap());
        let before: Vec<_> = all().map(|node| node.completed.load(Ordering::Relaxed)).collect();
        let responses = |(node, before): (std::sync::RwLockReadGuard<'_, Served>, &usize)| {
            !node.in_service || node.completed.load(Ordering::Relaxed) >= before + QUERIES
        };
        eventually("every node answers", || all().zip(&before).all(responses));
    }

    /// Takes a node out of service, after waiting for its requests in flight.
    fn take_out(&self, at: usize) {
        self.nodes[at].write().unwrap().in_service = false;
    }

    fn put_back(&self, at: usize) {
        let mut node = self.nodes[at].write().unwrap();
        (node.in_service, node.is_new) = (true, true);
    }
}

/// Returns the value of a scalar, or of the only element of a vector.
fn number(body: &str) -> Option<f64> {
    let result = serde_json::from_str::<Value>(body).ok()?["data"]["result"].take();
    let value = result.get(0)?.get("value").unwrap_or(&result);
    value.get(1)?.as_str()?.parse().ok()
}

/// Upgrades a node as an operator would. The node reports that it is not ready, transfers its leaderships, exits, and
/// restarts with the new version.
fn replace(nodes: &mut [Node], peers: &[u16], at: usize, clients: &Clients) {
    clients.take_out(at);
    nodes[at].signal("TERM");
    eventually("it is not ready any more", || nodes[at].get("/-/ready").0 != 200);
    let other = (at + 1) % nodes.len();
    let peer = format!("127.0.0.1:{}", peers[at]);
    eventually("others lead everything", || {
        let status = nodes[other].data("/api/v1/status/cluster");
        let own = status["nodes"].as_array().unwrap().iter().find(|node| node["peer"] == peer.as_str()).unwrap();
        let partitions = status["partitions"].as_array().unwrap();
        partitions.iter().all(|one| one["leader"].is_string() && one["leader"] != own["id"])
    });
    assert_eq!(nodes[at].terminate(), 0);
    nodes[at].program = PathBuf::from(BINARY);
    nodes[at].restart();
    clients.put_back(at);
    wait_at_rest(&nodes[other]);
}

/// Waits until each partition has its replicas. No node then holds all partitions.
fn wait_at_rest(queried: &Node) {
    eventually("all partitions are at rest", || {
        let status = queried.data("/api/v1/status/cluster");
        let partitions = status["partitions"].as_array().unwrap();
        let rests = |one: &Value| one["state"] == "ok" && one["replicas"].as_array().unwrap().len() == 3;
        partitions.len() == PARTITIONS && partitions.iter().all(rests)
    });
}

/// Starts nodes that bootstrap a cluster together. Each holds some of the partitions.
fn begin(program: &Path, own: &Path, peers: &[u16]) -> Vec<Node> {
    let addresses: Vec<String> = peers.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let start = |(at, port): (usize, &u16)| {
        let flags = [
            format!("--object-store=file://{}", own.join("objects").display()),
            format!("--cluster.partitions={PARTITIONS}"),
            "--cluster.name=test".to_owned(),
            format!("--cluster.listen-address=127.0.0.1:{port}"),
            format!("--cluster.initial-nodes={}", addresses.join(",")),
            "--web.enable-admin-api".to_owned(),
            "--web.enable-mimir-api".to_owned(),
            "--web.shutdown-delay=1h".to_owned(),
            // Growth takes effect at the next block boundary.
            "--storage.seal-interval=1m".to_owned(),
        ];
        let folder = own.join(at.to_string());
        std::fs::create_dir_all(&folder).unwrap();
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        Node::launch_program(program, &folder, NO_SCRAPES, &flags)
    };
    let nodes: Vec<Node> = peers.iter().enumerate().map(start).collect();
    for node in &nodes {
        eventually("a node is ready", || node.get("/-/ready").0 == 200);
    }
    wait_at_rest(&nodes[0]);
    nodes
}

#[test]
fn a_rolling_upgrade_serves_queries_throughout() {
    let released =
        std::env::var_os(RELEASED).map(PathBuf::from).expect("run this with `make test-upgrade RELEASED=FILE`");
    let own = tempdir().unwrap();
    let peers: Vec<u16> = (0..NODES).map(|_| free_port()).collect();
    let mut nodes = begin(&released, own.path(), &peers);
    let clients = Clients::of(&nodes);
    std::thread::scope(|scope| {
        scope.spawn(|| clients.write());
        for at in 0..QUERY_CLIENTS {
            let clients = &clients;
            scope.spawn(move || clients.query(at * NODES / QUERY_CLIENTS));
        }
        // The guard stops the clients when the test finishes, even if it panics.
        let _ended = Ending(&clients.ended);
        clients.wait_for_responses();
        for at in 0..NODES {
            replace(&mut nodes, &peers, at, &clients);
            clients.wait_for_responses();
            if at + 1 == MIXED_AT {
                features::assert_tenants_work(&nodes);
                nodes.iter().for_each(peer_requests::assert_served);
            }
        }
        peer_requests::assert_served(&nodes[0]);
        clients.wait_for_responses();
        features::assert_growth_works(&nodes);
        clients.wait_for_responses();
    });
    features::assert_auth_works(&nodes);
    let figures = clients.figures.into_inner().unwrap();
    println!(
        "{} queries: {} wrong, {} failed on new nodes, {} on released ones; {} rounds written, {} requests repeated",
        figures.queries,
        figures.wrong.len(),
        figures.failed.len(),
        figures.failed_on_released.len(),
        figures.rounds,
        figures.writes_repeated,
    );
    assert!(figures.wrong.is_empty() && figures.failed.is_empty(), "{figures:#?}");
}

struct Ending<'a>(&'a AtomicBool);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
