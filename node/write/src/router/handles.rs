//! Keeps series handles from being used where they no longer hold.
//!
//! A restarted partition may have forgotten series, and gives their references to others. In another era, a series may
//! belong to another partition. Scrapers and receivers still have the old handles in their caches. A handle therefore
//! carries its generation and its era. One that does not fit is reported as unknown, which makes its owner send the
//! labels again.

use std::sync::Arc;

use pharos_append::{KnownSample, SampleBatch, SeriesHandle};
use pharos_model::{PartitionId, TimestampMs};
use pharos_storage::record::SeriesRef;

use super::routing::TenantRouting;

/// The top 16 bits of a handle are its stamp: the era, above the lowest eight bits of the generation.
const STAMP_SHIFT: u32 = 48;
/// The last reference that a partition could ever allocate, so in practice it resolves to no series.
const NO_SERIES: SeriesRef = SeriesRef(u32::MAX);

/// Builds a handle without a stamp: the series reference is in the lower 32 bits, and the partition in the next 16.
pub(super) fn handle(partition: PartitionId, series: SeriesRef) -> SeriesHandle {
    SeriesHandle(u64::from(partition.0) << 32 | u64::from(series.0))
}

pub(super) fn open_handle(handle: SeriesHandle) -> (usize, SeriesRef) {
    (usize::from((handle.0 >> 32) as u16), SeriesRef(handle.0 as u32))
}

impl TenantRouting {
    /// Returns the generation and the era that a handle needs for a sample at `ts`.
    fn stamp_for(&self, series: SeriesHandle, ts: TimestampMs) -> [u8; 2] {
        [self.generation(open_handle(series).0).0 as u8, self.span_at(ts).era]
    }

    /// Returns whether the handle still names its series, but in another era than that of the sample.
    pub(super) fn is_of_other_era(&self, sample: &KnownSample) -> bool {
        let own = stamp_of(sample.series);
        let needed = self.stamp_for(sample.series, sample.ts);
        own[0] == needed[0] && own[1] != needed[1]
    }

    /// Replaces the handles that do not fit by ones that their partitions do not know.
    pub(super) fn without_old_handles(&self, mut batch: Arc<SampleBatch>) -> Arc<SampleBatch> {
        let is_old = |sample: &KnownSample| stamp_of(sample.series) != self.stamp_for(sample.series, sample.ts);
        if (self.has_restarts || self.newest_era > 0) && batch.known.iter().any(is_old) {
            for sample in Arc::make_mut(&mut batch).known.iter_mut().filter(|sample| is_old(sample)) {
                sample.series = handle(PartitionId(open_handle(sample.series).0 as u16), NO_SERIES);
            }
        }
        batch
    }

    /// Stamps the handles that partitions have just returned for the fresh samples of a batch.
    pub(super) fn stamp(&self, batch: &SampleBatch, handles: &mut [Option<SeriesHandle>]) {
        for (series, fresh) in handles.iter_mut().zip(&batch.fresh) {
            if let Some(series) = series {
                series.0 |= u64::from(u16::from_le_bytes(self.stamp_for(*series, fresh.sample.ts))) << STAMP_SHIFT;
            }
        }
    }
}

fn stamp_of(series: SeriesHandle) -> [u8; 2] {
    ((series.0 >> STAMP_SHIFT) as u16).to_le_bytes()
}
