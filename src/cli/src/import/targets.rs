//! Checks that replicas have the same targets. Shards do not, so one of them cannot stand in for another.
//!
//! Only the hashes of one block are in memory. The indexes of the other blocks are read when they are needed.

use std::collections::HashSet;

use pharos_model::{BlockSpan, LabelSet};
use pharos_tsdb_block::{BlockError, BlockFiles, ChunkMeta};

use super::plan::PlannedBlock;
use super::source::{BlockSource, DownloadError};
use super::transfer::TransferError;
use crate::spans::Spans;

/// A series with a shorter life may have been seen by only one replica.
const LIFE_MIN_MS: i64 = 5 * 60_000;
/// Pushed series may all be brief. Their life does not matter if more than one in this many is missing.
const SERIES_PER_MISSING_MIN: usize = 4;

/// Describes a target that a block has in the `skipped` times, and that its `substitutes` lack. If the block has no
/// targets, all its series are compared.
pub(super) async fn lacking(
    source: &BlockSource,
    planned: &PlannedBlock,
    skipped: &Spans,
    substitutes: &[&PlannedBlock],
) -> Result<Option<String>, TransferError> {
    if skipped.is_empty() || substitutes.is_empty() {
        return Ok(None);
    }
    let _index = source.fetch_index(&planned.block).await?;
    let files = planned.block.files()?;
    let has_targets = has_targets(&files);
    let mut missing = hashes(&files, skipped, |labels| !has_targets || is_target(labels))?;
    let compared = missing.len();
    for other in substitutes {
        remove_series_of(source, other, &mut missing).await?;
    }
    if missing.is_empty() {
        return Ok(None);
    }
    let is_shard = !has_targets && missing.len() * SERIES_PER_MISSING_MIN > compared;
    for series in files.index.series() {
        let (_, series) = series?;
        let labels = &series.labels;
        let is_lasting = || !life(&series.chunks).within(skipped).at_least(LIFE_MIN_MS).is_empty();
        if missing.contains(&labels.hash64()) && ((is_shard && !is_alert(labels)) || is_lasting()) {
            return Ok(Some(format!(
                "not imported as a whole: the other replica lacks {labels}. --replica-label must not name a label that separates shards or clusters. \
                 Remove this import with `pharos series delete`. Then leave that label out, or merge the shards with the vertical compaction of Thanos"
            )));
        }
    }
    Ok(None)
}

/// Returns those of the `others` that have one of the targets of a block.
pub(super) async fn with_common_target<'a>(
    source: &BlockSource,
    planned: &PlannedBlock,
    others: Vec<&'a PlannedBlock>,
) -> Result<Vec<&'a PlannedBlock>, TransferError> {
    if others.is_empty() {
        return Ok(others);
    }
    let _index = source.fetch_index(&planned.block).await?;
    let targets = hashes(&planned.block.files()?, &Spans::from(planned.selected), is_target)?;
    let mut found = Vec::new();
    for other in others {
        let mut rest = targets.clone();
        remove_series_of(source, other, &mut rest).await?;
        if rest.len() < targets.len() {
            found.push(other);
        }
    }
    Ok(found)
}

pub(super) fn is_target(labels: &LabelSet) -> bool {
    labels.metric_name() == Some("up")
}

pub(super) fn has_targets(files: &BlockFiles) -> bool {
    files.index.series().map_while(Result::ok).any(|(_, series)| is_target(&series.labels))
}

/// Returns the time from the first to the last sample of a series.
pub(super) fn life(chunks: &[ChunkMeta]) -> Spans {
    let ends = chunks.first().zip(chunks.last());
    ends.map(|(first, last)| BlockSpan { start_ms: first.min_ts, end_ms: last.max_ts.saturating_add(1) })
        .into_iter()
        .collect()
}

/// The replicas of a Ruler evaluate at different times, so many brief alerts exist in only one of them.
fn is_alert(labels: &LabelSet) -> bool {
    matches!(labels.metric_name(), Some("ALERTS" | "ALERTS_FOR_STATE"))
}

/// Returns the hashes of the wanted series that exist at some of the `times`.
fn hashes(
    files: &BlockFiles,
    times: &Spans,
    is_wanted: impl Fn(&LabelSet) -> bool,
) -> Result<HashSet<u64>, BlockError> {
    let mut hashes = HashSet::new();
    for series in files.index.series() {
        let (_, series) = series?;
        if is_wanted(&series.labels) && !life(&series.chunks).within(times).is_empty() {
            hashes.insert(series.labels.hash64());
        }
    }
    Ok(hashes)
}

/// A damaged index counts only as far as it can be read. The import of its own block reports the damage.
async fn remove_series_of(
    source: &BlockSource,
    other: &PlannedBlock,
    hashes: &mut HashSet<u64>,
) -> Result<(), DownloadError> {
    if hashes.is_empty() {
        return Ok(());
    }
    let _index = source.fetch_index(&other.block).await?;
    let Ok(files) = other.block.files() else { return Ok(()) };
    for (_, series) in files.index.series().map_while(Result::ok) {
        hashes.remove(&series.labels.hash64());
    }
    Ok(())
}
