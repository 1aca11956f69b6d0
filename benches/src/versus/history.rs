//! The history benchmark, which measures the stored size, compaction cost and dashboard query cost of months of data,
//! compared with VictoriaMetrics and Thanos.

mod churn;
mod churn_queries;
mod load;
mod queries;
mod series;
mod slo;
mod slo_rules;
mod thanos;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use anyhow::Result;
use pharos_model::TimestampMs;

use self::churn::Churn;
use self::load::{BLOCK_MS, Workload};
use super::cluster;
use super::process::{Kind, Server};
use super::report::{self, Figure};
use super::scrapes::read_scrapes;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
/// The file that stores the end time of the history.
const END_FILE: &str = "end_ms";
/// The marker file in the directory of a server that has loaded the whole history.
const DONE_FILE: &str = "done";
const PHAROS_FLAGS: [&str; 1] = ["--query.max-samples=100000000000"];
/// Flags that shorten how long old manifests are retained for queries, because an import waits while there are many of
/// them.
const LOADING_FLAGS: [&str; 2] = ["--query.timeout=20s", "--object-store.delete-delay=21s"];
/// Pods are written a block at a time, one series after another.
const WRITING_FLAGS: [&str; 1] = ["--storage.seal-interval=14d"];
const PHAROS_CONFIG: &str = "storage: {tsdb: {out_of_order_time_window: 15d}}";
/// All requests but those of a rule bypass the cache by a parameter.
const VICTORIA_METRICS_FLAGS: [&str; 3] =
    ["-search.disableCache=false", "-search.maxQueryDuration=1h", "-search.maxSamplesPerQuery=0"];

/// What the history consists of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// This many hosts with 507 series each, which are kept raw and downsampled.
    Hosts(usize),
    /// A Kubernetes cluster with this many running pods, which is kept raw.
    Pods(NonZeroUsize),
    /// The inputs of SLO rules, whose raw samples expire after 15 days.
    Slo,
}

impl Scenario {
    fn storage_flags(self) -> &'static [&'static str] {
        match self {
            Self::Hosts(_) => &["--storage.tsdb.retention.time=10y", "--storage.downsampling"],
            Self::Pods(_) => &["--storage.tsdb.retention.time=10y"],
            Self::Slo => &[
                "--storage.tsdb.retention.time=15d",
                "--storage.retention.resolution-5m=13w",
                "--storage.retention.resolution-1h=1y",
            ],
        }
    }

    fn end_ms(self, now_ms: TimestampMs) -> TimestampMs {
        if self == Self::Slo { now_ms / HOUR_MS * HOUR_MS } else { now_ms / BLOCK_MS * BLOCK_MS - BLOCK_MS }
    }

    fn has_pods(self) -> bool {
        matches!(self, Self::Pods(_))
    }
}

#[derive(Debug)]
pub struct Plan {
    pub scenario: Scenario,
    pub nodes: NonZeroUsize,
    /// Whether Thanos is measured, if it is installed.
    pub with_thanos: bool,
    /// Further flags of Pharos.
    pub flags: Vec<String>,
    pub days: i64,
    pub interval_ms: i64,
    /// The URL of the object store. If it is `None`, data files are stored in a local directory.
    pub object_store: Option<String>,
    pub folder: PathBuf,
}

pub async fn run(kinds: &[Kind], archive: &Path, plan: &Plan, now_ms: TimestampMs) -> Result<()> {
    let end_file = plan.folder.join(END_FILE);
    if !end_file.exists() {
        std::fs::create_dir_all(&plan.folder)?;
        std::fs::write(&end_file, plan.scenario.end_ms(now_ms).to_string())?;
    }
    let end_ms = std::fs::read_to_string(end_file)?.trim().parse()?;
    let mut servers = Vec::new();
    for &kind in kinds.iter().filter(|kind| **kind != Kind::Prometheus) {
        let done_file = plan.folder.join(kind.name()).join(DONE_FILE);
        if !done_file.exists() {
            report::print("history at rest", &fill(kind, archive, plan, end_ms).await?);
            std::fs::write(done_file, "")?;
        }
        servers.push(start(kind, plan, &["--query.timeout=1h"]).await?);
    }
    let with_thanos = plan.with_thanos && plan.scenario != Scenario::Slo;
    if with_thanos && Kind::Thanos.program().is_some() {
        let done_file = plan.folder.join(format!("{}-{DONE_FILE}", Kind::Thanos.name()));
        if !done_file.exists() {
            let mut workload = workload_of(archive, plan, end_ms)?;
            let mut samples = 0;
            for times in load::blocks(plan, end_ms) {
                samples += load::write_block(&mut *workload, &times, plan)?.1;
            }
            report::print("history at rest", &thanos::fill(plan, samples as f64)?);
            std::fs::write(done_file, "")?;
        }
        servers.push(thanos::start(plan).await?);
    }
    if kinds.contains(&Kind::Pharos) {
        match plan.scenario {
            Scenario::Hosts(_) => report::print("queries of history", &queries::run(&mut servers, plan, end_ms).await?),
            Scenario::Pods(pods) => {
                let pod = churn_of(pods, plan, end_ms).recent_pod();
                churn_queries::run(&mut servers, &pod, plan.days, end_ms).await?;
            }
            Scenario::Slo => report::print("SLO rules", &slo_rules::run(&servers, end_ms).await?),
        }
    }
    Ok(())
}

