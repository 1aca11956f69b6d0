//! The steady benchmark, which measures systems at the pace of a real deployment, one after another.
//!
//! Each phase adds work: scraping a generated Kubernetes cluster, the rules of kube-prometheus, and its dashboards.

pub mod endurance;
mod peers;
mod quota;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use comfy_table::{Table, presets};
use futures::future::{join, try_join_all};
use futures::{StreamExt, stream};
use serde_json::{Value, json};
use tokio::time::{interval, sleep};

pub use self::peers::Peer;
use self::peers::System;
use self::quota::Quota;
use super::MANIFESTS_MISSING;
use super::expressions::{self, Group, Query};
use super::pods::{self, PODS_MIN, Pod};
use super::series::Cluster;
use super::targets::{Churn, SCRAPE_INTERVAL, Targets};
use crate::versus::process::{Kind, Server, sum_of};
use crate::versus::queries::{self, by_series};
use crate::versus::report::number;
use crate::versus::{cluster, now_ms};

/// The interval of rules and of the refreshes of a dashboard.
const PERIOD: Duration = Duration::from_secs(30);
/// New series and the first results of `rate` have been written by then.
const WARM_UP: Duration = Duration::from_secs(60);
/// The controller has balanced the cost of the leaderships by then, and the new leaders have filled their caches.
const BALANCING: Duration = Duration::from_secs(120);
/// Each dashboard is open this many times, and a browser sends this many of its queries at a time.
const VIEWERS: usize = 2;
const QUERIES_AT_ONCE: usize = 6;
const VIEWED_MS: i64 = 3_600_000;
const BLOCK_MS: i64 = 2 * 3_600_000;
const DAY_MS: i64 = 24 * 3_600_000;
/// Three nodes have the default number of partitions, and larger clusters have as many for each node.
const PARTITIONS_MIN: usize = 24;
const PARTITIONS_PER_NODE: usize = 8;
/// The title and the metric of each rate.
const RATES: [(&str, &str); 4] = [
    ("bytes/s between nodes", "pharos_rpc_sent_bytes_total"),
    ("calls/s, sent plus served", "pharos_rpc_calls_total"),
    ("Raft entries/s", "pharos_raft_entries_total"),
    ("WAL syncs/s", "pharos_log_batches_total"),
];
const BINARY_MISSING: &str = "the pharos binary is missing";
/// Scrapes happen in real time, so the comparison cannot keep their samples away from the edges of ranges.
const RESULTS_DIFFER: &str =
    "the results differ; if the peer is Prometheus 2, use version 3, whose ranges exclude their left edge as ours do";
const MISSED: [&str; 2] = ["prometheus_rule_group_iterations_missed_total", "vmalert_iteration_missed_total"];
const FAILED: [&str; 2] = ["prometheus_rule_evaluation_failures_total", "vmalert_execution_errors_total"];

#[derive(Debug)]
pub struct Plan {
    /// The folder with the manifests of kube-prometheus.
    pub manifests: Option<PathBuf>,
    pub pods: usize,
    /// The numbers of nodes.
    pub sizes: Vec<usize>,
    /// Each phase is measured for this many times 30 s.
    pub periods: u32,
    /// Another build of Pharos to compare with.
    pub before: Option<PathBuf>,
    pub peers: Vec<Peer>,
    /// Further flags of Pharos.
    pub flags: Vec<String>,
    /// The CPU quota of each node. With one, only the last phase is measured.
    pub millicores: Option<u32>,
    /// How many days ago kube-state-metrics was spread in the clusters of more than three nodes.
    pub spread_days: Option<u16>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Idle,
    Scraping,
    Rules,
    Dashboards,
}

/// The refreshes of one open dashboard.
struct Refreshes {
    slowest: Duration,
    failed_queries: usize,
}

/// The cost of a system during one phase, and the work that it missed.
struct Measurement {
    millicores: f64,
    busiest_millicores: f64,
    megabytes: f64,
    scraped_percent: f64,
    missed_evaluations: f64,
    failed_evaluations: f64,
    failed_queries: f64,
    slowest_refresh_seconds: f64,
    rates: [f64; RATES.len()],
}

impl Measurement {
    /// Returns the figures in the order of the table's columns.
    fn values(&self) -> impl Iterator<Item = f64> {
        let costs = [self.millicores, self.busiest_millicores, self.megabytes, self.scraped_percent];
        let faults = [self.missed_evaluations, self.failed_evaluations, self.failed_queries];
        costs.into_iter().chain(faults).chain([self.slowest_refresh_seconds]).chain(self.rates)
    }
}

