//! Opens as many inputs of a job as fit into its memory.
//!
//! Invariant: a job that is cut still makes progress, because it reduces the number of logical files or raises a level.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};

use super::backlog::Planned;
use super::downsampled_plan::resolution_count;
use super::footprint::Footprint;
use super::{CompactError, Compactor, Merge};
use crate::copy_budget::CopyCharge;
use crate::datafile::FileIdentity;
use crate::manifest::{Manifest, logical_end, logical_files, overlapping_groups};
use crate::object::ObjectError;
use crate::read::{ReadError, run_blocking};
use crate::select::SelectedFile;

/// The open row groups and upload parts of the outputs. They are charged, but fewer inputs would hardly reduce them.
const BUFFER_BYTES_MAX: u64 = 64 << 20;
/// Indexes are opened ahead of their measurement only as far as they have this many rows together.
const AHEAD_ROWS_MAX: u64 = 64 << 10;

/// The first files of a planned job.
#[derive(Debug)]
pub(super) struct Inputs {
    pub opened: Vec<SelectedFile>,
    /// The level of their output.
    pub level: u8,
    /// The size of each shard of the output, or `None` if it is one file.
    pub shard_bytes: Option<usize>,
    pub charge: CopyCharge,
}

impl Compactor {
    pub(super) async fn open_inputs(
        &self,
        manifest: &Arc<Manifest>,
        planned: Planned<'_>,
    ) -> Result<Inputs, CompactError> {
        let limits = self.rule.limits;
        let identities: Vec<_> = planned.files.iter().map(FileIdentity::from).collect();
        let rows_max = planned.files.iter().map(|file| file.rows).fold(1, u64::max);
        let open =
            |identity: FileIdentity| async move { self.cache.open_uncached(self.catalog.bucket(), &identity).await };
        let mut files = stream::iter(identities).map(open).buffered((AHEAD_ROWS_MAX / rows_max).max(1) as usize);

        let mut charge = self.memory.charge(0);
        let mut footprint = Footprint::new(limits, planned.files[0].resolution_ms == 0);
        let required = inputs_min(planned);
        let overlapping = overlapping_groups(planned.files)[0].len();
        let mut shard_bytes = None;
        let mut opened = Vec::new();
        let mut bytes = 0;

        while let Some(file) = files.try_next().await? {
            let measured;
            (measured, footprint) = run_blocking(move || Ok((footprint.add(file), footprint))).await?;
            // Overlapping files must be merged in the end, and each further job would write all shards again.
            let is_too_much = if shard_bytes.is_some() && opened.len() < overlapping {
                footprint.bytes() > limits.memory_bytes_max
            } else {
                footprint.exceeds_target()
            };

            if opened.len() >= required && is_too_much {
                self.metrics.compactions_cut.inc();
                break;
            }

            let entry = &planned.files[opened.len()];
            bytes = footprint.bytes();
            shard_bytes = footprint.shard_bytes();
            if bytes > limits.memory_bytes_max {
                return Err(CompactError::Memory {
                    file: entry.key.clone(),
                    bytes,
                    bytes_max: limits.memory_bytes_max,
                });
            }

            charge.resize(bytes);
            opened.push(SelectedFile::new(Arc::clone(manifest), entry, Arc::new(measured))?);
        }

        let Merge { level, files: taken } = cut(planned, opened.len());
        opened.truncate(taken.len());
        let file_bytes: u64 = planned.files[taken].iter().map(|file| file.bytes).sum();
        charge.resize(bytes + (2 * file_bytes).min(BUFFER_BYTES_MAX) as usize);
        Ok(Inputs { opened, level, shard_bytes, charge })
    }

    /// Looks for an input that is missing or truncated. A failed read alone does not tell that from a failing store.
    pub(super) async fn find_lost_input(&self, planned: Planned<'_>) -> Option<ReadError> {
        for file in planned.files {
            let reason = match self.catalog.bucket().size(&file.key).await {
                Ok(bytes) if bytes == file.bytes => continue,
                Ok(bytes) => format!("it has {bytes} bytes instead of {}", file.bytes),
                Err(ObjectError::NotFound { .. }) => "it does not exist".to_owned(),
                Err(_) => return None,
            };
            return Some(ReadError::DataFile { file: file.key.clone(), reason });
        }
        None
    }
}

/// Returns the fewest inputs with which a job makes progress.
fn inputs_min(planned: Planned<'_>) -> usize {
    if planned.files[0].resolution_ms > 0 {
        return resolution_count(planned.files);
    }
    let is_alone = overlapping_groups(planned.files)[0].len() == logical_end(planned.files, 1);
    logical_end(planned.files, if is_alone && raises_level(planned) { 1 } else { 2 })
}

fn raises_level(planned: Planned<'_>) -> bool {
    planned.files.iter().all(|file| file.level < planned.level)
}

/// Returns the merge to run if only the first `count` inputs fit. It separates overlapping files only if it has to, and
/// then raises no level, so that the rest can still join the output. It never separates sibling shards, or the
/// resolutions of the same samples.
fn cut(planned: Planned<'_>, count: usize) -> Merge {
    if planned.files[0].resolution_ms > 0 {
        return Merge { level: planned.level, files: 0..count - count % resolution_count(planned.files) };
    }
    let mut end = 0;
    for shards in logical_files(planned.files) {
        if end + shards.len() > count {
            break;
        }
        end += shards.len();
    }
    let count = end;
    let ends = overlapping_groups(planned.files).into_iter().map(|group| group.end);
    match ends.take_while(|end| *end <= count).last().filter(|_| raises_level(planned)) {
        Some(end) => Merge { level: planned.level, files: 0..end },
        None => Merge::at_own_level(planned.files, 0..count),
    }
}
