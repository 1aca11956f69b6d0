//! Metrics of the results cache.

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntCounter, IntCounterVec, IntGauge, Opts};

/// The cache outcome of a range query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// All steps were cached.
    Hit,
    Partial,
    Miss,
    /// The cache was not used, because the caller disabled it or the query is not cacheable.
    Bypass,
}

impl Outcome {
    fn as_str(self) -> &'static str {
        match self {
            Self::Hit => "hit",
            Self::Partial => "partial",
            Self::Miss => "miss",
            Self::Bypass => "bypass",
        }
    }
}

/// The cache's metrics, as a [`Collector`].
#[derive(Clone, Debug)]
pub struct Metrics {
    requests: IntCounterVec,
    steps: IntCounterVec,
    evictions: IntCounter,
    bytes: IntGauge,
}

impl Default for Metrics {
    fn default() -> Self {
        const VALID: &str = "names and help are constants that the library accepts";
        let by =
            |name: &str, help: &str, label: &str| IntCounterVec::new(Opts::new(name, help), &[label]).expect(VALID);

        Self {
            requests: by(
                "pharos_query_results_cache_requests_total",
                "Range queries by results cache outcome.",
                "outcome",
            ),
            steps: by(
                "pharos_query_results_cache_steps_total",
                "Steps of cacheable range queries, by whether they came from the cache or from the engine.",
                "from",
            ),
            evictions: IntCounter::new(
                "pharos_query_results_cache_evictions_total",
                "Entries removed to make space for others.",
            )
            .expect(VALID),
            bytes: IntGauge::new("pharos_query_results_cache_bytes", "Memory of the cached results.").expect(VALID),
        }
    }
}

impl Metrics {
    pub fn count_request(&self, outcome: Outcome) {
        self.requests.with_label_values(&[outcome.as_str()]).inc();
    }

    pub fn count_steps(&self, cached_steps: usize, computed_steps: usize) {
        self.steps.with_label_values(&["cache"]).inc_by(cached_steps as u64);
        self.steps.with_label_values(&["engine"]).inc_by(computed_steps as u64);
    }

    pub fn holds(&self, bytes: usize, evicted: usize) {
        self.bytes.set(i64::try_from(bytes).unwrap_or(i64::MAX));
        self.evictions.inc_by(evicted as u64);
    }

    fn parts(&self) -> [&dyn Collector; 4] {
        [&self.requests, &self.steps, &self.evictions, &self.bytes]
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
