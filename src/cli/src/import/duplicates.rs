//! Looks for the series of a block that the cluster already has with more or fewer of its external labels.
//!
//! The progress shows such an import only until Thanos replaces the block, or any series of its time is deleted. Whole
//! label sets are compared, because other sources may share some of the external labels.

use std::collections::BTreeSet;

use pharos_model::{BlockSpan, LabelSet};
use pharos_tsdb_block::{BlockFiles, ChunkMeta};

use super::destination::Destination;
use super::naming::{Naming, with_external};
use super::plan::PlannedBlock;
use super::reading::usages;
use super::replica_labels::{ReplicaLabel, roles};
use super::source::BlockSource;
use super::transfer::TransferError;
use crate::spans::Spans;

/// The number of series of a block that are looked up.
const PROBES_MAX: usize = 8;

/// Returns the other external labels with which the cluster has at least half of the probed series.
pub(super) async fn other_labels(
    source: &BlockSource,
    destination: &Destination,
    planned: &PlannedBlock,
    replica_labels: &[ReplicaLabel],
) -> Result<Option<LabelSet>, TransferError> {
    // This saves a first import the download of each index.
    if !destination.may_have_samples(planned.selected).await? {
        return Ok(None);
    }
    let _index = source.fetch_index(&planned.block).await?;
    let files = planned.block.files()?;
    let roles = roles(replica_labels, &[usages(planned, &files, replica_labels)]).remove(0);
    let naming = Naming { external: planned.labels.clone(), roles };
    let probes = probes(planned, &files);
    let external = LabelSet::from_pairs(planned.block.meta.external_labels());
    let mut found = Vec::new();
    for probe in &probes {
        let selector = probe.filter(|name| external.get(name).is_none());
        let stored = destination.series_with(&selector, planned.selected).await?;
        let own = naming.labels(probe);
        let mut others = stored.iter().filter(|series| **series != own);
        found.extend(others.find_map(|series| labels_of_copy(series, probe, &external)));
    }
    let is_duplicate = 2 * found.len() >= probes.len();
    Ok(found.pop().filter(|_| is_duplicate))
}

/// Returns the series that last longest, because an earlier import may have had only a part of the time.
fn probes(planned: &PlannedBlock, files: &BlockFiles) -> Vec<LabelSet> {
    let selected = Spans::from(planned.selected);
    let mut longest = BTreeSet::new();
    for (_, series) in files.index.series().flatten() {
        let span = life(&series.chunks).within(&selected).iter().next();
        if let Some(BlockSpan { start_ms, end_ms }) = span.filter(|_| series.labels.metric_name().is_some()) {
            // Among those that last about as long, the hash picks series of different metrics.
            let tenths = 10 * (end_ms - start_ms) / (planned.selected.end_ms - planned.selected.start_ms);
            longest.insert((tenths, series.labels.hash64(), series.labels));
        }
        if longest.len() > PROBES_MAX {
            longest.pop_first();
        }
    }
    longest.into_iter().map(|(_, _, labels)| labels).collect()
}

/// Returns the time from the first to the last sample of a series.
fn life(chunks: &[ChunkMeta]) -> Spans {
    let ends = chunks.first().zip(chunks.last());
    Spans::from_iter(
        ends.map(|(first, last)| BlockSpan { start_ms: first.min_ts, end_ms: last.max_ts.saturating_add(1) }),
    )
}

/// Returns those of the `external` labels with which an import would have turned `probe` into `stored`, if any would.
fn labels_of_copy(stored: &LabelSet, probe: &LabelSet, external: &LabelSet) -> Option<LabelSet> {
    let kept = external.filter(|name| stored.get(name) == external.get(name));
    // A series without any of them is usually one that Pharos has scraped or received itself.
    let is_plausible = !kept.is_empty() || external.iter().all(|label| label.name.contains("replica"));
    (is_plausible && with_external(probe, &kept) == *stored).then_some(kept)
}
