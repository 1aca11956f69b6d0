//! The large-head benchmark, which takes millions of series through a seal, a compaction, `kill -9` and a restart.
//! The systems run in turn, because each may need most of the machine.
//!
//! Timestamps jump so that few rounds fill a block and end a day. A real block has hundreds of samples of each
//! series, so the creation of series, their further samples, and sealing and compaction are reported separately.

mod load;
mod meter;
mod pods;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;

use self::load::{FIRST_ROUNDS, Load, QUANTILE_ROUNDS, SEALED_ROUNDS};
use self::meter::{Usage, measure, resident_bytes_max};
use self::pods::Pods;
use super::cluster::start_with;
use super::process::{Kind, Server, sum_of};
use super::remote_write::INTERVAL_MS;
use super::report::{Figure, number};

const NO_SCRAPES: &str = "global: {}\n";
const DAY_MS: i64 = 24 * 3_600_000;
const MAINTENANCE_TIMEOUT: Duration = Duration::from_secs(1800);

/// The parameters of the large-head benchmark.
#[derive(Debug)]
pub struct Plan {
    pub series: usize,
    /// The number of Pharos nodes.
    pub nodes: usize,
    /// Each server is told this limit, and fails the benchmark if its anonymous memory exceeds it.
    pub memory_bytes: u64,
}

/// Measures Pharos and VictoriaMetrics.
pub async fn run(kinds: &[Kind], root: &Path, plan: &Plan, now_ms: i64) -> Result<Vec<Figure>> {
    let pods = Pods::new(plan.series);
    let midnight_ms = (now_ms / DAY_MS - 1) * DAY_MS;
    let mut figures = Vec::new();
    for &kind in kinds.iter().filter(|kind| **kind != Kind::Prometheus) {
        let folder = tempfile::tempdir_in(root)?;
        let folder = folder.path();
        let servers = start(kind, folder, plan).await?;
        // VictoriaMetrics indexes all series again each day, which few rounds would exaggerate. Its rounds are in one day.
        let midnight_ms = if kind == Kind::Pharos { midnight_ms } else { midnight_ms - DAY_MS / 2 };
        let load = Load { pods: &pods, midnight_ms, rounds: 0 };
        let mut system = System { kind, servers, folder, plan, load, figures };

        system.write_until("new series", 1).await?;
        system.write_until("known series", SEALED_ROUNDS).await?;
        system.write_until("closing the blocks", FIRST_ROUNDS).await?;
        system.write_during_maintenance().await?;
        system.query_quantile().await?;
        if kind == Kind::Pharos {
            system.kill_restart_and_check().await?;
        }
        figures = system.figures;
    }
    Ok(figures)
}

async fn start(kind: Kind, folder: &Path, plan: &Plan) -> Result<Vec<Server>> {
    if kind == Kind::Pharos {
        let limit = format!("--memory.limit={}B", plan.memory_bytes);
        return start_with(folder, plan.nodes, None, NO_SCRAPES, &[&limit]).await;
    }
    // In a container, VictoriaMetrics gives its caches this share of the limit.
    let caches = format!("-memory.allowedBytes={}", plan.memory_bytes / 100 * 60);
    Ok(vec![Server::start(kind, folder, NO_SCRAPES, &[&caches, "-search.maxQueryDuration=10m"]).await?])
}

/// The servers of one system, and what has been measured.
struct System<'a> {
    kind: Kind,
    servers: Vec<Server>,
    folder: &'a Path,
    plan: &'a Plan,
    load: Load<'a>,
    figures: Vec<Figure>,
}