struct Workload {
    targets: Targets,
    rule_file: PathBuf,
    dashboards: Vec<Group>,
    pods: Vec<Pod>,
    periods: u32,
}

/// Runs the benchmark, and prints a table for each system.
pub async fn run(kinds: &[Kind], root: &Path, plan: &Plan) -> Result<()> {
    ensure!(plan.pods >= PODS_MIN && plan.periods > 0, "the steady part needs at least {PODS_MIN} pods and one period");
    let workload = Workload::start(root, plan.manifests.as_deref(), plan.pods, plan.periods, Churn::NONE).await?;
    println!("{} targets with {} series", workload.targets.count, workload.targets.series);
    for &size in &plan.sizes {
        let before = plan.before.as_deref().map(|program| ("before", Some(program)));
        for (build, program) in before.into_iter().chain([("pharos", None)]) {
            let name = format!("{build} x{size}");
            let partitions = format!("--cluster.partitions={}", PARTITIONS_MIN.max(size * PARTITIONS_PER_NODE));
            let mut flags = if size == 1 { Vec::new() } else { vec![&partitions, "--cluster.zone=ZONE"] };
            flags.extend(plan.flags.iter().map(String::as_str));
            let spread_days = plan.spread_days.filter(|_| size > 3);
            flags.extend(spread_days.map(|_| "--web.enable-admin-api"));
            // The quota is declared first, so that it outlives its nodes.
            let quota = plan.millicores.map(|millicores| Quota { millicores });
            let program = program.map(Path::to_owned).or_else(|| Kind::Pharos.program()).context(BINARY_MISSING)?;
            let program = match &quota {
                Some(quota) => quota.launcher(root, &program)?,
                None => program,
            };
            let queried = cluster::start_with(&root.join(&name), size, Some(&program), "{}", &flags).await?;
            if let Some(days) = spread_days {
                spread_state_metrics(&queried[0], days)?;
            }
            let system = System { queried, others: Vec::new() };
            let first = if quota.is_none() { Phase::Idle } else { Phase::Dashboards };
            workload.run_on(&name, &system, first, quota.as_ref()).await?;
            if kinds.contains(&Kind::Prometheus) {
                workload.compare(&system.queried, &root.join(&name)).await?;
            }
        }
    }
    for peer in &plan.peers {
        let name = format!("{peer:?}");
        if peer.is_installed() {
            let system = peer.start(&root.join(&name), workload.config(Phase::Dashboards)).await?;
            workload.run_on(&name, &system, Phase::Dashboards, None).await?;
        } else {
            println!("{name} is not installed: skipped");
        }
    }
    Ok(())
}

impl Workload {
    async fn start(root: &Path, manifests: Option<&Path>, count: usize, periods: u32, churn: Churn) -> Result<Self> {
        let manifests = manifests.context(MANIFESTS_MISSING)?;
        let rule_file = root.join("rules.yml");
        std::fs::write(&rule_file, expressions::rule_file(manifests)?.to_string())?;

        let rounds = churn.rounds();
        let mut pods = pods::schedule(count, rounds, 1);
        let targets = Targets::start(&Cluster::new(&pods, pods::machines(count), rounds, 1), count, churn).await?;
        // Dashboards show the pods that run at the end.
        pods.retain(|pod| pod.rounds.end == rounds);
        Ok(Self { targets, rule_file, dashboards: expressions::dashboards(manifests)?, pods, periods })
    }

