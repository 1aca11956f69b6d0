//! Measures the cost of a call between two nodes over loopback: combined CPU time of both sides, latency and bytes on
//! the wire.
//!
//!     cargo run --release -p pharos-rpc --example rpc_cost
//!
//! The service echoes the request, either immediately or after a task switch, so the figures cover only the RPC layer.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream};
use pharos_model::clock::SystemClock;
use pharos_model::{Clock, NodeId, Supervisor};
use pharos_rpc::identity::{Members, PeerMembership};
use pharos_rpc::introduction::{Introduction, JoinHandler};
use pharos_rpc::metrics::RpcMetrics;
use pharos_rpc::options::RpcOptions;
use pharos_rpc::peers::{ByteStream, CallError, Method, Peers, Service};
use pharos_rpc::protocol::Versions;
use pharos_rpc::tls::Security;
use pharos_rpc::transport::Tcp;
use pharos_rpc::{Network, NetworkOptions};
use prometheus::Registry;

const BODY_BYTES: usize = 200;
const CALLS: usize = 100_000;
const AT_ONCE: Method = Method(1);
const LATER: Method = Method(2);
const TRANSFER_BYTES: usize = 1 << 30;
const PIECE_BYTES: usize = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(60);

struct Echo;

#[async_trait]
impl Service for Echo {
    async fn call(&self, _: NodeId, method: Method, body: Bytes) -> Result<Bytes, CallError> {
        if method == LATER {
            tokio::task::yield_now().await;
        }
        Ok(body)
    }

    async fn upload(&self, _: NodeId, _: Method, _: Bytes, mut pieces: ByteStream) -> Result<Bytes, CallError> {
        while let Some(piece) = pieces.next().await {
            piece?;
        }
        Ok(Bytes::new())
    }

    async fn download(&self, _: NodeId, _: Method, _: Bytes) -> Result<ByteStream, CallError> {
        Ok(pieces())
    }
}

#[async_trait]
impl JoinHandler for Echo {
    fn introduction(&self) -> Introduction {
        unreachable!("nobody asks")
    }

    async fn handle_join(&self, _: Introduction, _: Bytes) -> Result<Bytes, CallError> {
        unreachable!("nobody asks")
    }
}

