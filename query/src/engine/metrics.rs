//! The engine's own metrics, under the names that Prometheus and its mixin use.

use std::time::Duration;

use pharos_model::summary::SummaryVec;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts};

use crate::exec::QueryContext;
use crate::results_cache;
use crate::sql::PoolMetrics;

/// The quantiles reported for the duration of each query phase.
const QUANTILES: &[f64] = &[0.5, 0.9, 0.99];

/// The engine's metrics, as a [`Collector`] for the node's registry.
#[derive(Clone, Debug)]
pub struct Metrics {
    queries: IntGauge,
    concurrent_max: IntGauge,
    pub(super) queued: IntGaugeVec,
    pub(super) queue_refusals: IntCounter,
    samples: IntCounter,
    samples_read: IntCounter,
    pub(super) retries: IntCounter,
    pub(super) sequential_joins: IntCounter,
    pub(crate) limited_probes: IntCounter,
    pub(crate) declined_fragments: IntCounter,
    pub(super) slice_retries: IntCounter,
    pub(crate) broadcast_joins: IntCounter,
    pub(crate) oversized_broadcasts: IntCounter,
    pub(super) background: IntCounter,
    pub(super) demotions: IntCounter,
    pub(super) inline_plans: IntCounter,
    pub(super) usage_evictions: IntCounter,
    sql_processes: IntGauge,
    sql_processes_started: IntCounter,
    sql_waiting: IntGauge,
    durations: SummaryVec,
    pub(super) shared_scans: IntCounterVec,
    pub(super) results_cache: results_cache::Metrics,
}

/// A phase of a query, reported in the `slice` label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QueryPhase {
    QueueTime,
    PrepareTime,
    InnerEval,
    ResultSort,
}

impl QueryPhase {
    fn as_str(self) -> &'static str {
        match self {
            Self::QueueTime => "queue_time",
            Self::PrepareTime => "prepare_time",
            Self::InnerEval => "inner_eval",
            Self::ResultSort => "result_sort",
        }
    }
}

/// A guard that counts a query as active until it is dropped.
pub(super) struct RunningQuery(IntGauge);

