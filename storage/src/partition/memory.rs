//! Reports the memory of a partition's heads and the metrics that make it grow. It only measures: the node decides
//! which series to refuse, and an append record carries the ceiling that applying it must respect.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use pharos_model::{LabelSet, TenantId};

use super::Partition;
use crate::copy_budget::CopyBudget;
use crate::head::Head;

/// Maximum number of metrics whose growth is recorded by name until it is taken.
const NAMED_METRICS_MAX: usize = 4_096;
/// The growth of a metric with a longer name is not recorded by name.
const NAME_BYTES_MAX: usize = 512;
/// Maximum time for which a measurement waits for the partition, which a checkpoint may hold for much longer.
pub(super) const LOCK_WAIT_MAX: Duration = Duration::from_millis(20);

/// A head takes about this many times as much memory as its checkpoint.
pub(super) const CHECKPOINT_EXPANSION: usize = 3;

/// The charge for the series that were created in a partition, or that it released. It is not part of the replicated state.
#[derive(Debug, Default)]
pub struct Growth {
    tenants: HashMap<TenantId, HashMap<Box<str>, u64>>,
    names: usize,
}

impl Growth {
    pub(super) fn add(&mut self, tenant: &TenantId, series: &LabelSet, bytes: u64) {
        let metrics = self.tenants.entry(tenant.clone()).or_default();
        let name = series.metric_name().filter(|name| name.len() <= NAME_BYTES_MAX).unwrap_or_default();
        if let Some(total) = metrics.get_mut(name) {
            *total += bytes;
            return;
        }
        self.names += 1;
        let name = if self.names <= NAMED_METRICS_MAX { name } else { "" };
        *metrics.entry(name.into()).or_default() += bytes;
    }

    /// Returns the tenant, the metric name and the bytes of each entry. The name is empty for growth that is not
    /// recorded by name.
    pub fn iter(&self) -> impl Iterator<Item = (&TenantId, &str, u64)> {
        self.tenants
            .iter()
            .flat_map(|(tenant, metrics)| metrics.iter().map(move |(name, bytes)| (tenant, &**name, *bytes)))
    }
}

/// The largest metric of a partition's largest head.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LargestMetric {
    pub tenant: TenantId,
    pub metric: String,
    /// The label with the most distinct values.
    pub label: String,
}

impl Partition {
    /// Charges the temporary copies of the heads to `copies`.
    pub fn with_copy_budget(self, copies: CopyBudget) -> Self {
        Self { copies, ..self }
    }

    pub fn estimated_checkpoint_bytes(&self) -> usize {
        self.charged_bytes() as usize / CHECKPOINT_EXPANSION
    }

    /// Returns the charge for all heads, which is the same on all replicas that have applied the same commands.
    pub fn charged_bytes(&self) -> u64 {
        self.charged_bytes.load(Ordering::Relaxed)
    }

    /// Returns how much more this replica has allocated than it is charged for, or `None` if the partition is busy.
    pub fn uncharged_bytes(&self) -> Option<u64> {
        let state = self.state.try_read_for(LOCK_WAIT_MAX)?;
        let allocated: u64 = state.heads.iter().map(Head::allocated_bytes).sum();
        Some(allocated.saturating_sub(self.charged_bytes()))
    }

    /// Returns the charge for the series of a tenant's head and their number, or `None` if it has no head here or the
    /// partition is busy.
    pub fn series_charge(&self, tenant: &TenantId) -> Option<(u64, u64)> {
        let state = self.state.try_read_for(LOCK_WAIT_MAX)?;
        let head = state.head(tenant)?;
        Some((head.series_charged_bytes(), head.index().len() as u64))
    }

    /// Returns the growth since the previous call.
    pub fn take_growth(&self) -> Growth {
        std::mem::take(&mut *self.growth.lock())
    }

    /// Returns the charge for the series that were released since the previous call.
    pub fn take_released(&self) -> Growth {
        std::mem::take(&mut *self.released.lock())
    }

    /// Returns the label of a metric that has the most distinct values, or `None` if the metric has no series here or
    /// the partition is busy.
    pub fn most_varied_label(&self, tenant: &TenantId, metric: &str) -> Option<String> {
        let state = self.state.try_read_for(LOCK_WAIT_MAX)?;
        state.head(tenant)?.index().most_varied_label(metric).map(str::to_owned)
    }

    /// Returns `None` if the partition is empty or busy.
    pub fn largest_metric(&self) -> Option<LargestMetric> {
        let state = self.state.try_read_for(LOCK_WAIT_MAX)?;
        let head = state.tenant_heads().max_by_key(|head| head.charged_bytes())?;
        let (metric, label) = head.index().largest_metric()?;
        Some(LargestMetric { tenant: head.tenant().clone(), metric: metric.to_owned(), label: label.to_owned() })
    }

    /// Returns whether the tenant's heads have each of the series, which are given as canonical label bytes. With
    /// `counts_released`, it also has those that were released because they were silent.
    pub fn has_series<'a>(
        &self,
        tenant: &TenantId,
        series: impl Iterator<Item = &'a [u8]>,
        counts_released: bool,
    ) -> Vec<bool> {
        let state = self.state.read();
        let mut heads = state.late_heads_of(tenant);
        heads.extend(state.head(tenant));
        let has = |head: &Head, labels: &[u8]| {
            head.index().find(labels).is_some() || (counts_released && head.has_released_silent(labels))
        };
        series.map(|labels| heads.iter().any(|head| has(head, labels))).collect()
    }
}
