//! Compares Pharos with the peer systems that are installed. Run it with `make versus`.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::Parser;
use pharos_benches::versus::process::Kind;
use pharos_benches::versus::{
    alerts, cluster, dashboards, day, disk, history, large_head, now_ms, queries, remote_write, report, rules, scale,
    scrape, selectors, soak,
};

/// Sends the same bytes to Pharos and to the installed peers, checks that their results agree, and prints cost ratios.
#[derive(Debug, Parser)]
struct Arguments {
    /// Parts to run.
    #[arg(long, value_delimiter = ',', default_value = "remote-write,scrape,disk,dashboards,queries,selectors")]
    parts: Vec<String>,
    /// Servers to skip: pharos, prometheus, victoria-metrics.
    #[arg(long, value_delimiter = ',')]
    without: Vec<String>,
    /// Number of series in the remote-write part.
    #[arg(long, default_value_t = 500_000)]
    series: usize,
    /// Number of rounds in the remote-write and cluster parts.
    #[arg(long, default_value_t = 8)]
    rounds: usize,
    /// Number of series in the queries and rules parts.
    #[arg(long, default_value_t = 20_000)]
    query_series: usize,
    /// Number of rounds in the queries part, 15 s apart.
    #[arg(long, default_value_t = 240)]
    query_rounds: usize,
    /// Number of hosts in the dashboards part, with 507 series each.
    #[arg(long, default_value_t = 200)]
    dashboard_hosts: usize,
    /// Number of samples per series in the dashboards part, 15 s apart. The recording has 240.
    #[arg(long, default_value_t = 240)]
    dashboard_rounds: usize,
    /// Number of samples per write request in the dashboards part.
    #[arg(long, default_value_t = 2_000)]
    dashboard_request_samples: usize,
    /// Makes the dashboards and kube-prometheus parts repeat their queries once the samples are in data files.
    #[arg(long)]
    dashboard_sealed: bool,
    /// Number of running pods in the kube-prometheus part, which does not run by default. It reads the manifests of
    /// kube-prometheus from the folder that `PHAROS_KUBE_PROMETHEUS` names.
    #[arg(long, default_value_t = 1_500)]
    kube_pods: usize,
    /// Number of samples per series in the kube-prometheus part, 30 s apart.
    #[arg(long, default_value_t = 90)]
    kube_rounds: usize,
    /// Number of turns that each server has with each query in the kube-prometheus part.
    #[arg(long, default_value_t = 6)]
    kube_turns: usize,
    /// Seed for the cluster of the kube-prometheus part.
    #[arg(long, default_value_t = 1)]
    kube_seed: u64,
    /// Numbers of nodes in the steady part, which scrapes `--kube-pods` pods in real time and does not run by default.
    #[arg(long, value_delimiter = ',', num_args = 0.., default_value = "1,3,9")]
    steady_sizes: Vec<usize>,
    /// Number of periods of 30 s for which each phase of the steady part is measured.
    #[arg(long, default_value_t = 4)]
    steady_periods: u32,
    /// The other systems in the steady part.
    #[arg(long, value_delimiter = ',', num_args = 0.., default_value = "prometheus,prometheus-pair,victoria-metrics-cluster,thanos-receive")]
    steady_peers: Vec<dashboards::kube::steady::Peer>,
    /// A further flag of Pharos in the steady part, such as those for TLS. It may be repeated.
    #[arg(long, allow_hyphen_values = true)]
    steady_flag: Vec<String>,
    /// The CPU quota of each node in the steady part, which then needs root and measures only the whole load.
    #[arg(long)]
    steady_millicores: Option<u32>,
    /// Starts the steady part on more than three nodes as if kube-state-metrics had been spread this many days ago.
    #[arg(long)]
    steady_spread_days: Option<u16>,
    /// Minutes for which the endurance part monitors `--kube-pods` changing pods. It does not run by default, and
    /// passes `--steady-flag` to Pharos.
    #[arg(long, default_value_t = 100)]
    endurance_minutes: u32,
    /// Hours of samples with which the systems of the endurance part start.
    #[arg(long, default_value_t = 6)]
    endurance_history_hours: u32,
    /// Number of series in the selectors part.
    #[arg(long, default_value_t = 1_000_000)]
    selector_series: usize,
    /// Number of series in the day part, which measures only Pharos and does not run by default.
    #[arg(long, default_value_t = 1_000_000)]
    day_series: usize,
    /// Number of nodes in each cluster of the cluster part, which measures only Pharos and does not run by default.
    #[arg(long, value_delimiter = ',', default_value = "1,2,3,4,6")]
    cluster_sizes: Vec<usize>,
    /// Number of series in the cluster part.
    #[arg(long, default_value_t = 100_000)]
    cluster_series: usize,
    /// Numbers of concurrent requests in the cluster part. Each value is measured in turn.
    #[arg(long, value_delimiter = ',', default_value = "32")]
    cluster_writers: Vec<usize>,
    /// Number of series in the large-head part. Like huge-target and query-node, it does not run by default.
    #[arg(long, default_value_t = 10_000_000)]
    head_series: usize,
    /// Number of Pharos nodes in the large-head part.
    #[arg(long, default_value = "1")]
    head_nodes: NonZeroUsize,
    /// The memory limit of each server in the large-head part, in GiB.
    #[arg(long, default_value_t = 16.0)]
    head_memory_gib: f64,
    /// Number of series in the huge-target part.
    #[arg(long, default_value_t = 2_000_000)]
    target_series: usize,
    /// Number of series with a year of samples in the query-node part. Twenty times as many are being written.
    #[arg(long, default_value_t = 1_000)]
    year_series: usize,
    /// Another Pharos binary that the cluster, dashboards, kube-prometheus and steady parts compare with this one.
    #[arg(long, alias = "cluster-before")]
    before: Option<PathBuf>,
    /// Duration in seconds of the soak part, which measures only Pharos and does not run by default.
    #[arg(long, default_value_t = 600)]
    soak_secs: u64,
    /// Seed for the random expressions of the soak part.
    #[arg(long, default_value_t = 1)]
    soak_seed: u64,
    /// Number of alerts in the alerts part, which compares with the Alertmanager and does not run by default.
    #[arg(long, default_value_t = 50_000)]
    alerts: usize,
    /// Number of rules in the rules part, which does not run by default.
    #[arg(long, default_value_t = 5_000)]
    rules: usize,
    /// Number of hosts in the history part, with 507 series each. The part does not run by default.
    #[arg(long, default_value_t = 20)]
    history_hosts: usize,
    /// Makes the history part use a Kubernetes cluster with this many running pods, which are replaced every few days.
    /// This needs no recorded scrapes.
    #[arg(long)]
    history_pods: Option<NonZeroUsize>,
    /// Makes the history part measure SLO rules over 4 and 12 weeks, with 15 days of raw samples. It needs 85 days.
    #[arg(long, conflicts_with = "history_pods")]
    history_slo: bool,
    /// A further flag of Pharos in the history part, such as `--memory.limit=1GB`. It may be repeated.
    #[arg(long, allow_hyphen_values = true)]
    history_flag: Vec<String>,
    /// Number of Pharos nodes in the history part. Memory is measured on the one that receives the queries.
    #[arg(long, default_value = "1")]
    history_nodes: NonZeroUsize,
    /// Days of data in the history part.
    #[arg(long, default_value_t = 365)]
    history_days: i64,
    /// Seconds between two samples in the history part.
    #[arg(long, default_value_t = 60)]
    history_interval_secs: i64,
    /// An empty bucket for the history part, in the URL format of `--object-store`.
    #[arg(long)]
    history_store: Option<String>,
    /// Directory in which the history part persists its data, so that the next run only queries.
    #[arg(long)]
    history_dir: Option<PathBuf>,
    /// Number of targets in the scrape part. Each has 800 samples and is scraped every 2 s.
    #[arg(long, default_value_t = 250)]
    targets: usize,
    /// Seconds to measure in the scrape part, after a warm-up of two thirds of that time.
    #[arg(long, default_value_t = 60)]
    scrape_secs: u64,
}

