//! Divides the memory of a node among its uses. Each user enforces its own share.
//!
//! Copies of heads, compaction, alerts, the series cache and one large request may exceed their shares, and borrow the
//! excess from the queries. What is not assigned is the reserve for compaction, rules and the process itself.

pub(crate) mod resident;
mod watch;

use pharos_ingest::scrape::BODIES_BYTES_MAX as SCRAPE_BODIES_BYTES_MAX;
use pharos_memory::MemoryBudget;
use pharos_model::metrics;
use pharos_storage::compact::MergeLimits;
use pharos_storage::copy_budget::CopyBudget;
use prometheus::{IntGauge, Registry};
use tracing::{info, warn};

pub(crate) use self::watch::MemoryWatch;
use crate::flags::ServerFlags;
use crate::machine;

/// More memory than this does not help request bodies.
const REQUEST_BODIES_BYTES_MAX: usize = 256 << 20;
/// Beyond this size, which holds seven million series, the series cache gets a smaller share.
const SERIES_CACHE_LARGE_BYTES: usize = 256 << 20;
const SHIPPING_BUFFER_BYTES_MAX: usize = 64 << 20;
const PAGE_CACHE_BYTES_MAX: usize = 256 << 20;
/// The WAL caches at most this much of each partition.
const WAL_CACHE_PARTITION_BYTES_MAX: usize = 4 << 20;
/// The default share of the heads, in percent.
const HEADS_PERCENT: usize = 35;

/// The memory of a node and its shares, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryShares {
    pub limit: usize,
    pub heads: usize,
    pub queries: usize,
    pub request_bodies: usize,
    pub scrape_bodies: usize,
    pub series_cache: usize,
    pub file_cache: usize,
    pub wal_cache: usize,
    pub shipping_buffer: usize,
    /// Checkpoints, Raft snapshots and the blocks that are being sealed, and the WAL replay at startup.
    pub head_copies: usize,
    /// Alerts and the configurations of tenants. They have no share of their own, and borrow from the queries.
    pub alerts: usize,
}

/// The sizes that the operator has set, in bytes.
#[derive(Clone, Copy, Debug, Default)]
struct Requested {
    heads: Option<usize>,
    queries: Option<usize>,
    one_query: Option<usize>,
    alerts: Option<usize>,
}

impl MemoryShares {
    /// Divides `--memory.limit`, or else the memory of the cgroup or the machine.
    pub fn of(flags: &ServerFlags) -> Self {
        Self::within(flags.memory_limit_bytes.unwrap_or_else(machine::memory_bytes), flags)
    }

    fn within(limit: usize, flags: &ServerFlags) -> Self {
        let requested = Requested {
            heads: flags.head_memory_bytes,
            queries: flags.query_total_memory_bytes,
            alerts: flags.alert_memory_bytes,
            one_query: flags.is_query_memory_given.then_some(flags.query_memory_bytes_max),
        };
        Self::divide(limit, flags.node.partitions, requested)
    }

    /// A share that is set below its default leaves the difference to the heads or the queries. One that is set above
    /// it takes nothing from them, so that the flags of an existing installation cannot make it refuse series.
    fn divide(limit: usize, partitions: u16, requested: Requested) -> Self {
        let mut shares = Self {
            limit,
            heads: 0,
            queries: 0,
            request_bodies: (limit / 16).min(REQUEST_BODIES_BYTES_MAX),
            scrape_bodies: (limit / 16).min(SCRAPE_BODIES_BYTES_MAX),
            series_cache: (limit / 25).min(SERIES_CACHE_LARGE_BYTES).max(limit / 50),
            file_cache: limit / 25,
            wal_cache: (limit / 50).min(usize::from(partitions) * WAL_CACHE_PARTITION_BYTES_MAX),
            shipping_buffer: (limit / 32).min(SHIPPING_BUFFER_BYTES_MAX),
            head_copies: limit / 16,
            alerts: requested.alerts.unwrap_or(limit / 4),
        };

        let rest = shares.reserve() - limit / 16;
        let heads = limit / 100 * HEADS_PERCENT;
        let queries = rest - requested.heads.unwrap_or(heads).min(heads);
        // A query may use half of the budget for queries.
        let two_queries = requested.one_query.map_or(0, |one| one.saturating_mul(2).min(limit / 4 * 3));
        shares.queries = requested.queries.unwrap_or(queries.max(two_queries));
        shares.heads = requested.heads.unwrap_or(heads.max(rest.saturating_sub(shares.queries)));
        shares
    }

