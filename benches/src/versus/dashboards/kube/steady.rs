//! The steady benchmark, which measures systems at the pace of a real deployment, one after another.
//!
//! Each phase adds work: scraping a generated Kubernetes cluster, the rules of kube-prometheus, and its dashboards.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use comfy_table::{Table, presets};
use futures::future::{join, try_join_all};
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::json;
use tokio::time::{interval, sleep};

use super::MANIFESTS_MISSING;
use super::expressions::{self, Group};
use super::pods::{self, PODS_MIN, Pod};
use super::series::Cluster;
use super::targets::{SCRAPE_INTERVAL, Targets};
use crate::versus::cluster;
use crate::versus::process::{Kind, Server};
use crate::versus::report::number;

/// The interval of rules and of the refreshes of a dashboard.
const PERIOD: Duration = Duration::from_secs(30);
/// New series and the first results of `rate` have been written by then.
const WARM_UP: Duration = Duration::from_secs(45);
/// Each dashboard is open this many times, and a browser sends this many of its queries at a time.
const VIEWERS: usize = 2;
const QUERIES_AT_ONCE: usize = 6;
const VIEWED_MS: i64 = 3_600_000;
/// Three nodes have the default number of partitions, and larger clusters have as many for each node.
const PARTITIONS_MIN: usize = 24;
const PARTITIONS_PER_NODE: usize = 8;
/// The title and the metric of each rate.
const RATES: [(&str, &str); 3] = [
    ("bytes/s between nodes", "pharos_rpc_sent_bytes_total"),
    ("calls/s, sent plus served", "pharos_rpc_calls_total"),
    ("WAL syncs/s", "pharos_log_batches_total"),
];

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
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Idle,
    Scraping,
    Rules,
    Dashboards,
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
    let workload = Workload::start(root, plan).await?;
    println!("{} targets with {} series", workload.targets.count, workload.targets.series);
    for &size in &plan.sizes {
        let before = plan.before.as_deref().map(|program| ("before", Some(program)));
        for (build, program) in before.into_iter().chain([("pharos", None)]) {
            let name = format!("{build} x{size}");
            let partitions = format!("--cluster.partitions={}", PARTITIONS_MIN.max(size * PARTITIONS_PER_NODE));
            let flags = if size == 1 { &[][..] } else { &[&partitions, "--cluster.zone=ZONE"] };
            let nodes = cluster::start_with(&root.join(&name), size, program, "{}", flags).await?;
            workload.run_on(&name, &nodes).await?;
        }
    }
    if kinds.contains(&Kind::Prometheus) {
        workload.run_on("prometheus", &[Server::start(Kind::Prometheus, root, "{}", &[]).await?]).await?;
    }
    Ok(())
}

impl Workload {
    async fn start(root: &Path, plan: &Plan) -> Result<Self> {
        let manifests = plan.manifests.as_deref().context(MANIFESTS_MISSING)?;
        let rule_file = root.join("rules.yml");
        std::fs::write(&rule_file, expressions::rule_file(manifests)?.to_string())?;
        let pods = pods::schedule(plan.pods, 1, 1);
        let targets = Targets::start(&Cluster::new(&pods, pods::machines(plan.pods), 1, 1), plan.pods).await?;
        Ok(Self { targets, rule_file, dashboards: expressions::dashboards(manifests)?, pods, periods: plan.periods })
    }

