//! Keeps series handles from outliving the restart of a lost partition.
//!
//! A restarted partition may have forgotten series, and gives their references to others. Scrapers and receivers still
//! have the old references in their caches. A handle therefore carries its generation, and one of another generation
//! is reported as unknown, which makes its owner send the labels again.

use std::sync::Arc;

use pharos_append::{SampleBatch, SeriesHandle};
use pharos_cluster::generation::Generation;
use pharos_cluster::meta::Topology;
use pharos_model::PartitionId;
use pharos_storage::record::SeriesRef;

use super::{handle, open_handle};

const GENERATION_SHIFT: u32 = 48;
/// The last reference that a partition could ever allocate, so in practice it resolves to no series.
const NO_SERIES: SeriesRef = SeriesRef(u32::MAX);

/// The generation of each partition for the duration of one batch. It is empty if no partition was ever restarted.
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

    fn of_handle(&self, series: SeriesHandle) -> u64 {
        u64::from(self.get(open_handle(series).0).0)
    }

    /// Replaces the handles of other generations by ones that their partitions do not know.
    pub(super) fn without_old_handles(&self, mut batch: Arc<SampleBatch>) -> Arc<SampleBatch> {
        let is_old = |series: SeriesHandle| series.0 >> GENERATION_SHIFT != self.of_handle(series);
        if !self.0.is_empty() && batch.known.iter().any(|sample| is_old(sample.series)) {
            for sample in Arc::make_mut(&mut batch).known.iter_mut().filter(|sample| is_old(sample.series)) {
                sample.series = handle(PartitionId(open_handle(sample.series).0 as u16), NO_SERIES);
            }
        }
        batch
    }

    /// Adds the generation to handles that partitions have just returned.
    pub(super) fn stamp(&self, handles: &mut [Option<SeriesHandle>]) {
        for series in handles.iter_mut().flatten() {
            series.0 |= self.of_handle(*series) << GENERATION_SHIFT;
        }
    }
}
