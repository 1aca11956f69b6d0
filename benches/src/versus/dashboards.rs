//! The dashboards benchmark. It writes the scrapes of a real node_exporter as many hosts, and then measures the small
//! queries that users send most often. Pharos takes part as one node and as a cluster of three.

mod fleet;
pub mod kube;
mod summary;
mod system;
mod workload;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::Value;

use self::fleet::RecordedFleet;
use self::summary::{Reference, Summary};
use self::system::System;
use self::workload::{Group, Request, Workload};
use super::process::Kind;
use super::queries::{by_series, compare};
use super::remote_write::INTERVAL_MS;

/// The number of concurrent write requests.
const WRITERS: usize = 4;
/// The number of clients with which throughput is measured, and for how long in each turn.
const CLIENTS: usize = 16;
const THROUGHPUT_TIME: Duration = Duration::from_millis(300);
const THROUGHPUT_TURNS: u32 = 16;
const PACE: Pace = Pace { turns: 6, turn_time: Duration::from_millis(100), turn_requests_min: 3 };
/// Samples of this age are moved to data files once newer ones arrive.
const SEALED_AGE_MS: i64 = 12 * HOUR_MS;
const HOUR_MS: i64 = 3_600_000;

/// The parameters of the dashboards benchmark.
#[derive(Debug)]
pub struct Plan {
    pub hosts: usize,
    /// The maximum number of samples per series.
    pub rounds: usize,
    pub samples_per_request: usize,
    /// Whether the queries are repeated once the samples are in data files.
    pub is_sealed: bool,
    /// Another build of Pharos to compare with.
    pub before: Option<PathBuf>,
}

/// How long a query is measured. The systems take turns, so that a change in the machine's speed affects all of them.
struct Pace {
    turns: usize,
    turn_time: Duration,
    turn_requests_min: usize,
}

/// The amount of data that is written.
struct Writes {
    rounds: usize,
    series: usize,
    samples: usize,
}

/// Runs the benchmark with the scrapes in `archive`, and prints its tables.
pub async fn run(kinds: &[Kind], root: &Path, archive: &Path, plan: &Plan, now_ms: i64) -> Result<()> {
    let fleet = RecordedFleet::read(archive, plan.hosts, plan.rounds)?;
    let systems = System::start_all(kinds, root, plan.before.as_deref()).await?;
    let new_summary = || Summary::new(&systems, Reference::EachPeer);
    let title = format!(
        "{} series, {} rounds, {} samples per request",
        fleet.series(),
        fleet.rounds(),
        plan.samples_per_request
    );
    let end_ms = end_of_samples(plan.is_sealed, now_ms);
    let start_ms = end_ms - fleet.rounds() as i64 * INTERVAL_MS;
    // No step falls on a sample, where versions of Prometheus disagree about the edge of a range.
    let workload = Workload { hosts: plan.hosts, start_ms: start_ms + INTERVAL_MS / 2, steps: fleet.rounds() };
    let mut summary = new_summary();
    let writes = Writes { rounds: fleet.rounds(), series: fleet.series(), samples: fleet.series() * fleet.rounds() };
    let bodies = |round: usize| fleet.round(round, start_ms + round as i64 * INTERVAL_MS, plan.samples_per_request);
    write(&systems, &writes, bodies, &mut summary).await?;
    measure_all(&systems, &workload, summary).await?.print(&format!("dashboards in the head, {title}"));
    if plan.is_sealed {
        seal(&systems, &fleet.round(0, now_ms, plan.samples_per_request)?, end_ms).await?;
        measure_all(&systems, &workload, new_summary()).await?.print(&format!("dashboards in data files, {title}"));
    }
    Ok(())
}

/// Returns the time at which the written samples end.
fn end_of_samples(is_sealed: bool, now_ms: i64) -> i64 {
    if is_sealed { (now_ms - SEALED_AGE_MS) / HOUR_MS * HOUR_MS } else { now_ms }
}