    /// Returns the part of `file_cache` that is for indexes. The rest is for decompressed pages.
    pub fn index_cache(&self) -> usize {
        (self.file_cache / 4 * 3).max(self.file_cache.saturating_sub(PAGE_CACHE_BYTES_MAX))
    }

    /// Returns the size of the series cache with all that it may borrow. Behind a load balancer, it needs room for the
    /// series of the whole cluster. A larger loan would leave too little for the largest query that is allowed.
    pub fn series_cache_max(&self) -> usize {
        self.series_cache + self.queries / 4
    }

    /// Returns the memory that one request may use. It is less than the default share of the queries, which lend it.
    pub fn one_request(&self) -> usize {
        self.limit / 5
    }

    /// Returns the part of the reserve that alerts use before they borrow.
    pub(super) fn alerts_in_reserve(&self) -> usize {
        self.reserve() / 2
    }

    /// Returns the budget for copies of heads, which borrows from `queries` when they exceed their share.
    pub(super) fn copy_budget(
        &self,
        queries: &MemoryBudget,
        registry: &Registry,
    ) -> Result<CopyBudget, prometheus::Error> {
        let help = "Memory used by checkpoints, Raft snapshots and blocks that are being sealed.";
        let gauge = metrics::gauge(registry, "pharos_memory_head_copies_bytes", help)?;
        Ok(borrowing_budget(self.head_copies, queries, gauge))
    }

    /// Returns the limits of each of `at_once` concurrent compactions.
    pub(super) fn merge_limits(&self, at_once: usize) -> MergeLimits {
        MergeLimits {
            memory_bytes_target: (self.limit / 5 / at_once).min(MergeLimits::LARGEST.memory_bytes_target),
            // A series takes less in a compaction than in a head, so what a head has held can be downsampled.
            memory_bytes_max: self.heads.max(self.limit / 3) / at_once,
            ..MergeLimits::LARGEST
        }
    }

    /// Returns the budget for compaction, which borrows from `queries` what exceeds its part of the reserve.
    pub(super) fn compaction_budget(
        &self,
        queries: &MemoryBudget,
        registry: &Registry,
    ) -> Result<CopyBudget, prometheus::Error> {
        let help = "Memory reserved by running compactions.";
        let gauge = metrics::gauge(registry, "pharos_memory_compaction_bytes", help)?;
        Ok(borrowing_budget(self.reserve() - self.alerts_in_reserve(), queries, gauge))
    }

