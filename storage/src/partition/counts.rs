//! Counts the series of tenants and of their metrics, for limits and usage reports. Ended series do not count.

use std::collections::BTreeMap;

use pharos_model::TenantId;

use super::Partition;
use super::state::State;
use crate::head::Head;

/// Each push with a new series is counted, so a late head with more series than this is only sampled.
const LATE_SERIES_VISITED_MAX: u64 = 1024;

impl Partition {
    /// Returns the number of series in the tenant's heads, and adds those of each metric to its entry in `metrics`.
    pub fn count_series<'a>(&self, tenant: &TenantId, metrics: impl Iterator<Item = (&'a String, &'a mut u64)>) -> u64 {
        self.sweep_if_restored(tenant);
        let state = self.state.read();
        let Some(head) = state.head(tenant) else { return 0 };
        let late = only_late_series(&state, tenant, head);
        metrics.for_each(|(name, series)| *series += head.active_series_of(name) + late.get(name).unwrap_or(&0));
        let counts = head.ended_counts();
        counts.series - counts.ended() + late.values().sum::<u64>()
    }

    /// Returns whether the tenant's head has a series, ended or not, with each metric name, label name and value.
    pub fn has_label_values(&self, tenant: &TenantId, values: &[[String; 3]]) -> Vec<bool> {
        let state = self.state.read();
        let index = state.head(tenant).map(|head| head.index());
        let has = |[metric, name, value]: &[String; 3]| index.is_some_and(|it| it.metric_has(metric, name, value));
        values.iter().map(has).collect()
    }

    /// Returns up to `max` of the largest metrics of the tenant's head with their numbers of series.
    pub fn largest_metrics(&self, tenant: &TenantId, max: usize) -> Vec<(String, u64)> {
        let state = self.state.read();
        let Some(head) = state.head(tenant) else { return Vec::new() };
        let mut largest = head.index().largest_metrics(max);
        largest.iter_mut().for_each(|(name, series)| *series = head.active_series_of(name));
        largest
    }
}

/// Returns by metric how many series of the tenant's late heads are not in its `head`.
fn only_late_series(state: &State, tenant: &TenantId, head: &Head) -> BTreeMap<String, u64> {
    let mut by_metric = BTreeMap::new();
    let mut counted = vec![head];
    for late in state.late_heads_of(tenant) {
        let (sample, weight) = late.sample_of_active_series(LATE_SERIES_VISITED_MAX);
        for labels in sample {
            if counted.iter().all(|other| other.index().find(labels.as_bytes()).is_none()) {
                *by_metric.entry(labels.metric_name().unwrap_or_default().to_owned()).or_default() += weight;
            }
        }
        counted.push(late);
    }
    by_metric
}
