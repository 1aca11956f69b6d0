//! The kube-prometheus benchmark. It writes the series of a generated Kubernetes cluster, and then measures the
//! dashboards and rules of kube-prometheus, which have long labels, many matchers and joins.

mod expressions;
mod metrics;
mod pods;
mod series;
pub mod steady;
mod targets;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use self::expressions::{Group, Query};
use self::pods::{INTERVAL_MS, PODS_MIN, ROUNDS_MIN};
use self::series::Cluster;
use super::summary::{Reference, Summary};
use super::system::System;
use super::workload::Request;
use super::{Pace, Writes, cpu_per_request, end_of_samples, seal, settle, write};
use crate::versus::process::Kind;
use crate::versus::queries::{QueryResult, by_series, compare};

const MANIFESTS_MISSING: &str = "the kube-prometheus part needs that project's dashboards and rules: clone \
    https://github.com/prometheus-operator/kube-prometheus, check out 4d719f1d, and set PHAROS_KUBE_PROMETHEUS to its \
    folder `manifests`";
/// The batch size of Prometheus.
const SAMPLES_PER_REQUEST: usize = 2_000;
/// Turns are short, because there are about 200 queries.
const TURN_TIME: Duration = Duration::from_millis(25);

/// The parameters of the kube-prometheus benchmark.
#[derive(Debug)]
pub struct Plan {
    /// The folder with the manifests of kube-prometheus.
    pub manifests: Option<PathBuf>,
    /// The number of pods that run at any time.
    pub pods: usize,
    /// The maximum number of samples per series.
    pub rounds: usize,
    /// How often each system has its turn with each query.
    pub turns: usize,
    pub seed: u64,
    /// Whether the queries are repeated once the samples are in data files.
    pub is_sealed: bool,
    /// Another build of Pharos to compare with.
    pub before: Option<PathBuf>,
}

/// Runs the benchmark, and prints its tables.
pub async fn run(kinds: &[Kind], root: &Path, plan: &Plan, now_ms: i64) -> Result<()> {
    ensure!(
        plan.pods >= PODS_MIN && plan.rounds >= ROUNDS_MIN && plan.turns > 0,
        "the kube-prometheus part needs at least {PODS_MIN} pods, {ROUNDS_MIN} rounds and one turn"
    );
    let groups = expressions::read(plan.manifests.as_deref().context(MANIFESTS_MISSING)?)?;
    let all_pods = pods::schedule(plan.pods, plan.rounds, plan.seed);
    let cluster = Cluster::new(&all_pods, pods::machines(plan.pods), plan.rounds, plan.seed);
    let viewed = pods::viewed(all_pods, plan.rounds);
    ensure!(!viewed.is_empty(), "every deployment has just been rolled out: use more pods or another seed");
    if !kinds.contains(&Kind::Prometheus) {
        println!("kube-prometheus: results are not compared, because prometheus does not take part");
    }

    let systems = System::start_all(kinds, root, plan.before.as_deref()).await?;
    let title = format!("{} pods, {} series, {} rounds", plan.pods, cluster.series(), plan.rounds);
    let end_ms = end_of_samples(plan.is_sealed, now_ms);
    let start_ms = end_ms - plan.rounds as i64 * INTERVAL_MS;
    // No step falls on a sample, where versions of Prometheus disagree about the edge of a range.
    let request =
        |query: &Query, turn: usize| query.request(&viewed[turn % viewed.len()], start_ms, end_ms - INTERVAL_MS / 2);
    let pace = Pace { turns: plan.turns, turn_time: TURN_TIME, turn_requests_min: 1 };
    let writes = Writes { rounds: plan.rounds, series: cluster.series(), samples: cluster.samples(plan.rounds) };
    let bodies = |round: usize| cluster.round(round, start_ms + round as i64 * INTERVAL_MS, SAMPLES_PER_REQUEST);

    let mut summary = Summary::new(&systems, Reference::BestPeer);
    write(&systems, &writes, bodies, &mut summary).await?;
    measure_all(&systems, &groups, &pace, &request, &mut summary).await?;
    summary.print(&format!("kube-prometheus in the head, {title}"));
    if plan.is_sealed {
        seal(&systems, &cluster.round(0, now_ms, SAMPLES_PER_REQUEST)?, end_ms).await?;
        let mut summary = Summary::new(&systems, Reference::BestPeer);
        measure_all(&systems, &groups, &pace, &request, &mut summary).await?;
        summary.print(&format!("kube-prometheus in data files, {title}"));
    }
    Ok(())
}

/// Adds the CPU time of each query, and the sum of each group.
async fn measure_all(
    systems: &[System],
    groups: &[Group],
    pace: &Pace,
    request: &impl Fn(&Query, usize) -> Request,
    summary: &mut Summary,
) -> Result<()> {
    settle(systems).await?;
    for group in groups {
        let mut sums = vec![0.0_f64; systems.len()];
        for (number, query) in (1_usize..).zip(&group.queries) {
            let name = format!("{} {number}: {}", group.name, query.title);
            let first = request(query, 0);
            check_results(systems, &name, &first).await.with_context(|| format!("{name}: {:?}", first.parameters))?;
            let (cpu_ms, _) = cpu_per_request(systems, pace, |turn| request(query, turn)).await?;
            sums.iter_mut().zip(&cpu_ms).for_each(|(sum, cpu_ms)| *sum += cpu_ms);
            summary.add_detail(&name, cpu_ms);
        }
        summary.add(&format!("{}, {} queries, CPU-ms", group.name, group.queries.len()), sums);
    }
    Ok(())
}

/// Checks that the query returns data, and that Pharos returns the samples that Prometheus does. VictoriaMetrics treats
/// the start and the end of a series differently by design, so a difference in its series is only reported.
async fn check_results(systems: &[System], name: &str, request: &Request) -> Result<()> {
    let mut results = Vec::new();
    for system in systems {
        let response: Value = serde_json::from_slice(&system.run_query(request, 0).await?)?;
        results.push(by_series(&response["data"]["result"]));
    }
    let prometheus = systems.iter().position(|system| system.kind() == Kind::Prometheus);
    for (system, result) in systems.iter().zip(&results) {
        if system.kind() == Kind::VictoriaMetrics {
            let own = series_with_data(result);
            let expected = series_with_data(&results[0]);
            if own != expected {
                println!("warning: {name}: {} returns {own} series instead of {expected}", system.name);
            }
            continue;
        }
        ensure!(series_with_data(result) > 0, "{} returns no data, so the query would measure nothing", system.name);
        if let Some(at) = prometheus.filter(|_| system.kind() == Kind::Pharos) {
            compare(&system.name, &[(Kind::Pharos, result.clone()), (Kind::Prometheus, results[at].clone())])?;
        }
    }
    Ok(())
}

/// Counts the series that have a value other than NaN, which is what `scalar` makes of an empty vector.
fn series_with_data(result: &QueryResult) -> usize {
    result.values().filter(|points| points.iter().any(|(_, value)| !value.is_nan())).count()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_series_of_only_nan_is_no_data() {
        let count = |value: &str| series_with_data(&by_series(&json!([{"metric": {}, "values": [[1, value]]}])));
        assert_eq!((count("NaN"), count("0")), (0, 1));
    }
}