/// Writes the `current` samples, and waits until that has moved those before `end_ms` to data files.
async fn seal(systems: &[System], current: &[Bytes], end_ms: i64) -> Result<()> {
    try_join_all(systems.iter().map(|system| system.write(current, 0, WRITERS))).await?;
    try_join_all(systems.iter().map(|system| system.wait_until_sealed(end_ms))).await.map(drop)
}

async fn settle(systems: &[System]) -> Result<()> {
    try_join_all(systems.iter().map(System::flush)).await?;
    try_join_all(systems.iter().map(System::wait_until_idle)).await.map(drop)
}

async fn measure_all(systems: &[System], workload: &Workload, mut summary: Summary) -> Result<Summary> {
    settle(systems).await?;
    for group in Group::ALL {
        measure(systems, workload, group, &mut summary).await?;
    }
    Ok(summary)
}

/// Sends each round to one system after the other. The CPU time includes their background work in between.
async fn write(
    systems: &[System],
    writes: &Writes,
    bodies_of_round: impl Fn(usize) -> Result<Vec<Bytes>>,
    summary: &mut Summary,
) -> Result<()> {
    let meters = systems.iter().map(System::cpu_meter).collect::<Result<Vec<_>>>()?;
    let mut seconds = vec![0.0; systems.len()];
    for round in 0..writes.rounds {
        let bodies = bodies_of_round(round)?;
        for (system, seconds) in systems.iter().zip(&mut seconds) {
            let begun = Instant::now();
            system.write(&bodies, round, WRITERS).await?;
            *seconds += begun.elapsed().as_secs_f64();
        }
    }
    try_join_all(systems.iter().map(System::flush)).await?;
    let samples = writes.samples as f64;
    let series = writes.series as f64;
    let cpu = systems.iter().zip(&meters).map(|(system, meter)| Ok(system.cpu_since(meter)? * 1e6 / samples));
    summary.add("writing, CPU-us per sample", cpu.collect::<Result<_>>()?);
    summary.add("writing, s", seconds);
    let memory = systems.iter().map(|system| Ok(system.anonymous_bytes()? as f64 / series));
    summary.add("memory, bytes per series", memory.collect::<Result<_>>()?);
    // This buffer grows with the rate of samples, which is about a hundred times that of real scrapes here.
    let buffers =
        try_join_all(systems.iter().map(|system| system.metric("pharos_storage_shipping_buffer_bytes"))).await?;
    summary.add("of which the shipping buffer", buffers.iter().map(|bytes| bytes / series).collect());
    Ok(())
}

async fn measure(systems: &[System], workload: &Workload, group: Group, summary: &mut Summary) -> Result<()> {
    let mut log_cpu = vec![0.0; systems.len()];
    let mut latencies = vec![Vec::<f64>::new(); systems.len()];
    for query in group.queries() {
        check_results(systems, group, query, &workload.request(group, query, 0)).await?;
        let (cpu_ms, of_query) = cpu_per_request(systems, &PACE, |turn| workload.request(group, query, turn)).await?;
        latencies.iter_mut().zip(of_query).for_each(|(all, more)| all.extend(more));
        log_cpu.iter_mut().zip(&cpu_ms).for_each(|(sum, cpu_ms)| *sum += cpu_ms.ln());
        summary.add_detail(query, cpu_ms);
    }
    let name = group.name();
    let queries = group.queries().len() as f64;
    summary.add(&format!("{name}, CPU-ms"), log_cpu.iter().map(|sum| (sum / queries).exp()).collect());
    latencies.iter_mut().for_each(|latencies| latencies.sort_by(f64::total_cmp));
    for (what, part) in [("median", 0.5), ("p99", 0.99)] {
        let values = latencies.iter().map(|sorted| sorted[(sorted.len() as f64 * part) as usize]);
        summary.add(&format!("{name}, {what} ms"), values.collect());
    }
    let mut rates = vec![0.0_f64; systems.len()];
    for _ in 0..THROUGHPUT_TURNS {
        for (system, rate) in systems.iter().zip(&mut rates) {
            *rate += throughput(system, workload, group).await? / f64::from(THROUGHPUT_TURNS);
        }
    }
    summary.add(&format!("{name}, queries/s with {CLIENTS} clients"), rates);
    Ok(())
}

