//! The series that alerting depends on. They are accepted from a bounded reserve when the memory guard or a series limit
//! refuses all others, so that a target that dies meanwhile still pages.

/// The metrics that have a reserve under the series limits of a tenant. The list is closed, because each has its own.
pub(crate) const ALERTING_METRICS: [&str; 3] = ["up", "ALERTS", "ALERTS_FOR_STATE"];

/// The reserve of a series limit is one in this many of its series, but at least [`RESERVE_SERIES_MIN`].
const RESERVE_ONE_IN: u64 = 10;
const RESERVE_SERIES_MIN: u64 = 100;

/// Returns whether a tenant's alerts depend on new series of this metric.
pub(crate) fn is_of_alerting(metric: &str) -> bool {
    ALERTING_METRICS.contains(&metric)
}

/// Returns whether a metric has a reserve under the memory guard, which also spares the metrics of its own alerts.
pub(crate) fn is_essential(metric: &str) -> bool {
    is_of_alerting(metric) || metric.starts_with("pharos_memory_")
}

/// Returns a series limit together with its reserve.
pub(crate) fn with_reserve(limit: u64) -> u64 {
    limit.saturating_add((limit / RESERVE_ONE_IN).max(RESERVE_SERIES_MIN))
}
