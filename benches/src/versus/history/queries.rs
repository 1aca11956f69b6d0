//! Dashboard queries over the history. Each runs once after a restart (cold) and then again (warm).

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use pharos_model::TimestampMs;
use serde_json::Value;

use super::{DAY_MS, Plan};
use crate::versus::process::{Kind, Server};
use crate::versus::queries::seconds;
use crate::versus::report::Figure;

/// The time that a server is given to finish its startup work.
pub(super) const SETTLE: Duration = Duration::from_secs(3);
/// The allowed relative difference between the mean results of a peer and of Pharos. Peers compute `rate` differently.
const TOLERANCE: f64 = 0.05;

/// The parameters that make Pharos and Thanos, respectively, choose a resolution from the step.
const BY_STEP: [(&str, &str); 2] = [("resolution", "step"), ("max_source_resolution", "auto")];

/// The names and expressions of the queries. `RANGE` is replaced by twice the step.
const EXPRESSIONS: [(&str, &str); 5] = [
    (
        "rate, 1 series",
        r#"rate(node_cpu_seconds_total{job="node",instance="host-000:9100",cpu="0",mode="idle"}[RANGE])"#,
    ),
    ("rate, 10 series", r#"rate(node_cpu_seconds_total{instance=~"host-00.:9100",cpu="0",mode="idle"}[RANGE])"#),
    ("rate, all series", r#"count by (instance) (rate({job="node"}[RANGE]) >= 0)"#),
    // The range is extended by one scrape interval, as in Grafana's queries.
    ("rate, all counters", r#"sum by (instance) (rate({job="node",__name__=~".*_total"}[RANGE1m]) >= 0)"#),
    ("max_over_time, all series", r#"max by (instance) (max_over_time({job="node"}[RANGE]))"#),
];

pub(super) async fn run(servers: &mut [Server], plan: &Plan, end_ms: TimestampMs) -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    for (days, step_hours) in [(30.min(plan.days), 1), (plan.days, 12)] {
        for (name, expression) in EXPRESSIONS {
            let parameters = vec![
                ("query", expression.replace("RANGE", &format!("{}h", 2 * step_hours))),
                ("start", seconds(end_ms - days * DAY_MS + 2 * step_hours * 3_600_000)),
                ("end", seconds(end_ms)),
                ("step", format!("{step_hours}h")),
            ];
            let name = format!("{days} days, {name}");
            figures.extend(compare(servers.iter_mut(), &name, &parameters).await?);
            let by_step = [parameters, BY_STEP.map(|(name, value)| (name, value.to_owned())).into()].concat();
            let with_copies = servers.iter_mut().filter(|server| server.kind != Kind::VictoriaMetrics);
            figures.extend(compare(with_copies, &format!("{name}, by step"), &by_step).await?);
        }
    }
    Ok(figures)
}

/// Measures one query on each server and checks that the results agree. The first server must be Pharos.
async fn compare(
    servers: impl Iterator<Item = &mut Server>,
    name: &str,
    parameters: &[(&str, String)],
) -> Result<[Figure; 6]> {
    let mut ours = None;
    let mut figures = Figures::new(name);
    for server in servers {
        let mean = figures.measure(server, parameters).await?;
        let ours = *ours.get_or_insert(mean);
        ensure!((mean / ours - 1.0).abs() < TOLERANCE, "{name}: {} has {mean}, we have {ours}", server.kind.name());
    }
    Ok(figures.0)
}

struct Figures([Figure; 6]);

impl Figures {
    fn new(name: &str) -> Self {
        let kinds = [
            ("cold", "CPU-ms"),
            ("cold", "ms"),
            ("cold", "requests"),
            ("cold", "MB"),
            ("warm", "CPU-ms"),
            ("warm", "ms"),
        ];
        Self(kinds.map(|(when, unit)| Figure::new(format!("{name}, {when}"), unit)))
    }

    /// Measures a cold and a warm run of the query, and returns the mean of all result points.
    async fn measure(&mut self, server: &mut Server, parameters: &[(&str, String)]) -> Result<f64> {
        server.kill_and_restart().await?;
        tokio::time::sleep(SETTLE).await;
        let [cold_cpu, cold_time, requests, bytes, warm_cpu, warm_time] = &mut self.0;
        let mut result = Value::Null;
        for (cpu, time) in [(cold_cpu, cold_time), (warm_cpu, warm_time)] {
            let before = store_use(server).await?;
            let began = Instant::now();
            let seconds;
            (seconds, result) = server.cpu_of(server.query("/api/v1/query_range", parameters)).await?;
            time.values.insert(server.kind, began.elapsed().as_secs_f64() * 1e3);
            cpu.values.insert(server.kind, seconds * 1e3);
            if server.kind != Kind::VictoriaMetrics {
                let after = store_use(server).await?;
                requests.values.entry(server.kind).or_insert(after.0 - before.0);
                bytes.values.entry(server.kind).or_insert((after.1 - before.1) / 1e6);
            }
        }
        let points = result.as_array().into_iter().flatten().filter_map(|series| series["values"].as_array()).flatten();
        let values: Vec<f64> = points.filter_map(|point| point[1].as_str()?.parse().ok()).collect();
        ensure!(!values.is_empty(), "{} returned no points for {parameters:?}", server.kind.name());
        Ok(values.iter().sum::<f64>() / values.len() as f64)
    }
}

/// Returns the number of object store requests so far, and the bytes that they transferred.
pub(super) async fn store_use(server: &Server) -> Result<(f64, f64)> {
    if let (Kind::Thanos, [store]) = (server.kind, &server.backends[..]) {
        let requests = store.counter("thanos_objstore_bucket_operations_total").await?;
        return Ok((requests, store.counter("thanos_objstore_bucket_operation_fetched_bytes_total").await?));
    }
    let requests = server.counter("pharos_object_store_operations_total").await?;
    Ok((requests, server.counter("pharos_object_store_bytes_total").await?))
}
