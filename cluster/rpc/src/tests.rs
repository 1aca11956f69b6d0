//! RPC tests, over real loopback sockets or, where time has to be paused, in memory.

mod calls;
mod faults;
mod join_handler;
mod link;
mod memory;
mod tls;
mod transfers;
mod unidentified;

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::{StreamExt, stream};
use pharos_model::clock::SystemClock;
use prometheus::Registry;
use tokio::sync::{Notify, Semaphore};

use super::introduction::Introduction;
use super::transport::Tcp;
use super::*;
use crate::protocol::Versions;

const CLUSTER_ID: &str = "000000000000000000000000000000c1";
const TIMEOUT: Duration = Duration::from_secs(60);

const ECHO: Method = Method(1);
const NUMBERED: Method = Method(2);
const WAIT: Method = Method(3);
const REJECT: Method = Method(4);
const PANIC: Method = Method(5);
const LARGE: Method = Method(6);
const SINK: Method = Method(0x101);
const STUCK: Method = Method(0x102);
const SOURCE: Method = Method(0x103);

/// The membership list that all nodes of a test share.
#[derive(Clone, Default)]
struct AddressBook(Arc<Mutex<HashMap<NodeId, PeerMembership>>>);

impl AddressBook {
    fn put(&self, node: NodeId, status: PeerMembership) {
        self.0.lock().insert(node, status);
    }

    fn member(&self, node: NodeId, address: &str) {
        self.put(node, PeerMembership::Member { address: address.to_owned() });
    }

    fn members(&self) -> Members {
        let book = self.clone();
        Arc::new(move |node| book.0.lock().get(&node).cloned().unwrap_or(PeerMembership::Unknown))
    }
}

/// A scripted service that responds, blocks or rejects, and records its requests.
#[derive(Default)]
struct Script {
    numbers: Mutex<Vec<u64>>,
    begun: AtomicUsize,
    /// Number of blocked calls, blocked uploads and open downloads.
    held: Arc<AtomicUsize>,
    go_on: Notify,
    /// Number of pieces that downloads have produced.
    produced: Arc<AtomicUsize>,
}

/// A guard that counts one request in [`Script::held`].
struct InFlightGuard(Arc<AtomicUsize>);

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Script {
    fn hold(&self) -> InFlightGuard {
        self.begun.fetch_add(1, Ordering::SeqCst);
        self.held.fetch_add(1, Ordering::SeqCst);
        InFlightGuard(Arc::clone(&self.held))
    }

    fn held(&self) -> usize {
        self.held.load(Ordering::SeqCst)
    }
}

fn number(body: &[u8]) -> u64 {
    u64::from_le_bytes(body[..8].try_into().expect("eight bytes"))
}

/// Returns the `n`th piece of a download: 64 KiB that encode `n`.
fn piece(n: usize) -> Bytes {
    let mut piece = vec![n as u8; 64 << 10];
    piece[..8].copy_from_slice(&(n as u64).to_le_bytes());
    piece.into()
}

#[async_trait]
impl Service for Script {
    async fn call(&self, from: NodeId, method: Method, body: Bytes) -> Result<Bytes, CallError> {
        match method {
            ECHO => Ok(body),
            NUMBERED => {
                tokio::task::consume_budget().await;
                self.numbers.lock().push(number(&body));
                tokio::task::yield_now().await;
                Ok(body)
            }
            WAIT => {
                let _held = self.hold();
                self.go_on.notified().await;
                Ok(body)
            }
            REJECT => Err(CallError::Rejected { reason: format!("not for node {from}") }),
            PANIC => panic!("as asked"),
            LARGE => Ok(Bytes::from(vec![0; 9 << 20])),
            _ => Err(CallError::Rejected { reason: "unknown method".to_owned() }),
        }
    }

    async fn upload(
        &self,
        _: NodeId,
        method: Method,
        header: Bytes,
        mut pieces: ByteStream,
    ) -> Result<Bytes, CallError> {
        let _held = self.hold();
        if method == STUCK {
            self.go_on.notified().await;
        }
        let mut bytes = 0u64;
        let mut digest = crc32fast::Hasher::new();
        while let Some(piece) = pieces.next().await {
            let piece = piece?;
            bytes += piece.len() as u64;
            digest.update(&piece);
        }
        Ok(format!("{} {bytes} {:08x}", String::from_utf8_lossy(&header), digest.finalize()).into())
    }

