//! Keeps series handles from being used where they no longer hold.
//!
//! A restarted partition may have forgotten series, and gives their references to others. In another era, a series may
//! belong to another partition. Scrapers and receivers still have the old handles in their caches. A handle therefore
//! carries its generation and its era. One that does not fit is reported as unknown, which makes its owner send the
//! labels again.

use std::sync::Arc;

use pharos_append::{KnownSample, SampleBatch, SeriesHandle};
use pharos_cluster::generation::Generation;
use pharos_cluster::meta::Topology;
use pharos_model::{PartitionId, TimestampMs};
use pharos_storage::record::SeriesRef;

use super::homes::Homes;
use super::{handle, open_handle};

/// The top 16 bits of a handle are its stamp: the era, above the lowest eight bits of the generation.
const STAMP_SHIFT: u32 = 48;
/// The last reference that a partition could ever allocate, so in practice it resolves to no series.
const NO_SERIES: SeriesRef = SeriesRef(u32::MAX);

/// The generation of each partition for the duration of one batch. It is empty if all are in their first.
#[derive(Debug)]
pub(super) struct Generations(Vec<Generation>);

impl Generations {
    pub(super) fn of(topology: &Topology) -> Self {
        let all = topology.placement.iter().map(|placed| placed.generation);
        Self(if all.clone().all(|generation| generation.is_first()) { Vec::new() } else { all.collect() })
    }

    pub(super) fn get(&self, partition: usize) -> Generation {
        self.0.get(partition).copied().unwrap_or_default()
    }

    /// Returns the generation and the era that a handle needs for a sample at `ts`.
    fn stamp_for(&self, homes: &Homes, series: SeriesHandle, ts: TimestampMs) -> [u8; 2] {
        [self.get(open_handle(series).0).0 as u8, homes.span_at(ts).era]
    }

    /// Returns whether the handle still names its series, but in another era than that of the sample.
    pub(super) fn is_of_other_era(&self, homes: &Homes, sample: &KnownSample) -> bool {
        let (own, needed) = (stamp_of(sample.series), self.stamp_for(homes, sample.series, sample.ts));
        own[0] == needed[0] && own[1] != needed[1]
    }

    /// Replaces the handles that do not fit by ones that their partitions do not know.
    pub(super) fn without_old_handles(&self, homes: &Homes, mut batch: Arc<SampleBatch>) -> Arc<SampleBatch> {
        let is_old = |sample: &KnownSample| stamp_of(sample.series) != self.stamp_for(homes, sample.series, sample.ts);
        if (!self.0.is_empty() || homes.has_changed()) && batch.known.iter().any(is_old) {
            for sample in Arc::make_mut(&mut batch).known.iter_mut().filter(|sample| is_old(sample)) {
                sample.series = handle(PartitionId(open_handle(sample.series).0 as u16), NO_SERIES);
            }
        }
        batch
    }

    /// Stamps the handles that partitions have just returned for the fresh samples of a batch.
    pub(super) fn stamp(&self, homes: &Homes, batch: &SampleBatch, handles: &mut [Option<SeriesHandle>]) {
        for (series, fresh) in handles.iter_mut().zip(&batch.fresh) {
            if let Some(series) = series {
                series.0 |=
                    u64::from(u16::from_le_bytes(self.stamp_for(homes, *series, fresh.sample.ts))) << STAMP_SHIFT;
            }
        }
    }
}

fn stamp_of(series: SeriesHandle) -> [u8; 2] {
    ((series.0 >> STAMP_SHIFT) as u16).to_le_bytes()
}
