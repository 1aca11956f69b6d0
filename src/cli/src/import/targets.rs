//! Checks that replicas have the same targets. Shards do not, so one of them cannot stand in for another.

use std::collections::{BTreeMap, HashSet};

use pharos_model::{BlockSpan, LabelSet};
use pharos_tsdb_block::{BlockError, ChunkMeta};

use super::plan::PlannedBlock;
use crate::spans::Spans;

/// A target with a shorter life may have been discovered by only one replica.
const LIFE_MIN_MS: i64 = 5 * 60_000;

/// The hashes of the series `up` in the blocks so far, by external labels and by replica.
#[derive(Debug, Default)]
pub(super) struct Targets(BTreeMap<LabelSet, BTreeMap<LabelSet, HashSet<u64>>>);

impl Targets {
    /// Reads the index of a block. Returns a target that it has in the `skipped` times, and that no earlier replica has.
    pub(super) fn add(&mut self, planned: &PlannedBlock, skipped: &Spans) -> Result<Option<LabelSet>, BlockError> {
        let replicas = self.0.entry(planned.labels.clone()).or_default();
        let earlier: Vec<_> = replicas.iter().filter(|(replica, _)| **replica != planned.replica).collect();
        let files = planned.block.files()?;
        let mut own = Vec::new();
        let mut unique = None;
        for series in files.index.series() {
            let (_, series) = series?;
            if series.labels.metric_name() != Some("up") {
                continue;
            }
            let hash = series.labels.hash64();
            own.push(hash);
            let is_known = earlier.is_empty() || earlier.iter().any(|(_, hashes)| hashes.contains(&hash));
            if !is_known && !life(&series.chunks).within(skipped).at_least(LIFE_MIN_MS).is_empty() {
                unique = unique.or(Some(series.labels));
            }
        }
        replicas.entry(planned.replica.clone()).or_default().extend(own);
        Ok(unique)
    }
}

fn life(chunks: &[ChunkMeta]) -> Spans {
    let ends = chunks.first().zip(chunks.last());
    ends.map(|(first, last)| BlockSpan { start_ms: first.min_ts, end_ms: last.max_ts }).into_iter().collect()
}
