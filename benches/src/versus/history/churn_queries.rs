//! The queries, lookups and the SLO rule of the Kubernetes workload, after a restart (cold) and repeated (warm).

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use pharos_model::TimestampMs;
use serde_json::Value;

use super::queries::{SETTLE, store_use};
use super::{DAY_MS, HOUR_MS};
use crate::versus::cluster::wait_at_rest;
use crate::versus::process::{Kind, Server};
use crate::versus::queries::{by_series, results_agree, seconds};
use crate::versus::remote_write::median;
use crate::versus::report::{self, Figure};

/// A cheap request is repeated until it has taken some CPU time, because background work would distort a few runs.
const WARM_RUNS_MIN: i64 = 3;
const WARM_RUNS_MAX: i64 = 50;
const WARM_CPU_MS: f64 = 1_000.0;
const LOOKUPS_AT_ONCE: usize = 8;
const RULE_INTERVAL_MS: i64 = 30_000;
const RULE: &str = r#"sum(increase(slo_requests_total{code="500"}[30d])) / sum(increase(slo_requests_total[30d]))"#;
const JOIN: &str = "sum by (workload) (last_over_time(container_memory_working_set_bytes[2h]) \
                    * on (namespace, pod) group_left (workload) last_over_time(kube_pod_owner[2h]))";

enum Request {
    Range {
        expression: String,
        days: i64,
    },
    Lookup {
        path: &'static str,
        selector: Option<String>,
    },
    /// Lists all pods several times at once, which needs the index of every file.
    ConcurrentLookups,
    Rule,
}

/// Measures each request on each server, and prints the figures of those that succeed.
pub(super) async fn run(servers: &mut [Server], pod: &str, days: i64, end_ms: TimestampMs) -> Result<()> {
    let mut all = Vec::new();
    let mut failures = Vec::new();
    for (name, request) in requests(pod, days) {
        let units = [("cold", "requests"), ("cold", "CPU-ms"), ("cold", "MB of memory"), ("warm", "CPU-ms")];
        let mut figures = units.map(|(when, unit)| Figure::new(format!("{name}, {when}"), unit));
        let mut ours = None;
        for server in &mut *servers {
            let (values, result) = match measure(server, &request, days, end_ms).await {
                Ok(measured) => measured,
                Err(error) => {
                    failures.push(format!("{name}: {}: {error:#}", server.kind.name()));
                    continue;
                }
            };
            for (figure, value) in figures.iter_mut().zip(values) {
                figure.values.insert(server.kind, value);
            }
            check(name, server.kind, ours.get_or_insert_with(|| result.clone()), &result)?;
        }
        all.extend(figures);
    }
    report::print("queries of history", &all);
    ensure!(failures.is_empty(), "some requests failed:\n{}", failures.join("\n"));
    Ok(())
}

fn requests(pod: &str, days: i64) -> Vec<(&'static str, Request)> {
    let cpu = |matchers: &str, days: i64| Request::Range {
        expression: format!("sum(rate(container_cpu_usage_seconds_total{{{matchers}}}[12h]))"),
        days,
    };
    let pod = format!("pod={pod:?}");
    vec![
        ("one pod, 1 day", cpu(&pod, 1)),
        ("one pod, all days", cpu(&pod, days)),
        ("namespace, all days", cpu(r#"namespace="team-0""#, days)),
        ("cluster, 30 days", cpu("", days.min(30))),
        ("cluster, all days", cpu("", days)),
        ("memory by workload, all days", Request::Range { expression: JOIN.to_owned(), days }),
        ("metric names", Request::Lookup { path: "/api/v1/label/__name__/values", selector: None }),
        ("series of one pod", Request::Lookup { path: "/api/v1/series", selector: Some(format!("{{{pod}}}")) }),
        ("all pods, eight times at once", Request::ConcurrentLookups),
        ("rule over 30 days", Request::Rule),
    ]
}

async fn measure(server: &mut Server, request: &Request, days: i64, end_ms: TimestampMs) -> Result<([f64; 4], Value)> {
    server.kill_and_restart().await?;
    if server.kind == Kind::Pharos {
        wait_at_rest(server, 1 + server.backends.len()).await?;
    }
    tokio::time::sleep(SETTLE).await;
    let server = &*server;
    let send = |run: i64| server.cpu_of(request.send(server, days, end_ms, run));
    let requests_before = store_use(server).await?.0;
    let bytes_before = server.anonymous_bytes()?;
    let (peak_bytes, (cold_seconds, mut result)) = server.peak_bytes(send(0)).await?;
    let requests = store_use(server).await?.0 - requests_before;
    let mut warm_ms = Vec::new();
    for run in 1..=WARM_RUNS_MAX {
        let (cpu_seconds, warm_result) = send(run).await?;
        warm_ms.push(cpu_seconds * 1e3);
        // The result of a rule depends on the run, and all servers make this one.
        if run == WARM_RUNS_MIN {
            result = warm_result;
        }
        if run >= WARM_RUNS_MIN && warm_ms.iter().sum::<f64>() >= WARM_CPU_MS {
            break;
        }
    }
    Ok(([requests, cold_seconds * 1e3, peak_bytes.saturating_sub(bytes_before) as f64 / 1e6, median(&warm_ms)], result))
}

impl Request {
    async fn send(&self, server: &Server, all_days: i64, end_ms: TimestampMs, run: i64) -> Result<Value> {
        let range = |days: i64| vec![("start", seconds(end_ms - days * DAY_MS)), ("end", seconds(end_ms))];
        match self {
            Self::Range { expression, days } => {
                let step = seconds(if *days > 30 { 12 } else { 2 } * HOUR_MS);
                let parameters = [range(*days), vec![("query", expression.clone()), ("step", step)]].concat();
                server.query("/api/v1/query_range", &parameters).await
            }
            Self::Lookup { path, selector } => {
                // Without a range, VictoriaMetrics would search only one day.
                let mut parameters = if server.kind == Kind::VictoriaMetrics { range(all_days) } else { Vec::new() };
                parameters.extend(selector.clone().map(|selector| ("match[]", selector)));
                Ok(serde_json::from_slice::<Value>(&server.fetch(path, &parameters).await?)?["data"].take())
            }
            Self::ConcurrentLookups => {
                let lookup = Self::Lookup { path: "/api/v1/label/pod/values", selector: None };
                let lookups = (0..LOOKUPS_AT_ONCE).map(|_| Box::pin(lookup.send(server, all_days, end_ms, run)));
                Ok(try_join_all(lookups).await?.swap_remove(0))
            }
            // Each evaluation has a new time, so every system may use its caches.
            Self::Rule => {
                let time = seconds(end_ms - HOUR_MS / 2 + run * RULE_INTERVAL_MS);
                server.query_with_caches("/api/v1/query", &[("query", RULE.to_owned()), ("time", time)]).await
            }
        }
    }
}

/// VictoriaMetrics treats the ends of a series differently by design, so only its number of series is compared.
fn check(name: &str, kind: Kind, ours: &Value, theirs: &Value) -> Result<()> {
    let [expected, found] = [ours, theirs].map(|result| result.as_array().map_or(0, Vec::len));
    ensure!(found > 0 && found == expected, "{name}: {} returns {found} results, and pharos {expected}", kind.name());
    if kind == Kind::Thanos && ours[0]["metric"].is_object() {
        ensure!(results_agree(&by_series(ours), &by_series(theirs)), "{name}: the values of thanos differ");
    }
    Ok(())
}