/// Returns the CPU milliseconds per request of each system, and the latencies of its requests in milliseconds.
async fn cpu_per_request(
    systems: &[System],
    pace: &Pace,
    request_of_turn: impl Fn(usize) -> Request,
) -> Result<(Vec<f64>, Vec<Vec<f64>>)> {
    let mut cpu = vec![0.0_f64; systems.len()];
    let mut latencies = vec![Vec::<f64>::new(); systems.len()];
    for _ in 0..pace.turns {
        for ((system, cpu), latencies) in systems.iter().zip(&mut cpu).zip(&mut latencies) {
            let meter = system.cpu_meter()?;
            let begun = Instant::now();
            let first = latencies.len();
            while begun.elapsed() < pace.turn_time || latencies.len() < first + pace.turn_requests_min {
                let request = request_of_turn(latencies.len());
                let sent = Instant::now();
                system.run_query(&request, latencies.len()).await?;
                latencies.push(sent.elapsed().as_secs_f64() * 1e3);
            }
            *cpu += system.cpu_since(&meter)?;
        }
    }
    let cpu_ms = cpu.iter().zip(&latencies).map(|(cpu, latencies)| cpu * 1e3 / latencies.len() as f64).collect();
    Ok((cpu_ms, latencies))
}

/// Returns the queries per second. Each query of the group is sent equally often.
async fn throughput(system: &System, workload: &Workload, group: Group) -> Result<f64> {
    let queries = group.queries();
    let begun = Instant::now();
    let turns = (0..).take_while(|turn| turn % queries.len() != 0 || begun.elapsed() < THROUGHPUT_TIME);
    let query =
        async |turn: usize| system.run_query(&workload.request(group, queries[turn % queries.len()], turn), turn).await;
    let count =
        stream::iter(turns).map(query).buffer_unordered(CLIENTS).try_fold(0, async |count, _| Ok(count + 1)).await?;
    Ok(f64::from(count) / begun.elapsed().as_secs_f64())
}

/// Checks that all systems return the same lists and series, and that Pharos returns the samples that Prometheus does.
/// VictoriaMetrics defines `rate` differently and rounds values, so its samples are not compared.
async fn check_results(systems: &[System], group: Group, query: &str, request: &Request) -> Result<()> {
    let mut results = Vec::new();
    for system in systems {
        let mut response: Value = serde_json::from_slice(&system.run_query(request, 0).await?)?;
        results.push(response["data"].take());
    }
    let prometheus = systems.iter().position(|system| system.kind() == Kind::Prometheus);
    for (system, result) in systems.iter().zip(&results) {
        if group == Group::Variables {
            let list = sorted(result);
            ensure!(!list.is_empty() && list == sorted(&results[0]), "{query}: {} returns {result}", system.name);
        } else if let Some(at) = prometheus.filter(|_| system.kind() == Kind::Pharos) {
            let outcome = |result: &Value| by_series(&result["result"]);
            compare(query, &[(Kind::Pharos, outcome(result)), (Kind::Prometheus, outcome(&results[at]))])
                .with_context(|| system.name.clone())?;
        } else {
            let own = by_series(&result["result"]);
            let first = by_series(&results[0]["result"]);
            ensure!(own.keys().eq(first.keys()), "{query}: {} returns other series", system.name);
        }
    }
    Ok(())
}

/// Returns the names, values or label sets of a list in a canonical order.
fn sorted(list: &Value) -> Vec<String> {
    let text = |item: &Value| {
        let mut item = item.clone();
        item.sort_all_objects();
        item.to_string()
    };
    let mut items: Vec<String> = list.as_array().into_iter().flatten().map(text).collect();
    items.sort();
    items
}
