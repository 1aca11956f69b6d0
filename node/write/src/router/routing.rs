//! The snapshot of the metadata by which the samples of one tenant are routed. The partition of a sample depends on its
//! series and on its timestamp.

use std::sync::Arc;

use pharos_cluster::generation::Generation;
use pharos_cluster::meta::Topology;
use pharos_model::{LabelSet, Layout, Layouts, PartitionId, TenantId, TimeRange, TimestampMs};

/// A series that moves stays in the head of its former partition for at most about this long, which is the time after
/// which even the head of an idle tenant is sealed.
const MOVING_MS: i64 = 28 * 3_600_000;
/// A sender may pause for this long, which is the time for which an idle head waits for it.
const PAUSE_MS: u64 = 25 * 3_600_000;

/// The layouts of one tenant and the generations of the partitions. All batches share it until the metadata changes.
#[derive(Debug)]
pub(super) struct TenantRouting {
    tenant: TenantId,
    /// Ordered by time, and never empty.
    spans: Vec<Span>,
    topology: Arc<Topology>,
    /// Whether any partition is past its first generation.
    pub has_restarts: bool,
    /// The epoch of the tenant registry in which the layouts hold.
    pub layout_epoch: u64,
    pub newest_era: usize,
}

/// A span of sample time in which the layout does not change.
#[derive(Debug)]
pub(super) struct Span {
    pub from_ms: TimestampMs,
    /// The first era of the span.
    pub era: u8,
    pub layout: Layout,
}

impl TenantRouting {
    pub(super) fn new(tenant: &TenantId, layouts: &Layouts, layout_epoch: u64, topology: Arc<Topology>) -> Self {
        let span = |(era, layout)| Span { from_ms: layouts.schedule().times_of(era).start_ms, era: era as u8, layout };
        Self {
            tenant: tenant.clone(),
            spans: layouts.changes().into_iter().map(span).collect(),
            has_restarts: topology.restarts() > 0,
            topology,
            layout_epoch,
            newest_era: layouts.schedule().newest_era(),
        }
    }

    /// Returns whether the routing was built from this metadata. A topology is copied on write, so its address identifies
    /// it. Within an epoch, the registry only gains tenants.
    pub(super) fn is_of(&self, topology: &Arc<Topology>, layout_epoch: u64) -> bool {
        Arc::ptr_eq(&self.topology, topology) && self.layout_epoch == layout_epoch
    }

    pub(super) fn generation(&self, partition: usize) -> Generation {
        self.topology.placement.get(partition).map_or(Generation::FIRST, |placed| placed.generation)
    }

    pub(super) fn has_changed_layout(&self) -> bool {
        self.spans.len() > 1
    }

    #[inline]
    pub(super) fn span_at(&self, ts: TimestampMs) -> &Span {
        self.spans.iter().rfind(|span| span.from_ms <= ts).unwrap_or(&self.spans[0])
    }

    /// Returns whether a sample may be part of a backlog that spans a change which has taken effect.
    pub(super) fn is_near_change(&self, ts: TimestampMs, now_ms: TimestampMs) -> bool {
        self.spans[1..].iter().any(|span| span.from_ms <= now_ms && span.from_ms.abs_diff(ts) <= PAUSE_MS)
    }

    /// Returns the last timestamp of the span that has `ts`.
    pub(super) fn span_end_ms(&self, ts: TimestampMs) -> TimestampMs {
        self.spans[1..].iter().find(|span| span.from_ms > ts).map_or(TimestampMs::MAX, |span| span.from_ms - 1)
    }

    pub(super) fn partition_of(&self, labels: &LabelSet, ts: TimestampMs) -> PartitionId {
        self.span_at(ts).layout.of_series(&self.tenant, labels)
    }

    /// Divides all time at the changes between the oldest and the newest of `times`. Returns nothing if there are none.
    pub(super) fn divide(&self, times: impl Iterator<Item = TimestampMs>) -> Vec<TimeRange> {
        if !self.has_changed_layout() {
            return Vec::new();
        }
        let (oldest, newest) = times.fold((TimestampMs::MAX, TimestampMs::MIN), |(a, b), ts| (a.min(ts), b.max(ts)));
        let mut ranges = Vec::new();
        let mut start_ms = TimestampMs::MIN;
        for span in self.spans[1..].iter().filter(|span| oldest < span.from_ms && span.from_ms <= newest) {
            ranges.push(TimeRange::new(std::mem::replace(&mut start_ms, span.from_ms), span.from_ms - 1));
        }
        if !ranges.is_empty() {
            ranges.push(TimeRange::new(start_ms, TimestampMs::MAX));
        }
        ranges
    }

    /// Returns the layout that includes the partitions of all others.
    pub(super) fn newest_layout(&self) -> &Layout {
        &self.span_at(TimestampMs::MAX).layout
    }

    /// Returns in how many heads one series may be at this time. Limits on series are multiplied by it, so that a series
    /// is not refused in its new partition because its former partition still has it.
    pub(super) fn copies_at(&self, now_ms: TimestampMs, ahead_ms: i64) -> u32 {
        let is_moving = |span: &&Span| (-ahead_ms..MOVING_MS).contains(&now_ms.saturating_sub(span.from_ms));
        1 + self.spans[1..].iter().filter(is_moving).count() as u32
    }
}
