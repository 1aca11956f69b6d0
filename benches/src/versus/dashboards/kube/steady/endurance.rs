//! The endurance benchmark. Three nodes and a Prometheus pair monitor the same changing pods at the same time, for long
//! enough that they seal and compact. It fails if Pharos misses anything, or if the results differ.
//!
//! Pharos compacts once a day, soon after midnight. To have that work in a run at any hour, the nodes also hold an earlier
//! day, and get a few late samples for it. Half an hour later, these make them compact that day again.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use comfy_table::{Table, presets};
use futures::future::{try_join, try_join_all};
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::json;
use tokio::time::sleep;

use super::super::pods::{INTERVAL_MS, PODS_MIN};
use super::super::targets::Churn;
use super::peers::{Peer, System};
use super::{BLOCK_MS, DAY_MS, Measurement, PERIOD, Phase, WARM_UP, Workload, metrics, missed_scrapes_within, sum};
use crate::versus::process::{Kind, Server};
use crate::versus::queries::{by_series, compare, seconds};
use crate::versus::report::number;
use crate::versus::{cluster, now_ms};

const NODES: usize = 3;
/// The history has a sample every two minutes, because Prometheus would take longer than the run to receive them all.
const HISTORY_STEP_ROUNDS: usize = 4;
/// A request has this many samples of each series.
const HISTORY_BATCH: usize = 5;
const HISTORY_WRITERS: usize = 4;
/// The systems seal and compact what they can of the history in this time, before they are measured.
const SETTLING: Duration = Duration::from_secs(120);
/// A run of this length must include sealing and compaction. Shorter ones are for profiling.
const COMPLETE_RUN: Duration = Duration::from_secs(90 * 60);
/// The partitions seal a block one after another, within these times after its end.
const SEALING_MS: Range<i64> = 65 * 60_000..72 * 60_000;
/// It covers the earlier day.
const OUT_OF_ORDER_WINDOW: &str = "4d";
const MEMORY_POLL: Duration = Duration::from_secs(5);
const SEALED: &str = "pharos_storage_samples_sealed_total";
const COMPACTED: &str = "pharos_storage_compaction_read_bytes_total";

#[derive(Debug)]
pub struct Plan {
    /// The folder with the manifests of kube-prometheus.
    pub manifests: Option<PathBuf>,
    pub pods: usize,
    pub minutes: u32,
    pub history_hours: u32,
    /// Further flags of Pharos, such as those for TLS and the object store.
    pub flags: Vec<String>,
}

/// What one system did during the run.
struct Outcome {
    measurement: Measurement,
    mean_megabytes: f64,
    peak_megabytes: f64,
    missed_scrapes: f64,
}

/// Runs the benchmark, and prints its table.
pub async fn run(root: &Path, plan: &Plan) -> Result<()> {
    ensure!(
        plan.pods >= PODS_MIN && plan.minutes > 0,
        "the endurance part needs at least {PODS_MIN} pods and a minute"
    );
    ensure!((2..=24).contains(&plan.history_hours), "the endurance part needs 2 to 24 hours of history");
    let length = Duration::from_secs(60) * plan.minutes;
    let periods = length.div_duration_f64(PERIOD) as u32;
    let rounds = |time: Duration| (time.as_millis() / INTERVAL_MS as u128) as usize;
    let churn =
        Churn { past_rounds: rounds(Duration::from_secs(3600) * plan.history_hours), live_rounds: rounds(length) };
    let workload = Workload::start(root, plan.manifests.as_deref(), plan.pods, periods, churn).await?;
    println!("{} targets with {} series", workload.targets.count, workload.targets.series);

    let flags: Vec<_> = plan.flags.iter().map(String::as_str).collect();
    let nodes = cluster::start_with(&root.join("pharos"), NODES, None, "{}", &flags).await?;
    let pharos = System { queried: nodes, others: Vec::new() };
    let pair = Peer::PrometheusPair.start(&root.join("pair"), json!({})).await?;

    eprintln!("writing the history");
    let origin_ms = workload.targets.origin_ms();
    let earlier_day_ms = origin_ms / DAY_MS * DAY_MS - DAY_MS;
    load_history(&workload, churn, earlier_day_ms, &pharos.queried, &[]).await?;
    load_history(&workload, churn, origin_ms, &pharos.queried, &pair.queried).await?;

    eprintln!("warming up");
    let mut config = workload.config(Phase::Dashboards);
    pair.processes().try_for_each(|server| server.reload(&config.to_string()))?;
    config["storage"] = json!({"tsdb": {"out_of_order_time_window": OUT_OF_ORDER_WINDOW}});
    pharos.processes().try_for_each(|server| server.reload(&config.to_string()))?;
    let scraping_since_ms = now_ms()?;
    sleep(SETTLING).await;
    if length >= COMPLETE_RUN {
        let delay = delay_to_include_sealing(now_ms()?, length);
        eprintln!("waiting {delay:?}, so that the run includes the sealing of a block");
        sleep(delay).await;
    }
    pharos.queried[0].write(workload.targets.one_sample_each(earlier_day_ms + 1)?).await?;

    eprintln!("measuring");
    let before = metrics(&pharos).await?;
    workload.targets.start_churn();
    let (ours, theirs) = try_join(observe(&workload, &pharos, length), observe(&workload, &pair, length)).await?;
    let after = metrics(&pharos).await?;
    let [sealed, compacted] = [SEALED, COMPACTED].map(|name| sum(&after, &[name]) - sum(&before, &[name]));
    print(&ours, &theirs);
    println!("Pharos sealed {sealed} samples, and compacted {compacted} bytes of data files");

    // The rules of both systems see the last pods by then.
    sleep(WARM_UP + PERIOD).await;
    workload.compare(&pharos.queried, &root.join("reference")).await?;
    compare_series(&pharos.queried[0], &pair.queried[0], scraping_since_ms).await?;

    let Measurement { missed_evaluations, failed_evaluations, failed_queries, .. } = ours.measurement;
    ensure!(
        ours.missed_scrapes + missed_evaluations + failed_evaluations + failed_queries == 0.0,
        "Pharos missed work"
    );
    ensure!(length < COMPLETE_RUN || (sealed > 0.0 && compacted > 0.0), "Pharos did not both seal and compact");
    Ok(())
}