    async fn run_on(&self, name: &str, nodes: &[Server]) -> Result<()> {
        let mut table = Table::new();
        let titles = ["phase", "millicores", "busiest node", "% of scrapes"].into_iter().chain(RATES.map(|it| it.0));
        table.load_preset(presets::ASCII_MARKDOWN).set_header(titles);
        for phase in [Phase::Idle, Phase::Scraping, Phase::Rules, Phase::Dashboards] {
            if matches!(phase, Phase::Scraping | Phase::Rules) {
                nodes.iter().try_for_each(|node| node.reload(&self.config(phase)))?;
                sleep(WARM_UP).await;
            }
            let values = self.measure(nodes, phase).await?;
            table.add_row([format!("{phase:?}")].into_iter().chain(values.into_iter().map(number)));
        }
        println!("\n## {name}\n{table}");
        let recorded = nodes[0].query("/api/v1/query", &[("query", r#"count({__name__=~".*:.*"})"#.into())]).await?;
        let recorded = recorded[0]["value"][1].as_str().context("the rules have recorded nothing")?;
        let missed = sum(nodes, "prometheus_rule_group_iterations_missed_total").await?;
        let failed = sum(nodes, "prometheus_rule_evaluation_failures_total").await?;
        println!("{recorded} recorded series, {missed} missed and {failed} failed evaluations");
        Ok(())
    }

    fn config(&self, phase: Phase) -> String {
        let global =
            json!({"scrape_interval": format!("{SCRAPE_INTERVAL:?}"), "evaluation_interval": format!("{PERIOD:?}")});
        let rule_files = Vec::from_iter((phase >= Phase::Rules).then_some(&self.rule_file));
        json!({"global": global, "scrape_configs": [self.targets.job], "rule_files": rule_files}).to_string()
    }

    async fn measure(&self, nodes: &[Server], phase: Phase) -> Result<Vec<f64>> {
        // Serving the counters costs CPU too, so they are read outside the measurement.
        let counters = || try_join_all(RATES.map(|(_, metric)| sum(nodes, metric)));
        let before = counters().await?;
        let meters = nodes.iter().map(Server::cpu_meter).collect::<Result<Vec<_>>>()?;
        let scrapes_before = self.targets.scrapes();
        let began = Instant::now();
        let viewers = if phase == Phase::Dashboards { VIEWERS * self.dashboards.len() } else { 0 };
        let viewing = try_join_all((0..viewers).map(|viewer| self.view(nodes, viewer, viewers)));
        join(viewing, sleep(PERIOD * self.periods)).await.0?;

        let seconds = began.elapsed().as_secs_f64();
        let millicores = nodes.iter().zip(&meters).map(|(node, meter)| Ok(node.cpu_since(meter)? * 1e3 / seconds));
        let millicores = millicores.collect::<Result<Vec<f64>>>()?;
        let due = self.targets.count as f64 * seconds / SCRAPE_INTERVAL.as_secs_f64();
        let scraped_percent = (self.targets.scrapes() - scrapes_before) as f64 * 100.0 / due;
        let mut values = vec![millicores.iter().sum(), millicores.iter().copied().fold(0.0, f64::max), scraped_percent];
        values.extend(counters().await?.iter().zip(before).map(|(after, before)| (after - before) / seconds));
        Ok(values)
    }

    /// Refreshes one dashboard in each period. Its queries go to the nodes in turn, as behind a load balancer.
    async fn view(&self, nodes: &[Server], viewer: usize, viewers: usize) -> Result<()> {
        sleep(PERIOD * viewer as u32 / viewers as u32).await;
        let pod = &self.pods[self.pods.len() - 1 - viewer * self.pods.len() / viewers];
        let mut refreshes = interval(PERIOD);
        for refresh in 0..self.periods as usize {
            refreshes.tick().await;
            let now_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() as i64;
            // Grafana aligns a range with its step.
            let end_ms = now_ms - now_ms % expressions::STEP_MS;
            let queries = self.dashboards[viewer / VIEWERS].queries.iter().enumerate().map(|(at, query)| async move {
                let request = query.request(pod, end_ms - VIEWED_MS, end_ms);
                let node = &nodes[(viewer + refresh + at) % nodes.len()];
                let response = node.run_query(&request.path, &request.parameters.into_iter().collect()).await?;
                ensure!(response["status"] == "success", "{}: {response}", query.title);
                Ok(())
            });
            stream::iter(queries).buffer_unordered(QUERIES_AT_ONCE).try_collect::<()>().await?;
        }
        Ok(())
    }
}

async fn sum(nodes: &[Server], metric: &str) -> Result<f64> {
    Ok(try_join_all(nodes.iter().map(|node| node.counter(metric))).await?.iter().sum())
}
