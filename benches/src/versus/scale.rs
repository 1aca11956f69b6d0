//! Measures Pharos alone where it is meant to scale: a huge target and a query node.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use tokio::time::sleep;

use super::cluster::start_with;
use super::data::Fleet;
use super::process::{Kind, Server, free_address};
use super::remote_write::median;
use super::report::Figure;

const NO_SCRAPES: &str = "global: {}\n";
const HOUR_MS: i64 = 3_600_000;
const POLL: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_secs(600);
/// The time that the allocator gets to return freed memory.
const DECAY: Duration = Duration::from_secs(20);
const FILES_WRITTEN: &str = "prometheus_tsdb_compactions_total";
const RULE_SECONDS: &str = "prometheus_rule_evaluation_duration_seconds";
const HEAD_SERIES: &str = "prometheus_tsdb_head_series";

async fn wait_until(what: &str, holds: impl AsyncFn() -> Result<bool>) -> Result<()> {
    let deadline = Instant::now() + WAIT_MAX;
    while !holds().await? {
        ensure!(Instant::now() < deadline, "not within {WAIT_MAX:?}: {what}");
        sleep(POLL).await;
    }
    Ok(())
}

/// Sends one target to six nodes, and compares their memory before and after the cluster has spread it by itself.
pub async fn huge_target(root: &Path, series: usize, now_ms: i64) -> Result<Vec<Figure>> {
    const STEADY_ROUNDS: usize = 7;
    let flags = ["--storage.seal-interval=1m", "--cluster.spread-target-series=250000"];
    let servers = start_with(root, 6, None, NO_SCRAPES, &flags).await?;
    let fleet = Fleet::of_one_target(series);
    // Each node caches the handles of the series that it receives, so they take turns as behind a load balancer.
    let write = async |round, ts| {
        for (body, server) in fleet.round(round, ts).zip(servers.iter().cycle()) {
            server.write_patiently(body).await?;
        }
        anyhow::Ok(())
    };
    let memory = || servers.iter().map(|it| Ok(it.anonymous_bytes()? as f64 / 1e6)).collect::<Result<Vec<_>>>();
    // The first samples are hours old, so that the next ones let their partition seal them.
    write(0, now_ms - 4 * HOUR_MS).await?;
    let before = evenness("in one partition", &memory()?);
    let start = async || anyhow::Ok(servers[0].get("/api/v1/status/cluster").await?["eras"][0]["from_ms"].as_i64());
    wait_until("the target is spread", async || Ok(start().await?.is_some())).await?;
    let from_ms = start().await?.context("the era is active")?;
    write(1, from_ms).await?;
    let held =
        async || anyhow::Ok(try_join_all(servers.iter().map(|it| it.counter(HEAD_SERIES))).await?.iter().sum::<f64>());
    wait_until("the former partition has sealed the series", async || Ok(held().await? <= 3.0 * series as f64)).await?;
    sleep(DECAY).await;
    // Checkpoints and shipping take memory for seconds at a time, so each node is measured after several rounds.
    let mut samples = Vec::new();
    for round in 2..2 + STEADY_ROUNDS {
        write(round, from_ms + round as i64 * 1_000).await?;
        samples.push(memory()?);
    }
    let of_node = |at: usize| median(&Vec::from_iter(samples.iter().map(|sample| sample[at])));
    let after = evenness("spread", &Vec::from_iter((0..servers.len()).map(of_node)));
    let query = [("query", "count({instance=\"state:8080\"})".to_owned()), ("time", (from_ms / 1000).to_string())];
    let counted = servers[1].query("/api/v1/query", &query).await?;
    ensure!(counted[0]["value"][1].as_str() == Some(&series.to_string()), "the cluster returned {counted}");
    Ok(before.into_iter().chain(after).collect())
}

/// Describes how evenly the nodes use memory, given in MB for each.
fn evenness(when: &str, memory: &[f64]) -> [Figure; 3] {
    let mean = memory.iter().sum::<f64>() / memory.len() as f64;
    let (least, most) = memory.iter().fold((f64::MAX, 0.0), |(least, most), it| (it.min(least), it.max(most)));
    [("mean", "MB", mean), ("emptiest / mean", "times", least / mean), ("fullest / mean", "times", most / mean)]
        .map(|(name, unit, value)| Figure::of_pharos(&format!("{when}: memory of a node, {name}"), unit, value))
}