    /// Goes through all phases, and measures those from `first` on. A peer starts with its whole configuration.
    async fn run_on(&self, name: &str, system: &System, first: Phase, quota: Option<&Quota>) -> Result<()> {
        let mut table = Table::new();
        let titles = [
            "phase",
            "millicores",
            "busiest process",
            "MB",
            "scrapes per due scrape, %",
            "missed evaluations",
            "failed evaluations",
            "failed queries",
            "slowest refresh, s",
        ];
        table.load_style(presets::ASCII_MARKDOWN).set_header(titles.into_iter().chain(RATES.map(|it| it.0)));
        for phase in [Phase::Idle, Phase::Scraping, Phase::Rules, Phase::Dashboards] {
            if matches!(phase, Phase::Scraping | Phase::Rules) {
                eprintln!("{name}: warming up");
                let mut nodes = system.processes().filter(|node| node.kind == Kind::Pharos);
                nodes.try_for_each(|node| node.reload(&self.config(phase).to_string()))?;
                sleep(if phase == Phase::Scraping { 2 * SCRAPE_INTERVAL } else { WARM_UP }).await;
            }
            if let (Phase::Rules, Some(quota)) = (phase, quota) {
                sleep(BALANCING).await;
                system.queried.iter().try_for_each(|node| quota.enforce(node.process_id()))?;
            }
            if phase >= first {
                eprintln!("{name}: measuring {phase:?}");
                let measurement = self.measure(system, phase).await?;
                table.add_row([format!("{phase:?}")].into_iter().chain(measurement.values().map(number)));
            }
        }
        println!("\n## {name}\n{table}");
        let recorded = value(&system.queried[0], r#"count({__name__=~".*:.*"})"#).await?;
        let window = PERIOD * self.periods;
        let fewest =
            value(&system.queried[0], &format!("min(sum_over_time(up[{window:?}] offset {SCRAPE_INTERVAL:?}))"))
                .await?;
        let due = window.div_duration_f64(SCRAPE_INTERVAL);
        let failed = sum(&metrics(system).await?, &FAILED);
        println!("{recorded} recorded series, and {failed} failed evaluations since the start");
        println!("every target has at least {fewest} of {due} successful scrapes");
        println!("{} scrapes failed or were missed", missed_scrapes_within(&system.queried[0], window).await?);
        Ok(())
    }

    /// Lets a Prometheus evaluate the dashboards on the same samples, which it gets by remote read.
    async fn compare(&self, nodes: &[Server], root: &Path) -> Result<()> {
        let config = json!({"remote_read": [{"url": nodes[0].url("/api/v1/read"), "read_recent": true}]});
        let prometheus = peers::prometheus(root, 0, &config).await?;
        // No scrape or rule still writes samples this old.
        let end_ms = now_ms()? - PERIOD.as_millis() as i64;
        let pod = &self.pods[self.pods.len() - 1];
        let mut series = 0;
        for (query, node) in self.dashboards.iter().flat_map(|it| &it.queries).zip(nodes.iter().cycle()) {
            let expected = by_series(&send(&prometheus, query, pod, end_ms).await?);
            let found = by_series(&send(node, query, pod, end_ms).await?);
            series += found.len();
            let results = [(Kind::Pharos, found), (Kind::Prometheus, expected)];
            queries::compare(&query.expression, &results).context(RESULTS_DIFFER)?;
        }
        ensure!(series > 0, "the dashboards are empty");
        println!("all {series} series of the dashboards equal Prometheus's");
        Ok(())
    }

    fn config(&self, phase: Phase) -> Value {
        let global =
            json!({"scrape_interval": format!("{SCRAPE_INTERVAL:?}"), "evaluation_interval": format!("{PERIOD:?}")});
        let rule_files = Vec::from_iter((phase >= Phase::Rules).then_some(&self.rule_file));
        json!({"global": global, "scrape_configs": [self.targets.job], "rule_files": rule_files})
    }

    async fn measure(&self, system: &System, phase: Phase) -> Result<Measurement> {
        // Serving the counters costs CPU too, so they are read outside the measurement.
        let before = metrics(system).await?;
        let meters = system.processes().map(Server::cpu_meter).collect::<Result<Vec<_>>>()?;
        let scrapes_before = self.targets.scrapes();
        let began = Instant::now();
        let viewers = if phase == Phase::Dashboards { VIEWERS * self.dashboards.len() } else { 0 };
        let viewing = try_join_all((0..viewers).map(|viewer| self.view(&system.queried, viewer, viewers)));
        let refreshes = join(viewing, sleep(PERIOD * self.periods)).await.0?;
        let slowest = refreshes.iter().map(|it| it.slowest).max().unwrap_or_default().as_secs_f64();
        let failed_queries = refreshes.iter().map(|it| it.failed_queries).sum::<usize>() as f64;

        let seconds = began.elapsed().as_secs_f64();
        let millicores =
            system.processes().zip(&meters).map(|(node, meter)| Ok(node.cpu_since(meter)? * 1e3 / seconds));
        let millicores = millicores.collect::<Result<Vec<f64>>>()?;
        let due = self.targets.count as f64 * seconds / SCRAPE_INTERVAL.as_secs_f64();
        let scraped_percent = (self.targets.scrapes() - scrapes_before) as f64 * 100.0 / due;
        let busiest = millicores.iter().copied().fold(0.0, f64::max);
        let megabytes = system.processes().map(Server::anonymous_bytes).sum::<Result<u64>>()? as f64 / 1e6;
        let after = metrics(system).await?;
        let increase = |names: &[&str]| sum(&after, names) - sum(&before, names);
        Ok(Measurement {
            millicores: millicores.iter().sum(),
            busiest_millicores: busiest,
            megabytes,
            scraped_percent,
            missed_evaluations: increase(&MISSED),
            failed_evaluations: increase(&FAILED),
            failed_queries,
            slowest_refresh_seconds: slowest,
            rates: RATES.map(|(_, name)| increase(&[name]) / seconds),
        })
    }

    /// Refreshes one dashboard in each period. Its queries go to the nodes in turn, as behind a load balancer.
    async fn view(&self, nodes: &[Server], viewer: usize, viewers: usize) -> Result<Refreshes> {
        sleep(PERIOD * viewer as u32 / viewers as u32).await;
        let pod = &self.pods[self.pods.len() - 1 - viewer * self.pods.len() / viewers];
        let mut refreshes = interval(PERIOD);
        let mut slowest = Duration::ZERO;
        let mut failed_queries = 0;
        for refresh in 0..self.periods as usize {
            let due = refreshes.tick().await;
            let now_ms = now_ms()?;
            // Grafana aligns a range with its step.
            let end_ms = now_ms - now_ms % expressions::STEP_MS;
            let queries = self.dashboards[viewer / VIEWERS].queries.iter().enumerate().map(|(at, query)| async move {
                send(&nodes[(viewer + refresh + at) % nodes.len()], query, pod, end_ms).await.err()
            });
            let errors: Vec<_> = stream::iter(queries).buffer_unordered(QUERIES_AT_ONCE).collect().await;
            for error in errors.into_iter().flatten() {
                eprintln!("a query failed: {error:#}");
                failed_queries += 1;
            }
            slowest = slowest.max(due.elapsed());
        }
        Ok(Refreshes { slowest, failed_queries })
    }
}

/// A cluster can spread a huge target by itself, but only from a block boundary on, which may be hours away.
fn spread_state_metrics(node: &Server, days_ago: u16) -> Result<()> {
    let start_ms = now_ms()? / BLOCK_MS * BLOCK_MS - i64::from(days_ago) * DAY_MS;
    let mut command = Command::new(Kind::Pharos.program().context(BINARY_MISSING)?);
    command.args(["cluster", "spread", "--job=kube-state-metrics"]);
    command.args([format!("--start={}", start_ms / 1000), format!("--url={}", node.url(""))]);
    ensure!(command.status()?.success(), "kube-state-metrics cannot be spread");
    Ok(())
}

async fn missed_scrapes_within(node: &Server, window: Duration) -> Result<f64> {
    // A late scrape may leave the window, so only a gap proves that one is missing.
    let scrapes = format!("up[{:?}]", window + SCRAPE_INTERVAL);
    let scrapes = node.query("/api/v1/query", &[("query", scrapes)]).await?;
    Ok(scrapes.as_array().into_iter().flatten().map(missed_scrapes).sum())
}

/// Counts the scrapes between the first and the last sample of a series of `up` that were due and did not succeed.
fn missed_scrapes(series: &Value) -> f64 {
    let samples = series["values"].as_array().map_or(&[][..], Vec::as_slice);
    let time = |sample: Option<&Value>| sample.and_then(|sample| sample[0].as_f64()).unwrap_or_default();
    let due = ((time(samples.last()) - time(samples.first())) / SCRAPE_INTERVAL.as_secs_f64()).round() + 1.0;
    (due - samples.iter().filter(|sample| sample[1] == "1").count() as f64).max(0.0)
}

async fn send(node: &Server, query: &Query, pod: &Pod, end_ms: i64) -> Result<Value> {
    let request = query.request(pod, end_ms - VIEWED_MS, end_ms);
    node.query_with_caches(&request.path, &request.parameters).await.with_context(|| query.title.clone())
}

async fn value(node: &Server, expression: &str) -> Result<String> {
    let result = node.query("/api/v1/query", &[("query", expression.into())]).await?;
    Ok(result[0]["value"][1].as_str().with_context(|| format!("{expression} is empty"))?.to_owned())
}

async fn metrics(system: &System) -> Result<String> {
    Ok(try_join_all(system.processes().map(Server::metrics)).await?.concat())
}

fn sum(metrics: &str, names: &[&str]) -> f64 {
    names.iter().map(|name| sum_of(metrics, name)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_and_failures_count_as_missed_scrapes_but_delays_do_not() {
        assert_eq!(missed_scrapes(&json!({"values": [[0, "1"], [15.4, "1"], [32, "1"]]})), 0.0);
        assert_eq!(missed_scrapes(&json!({"values": [[0, "1"], [45, "1"], [60, "0"]]})), 3.0);
    }
}