/// Returns how long a run of `length` must be put off to last until all partitions have sealed the next block.
fn delay_to_include_sealing(now_ms: i64, length: Duration) -> Duration {
    let until_sealing_ms = (SEALING_MS.start - now_ms).rem_euclid(BLOCK_MS);
    let until_sealed_ms = until_sealing_ms + SEALING_MS.end - SEALING_MS.start;
    Duration::from_millis(until_sealed_ms as u64).saturating_sub(length)
}

/// Writes the past rounds from `start_ms` on. Each request goes to one of the `nodes`, and to all `peers`.
async fn load_history(
    workload: &Workload,
    churn: Churn,
    start_ms: i64,
    nodes: &[Server],
    peers: &[Server],
) -> Result<()> {
    let rounds: Vec<_> = (0..churn.past_rounds).step_by(HISTORY_STEP_ROUNDS).collect();
    for rounds in rounds.chunks(HISTORY_BATCH) {
        let requests = workload.targets.history(rounds, start_ms)?;
        let writes = requests.iter().zip(nodes.iter().cycle()).map(|(body, node)| {
            try_join_all(peers.iter().chain([node]).map(|server| server.write_patiently(body.clone())))
        });
        stream::iter(writes).buffer_unordered(HISTORY_WRITERS).map_ok(drop).try_collect::<()>().await?;
    }
    Ok(())
}

async fn observe(workload: &Workload, system: &System, length: Duration) -> Result<Outcome> {
    let (measurement, megabytes) =
        try_join(workload.measure(system, Phase::Dashboards), sample_memory(system, length)).await?;
    Ok(Outcome {
        measurement,
        mean_megabytes: megabytes.iter().sum::<f64>() / megabytes.len() as f64,
        peak_megabytes: megabytes.iter().copied().fold(0.0, f64::max),
        missed_scrapes: missed_scrapes_within(&system.queried[0], length).await?,
    })
}

async fn sample_memory(system: &System, length: Duration) -> Result<Vec<f64>> {
    let mut megabytes = Vec::new();
    for _ in 0..length.div_duration_f64(MEMORY_POLL) as usize {
        sleep(MEMORY_POLL).await;
        megabytes.push(system.processes().map(Server::anonymous_bytes).sum::<Result<u64>>()? as f64 / 1e6);
    }
    Ok(megabytes)
}

/// Checks that both systems have scraped and recorded the same series. Their values differ, because each system scrapes
/// at times of its own.
async fn compare_series(pharos: &Server, prometheus: &Server, since_ms: i64) -> Result<()> {
    let end_ms = now_ms()?;
    let range_ms = end_ms - since_ms;
    // Alerts that are pending for a moment depend on the time of an evaluation.
    let query =
        format!(r#"count by (__name__) (last_over_time({{__name__=~".+", __name__!~"ALERTS.*"}}[{range_ms}ms]))"#);
    let parameters = [("query", query), ("time", seconds(end_ms))];
    let ours = by_series(&pharos.query("/api/v1/query", &parameters).await?);
    let theirs = by_series(&prometheus.query("/api/v1/query", &parameters).await?);

    let metrics = ours.len();
    compare("series by metric", &[(Kind::Pharos, ours), (Kind::Prometheus, theirs)]).context("the series differ")?;
    println!("all {metrics} scraped and recorded metrics have as many series as in Prometheus");
    Ok(())
}

fn print(ours: &Outcome, theirs: &Outcome) {
    let figures = |outcome: &Outcome| {
        [
            ("CPU, millicores", outcome.measurement.millicores),
            ("mean memory, MB", outcome.mean_megabytes),
            ("peak memory, MB", outcome.peak_megabytes),
            ("slowest refresh, s", outcome.measurement.slowest_refresh_seconds),
            ("missed scrapes", outcome.missed_scrapes),
            ("missed evaluations", outcome.measurement.missed_evaluations),
            ("failed evaluations", outcome.measurement.failed_evaluations),
            ("failed queries", outcome.measurement.failed_queries),
        ]
    };

    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN).set_header(["", "three nodes", "Prometheus pair", "ratio"]);
    for ((title, ours), (_, theirs)) in figures(ours).into_iter().zip(figures(theirs)) {
        let ratio = if theirs > 0.0 { number(ours / theirs) } else { String::new() };
        table.add_row([title.to_owned(), number(ours), number(theirs), ratio]);
    }
    println!("\n## endurance\n{table}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_put_off_only_if_it_would_end_before_the_next_block_is_sealed() {
        let delay =
            |minute: i64| delay_to_include_sealing(minute * 60_000, Duration::from_secs(100 * 60)).as_secs() / 60;
        assert_eq!([0, 65, 66, 80, 92, 119].map(delay), [0, 0, 26, 12, 0, 0]);
    }
}