    fn by_use(&self) -> [(&'static str, usize); 9] {
        [
            ("heads", self.heads),
            ("queries", self.queries),
            ("request_bodies", self.request_bodies),
            ("scrape_bodies", self.scrape_bodies),
            ("series_cache", self.series_cache),
            ("file_cache", self.file_cache),
            ("wal_cache", self.wal_cache),
            ("shipping_buffer", self.shipping_buffer),
            ("head_copies", self.head_copies),
        ]
    }

    /// Returns the memory that the process may fill. Shares that flags have raised beyond the limit count, as far as
    /// the cgroup or the machine has the memory.
    fn real_limit(&self, available: usize) -> usize {
        let sum = self.by_use().iter().fold(0_usize, |sum, (_, bytes)| sum.saturating_add(*bytes));
        self.limit.max(sum).min(available)
    }

    fn reserve(&self) -> usize {
        self.by_use().iter().fold(self.limit, |left, (_, bytes)| left.saturating_sub(*bytes))
    }

    /// Logs the shares and exposes them as metrics.
    pub(super) fn publish(&self, registry: &Registry) -> Result<(), prometheus::Error> {
        let Self { limit, heads, queries, .. } = *self;
        info!(limit, heads, queries, "memory budget");
        if self.reserve() == 0 {
            warn!(
                limit,
                heads,
                queries,
                "the memory budget is overcommitted, so heavy queries and many series together can exhaust the memory. Lower --query.max-memory, --query.max-total-memory or --storage.head.max-memory"
            );
        }

        let as_value = |bytes: usize| i64::try_from(bytes).unwrap_or(i64::MAX);
        let help = "The memory that the node divides among its uses.";
        metrics::gauge(registry, "pharos_memory_limit_bytes", help)?.set(as_value(limit));
        let help = "The share of the node's memory for each use.";
        let gauges = metrics::gauges(registry, "pharos_memory_budget_bytes", help, &["use"])?;
        for (name, bytes) in self.by_use().into_iter().chain([("reserve", self.reserve())]) {
            gauges.with_label_values(&[name]).set(as_value(bytes));
        }
        Ok(())
    }
}

fn borrowing_budget(share_bytes: usize, queries: &MemoryBudget, used: IntGauge) -> CopyBudget {
    let mut loan = queries.loan();
    CopyBudget::new(share_bytes, move |bytes| {
        used.set(bytes as i64);
        loan.resize(bytes.saturating_sub(share_bytes));
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: usize = 1 << 30;

    /// Returns the shares of the heads and the queries of 4 GiB, in percent.
    fn percent(requested: Requested) -> (usize, usize) {
        let shares = MemoryShares::divide(4 * GIB, 24, requested);
        let rounded = |bytes: usize| (bytes * 100 + 2 * GIB) / (4 * GIB);
        (rounded(shares.heads), rounded(shares.queries))
    }

    #[test]
    fn the_default_shares_leave_a_sixteenth_in_reserve() {
        for limit in [0, 64 << 20, 512 << 20, 4 * GIB, 256 * GIB] {
            let shares = MemoryShares::divide(limit, 24, Requested::default());
            assert_eq!((shares.reserve(), shares.heads), (limit / 16, limit / 100 * 35), "{shares:?}");
        }
        assert_eq!(percent(Requested::default()), (35, 28));
    }

    #[test]
    fn a_lowered_share_goes_to_the_other_and_a_raised_one_takes_nothing() {
        let none = Requested::default();
        assert_eq!(percent(Requested { queries: Some(GIB / 5), ..none }), (58, 5));
        assert_eq!(percent(Requested { heads: Some(GIB / 5), ..none }), (5, 58));
        assert_eq!(percent(Requested { queries: Some(3 * GIB), ..none }), (35, 75));
        assert_eq!(percent(Requested { heads: Some(3 * GIB), ..none }), (75, 28));
    }

    #[test]
    fn an_explicit_limit_for_one_query_raises_the_budget_to_fit_two() {
        let one_query = |bytes| percent(Requested { one_query: Some(bytes), ..Requested::default() });
        assert_eq!([GIB / 10, GIB, 10 * GIB].map(one_query), [(35, 28), (35, 50), (35, 75)]);
    }

    #[test]
    fn raised_shares_raise_the_real_limit_up_to_the_available_memory() {
        assert_eq!(MemoryShares::divide(2 * GIB, 24, Requested::default()).real_limit(64 * GIB), 2 * GIB);
        let raised = MemoryShares::divide(2 * GIB, 24, Requested { heads: Some(8 * GIB), ..Requested::default() });
        assert_eq!(raised.real_limit(64 * GIB) / GIB, 9);
        assert_eq!(raised.real_limit(4 * GIB), 4 * GIB);
    }

    #[test]
    fn the_index_cache_grows_with_a_large_node() {
        let shares = |gib: usize| MemoryShares::divide(gib * GIB, 24, Requested::default());
        assert_eq!([25, 100].map(|gib| shares(gib).index_cache()), [GIB / 4 * 3, 4 * GIB - GIB / 4]);
        assert_eq!(shares(1_024).queries * 100 / (1_024 * GIB), 46);
    }

    #[test]
    fn nodes_of_the_size_in_the_sizing_guide_can_cache_the_series_of_their_cluster() {
        for (series, nodes) in [(1_000_000, 3), (1_000_000, 6), (10_000_000, 6), (10_000_000, 9), (100_000_000, 9)] {
            let shares = MemoryShares::divide(series * 3 / nodes * 1_200, 8 * nodes as u16, Requested::default());
            // A full table has 30 bytes for each series.
            assert!(shares.series_cache_max() / 31 > series, "{series} series on {nodes} nodes");
        }
    }

    #[test]
    fn the_series_cache_grows_with_a_large_node() {
        let cache = |gib: usize| MemoryShares::divide(gib * GIB, 24, Requested::default()).series_cache;
        assert_eq!([1, 8, 100].map(cache), [GIB / 25, GIB / 4, 2 * GIB]);
    }
}
