//! One server or a cluster under measurement. Requests go to its nodes in turn, and its costs are summed over them.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};

use super::workload::Request;
use crate::versus::cluster;
use crate::versus::process::{CpuMeter, Kind, Server};

const SEAL_TIMEOUT: Duration = Duration::from_secs(600);
const SEAL_POLL: Duration = Duration::from_secs(1);
/// A system is idle if it uses less than this share of a core. One that stays busy is measured anyway.
const IDLE_CPU_MAX: f64 = 0.15;
const IDLE_POLLS_MAX: usize = 60;

pub(super) struct System {
    pub name: String,
    nodes: Vec<Server>,
}

impl System {
    /// Starts Pharos as one and as three nodes, the same for the build `before`, and each peer.
    pub(super) async fn start_all(kinds: &[Kind], root: &Path, before: Option<&Path>) -> Result<Vec<Self>> {
        let mut systems = Vec::new();
        for (build, program) in [("pharos", None)].into_iter().chain(before.map(|program| ("before", Some(program)))) {
            for size in [1, 3] {
                let name = format!("{build} x{size}");
                systems.push(Self { nodes: cluster::start(&root.join(&name), size, program).await?, name });
            }
        }
        for &kind in kinds.iter().filter(|kind| **kind != Kind::Pharos) {
            let nodes = vec![Server::start(kind, root, "global: {}\n", &[]).await?];
            systems.push(Self { name: kind.name().to_owned(), nodes });
        }
        Ok(systems)
    }

    pub(super) fn kind(&self) -> Kind {
        self.nodes[0].kind
    }

    fn node(&self, turn: usize) -> &Server {
        &self.nodes[turn % self.nodes.len()]
    }

    pub(super) async fn write(&self, bodies: &[Bytes], round: usize, writers: usize) -> Result<()> {
        let writes = bodies.iter().enumerate().map(|(at, body)| self.node(round + at).write_patiently(body.clone()));
        stream::iter(writes).buffer_unordered(writers).try_collect().await
    }

    pub(super) async fn flush(&self) -> Result<()> {
        try_join_all(self.nodes.iter().map(Server::flush)).await.map(drop)
    }

    /// Waits until no head has a sample before `until_ms`. VictoriaMetrics has no head.
    pub(super) async fn wait_until_sealed(&self, until_ms: i64) -> Result<()> {
        let begun = Instant::now();
        for node in self.nodes.iter().filter(|node| node.kind != Kind::VictoriaMetrics) {
            while node.counter("prometheus_tsdb_head_min_time").await? < until_ms as f64 {
                ensure!(begun.elapsed() < SEAL_TIMEOUT, "{} has not sealed its samples", self.name);
                tokio::time::sleep(SEAL_POLL).await;
            }
        }
        Ok(())
    }

    /// Waits for merges and garbage collections to end, so that they are not counted as the cost of queries.
    pub(super) async fn wait_until_idle(&self) -> Result<()> {
        for _ in 0..IDLE_POLLS_MAX {
            let meter = self.cpu_meter()?;
            tokio::time::sleep(SEAL_POLL).await;
            if self.cpu_since(&meter)? < IDLE_CPU_MAX * SEAL_POLL.as_secs_f64() {
                break;
            }
        }
        Ok(())
    }

    pub(super) async fn run_query(&self, request: &Request, turn: usize) -> Result<Bytes> {
        self.node(turn).fetch(&request.path, &request.parameters).await
    }

    /// Returns the sum of one of the nodes' own metrics.
    pub(super) async fn metric(&self, name: &str) -> Result<f64> {
        Ok(try_join_all(self.nodes.iter().map(|node| node.counter(name))).await?.iter().sum())
    }

    pub(super) fn cpu_meter(&self) -> Result<Vec<CpuMeter>> {
        self.nodes.iter().map(Server::cpu_meter).collect()
    }

    pub(super) fn cpu_since(&self, meters: &[CpuMeter]) -> Result<f64> {
        self.nodes.iter().zip(meters).map(|(node, meter)| node.cpu_since(meter)).sum()
    }

    pub(super) fn anonymous_bytes(&self) -> Result<u64> {
        self.nodes.iter().map(Server::anonymous_bytes).sum()
    }
}
