//! What an emergency evaluation needs from its node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::{fmt, io};

use futures::future::BoxFuture;
use pharos_alerting::budget::AlertBudget;
use pharos_discovery::TargetSets;
use pharos_ingest::scrape::{ScrapeOptions, ScrapeStatus};
use pharos_memory::MemoryBudget;
use pharos_model::{Clock, Layout, NodeId, TenantId};
use pharos_query::source::SeriesOverlay;
use pharos_rules::manager::RuleManager;
use pharos_rules::store::Store;
use pharos_storage::backup::KnockResponse;
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::exchange::Exchange;
use crate::metrics::Metrics;

#[derive(Debug)]
pub struct Context {
    /// A node that does not evaluate still keeps the alerts of others.
    pub is_enabled: bool,
    pub host: Arc<dyn Host>,
    pub exchange: Arc<Exchange>,
    pub scraping: ScrapeSetup,
    pub clock: Arc<dyn Clock>,
    /// The budget of queries, from which the temporary head borrows up to `head_bytes_max`.
    pub memory: MemoryBudget,
    pub head_bytes_max: usize,
    pub alert_budget: AlertBudget,
    pub lookback_ms: i64,
    pub metrics: Metrics,
}

/// The inputs of the node's regular scrape manager, and its status, which has the jobs in effect.
#[derive(Clone, Debug)]
pub struct ScrapeSetup {
    pub options: ScrapeOptions,
    pub targets: watch::Receiver<Arc<TargetSets>>,
    pub status: ScrapeStatus,
}

/// The services of the node.
pub trait Host: fmt::Debug + Send + Sync {
    /// Returns the regular rule manager of each tenant.
    fn rule_managers(&self) -> Vec<(TenantId, Arc<RuleManager>)>;

    /// Returns a store that reads the reachable replicas. Its queries see `overlay` too. It must not be written to.
    fn replicas(&self, tenant: &TenantId, overlay: Arc<dyn SeriesOverlay>) -> Arc<dyn Store>;

    /// Returns the layout of a tenant in the current era.
    fn layout(&self, tenant: &TenantId) -> Layout;

    /// Asks nodes through the bucket, and returns their last responses, except where the bucket witnesses nothing.
    fn knock(&self, nodes: BTreeSet<NodeId>) -> BoxFuture<'_, BTreeMap<NodeId, KnockResponse>>;

    /// Returns the threads for the evaluation, which keep it from delaying the partitions that still work.
    fn runtime(&self) -> io::Result<Handle>;
}