impl System<'_> {
    /// Sends rounds as fast as the system takes them, until there have been `rounds` in all.
    async fn write_until(&mut self, phase: &str, rounds: usize) -> Result<()> {
        self.write(phase, Duration::ZERO, async |_: &[Server], written: usize| Ok(written >= rounds)).await
    }

    /// Sends rounds in real time until Pharos has sealed and compacted the first ones. VictoriaMetrics merges its
    /// files all the time.
    async fn write_during_maintenance(&mut self) -> Result<()> {
        let interval = Duration::from_millis(INTERVAL_MS as u64);
        let kind = self.kind;
        let deadline = Instant::now() + MAINTENANCE_TIMEOUT;
        let is_done = async |servers: &[Server], written: usize| {
            ensure!(Instant::now() < deadline, "sealing and compaction took over {MAINTENANCE_TIMEOUT:?}");
            Ok(written >= QUANTILE_ROUNDS && (kind != Kind::Pharos || is_compacted(servers).await?))
        };
        self.write("sealing and compaction", interval, is_done).await
    }

    async fn write(
        &mut self,
        phase: &str,
        round_length: Duration,
        is_done: impl AsyncFn(&[Server], usize) -> Result<bool>,
    ) -> Result<()> {
        let first = self.load.rounds;
        let writes = async {
            let mut slowest = Duration::ZERO;
            while !is_done(&self.servers, self.load.rounds).await? {
                slowest = self.load.write_round(&self.servers, round_length).await?.max(slowest);
            }
            Ok(slowest)
        };
        let (usage, slowest) = measure(&self.servers, self.folder, writes).await?;

        let rounds = self.load.rounds - first;
        let samples = (rounds * self.load.pods.series()) as f64;
        self.record(phase, "rounds", "", rounds as f64);
        self.record(phase, "a sample", "CPU-us", usage.cpu_seconds * 1e6 / samples);
        self.record(phase, "slowest write", "s", slowest.as_secs_f64());
        self.record(phase, "writes at the device", "MB", usage.device_bytes / 1e6);
        self.record(phase, "writes charged to the servers", "MB", usage.charged_bytes / 1e6);
        self.record_usage(phase, usage)
    }

    async fn query_quantile(&mut self) -> Result<()> {
        self.servers[0].flush().await?;
        for phase in ["quantile", "quantile again"] {
            let (usage, ()) = measure(&self.servers, self.folder, self.load.check_quantile(&self.servers[0])).await?;
            self.record_usage(phase, usage)?;
        }
        Ok(())
    }

    /// Kills all nodes at once, and later restarts one after another. No sample is sent twice, so one check at the
    /// end finds what any step has lost.
    async fn kill_restart_and_check(&mut self) -> Result<()> {
        let waits = try_join_all(self.servers.iter_mut().map(Server::kill_and_restart)).await?;
        self.record("kill -9", "time until ready", "s", waits.into_iter().max().unwrap_or_default().as_secs_f64());
        self.record("kill -9", "peak resident memory", "MB", resident_bytes_max(&self.servers[0])? / 1e6);
        self.write_until("after kill -9", self.load.rounds + 1).await?;

        let mut longest = Duration::ZERO;
        for server in &mut self.servers {
            longest = server.restart().await?.max(longest);
        }
        self.record("restart", "time until ready", "s", longest.as_secs_f64());

        let (usage, ()) = measure(&self.servers, self.folder, self.load.check_samples(&self.servers)).await?;
        println!("pharos: all {} samples are stored", self.load.rounds * self.load.pods.series());
        self.record_usage("reading all samples", usage)
    }

    fn record_usage(&mut self, phase: &str, usage: Usage) -> Result<()> {
        self.record(phase, "elapsed", "s", usage.elapsed.as_secs_f64());
        self.record(phase, "CPU", "CPU-s", usage.cpu_seconds);
        self.record(phase, "peak memory of a server", "MB", usage.peak_bytes as f64 / 1e6);
        ensure!(usage.peak_bytes <= self.plan.memory_bytes, "{} has exceeded its memory limit", self.kind.name());
        Ok(())
    }

    /// Adds a figure, and prints it at once, because a run is long and may fail later.
    fn record(&mut self, phase: &str, what: &str, unit: &'static str, value: f64) {
        let name = format!("{phase}: {what}");
        println!("{}: {name}: {} {unit}", self.kind.name(), number(value));
        let at = self.figures.iter().position(|figure| figure.name == name).unwrap_or(self.figures.len());
        if at == self.figures.len() {
            self.figures.push(Figure::new(name, unit));
        }
        self.figures[at].values.insert(self.kind, value);
    }
}

/// Returns whether every partition has merged the files that it has sealed.
async fn is_compacted(servers: &[Server]) -> Result<bool> {
    let status = servers[0].get("/api/v1/status/cluster").await?;
    let partitions = status["partitions"].as_array().context("the status has no partitions")?.len();
    let metrics = try_join_all(servers.iter().map(Server::metrics)).await?.concat();
    let files = |level: u8| sum_of(&metrics, &format!("pharos_storage_files{{level=\"{level}\"}}"));
    Ok(files(0) == 0.0 && files(1) >= partitions as f64)
}
