//! Scraping: one task per target fetches it at its interval and appends the exposed samples to the [`Sink`].
//!
//! [`ScrapeManager`] turns discovered groups into targets ([`target`]), runs one loop for each (`scrape_loop`) and
//! reports their state ([`status`], and [`target_report`] for other nodes). In a cluster, it scrapes only the targets
//! that it owns ([`ownership`]), and keeps a [`summary`] of the others. A loop fetches the body (`fetch`), parses it
//! against the cached series (`parse_body`) and appends the samples (`append`) together with the target's report series
//! (`report`).
//!
//! Invariants:
//!
//! - A target whose labels and configuration did not change keeps its loop, its phase and its series across reloads and
//!   discovery updates.
//! - A loop writes to one tenant. A target whose tenant changes is a new target.
//! - A loop has at most one scrape in flight.
//! - When a target is removed, its series get staleness markers. They get none when the process shuts down or the
//!   target moves to another node, because scraping will continue. In a cluster, the next owner learns of them from
//!   [`series_lists`], and [`orphans`] ends them if there is no next owner.

pub mod check;
pub mod manager;
pub mod metadata;
pub mod metrics;
pub mod orphans;
pub mod ownership;
pub mod series_lists;
pub mod starvation;
pub mod status;
pub mod summary;
pub mod target;
pub mod target_report;

mod append;
mod body_budget;
mod direct;
mod failure_log;
mod fallback;
mod fetch;
mod fetch_timer;
mod hindrance;
mod histogram_limits;
mod parse_body;
mod pool;
mod report;
mod scrape_loop;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use pharos_append::Sink;
use pharos_config::error::Invalid;
use pharos_config::label_limits::LabelLimitError;
use pharos_http_client::{ClientContext, RequestError};
use pharos_memory::MemoryBudget;
use pharos_model::histogram::packed::PackError;
use pharos_overload::Deadlines;
use tokio::runtime::Handle;

pub use body_budget::BODIES_BYTES_MAX;
pub use direct::DirectTargets;
pub use manager::{PoolError, ScrapeManager};
pub use metrics::ScrapeMetrics;
pub use ownership::{Ownership, OwnsAll};
pub use starvation::{Starvation, StarvationListener};
pub use status::{Health, ScrapeStatus, TargetStatus};
pub use target::Target;

use crate::drop_rules::DropRules;
use crate::exposition::ParseError;
use crate::exposition::negotiation::FormatError;
use crate::series_hash::SeriesHasher;

/// The limit on the samples in a body if no `sample_limit` is configured. No legitimate target comes near it.
pub const SAMPLES_MAX_DEFAULT: usize = 5_000_000;
/// How far a scrape's timestamp may be adjusted to align with the interval, so that timestamps compress well.
pub const TIMESTAMP_TOLERANCE: Duration = Duration::from_millis(2);
/// How far a sample's timestamp may be ahead of the clock. Later samples are rejected.
pub const AHEAD_MAX: Duration = Duration::from_secs(600);
/// Minimum time between two syncs of the targets with service discovery.
pub const SYNC_PAUSE_DEFAULT: Duration = Duration::from_secs(5);

/// The dependencies and settings that the caller provides for scraping.
#[derive(Clone, Debug)]
pub struct ScrapeOptions {
    pub context: ClientContext,
    pub sink: Arc<dyn Sink>,
    /// Decides which targets this node scrapes. The others are tracked but not scraped.
    pub ownership: Arc<dyn Ownership>,
    pub direct: Option<Arc<dyn DirectTargets>>,
    /// Shifts the phase of all targets, so that two clusters do not scrape a target at the same moment. Targets keep
    /// their phase as long as the seed is stable across restarts and the same on all nodes of a cluster.
    pub offset_seed: u64,
    pub hasher: SeriesHasher,
    pub metrics: ScrapeMetrics,
    /// The minimum time between target syncs. This is [`SYNC_PAUSE_DEFAULT`] except in tests.
    pub sync_pause: Duration,
    /// A lower bound on the scrape timeout of all targets. Zero, except in tests that scrape every few milliseconds.
    pub timeout_min: Duration,
    /// The runtimes over which targets are distributed. There must be at least one. A scrape stays on its runtime from
    /// the request to the append.
    pub runtimes: Arc<[Handle]>,
    pub features: ScrapeFeatures,
    pub drop_rules: DropRules,
    /// The share of the node's memory for the bodies of all targets, in bytes. It also limits one body, unless its job
    /// sets `body_size_limit`.
    pub bodies_bytes_max: usize,
    /// The budget from which bodies borrow what exceeds their share.
    pub query_memory: MemoryBudget,
    /// Learns how late the scrapes are, and has the grace of their timeouts.
    pub deadlines: Deadlines,
    pub starvation_listener: Option<Arc<dyn StarvationListener>>,
}

/// Optional scrape features, which are off unless enabled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrapeFeatures {
    /// Whether start timestamps are ingested. OpenMetrics `_created` lines are then not stored as samples.
    pub start_timestamps: bool,
    /// Whether cumulative series without a start timestamp count from their first sample.
    pub start_synthesis: bool,
    /// Whether the type and unit are added to series as labels.
    pub type_and_unit_labels: bool,
    /// Whether OpenMetrics 2.0 bodies are accepted.
    pub openmetrics2: bool,
    /// Whether `metric_relabel_configs` can read and change the type, unit and help text.
    pub metadata_relabeling: bool,
}

/// The reason why a scrape failed. The error texts are those of Prometheus and become the target's `lastError`.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ScrapeError {
    #[error(transparent)]
    InvalidTarget(Invalid),
    #[error("target_limit exceeded (number of targets: {targets}, limit: {limit})")]
    TargetLimit { targets: usize, limit: u64 },
    #[error("{}", .0.as_target_error())]
    Request(#[from] RequestError),
    #[error("server returned HTTP status {0}")]
    Status(http::StatusCode),
    #[error("body size limit exceeded")]
    BodySizeLimit,
    #[error("context deadline exceeded")]
    BodyTimeout,
    #[error("context deadline exceeded, after waiting for the memory that the bodies of other targets use")]
    BodyMemory,
    #[error("context deadline exceeded, because this node had too little CPU to read the response")]
    BodyCpu,
    #[error("{0}")]
    Body(String),
    #[error(transparent)]
    Format(#[from] FormatError),
    #[error(transparent)]
    Parse(#[from] ParseError),
    #[error("sample limit exceeded")]
    SampleLimit,
    #[error(transparent)]
    LabelLimit(#[from] LabelLimitError),
    #[error("histogram bucket limit exceeded")]
    HistogramBuckets,
    #[error(transparent)]
    Histogram(#[from] PackError),
    #[error("missing metric name (__name__ label)")]
    NoName,
    #[error("invalid metric name or label names: {0}")]
    Names(String),
    /// No sample can be stored for the target's tenant.
    #[error("{0}")]
    Tenant(String),
}