/// Measures what a query over a year costs the replicas while they ingest and evaluate rules, with and without a query
/// node.
pub async fn query_node(root: &Path, series: usize, now_ms: i64) -> Result<Vec<Figure>> {
    const STEP_MS: i64 = HOUR_MS / 4;
    const ROUNDS: usize = 365 * 96;
    // A sample may be at most an hour behind the newest one of its partition.
    const ROUNDS_AT_ONCE: usize = 4;
    let rules =
        (0..20).map(|at| format!("{{record: r{at}, expr: 'count({{job=\"node\", instance=~\".*{at}:.*\"}})'}}"));
    let rules = format!("groups: [{{name: g, interval: 2s, rules: [{}]}}]", rules.collect::<Vec<_>>().join(", "));
    std::fs::write(root.join("rules.yml"), rules)?;
    let config = format!("rule_files: ['{}']\n", root.join("rules.yml").display());
    let flags = ["--cluster.partitions=6", "--storage.seal-interval=7d", "--storage.tsdb.retention.time=2y"];
    let servers = start_with(root, 3, None, &config, &flags).await?;
    let history = Fleet::of_one_metric(series);
    for first in (0..ROUNDS).step_by(ROUNDS_AT_ONCE) {
        let rounds = first..first + ROUNDS_AT_ONCE;
        for body in history.rounds(rounds, |round| now_ms - 366 * 24 * HOUR_MS + round as i64 * STEP_MS) {
            servers[0].write_patiently(body).await?;
        }
    }
    let status = servers[0].get("/api/v1/status/cluster").await?;
    let join = format!("--cluster.join={}", status["nodes"][0]["peer"].as_str().context("a node has an address")?);
    let mut load =
        Load { servers: &servers, fleet: Fleet::new(20 * series), round: 0, now_ms, stored: series * ROUNDS };
    load.measure(None).await?;
    let objects = async || anyhow::Ok(try_join_all(servers.iter().map(|it| it.counter(FILES_WRITTEN))).await?);
    wait_until("sealing and compaction have ended", async || {
        let before = objects().await?;
        sleep(10 * POLL).await;
        Ok(objects().await? == before)
    })
    .await?;

    let mut figures = load.compare(["no query", "query on the replicas"], &servers[0]).await?;
    let own = [
        format!("--object-store=file://{}", root.join("objects").display()),
        format!("--cluster.listen-address={}", free_address()?),
        join,
    ];
    let all = own.iter().map(String::as_str).chain(["--cluster.name=versus", "--cluster.role=query"]).chain(flags);
    let query_node = Server::start(Kind::Pharos, &root.join("query"), &config, &all.collect::<Vec<_>>()).await?;
    figures.extend(load.compare(["idle query node", "query on a query node"], &query_node).await?);
    Ok(figures)
}

/// A steady stream of writes.
struct Load<'a> {
    servers: &'a [Server],
    fleet: Fleet,
    round: usize,
    now_ms: i64,
    /// The number of samples in the year.
    stored: usize,
}

/// What the replicas did during one period of writing.
struct Period {
    cpu_seconds: f64,
    write_ms: f64,
    rule_ms: f64,
    queries: f64,
}

impl Load<'_> {
    /// Alternates between periods without and with queries, and returns the medians of each kind under its name.
    async fn compare(&mut self, names: [&str; 2], queried: &Server) -> Result<Vec<Figure>> {
        const TURNS: usize = 3;
        let mut periods = [Vec::new(), Vec::new()];
        for _ in 0..TURNS {
            periods[0].push(self.measure(None).await?);
            periods[1].push(self.measure(Some(queried)).await?);
        }
        let figures = names.into_iter().zip(periods).flat_map(|(name, periods)| {
            let figure = |what: &str, unit, of: fn(&Period) -> f64| {
                Figure::of_pharos(&format!("{name}: {what}"), unit, median(&Vec::from_iter(periods.iter().map(of))))
            };
            [
                figure("CPU of the replicas", "s", |it| it.cpu_seconds),
                figure("write, median", "ms", |it| it.write_ms),
                figure("rule evaluation, mean", "ms", |it| it.rule_ms),
                figure("queries", "", |it| it.queries),
            ]
        });
        Ok(figures.collect())
    }

    /// Returns the seconds that all rule evaluations have taken, and their number.
    async fn rule_totals(&self) -> Result<[f64; 2]> {
        let mut totals = [0.0; 2];
        for server in self.servers {
            totals[0] += server.counter(&format!("{RULE_SECONDS}_sum")).await?;
            totals[1] += server.counter(&format!("{RULE_SECONDS}_count")).await?;
        }
        Ok(totals)
    }

    /// Writes for 12 seconds, while `queried` runs the query over a year again and again.
    async fn measure(&mut self, queried: Option<&Server>) -> Result<Period> {
        const ROUNDS: usize = 24;
        let rules_before = self.rule_totals().await?;
        let meters = self.servers.iter().map(Server::cpu_meter).collect::<Result<Vec<_>>>()?;
        let mut latencies = Vec::new();
        let mut queries = 0.0;
        let writes = async {
            let mut ticks = tokio::time::interval(POLL / 2);
            for round in self.round..self.round + ROUNDS {
                ticks.tick().await;
                let ts = std::time::UNIX_EPOCH.elapsed()?.as_millis() as i64;
                for body in self.fleet.round(round, ts) {
                    let began = Instant::now();
                    self.servers[0].write_patiently(body).await?;
                    latencies.push(began.elapsed().as_secs_f64() * 1e3);
                }
            }
            anyhow::Ok(())
        };
        let query = [("query", "sum(count_over_time(m[367d]))".to_owned()), ("time", (self.now_ms / 1000).to_string())];
        let reads = async {
            let Some(server) = queried else { return std::future::pending().await };
            loop {
                let counted = server.query("/api/v1/query", &query).await?;
                ensure!(
                    counted[0]["value"][1].as_str() == Some(&self.stored.to_string()),
                    "the query returned {counted}"
                );
                queries += 1.0;
            }
        };
        tokio::select! {
            done = writes => done?,
            failed = reads => return failed,
        }
        self.round += ROUNDS;
        let cpu_seconds = self.servers.iter().zip(&meters).map(|(it, meter)| it.cpu_since(meter)).sum::<Result<_>>()?;
        let rules = self.rule_totals().await?;
        let rule_ms = (rules[0] - rules_before[0]) / (rules[1] - rules_before[1]) * 1e3;
        Ok(Period { cpu_seconds, write_ms: median(&latencies), rule_ms, queries })
    }
}