fn churn_of(pods: NonZeroUsize, plan: &Plan, end_ms: TimestampMs) -> Churn {
    Churn::new(pods.get(), end_ms - plan.days * DAY_MS..end_ms)
}

async fn start(kind: Kind, plan: &Plan, pharos_flags: &[&str]) -> Result<Server> {
    if kind != Kind::Pharos {
        return Server::start(kind, &plan.folder, "{}", &VICTORIA_METRICS_FLAGS).await;
    }
    let store = plan.object_store.as_ref().map(|url| format!("--object-store={url}"));
    let chosen = store.iter().chain(&plan.flags).map(String::as_str);
    let fixed = PHAROS_FLAGS.iter().chain(plan.scenario.storage_flags()).chain(pharos_flags);
    let flags: Vec<_> = fixed.copied().chain(chosen).collect();
    let mut nodes =
        cluster::start_with(&plan.folder.join(kind.name()), plan.nodes.get(), None, PHAROS_CONFIG, &flags).await?;
    let mut queried = nodes.remove(0);
    queried.backends = nodes;
    Ok(queried)
}

fn workload_of(archive: &Path, plan: &Plan, end_ms: TimestampMs) -> Result<Box<dyn Workload>> {
    Ok(match plan.scenario {
        Scenario::Hosts(hosts) => {
            let series = series::of_hosts(&read_scrapes(archive)?, hosts, plan.interval_ms);
            Box::new(series::Hosts { series, interval_ms: plan.interval_ms })
        }
        Scenario::Pods(pods) => Box::new(churn_of(pods, plan, end_ms)),
        Scenario::Slo => Box::new(slo::Services::default()),
    })
}

async fn fill(kind: Kind, archive: &Path, plan: &Plan, end_ms: TimestampMs) -> Result<Vec<Figure>> {
    let server = start(kind, plan, if plan.scenario.has_pods() { &WRITING_FLAGS } else { &LOADING_FLAGS }).await?;
    let samples = load::feed(&server, &mut *workload_of(archive, plan, end_ms)?, plan, end_ms).await? as f64;
    println!("{samples} samples");
    if server.kind != Kind::Pharos {
        let bytes = load::merged_bytes(&server).await? as f64;
        let values = [(server.kind, bytes / samples)].into();
        return Ok(vec![Figure { values, ..Figure::new("a sample, index included", "bytes") }]);
    }
    let loading_seconds = server.cpu_seconds()?;
    if plan.scenario.has_pods() {
        load::seal(&server, samples, end_ms).await?;
    }

    // A restart also ends the minutes for which a node does not compact the files that it has just imported.
    drop(server);
    let server = start(kind, plan, &LOADING_FLAGS).await?;
    let (compaction_seconds, peak_bytes) = server.cpu_of(load::wait_until_compacted(&server)).await?;
    if plan.scenario == Scenario::Slo {
        return Ok(vec![Figure::of_pharos("data files", "", server.counter("pharos_storage_files").await?)]);
    }

    let of_5m = server.counter(r#"pharos_storage_downsampled_bytes{resolution="5m"}"#).await?;
    let of_1h = server.counter(r#"pharos_storage_downsampled_bytes{resolution="1h"}"#).await?;
    let raw = server.counter("prometheus_tsdb_storage_blocks_bytes").await? - of_5m - of_1h;
    Ok(vec![
        Figure::of_pharos("data files", "", server.counter("pharos_storage_files").await?),
        Figure::of_pharos("a sample, index included", "bytes", raw / samples),
        Figure::of_pharos("downsampled to 5 minutes, a raw sample", "bytes", of_5m / samples),
        Figure::of_pharos("downsampled to 1 hour, a raw sample", "bytes", of_1h / samples),
        Figure::of_pharos("loading, a sample", "CPU-us", loading_seconds * 1e6 / samples),
        Figure::of_pharos("compaction, a sample", "CPU-us", compaction_seconds * 1e6 / samples),
        Figure::of_pharos("compaction, memory at its peak", "MB", peak_bytes as f64 / 1e6),
    ])
}
