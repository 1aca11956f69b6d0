//! Counts the series of tenants and of their metrics, for limits and usage reports. Late heads and ended series do not
//! count.

use pharos_model::TenantId;

use super::Partition;

impl Partition {
    /// Returns the number of series in the tenant's head, and adds those of each metric to its entry in `metrics`.
    pub fn count_series<'a>(&self, tenant: &TenantId, metrics: impl Iterator<Item = (&'a String, &'a mut u64)>) -> u64 {
        let state = self.state.read();
        let Some(head) = state.head(tenant) else { return 0 };
        metrics.for_each(|(name, series)| *series += head.active_series_of(name));
        let counts = head.ended_counts();
        counts.series - counts.ended()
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
