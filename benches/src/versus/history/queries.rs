//! Dashboard queries over the history. Each runs once after a restart without a disk cache (cold), and then again (warm).

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use pharos_model::TimestampMs;
use serde_json::Value;

use super::{DAY_MS, HOUR_MS, Plan};
use crate::versus::process::{Kind, Server};
use crate::versus::queries::seconds;
use crate::versus::remote_write::median;
use crate::versus::report::Figure;

/// The time that a server is given to finish its startup work.
pub(super) const SETTLE: Duration = Duration::from_secs(3);
/// The allowed relative difference between the mean results of a peer and of Pharos. Peers compute `rate` differently.
const TOLERANCE: f64 = 0.05;
const WARM_RUNS: usize = 3;

/// The name of a query, its expression, and the `resolution` for Pharos. `RANGE` is replaced by twice the step, and rates
/// add a scrape interval, as Grafana does. Thanos always chooses its resolution by the step.
const QUERIES: [(&str, &str, &str); 6] = [
    (
        "rate, 1 series",
        r#"rate(node_cpu_seconds_total{instance="host-000:9100",cpu="0",mode="idle"}[RANGE1m])"#,
        "auto",
    ),
    ("rate, all counters", r#"sum by (instance) (rate({job="node",__name__=~".*_total"}[RANGE1m]))"#, "auto"),
    ("selector, all series", r#"sum by (instance) ({job="node"})"#, "auto"),
    ("max_over_time, all series", r#"max by (instance) (max_over_time({job="node"}[RANGE]))"#, "auto"),
    ("avg_over_time, all series", r#"max by (instance) (avg_over_time({job="node"}[RANGE]))"#, "auto"),
    ("avg_over_time by step, all series", r#"max by (instance) (avg_over_time({job="node"}[RANGE]))"#, "step"),
];

pub(super) async fn run(servers: &mut [Server], plan: &Plan, end_ms: TimestampMs) -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    for (days, step_hours) in [(30.min(plan.days), 1), (plan.days, 12)] {
        for (name, expression, resolution) in QUERIES {
            let parameters = [
                ("query", expression.replace("RANGE", &format!("{}h", 2 * step_hours))),
                ("start", seconds(end_ms - days * DAY_MS + 2 * step_hours * HOUR_MS)),
                ("end", seconds(end_ms)),
                ("step", format!("{step_hours}h")),
                ("resolution", resolution.to_owned()),
            ];
            figures.extend(compare(servers, &format!("{days} days, {name}"), &parameters).await?);
        }
    }
    Ok(figures)
}

/// Measures one query on each server and checks that the results agree. The first server must be Pharos.
async fn compare(servers: &mut [Server], name: &str, parameters: &[(&str, String)]) -> Result<[Figure; 4]> {
    servers[0].remove_disk_cache()?;
    try_join_all(servers.iter_mut().map(Server::kill_and_restart)).await?;
    tokio::time::sleep(SETTLE).await;

    let units = [("cold", "requests"), ("cold", "MB"), ("cold", "CPU-ms"), ("warm", "CPU-ms")];
    let mut figures = units.map(|(when, unit)| Figure::new(format!("{name}, {when}"), unit));
    let mut ours = None;
    for server in &*servers {
        let (values, result) = measure(server, parameters).await?;
        for (figure, value) in figures.iter_mut().zip(values) {
            figure.values.insert(server.kind, value);
        }

        let mean = mean_of(&result);
        let ours = *ours.get_or_insert(mean);
        ensure!((mean / ours - 1.0).abs() < TOLERANCE, "{name}: {} has {mean}, we have {ours}", server.kind.name());
    }
    Ok(figures)
}

/// Returns the figures of a cold run and the median CPU time of the warm ones, and the result.
async fn measure(server: &Server, parameters: &[(&str, String)]) -> Result<([f64; 4], Value)> {
    let send = || server.cpu_of(server.query("/api/v1/query_range", parameters));
    let before = store_use(server).await?;
    let (cold_seconds, result) = send().await?;
    let after = store_use(server).await?;

    let mut warm_ms = Vec::new();
    for _ in 0..WARM_RUNS {
        warm_ms.push(send().await?.0 * 1e3);
    }
    Ok(([after.0 - before.0, (after.1 - before.1) / 1e6, cold_seconds * 1e3, median(&warm_ms)], result))
}

/// Returns the mean of all points of a result, or NaN if it has none.
fn mean_of(result: &Value) -> f64 {
    let points = result.as_array().into_iter().flatten().filter_map(|series| series["values"].as_array()).flatten();
    let values: Vec<f64> = points.filter_map(|point| point[1].as_str()?.parse().ok()).collect();
    values.iter().sum::<f64>() / values.len() as f64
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