impl Drop for RunningQuery {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl Metrics {
    pub(super) fn new(concurrent_max: usize) -> Self {
        const VALID: &str = "names and help are constants that the library accepts";
        let gauge = |name: &str, help: &str| IntGauge::with_opts(Opts::new(name, help)).expect(VALID);

        let metrics = Self {
            queries: gauge("prometheus_engine_queries", "The current number of queries being executed or waiting."),
            concurrent_max: gauge("prometheus_engine_queries_concurrent_max", "The max number of concurrent queries."),
            queued: IntGaugeVec::new(
                Opts::new("pharos_query_queue_length", "Queries of rules and of requests that wait for a permit."),
                &["class"],
            )
            .expect(VALID),
            queue_refusals: IntCounter::new(
                "pharos_query_queue_refusals_total",
                "Queries that were refused because of --query.max-queued-per-tenant, or because the node is overloaded.",
            )
            .expect(VALID),
            samples: IntCounter::new(
                "prometheus_engine_query_samples_total",
                "The total number of samples loaded by all queries.",
            )
            .expect(VALID),
            samples_read: IntCounter::new(
                "prometheus_engine_query_samples_read_total",
                "Samples that queries have read. A sample counts once, even if the windows of several steps contain it.",
            )
            .expect(VALID),
            retries: IntCounter::new(
                "pharos_query_retries_total",
                "Queries that were run again because a worker was lost.",
            )
            .expect(VALID),
            sequential_joins: IntCounter::new(
                "pharos_query_sequential_joins_total",
                "Joins that read their sides from workers in turn, because too many others were reading both at once.",
            )
            .expect(VALID),
            limited_probes: IntCounter::new(
                "pharos_query_limited_probes_total",
                "Selectors that may go to workers which cannot match, because they require over 16 labels or follow 32 others.",
            )
            .expect(VALID),
            declined_fragments: IntCounter::new(
                "pharos_query_declined_fragments_total",
                "Fragments that needed a request of their own, because they were too large to be sent or run with the others.",
            )
            .expect(VALID),
            slice_retries: IntCounter::new(
                "pharos_query_slice_retries_total",
                "Range queries that needed too much memory and were run again in shorter time slices.",
            )
            .expect(VALID),
            broadcast_joins: IntCounter::new(
                "pharos_query_broadcast_joins_total",
                "Joins that ran on the workers, because their query was too large for this node.",
            )
            .expect(VALID),
            oversized_broadcasts: IntCounter::new(
                "pharos_query_oversized_broadcasts_total",
                "Joins that could not run on the workers, because the side to send them takes more than 7 MiB.",
            )
            .expect(VALID),
            background: IntCounter::new(
                "pharos_query_background_total",
                "Queries that ran at a low priority, because their tenant kept the node busy.",
            )
            .expect(VALID),
            demotions: IntCounter::new(
                "pharos_query_demotions_total",
                "Running queries that were started again at a low priority, because their tenant had become busy.",
            )
            .expect(VALID),
            inline_plans: IntCounter::new(
                "pharos_query_inline_plans_total",
                "Query plans that were small enough to finish without moving to the query threads.",
            )
            .expect(VALID),
            usage_evictions: IntCounter::new(
                "pharos_query_metric_usage_evictions_total",
                "Pairs of metric and client evicted from metric usage tracking, which holds at most 20,000.",
            )
            .expect(VALID),
            sql_processes: gauge("pharos_query_sql_processes", "Processes that run a SQL statement or wait for one."),
            sql_processes_started: IntCounter::new(
                "pharos_query_sql_processes_started_total",
                "Processes that were started because none was idle for a SQL statement.",
            )
            .expect(VALID),
            sql_waiting: gauge("pharos_query_sql_waiting", "SQL statements that wait for a process."),
            durations: SummaryVec::new(
                "prometheus_engine_query_duration_seconds",
                "Query timings.",
                ["slice"],
                QUANTILES,
            )
            .expect(VALID),
            shared_scans: IntCounterVec::new(
                Opts::new(
                    "pharos_query_shared_scans_total",
                    "Selectors of queries that share scans, by whether an earlier query had already read the same data (hit) or not (miss).",
                ),
                &["outcome"],
            )
            .expect(VALID),
            results_cache: results_cache::Metrics::default(),
        };

        metrics.concurrent_max.set(i64::try_from(concurrent_max).unwrap_or(i64::MAX));
        metrics
    }

    pub(super) fn sql_pool(&self) -> PoolMetrics {
        PoolMetrics {
            processes: self.sql_processes.clone(),
            started: self.sql_processes_started.clone(),
            waiting: self.sql_waiting.clone(),
            refusals: self.queue_refusals.clone(),
        }
    }

    pub(super) fn begin(&self) -> RunningQuery {
        self.queries.inc();
        RunningQuery(self.queries.clone())
    }

    /// Records the duration of a phase, even if the query fails later.
    pub(super) fn took(&self, slice: QueryPhase, duration: Duration) {
        self.durations.observe([slice.as_str()], duration.as_secs_f64());
    }

    pub(super) fn read(&self, query: &QueryContext) {
        let samples = query.samples_read();
        self.samples.inc_by(samples);
        self.samples_read.inc_by(samples.saturating_sub(query.reused.total()));
    }

    fn parts(&self) -> [&dyn Collector; 23] {
        [
            &self.queries,
            &self.concurrent_max,
            &self.queued,
            &self.queue_refusals,
            &self.samples,
            &self.samples_read,
            &self.retries,
            &self.sequential_joins,
            &self.limited_probes,
            &self.declined_fragments,
            &self.slice_retries,
            &self.broadcast_joins,
            &self.oversized_broadcasts,
            &self.background,
            &self.demotions,
            &self.inline_plans,
            &self.usage_evictions,
            &self.sql_processes,
            &self.sql_processes_started,
            &self.sql_waiting,
            &self.durations,
            &self.shared_scans,
            &self.results_cache,
        ]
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
