//! The options of a run.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};
use clap::Args;

use crate::check::limit::TimeBounds;
use crate::disaster::Disaster;
use crate::env::abilities::Setting;
use crate::env::bucket::StoreKind;
use crate::env::certificates::Authority;
use crate::env::disk::DiskKind;
use crate::env::net::NetKind;
use crate::env::node::NodeOptions;
use crate::nemesis::Fault;
use crate::workload::{Family, Paths, SERIES_PER_WRITER_MAX};

/// Flags of `jepsen run`.
#[derive(Clone, Debug, Args)]
pub struct RunOptions {
    /// The binary under test.
    #[arg(long, default_value = "target/release/pharos")]
    pub pharos: PathBuf,
    /// The binary of an older release. Nodes start with it, and the `upgrade` fault moves them to the binary under
    /// test.
    #[arg(long)]
    pub released: Option<PathBuf>,
    /// Directory for the nodes, the history and the report.
    #[arg(long, default_value = "target/jepsen")]
    pub out: PathBuf,
    /// Directory that collects the summaries of many runs, for `jepsen sum`.
    #[arg(long)]
    pub results: Option<PathBuf>,
    /// Seed for all random choices. If omitted, one is generated and printed.
    #[arg(long)]
    pub seed: Option<u64>,
    #[arg(long, default_value_t = 1)]
    pub nodes: usize,
    #[arg(long, value_enum, default_value = "loopback")]
    pub net: NetKind,
    #[arg(long, value_enum, default_value = "folder")]
    pub disk: DiskKind,
    /// The object store of a cluster.
    #[arg(long, value_enum, default_value = "directory")]
    pub store: StoreKind,
    /// Cause this disaster instead of faults. It determines the nodes, the workload and the duration.
    #[arg(long, value_enum, conflicts_with_all = ["faults", "nodes", "workloads", "seconds", "hours_of_samples"])]
    pub disaster: Option<Disaster>,
    /// Names from `jepsen faults`, `all` or `none`.
    #[arg(long, value_delimiter = ',', default_value = "all")]
    pub faults: Vec<String>,
    /// Write workloads to run: `set`, `append`.
    #[arg(long, value_delimiter = ',', default_value = "set,append")]
    pub workloads: Vec<FamilyName>,
    /// Seconds during which faults are injected.
    #[arg(long, default_value_t = 60)]
    pub seconds: u64,
    /// Mean time between faults, in milliseconds.
    #[arg(long, default_value_t = 2000)]
    pub quiet_ms: u64,
    /// Number of writing clients, which are divided among the workloads.
    #[arg(long, default_value_t = 8)]
    pub writers: u32,
    /// Writes per second, over all clients.
    #[arg(long, default_value_t = 200.0)]
    pub rate: f64,
    /// Reads per second.
    #[arg(long, default_value_t = 5.0)]
    pub read_rate: f64,
    /// Number of series per `set` writer, which is also the number of samples per request.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=i64::from(SERIES_PER_WRITER_MAX)))]
    pub width: u32,
    /// Number of scrape targets. The default is 4, or 0 with --hours-of-samples.
    #[arg(long)]
    pub targets: Option<usize>,
    /// Number of further series of the first target.
    #[arg(long, default_value_t = 0)]
    pub large_target_series: u64,
    /// Seconds between two scrapes.
    #[arg(long, default_value_t = 2)]
    pub scrape_interval: u64,
    /// How strictly time limits are enforced. Use `lenient` on a machine that is shared with other work.
    #[arg(long, value_enum, default_value = "strict")]
    pub time_bounds: TimeBounds,
    /// New alerts per second, over all sources. With 0, nodes run without an Alertmanager.
    #[arg(long, default_value_t = 0.0)]
    pub alert_rate: f64,
    /// Send all samples to a remote write destination, and check that they arrive.
    #[arg(long, conflicts_with_all = ["disaster", "hours_of_samples"])]
    pub remote_write: bool,
    /// Keep an alert pending for each `append` series, and check that its timer never restarts.
    #[arg(long, conflicts_with_all = ["disaster", "hours_of_samples"])]
    pub pending_alerts: bool,
    /// Which nodes clients write to.
    #[arg(long, value_enum, default_value = "any")]
    pub paths: Paths,
    /// `storage.tsdb.out_of_order_time_window` of the nodes.
    #[arg(long, default_value = "0s")]
    pub late_window: String,
    /// Start sample timestamps this many hours in the past. They reach the present at the end of the run.
    #[arg(long, default_value_t = 0.0)]
    pub hours_of_samples: f64,
    /// A flag for `pharos server`. Repeatable.
    #[arg(long = "flag", allow_hyphen_values = true)]
    pub flags: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum FamilyName {
    Set,
    Append,
}

impl RunOptions {
    /// Returns these options with the settings that the disaster needs, if there is one. `help` is the `--help` output
    /// of the binary.
    pub(super) fn completed(&self, help: &str) -> Self {
        let Some(disaster) = self.disaster else { return self.clone() };
        Self {
            nodes: disaster.nodes(),
            faults: vec!["none".to_owned()],
            workloads: vec![FamilyName::Set],
            flags: [disaster.flags(help), self.flags.clone()].concat(),
            ..self.clone()
        }
    }

    pub(super) fn workloads(&self) -> Vec<Family> {
        let family = |name: &FamilyName| match name {
            FamilyName::Set => Family::Set,
            FamilyName::Append => Family::Append,
        };
        self.workloads.iter().map(family).collect()
    }

    /// Returns the number of scrape targets. Scraped samples have current timestamps, and a head that has seen those
    /// rejects samples from hours ago.
    pub(super) fn targets(&self) -> usize {
        self.targets.unwrap_or(if self.hours_of_samples > 0.0 { 0 } else { 4 })
    }

    pub(super) fn pharos_text(&self) -> Result<&str> {
        self.pharos.to_str().context("the path of the binary is not valid UTF-8")
    }

    /// Returns the settings that determine which faults are possible. `help` is the `--help` output of the binary.
    pub(super) fn setting<'a>(&self, help: &'a str) -> Setting<'a> {
        let Self { nodes, net, disk, store, .. } = *self;
        let has_memory_limit = self.flags.iter().any(|flag| flag.starts_with("--memory.limit"));
        Setting { nodes, net, disk, help, released: self.released.is_some(), store, has_memory_limit }
    }

    /// Returns the node options that are needed to inject `faults`.
    pub(super) fn node_options(&self, faults: &[Fault]) -> Result<NodeOptions> {
        let authority = if faults.contains(&Fault::Certificate) { Some(Arc::new(Authority::new()?)) } else { None };
        Ok(NodeOptions {
            program: self.pharos.clone(),
            released: self.released.clone(),
            config: String::new(),
            alertmanager: None,
            flags: self.flags.clone(),
            shift_clocks: faults.iter().any(|fault| fault.shifts_clocks()),
            authority,
        })
    }
}
