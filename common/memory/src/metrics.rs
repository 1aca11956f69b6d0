//! Metrics of the query memory budget.

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts};

use super::MemoryKind;

impl MemoryKind {
    const ALL: [Self; 5] = [Self::Query, Self::Part, Self::Metadata, Self::ResultsCache, Self::SharedScans];

    fn as_str(self) -> &'static str {
        match self {
            Self::Query => "query",
            Self::Part => "part",
            Self::Metadata => "metadata",
            Self::ResultsCache => "results_cache",
            Self::SharedScans => "shared_scans",
        }
    }
}

/// The memory budget's metrics, as a [`Collector`] for the node's registry.
#[derive(Clone, Debug)]
pub struct Metrics {
    used: IntGaugeVec,
    rejected: IntCounterVec,
    limit: IntGauge,
    waiting: IntGauge,
    pub(super) lent: IntGauge,
    /// The child metrics for each kind, which avoid a label lookup on every charge.
    used_by: [IntGauge; MemoryKind::ALL.len()],
    rejected_by: [IntCounter; MemoryKind::ALL.len()],
}

impl Metrics {
    pub(super) fn new(limit_bytes: usize) -> Self {
        const VALID: &str = "names and help are constants that the library accepts";
        let gauge = |name: &str, help: &str| IntGauge::with_opts(Opts::new(name, help)).expect(VALID);
        let used =
            Opts::new("pharos_query_memory_bytes", "Memory used by queries and by lookups of labels and series.");
        let used = IntGaugeVec::new(used, &["kind"]).expect(VALID);

        let rejected = "Times that a query or a lookup of labels and series was denied more memory. It may have waited and started again.";
        let rejected = Opts::new("pharos_query_memory_refused_total", rejected);
        let rejected = IntCounterVec::new(rejected, &["kind"]).expect(VALID);

        let limit = gauge("pharos_query_memory_limit_bytes", "Limit of pharos_query_memory_bytes in total.");
        limit.set(i64::try_from(limit_bytes).unwrap_or(i64::MAX));

        Self {
            used_by: MemoryKind::ALL.map(|kind| used.with_label_values(&[kind.as_str()])),
            rejected_by: MemoryKind::ALL.map(|kind| rejected.with_label_values(&[kind.as_str()])),
            used,
            rejected,
            limit,
            waiting: gauge("pharos_query_memory_waiting", "Requests that wait for memory."),
            lent: gauge(
                "pharos_query_memory_lent_bytes",
                "Memory of the queries that a large request body or copies of heads have borrowed.",
            ),
        }
    }

    pub(super) fn took(&self, kind: MemoryKind, bytes: usize) {
        self.used_by[kind as usize].add(bytes as i64);
    }

    pub(super) fn gave(&self, kind: MemoryKind, bytes: usize) {
        self.used_by[kind as usize].sub(bytes as i64);
    }

    pub(super) fn rejected(&self, kind: MemoryKind) {
        self.rejected_by[kind as usize].inc();
    }

    pub(super) fn waiting(&self, count: usize) {
        self.waiting.set(count as i64);
    }

    fn parts(&self) -> [&dyn Collector; 5] {
        [&self.used, &self.rejected, &self.limit, &self.waiting, &self.lent]
    }
}

impl Collector for Metrics {
    fn desc(&self) -> Vec<&Desc> {
        self.parts().into_iter().flat_map(Collector::desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        self.parts().into_iter().flat_map(Collector::collect).collect()
    }
}
