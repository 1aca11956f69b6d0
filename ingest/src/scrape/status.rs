//! The scrape status for the API: active targets with the outcome of their last scrape, dropped targets, and metadata.
//! Readers see a snapshot of the pools and the live state of each target.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use pharos_config::ScrapeConfig;
use pharos_model::{Metadata, TenantId, TimestampMs, tenant};
use pharos_watch::Latest;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::metadata::MetadataCache;
use super::starvation::Starvation;
use super::summary::{DiscoveredTarget, TargetSummary};
use super::target::Target;

/// Whether the last scrape of a target succeeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// Not scraped yet.
    #[default]
    Unknown,
    Up,
    Down,
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "unknown",
            Self::Up => "up",
            Self::Down => "down",
        })
    }
}

/// The outcome of a target's last scrape.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LastScrape {
    pub health: Health,
    /// The error message. Empty after a successful scrape.
    pub error: String,
    /// The time of the scrape. `None` before the first scrape.
    pub at: Option<TimestampMs>,
    pub took: Duration,
}

/// State that a loop writes and the API reads.
#[derive(Debug, Default)]
pub(super) struct TargetState {
    pub(super) last: Mutex<LastScrape>,
    pub(super) metadata: Mutex<MetadataCache>,
    pub(super) samples: AtomicU64,
    starvation: Mutex<Option<Starvation>>,
}

impl TargetState {
    /// Returns false if the previous scrape was starved too.
    pub(super) fn begin_starvation(&self, at: TimestampMs) -> bool {
        let mut starvation = self.starvation.lock();
        let begins = starvation.is_none_or(|last| last.until_ms.is_some());
        if begins {
            *starvation = Some(Starvation { since_ms: at, until_ms: None });
        }
        begins
    }

    pub(super) fn end_starvation(&self, now: TimestampMs) {
        if let Some(last) = &mut *self.starvation.lock() {
            last.until_ms.get_or_insert(now);
        }
    }
}

/// One target as the API shows it.
#[derive(Clone, Debug)]
pub struct TargetStatus {
    pub target: Arc<Target>,
    /// The name of the scrape pool. This is the configured job name, even if relabelling changed the `job` label.
    pub pool: Arc<str>,
    pub(super) live: Arc<TargetState>,
}

impl TargetStatus {
    pub fn last_scrape(&self) -> LastScrape {
        self.live.last.lock().clone()
    }

    pub fn last_starvation(&self) -> Option<Starvation> {
        *self.live.starvation.lock()
    }

    /// Returns the number of samples in the last successful scrape.
    pub fn samples(&self) -> u64 {
        self.live.samples.load(Ordering::Relaxed)
    }

    /// Returns the target's metadata for one metric family.
    pub fn metadata_of(&self, family: &str) -> Option<Metadata> {
        self.live.metadata.lock().get(family).cloned()
    }

    /// Returns the target's metadata for all metric families, sorted by name.
    pub fn metadata(&self) -> Vec<(String, Metadata)> {
        let cache = self.live.metadata.lock();
        cache.list().into_iter().map(|(name, metadata)| (name.to_owned(), metadata.clone())).collect()
    }
}

/// One job's targets.
#[derive(Clone, Debug)]
pub struct PoolStatus {
    pub config: Arc<ScrapeConfig>,
    /// The number of targets of each tenant that has any, whichever node scrapes them.
    pub tenants: BTreeMap<TenantId, usize>,
    /// The targets that this node scrapes, sorted by URL and then by labels.
    pub active: Vec<TargetStatus>,
    /// The number of targets that other nodes scrape.
    pub elsewhere: usize,
    /// The targets of all tenants, sorted by identity, whichever node scrapes them.
    pub targets: Arc<[TargetSummary]>,
    /// The dropped targets, up to the `keep_dropped_targets` limit.
    pub dropped: Arc<[DiscoveredTarget]>,
    /// The total number of dropped targets.
    pub dropped_count: usize,
}

impl PoolStatus {
    /// Returns the part of the job that a tenant sees. `anonymous` sees every job and the dropped targets, which have
    /// no tenant.
    fn of_tenant(&self, tenant: &TenantId) -> Option<Self> {
        let (dropped, dropped_count) = match tenant.as_str() {
            tenant::ANONYMOUS => (Arc::clone(&self.dropped), self.dropped_count),
            _ if self.tenants.contains_key(tenant) => (Arc::default(), 0),
            _ => return None,
        };
        let active: Vec<_> = self.active.iter().filter(|status| status.target.tenant == *tenant).cloned().collect();
        let count = self.tenants.get(tenant).copied();
        let tenants = count.map(|count| (tenant.clone(), count)).into_iter().collect();
        let elsewhere = count.unwrap_or(0) - active.len();
        let targets = Arc::clone(&self.targets);
        Some(Self { config: Arc::clone(&self.config), tenants, active, elsewhere, targets, dropped, dropped_count })
    }
}

/// The status of all scrape pools, by job name.
pub type Pools = BTreeMap<Arc<str>, PoolStatus>;

/// A handle for reading the scrape status. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ScrapeStatus(pub(super) watch::Receiver<Arc<Pools>>);

impl ScrapeStatus {
    /// Returns the pools as of the latest sync.
    pub fn pools(&self) -> Arc<Pools> {
        self.0.latest()
    }

    /// Waits until the task of the scrape manager has ended.
    pub async fn ended(mut self) {
        while self.0.changed().await.is_ok() {}
    }

    /// Returns the pools as a tenant sees them.
    pub fn pools_of(&self, tenant: &TenantId) -> Pools {
        self.pools().iter().filter_map(|(name, pool)| Some((Arc::clone(name), pool.of_tenant(tenant)?))).collect()
    }

    /// Returns whether any target belongs to a tenant other than `anonymous`.
    pub fn has_tenants(&self) -> bool {
        self.pools().values().flat_map(|pool| pool.tenants.keys()).any(|it| it.as_str() != tenant::ANONYMOUS)
    }

    /// Waits for the next sync. Returns `false` if scraping has stopped.
    pub async fn changed(&mut self) -> bool {
        self.0.changed().await.is_ok()
    }
}
