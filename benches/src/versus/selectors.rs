//! The selectors benchmark, which measures the CPU and memory cost of high-cardinality queries that use an expensive
//! matcher or select all series.

use std::path::Path;

use anyhow::{Result, ensure};

use super::data::Fleet;
use super::process::{Kind, Server};
use super::queries::{QueryResult, by_series, compare, seconds};
use super::remote_write::INTERVAL_MS;
use super::report::Figure;

const EXPRESSIONS: &[&str] = &[
    "{pod=~\".*abc.*\"}",
    "topk(10, {job=\"kubelet\"})",
    "count by (pod) ({job=\"kubelet\"})",
    "count({namespace=\"team-7\", pod=~\"app-1.*\"})",
];
/// The number of samples per series.
const ROUNDS: usize = 4;
/// Each request is repeated until it has used this much CPU time, because the kernel reports hundredths of a second.
const CPU_SECONDS_MIN: f64 = 0.5;
const REPEATS_MAX: usize = 100;
const LABEL_VALUES: &str = "/api/v1/label/pod/values";

/// Loads the same series into one server at a time and runs the requests. Each request yields two figures: CPU time and
/// the peak memory of the process.
pub async fn run(kinds: &[Kind], root: &Path, series: usize, now_ms: i64) -> Result<Vec<Figure>> {
    let fleet = Fleet::of_pods(series);
    let queries: Vec<String> = EXPRESSIONS.iter().copied().chain([LABEL_VALUES]).map(str::to_owned).collect();
    let mut cpu: Vec<Figure> = queries.iter().map(|name| Figure::new(name, "CPU-ms")).collect();
    let mut memory: Vec<Figure> = queries.iter().map(|name| Figure::new(format!("{name}, peak"), "MB")).collect();
    let mut loaded = Figure::new("memory before any query", "MB");
    let mut results = vec![Vec::new(); EXPRESSIONS.len()];
    let mut pods = Vec::new();
    for &kind in kinds {
        let server = Server::start(kind, root, "global: {}\n", &[]).await?;
        server.write_rounds(&fleet, ROUNDS, |round| now_ms - (ROUNDS - round) as i64 * INTERVAL_MS).await?;
        loaded.values.insert(kind, server.anonymous_bytes()? as f64 / 1e6);
        let time = seconds(now_ms - INTERVAL_MS / 2);
        for (at, query) in queries.iter().enumerate() {
            let parameters = [("query", query.clone()), ("time", time.clone())];
            let before = server.cpu_seconds()?;
            let mut used = 0.0;
            let mut repeats = 0;
            let run_query = async {
                loop {
                    let result = match query.as_str() {
                        LABEL_VALUES => server.get(LABEL_VALUES).await?,
                        _ => server.query("/api/v1/query", &parameters).await?,
                    };
                    (used, repeats) = (server.cpu_seconds()? - before, repeats + 1);
                    if used >= CPU_SECONDS_MIN || repeats == REPEATS_MAX {
                        return Ok(result);
                    }
                }
            };
            let (peak, result) = server.peak_bytes(run_query).await?;
            cpu[at].values.insert(kind, used * 1000.0 / repeats as f64);
            memory[at].values.insert(kind, peak as f64 / 1e6);
            match query.as_str() {
                LABEL_VALUES => pods.push((kind, result.as_array().map_or(0, Vec::len))),
                ranked if ranked.starts_with("topk") => results[at].push((kind, by_rank(by_series(&result)))),
                _ => results[at].push((kind, by_series(&result))),
            }
        }
    }
    for (expression, results) in EXPRESSIONS.iter().zip(&results) {
        compare(expression, results)?;
    }
    ensure!(pods.windows(2).all(|pair| pair[0].1 == pair[1].1), "different numbers of pods: {pods:?}");
    Ok(cpu.into_iter().chain(memory).chain([loaded]).collect())
}

/// Drops the labels and sorts the values in descending order, because `topk` may break ties arbitrarily.
fn by_rank(result: QueryResult) -> QueryResult {
    let mut points: Vec<_> = result.into_values().collect();
    points.sort_by(|a, b| b[0].1.total_cmp(&a[0].1));
    points.into_iter().enumerate().map(|(rank, points)| (format!("{rank:03}"), points)).collect()
}