#[tokio::main]
async fn main() -> Result<()> {
    #[expect(deprecated, reason = "Pharos uses ring too")]
    rustls::crypto::ring::default_provider().install_default().expect("the first and only provider");
    let arguments = Arguments::parse();
    let mut kinds = Vec::new();
    for kind in Kind::ALL {
        if arguments.without.iter().any(|name| name == kind.name()) {
            continue;
        }
        match kind.program() {
            Some(_) => kinds.push(kind),
            None if kind == Kind::Pharos => bail!("build it first: cargo build --release --bin pharos"),
            None => println!("{} is not installed: skipped", kind.name()),
        }
    }
    let now_ms = now_ms()?;
    let scrapes_dir = std::env::var_os("PHAROS_SCRAPES").map(PathBuf::from);
    let scrapes = scrapes_dir.clone().unwrap_or_default().join("node_exporter-240x2s.tar.xz");
    let scenario = match arguments.history_pods {
        Some(pods) => history::Scenario::Pods(pods),
        None if arguments.history_slo => history::Scenario::Slo,
        None => history::Scenario::Hosts(arguments.history_hosts),
    };
    for part in &arguments.parts {
        let root = tempfile::tempdir()?;
        let folder = root.path();
        match part.as_str() {
            "remote-write" => {
                let figures = remote_write::run(&kinds, folder, arguments.series, arguments.rounds, now_ms).await?;
                report::print("remote write 1.0", &figures);
            }
            "scrape" => {
                let warm = arguments.scrape_secs * 2 / 3;
                let window = arguments.scrape_secs;
                let warm = Duration::from_secs(warm);
                let window = Duration::from_secs(window);
                report::print("scraping", &scrape::run(&kinds, folder, arguments.targets, warm, window).await?);
            }
            "disk" | "history" | "dashboards"
                if scrapes_dir.is_none() && (part != "history" || matches!(scenario, history::Scenario::Hosts(_))) =>
            {
                println!("{part}: skipped, PHAROS_SCRAPES is not set")
            }
            "disk" => report::print("at rest", &disk::run(&kinds, folder, &scrapes, now_ms).await?),
            "history" => {
                let plan = history::Plan {
                    scenario,
                    nodes: arguments.history_nodes,
                    with_thanos: !arguments.without.iter().any(|name| name == Kind::Thanos.name()),
                    flags: arguments.history_flag.clone(),
                    days: arguments.history_days,
                    interval_ms: arguments.history_interval_secs * 1000,
                    object_store: arguments.history_store.clone(),
                    folder: arguments.history_dir.clone().unwrap_or_else(|| folder.to_owned()),
                };
                history::run(&kinds, &scrapes, &plan, now_ms).await?;
            }
            "dashboards" => {
                let plan = dashboards::Plan {
                    hosts: arguments.dashboard_hosts,
                    rounds: arguments.dashboard_rounds,
                    samples_per_request: arguments.dashboard_request_samples,
                    is_sealed: arguments.dashboard_sealed,
                    before: arguments.before.clone(),
                };
                dashboards::run(&kinds, folder, &scrapes, &plan, now_ms).await?;
            }
            "kube-prometheus" => {
                let plan = dashboards::kube::Plan {
                    manifests: std::env::var_os("PHAROS_KUBE_PROMETHEUS").map(PathBuf::from),
                    pods: arguments.kube_pods,
                    rounds: arguments.kube_rounds,
                    turns: arguments.kube_turns,
                    seed: arguments.kube_seed,
                    is_sealed: arguments.dashboard_sealed,
                    before: arguments.before.clone(),
                };
                dashboards::kube::run(&kinds, folder, &plan, now_ms).await?;
            }
            "steady" => {
                let plan = dashboards::kube::steady::Plan {
                    manifests: std::env::var_os("PHAROS_KUBE_PROMETHEUS").map(PathBuf::from),
                    pods: arguments.kube_pods,
                    sizes: arguments.steady_sizes.clone(),
                    periods: arguments.steady_periods,
                    peers: arguments.steady_peers.clone(),
                    flags: arguments.steady_flag.clone(),
                    millicores: arguments.steady_millicores,
                    spread_days: arguments.steady_spread_days,
                    before: arguments.before.clone(),
                };
                dashboards::kube::steady::run(&kinds, folder, &plan).await?;
            }
            "endurance" => {
                let plan = dashboards::kube::steady::endurance::Plan {
                    manifests: std::env::var_os("PHAROS_KUBE_PROMETHEUS").map(PathBuf::from),
                    pods: arguments.kube_pods,
                    minutes: arguments.endurance_minutes,
                    history_hours: arguments.endurance_history_hours,
                    flags: arguments.steady_flag.clone(),
                };
                dashboards::kube::steady::endurance::run(folder, &plan).await?;
            }
            "queries" => {
                let figures =
                    queries::run(&kinds, folder, arguments.query_series, arguments.query_rounds, now_ms).await?;
                for (title, figures) in
                    [("range queries", &figures.ranges), ("instant queries of rules", &figures.rules)]
                {
                    report::print(title, figures);
                    for peer in [Kind::Prometheus, Kind::VictoriaMetrics] {
                        if let Some(mean) = report::geometric_mean(figures, peer) {
                            println!("geometric mean of CPU, pharos / {}: {mean:.3}", peer.name());
                        }
                    }
                }
            }
            "selectors" => {
                let figures = selectors::run(&kinds, folder, arguments.selector_series, now_ms).await?;
                report::print("selectors over many series", &figures);
            }
            "day" => report::print("a day from data files", &day::run(folder, arguments.day_series, now_ms).await?),
            "cluster" => {
                let plan = cluster::Plan {
                    sizes: arguments.cluster_sizes.clone(),
                    series: arguments.cluster_series,
                    rounds: arguments.rounds,
                    writers: arguments.cluster_writers.clone(),
                    before: arguments.before.clone(),
                };
                report::print("clusters", &cluster::run(folder, &plan, now_ms).await?);
            }
            "large-head" => {
                let plan = large_head::Plan {
                    series: arguments.head_series,
                    nodes: arguments.head_nodes.get(),
                    memory_bytes: (arguments.head_memory_gib * f64::from(1 << 30)) as u64,
                };
                report::print("a large head", &large_head::run(&kinds, folder, &plan, now_ms).await?);
            }
            "huge-target" => {
                report::print("a huge target", &scale::huge_target(folder, arguments.target_series, now_ms).await?)
            }
            "query-node" => {
                report::print("a query node", &scale::query_node(folder, arguments.year_series, now_ms).await?)
            }
            "rules" => {
                let figures = rules::run(&kinds, folder, arguments.query_series, arguments.rules, now_ms).await?;
                report::print("rules", &figures);
            }
            "alerts" => {
                let plan = alerts::Plan { alerts: arguments.alerts, groups: arguments.alerts.div_ceil(25), rounds: 6 };
                report::print("alerts", &alerts::run(folder, plan).await?);
            }
            "soak" => {
                let length = Duration::from_secs(arguments.soak_secs);
                report::print("soak", &soak::run(folder, arguments.soak_seed, length, now_ms).await?);
            }
            other => {
                bail!(
                    "unknown part `{other}`: remote-write, scrape, disk, history, dashboards, kube-prometheus, steady, endurance, queries, selectors, day, cluster, large-head, huge-target, query-node, soak, alerts, rules"
                )
            }
        }
    }
    Ok(())
}