fn pieces() -> ByteStream {
    let piece = Bytes::from(vec![7; PIECE_BYTES]);
    stream::iter((0..TRANSFER_BYTES / PIECE_BYTES).map(move |_| Ok(piece.clone()))).boxed()
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() -> Result<(), Box<dyn Error>> {
    let nobody: Members = Arc::new(|_| PeerMembership::Unknown);
    let two = network(NodeId(2), nobody, &Registry::new())?;
    let address = two.serve("127.0.0.1:0", Arc::new(Echo), Arc::new(Echo)).await?;
    let registry = Registry::new();
    let members: Members = Arc::new(move |_| PeerMembership::Member { address: address.clone() });
    let one = Arc::new(network(NodeId(1), members, &registry)?);
    one.call(NodeId(2), AT_ONCE, Bytes::new(), TIMEOUT).await?;

    for callers in [1, 8, 64, 512] {
        for (method, how) in [(AT_ONCE, "at once"), (LATER, "later")] {
            measure_calls(&one, &registry, callers, method, how).await?;
        }
    }
    measure_transfers(&one).await?;
    let before = cpu_time()?;
    tokio::time::sleep(Duration::from_secs(10)).await;
    println!("idle: {:.3} % of a core", (cpu_time()? - before).as_secs_f64() * 10.0);
    one.close().await;
    two.close().await;
    Ok(())
}

fn network(node: NodeId, members: Members, registry: &Registry) -> Result<Network, Box<dyn Error>> {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
    let network = Network::new(NetworkOptions {
        cluster: "cost".to_owned(),
        node,
        address: format!("127.0.0.1:{node}"),
        members,
        spoken: Arc::new(Versions::default),
        security: Security::PlainOnLoopback,
        certificates: None,
        transport: Arc::new(Tcp),
        clock: Arc::clone(&clock),
        seed: node.0,
        options: RpcOptions::default(),
        metrics: RpcMetrics::register(registry)?,
        supervisor: Supervisor::register(&Registry::new(), clock, tokio::time::sleep)?,
    })?;
    network.set_cluster_id("1");
    Ok(network)
}

/// Runs `callers` concurrent callers, each with one call in flight, and prints the figures.
async fn measure_calls(
    network: &Arc<Network>,
    registry: &Registry,
    callers: usize,
    method: Method,
    how: &str,
) -> Result<(), Box<dyn Error>> {
    let cpu = cpu_time()?;
    let bytes = wire_bytes(registry);
    let started = Instant::now();
    let tasks: Vec<_> =
        (0..callers).map(|_| tokio::spawn(call(Arc::clone(network), method, CALLS / callers))).collect();
    let mut latencies = Vec::new();
    for task in tasks {
        latencies.extend(task.await??);
    }
    let took = started.elapsed();
    let count = latencies.len() as f64;
    latencies.sort_unstable();
    let percentile = |percent: usize| latencies[latencies.len() * percent / 100];
    println!(
        "{callers} callers of {BODY_BYTES} bytes, answered {how}: {:.0}/s, {:.1} us of CPU each, p50 {:?}, p99 {:?}, \
         {:.0} bytes on the wire",
        count / took.as_secs_f64(),
        (cpu_time()? - cpu).as_secs_f64() * 1e6 / count,
        percentile(50),
        percentile(99),
        (wire_bytes(registry) - bytes) / count,
    );
    Ok(())
}

async fn call(network: Arc<Network>, method: Method, count: usize) -> Result<Vec<Duration>, CallError> {
    let body = Bytes::from(vec![7; BODY_BYTES]);
    let mut latencies = Vec::with_capacity(count);
    for _ in 0..count {
        let requested_at = Instant::now();
        network.call(NodeId(2), method, body.clone(), TIMEOUT).await?;
        latencies.push(requested_at.elapsed());
    }
    Ok(latencies)
}

async fn measure_transfers(network: &Network) -> Result<(), Box<dyn Error>> {
    let cpu = cpu_time()?;
    let started = Instant::now();
    network.upload(NodeId(2), AT_ONCE, Bytes::new(), pieces()).await?;
    print_transfer("upload", cpu, started)?;
    let cpu = cpu_time()?;
    let started = Instant::now();
    let mut download = network.download(NodeId(2), AT_ONCE, Bytes::new()).await?;
    while let Some(piece) = download.next().await {
        piece?;
    }
    print_transfer("download", cpu, started)
}

fn print_transfer(what: &str, cpu: Duration, started: Instant) -> Result<(), Box<dyn Error>> {
    let mib = (TRANSFER_BYTES >> 20) as f64;
    let took = started.elapsed();
    let cpu = cpu_time()? - cpu;
    println!("{what}: {:.0} MiB/s, {:.0} us of CPU a MiB", mib / took.as_secs_f64(), cpu.as_secs_f64() * 1e6 / mib);
    Ok(())
}

/// Returns the number of bytes that node 1 has sent and received.
fn wire_bytes(registry: &Registry) -> f64 {
    let families = registry.gather();
    let bytes = families.iter().filter(|family| family.name().ends_with("_bytes_total"));
    bytes.flat_map(|family| family.get_metric()).map(|metric| metric.get_counter().get_value()).sum()
}

/// Returns the CPU time that this process has used, with a resolution of 10 ms.
fn cpu_time() -> Result<Duration, Box<dyn Error>> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let (_, fields) = stat.rsplit_once(')').ok_or("no fields")?;
    let ticks: u64 = fields.split_whitespace().skip(11).take(2).map(|field| field.parse::<u64>().unwrap_or(0)).sum();
    Ok(Duration::from_millis(ticks * 10))
}