    async fn download(&self, _: NodeId, method: Method, header: Bytes) -> Result<ByteStream, CallError> {
        if method != SOURCE {
            return Err(CallError::Rejected { reason: "no such source".to_owned() });
        }
        let count = number(&header) as usize;
        let held = self.hold();
        let produced = Arc::clone(&self.produced);
        let pieces = stream::iter(0..count).map(move |n| {
            let _held = &held;
            produced.fetch_add(1, Ordering::SeqCst);
            Ok(piece(n))
        });
        let failure = (header.len() > 8).then(|| Err(CallError::Rejected { reason: "the disk is gone".to_owned() }));
        Ok(pieces.chain(stream::iter(failure)).boxed())
    }
}

#[async_trait]
impl JoinHandler for Script {
    fn introduction(&self) -> Introduction {
        Introduction {
            process: 20,
            name: "main".to_owned(),
            node: NodeId(2),
            address: "127.0.0.1:2".to_owned(),
            initial_nodes: vec!["127.0.0.1:1".to_owned()],
            cluster: Some(CLUSTER_ID.to_owned()),
            members: vec![(NodeId(2), "127.0.0.1:2".to_owned())],
            removed: vec![NodeId(3)],
            revision: 9,
            configuration: Some(7),
        }
    }

    async fn handle_join(&self, applicant: Introduction, details: Bytes) -> Result<Bytes, CallError> {
        match &details[..] {
            b"no" => Err(CallError::Rejected { reason: "no room".to_owned() }),
            _ => Ok(format!("{} of {}", applicant.node, applicant.name).into()),
        }
    }
}

/// A test node. It shuts down when it is dropped.
struct TestNode {
    network: Arc<Network>,
    script: Arc<Script>,
    registry: Registry,
    address: String,
}

fn setup(node: NodeId, book: &AddressBook, registry: &Registry) -> NetworkOptions {
    NetworkOptions {
        cluster: "main".to_owned(),
        node,
        address: format!("127.0.0.1:{}", node.0),
        members: book.members(),
        spoken: Arc::new(Versions::default),
        security: Security::PlainOnLoopback,
        certificates: None,
        transport: Arc::new(Tcp),
        clock: Arc::new(SystemClock::default()),
        seed: 7,
        options: RpcOptions::default(),
        metrics: RpcMetrics::register(registry).expect("an empty registry"),
        supervisor: Supervisor::register(&Registry::new(), Arc::new(SystemClock::default()), tokio::time::sleep)
            .expect("an empty registry"),
    }
}

impl TestNode {
    /// Starts a member of `book` that listens on a port of its own.
    async fn start(node: NodeId, book: &AddressBook) -> Self {
        Self::start_with(node, book, "127.0.0.1:0", |_| ()).await
    }

    async fn start_with(
        node: NodeId,
        book: &AddressBook,
        listen: &str,
        change: impl FnOnce(&mut NetworkOptions),
    ) -> Self {
        let registry = Registry::new();
        let mut setup = setup(node, book, &registry);
        change(&mut setup);
        let network = Arc::new(Network::new(setup).expect("a network"));
        network.set_cluster_id(CLUSTER_ID);
        let script = Arc::new(Script::default());
        let address = network.serve(listen, script.clone(), script.clone()).await.expect("a free port");
        book.member(node, &address);
        Self { network, script, registry, address }
    }

    async fn call(&self, to: NodeId, method: Method, body: impl Into<Bytes>) -> Result<Bytes, CallError> {
        self.network.call(to, method, body.into(), TIMEOUT).await
    }

    /// Retries a call to `to` until it succeeds.
    async fn reaches(&self, to: NodeId) {
        while self.call(to, ECHO, "?").await.is_err() {
            // Sleeping lets paused time advance, which it does only when all tasks are idle.
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    fn spawn_call(&self, to: NodeId, method: Method, body: Bytes) -> tokio::task::JoinHandle<Result<Bytes, CallError>> {
        let network = Arc::clone(&self.network);
        tokio::spawn(async move { network.call(to, method, body, TIMEOUT).await })
    }

    /// Returns the sum of all series of the metric `name` that have these labels.
    fn metric(&self, name: &str, labels: &[(&str, &str)]) -> f64 {
        let families = self.registry.gather();
        let metrics = families.iter().filter(|family| family.name() == name).flat_map(|family| family.get_metric());
        let has = |metric: &prometheus::proto::Metric, label: &(&str, &str)| {
            metric.get_label().iter().any(|pair| (pair.name(), pair.value()) == *label)
        };
        metrics
            .filter(|metric| labels.iter().all(|label| has(metric, label)))
            .map(|metric| metric.get_counter().get_value() + metric.get_gauge().get_value())
            .sum()
    }
}

/// Waits until `holds` returns true.
async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let waits = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, waits).await.unwrap_or_else(|_| panic!("never came true: {what}"));
}

fn reason(error: CallError) -> String {
    match error {
        CallError::Unreachable { reason, .. } => reason,
        other => panic!("{other:?}, expected it to be unreachable"),
    }
}
