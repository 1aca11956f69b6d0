//! Imports blocks of other stores, one part at a time. Each part becomes a data file of its partition, bypassing the
//! head and its out-of-order window. A part of a downsampled block becomes downsampled files without a raw file.
//!
//! The sender decides how a block is split into parts. The manifest version that adds a file also records the progress
//! of its block. Resending a part is therefore idempotent, and an import resumes where it stopped even if the leader
//! has changed.

mod part;

use std::sync::Arc;

use pharos_model::{LabelSet, TenantId, TimestampMs};
use tracing::debug;

pub use self::part::{ImportPart, ReadSeries};
use crate::datafile::{WriteError, write_together};
use crate::keys::{downsampled_key, imported_key};
use crate::manifest::{Catalog, CommitError, Edit, FileEntry, WriterTerm, imported_span};
use crate::metrics::StorageMetrics;
use crate::object::ObjectError;
use crate::read::{CancelCheck, ReadError};
use crate::seal::file_entry;

/// Maximum number of recently retired objects before the next part has to wait. Each part creates a manifest version,
/// which is written in full as three objects and retained for a while. Without this backpressure, thousands of small
/// blocks would fill a disk with manifests.
const RETIRED_MAX: usize = 900;

/// The reason why a part was not imported. Resending the part is safe.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    #[error("series {labels}: {reason}")]
    Samples { labels: LabelSet, reason: String },
    #[error("writing a data file")]
    Write(#[from] WriteError),
    #[error("writing a data file")]
    Sink(#[from] std::io::Error),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error(transparent)]
    Commit(#[from] CommitError),
    #[error(
        "the manifest has changed often recently, and {objects} old objects are retained for queries that may read them: more parts are accepted once those are deleted"
    )]
    Busy { objects: usize },
    #[error(
        "this part does not start at the current import position of block {block}: another client is importing the same block, or samples of its time were just deleted"
    )]
    Elsewhere { block: String },
}

impl ImportError {
    /// Returns whether a retry of the same part may succeed.
    pub fn is_temporary(&self) -> bool {
        !matches!(self, Self::Samples { .. } | Self::Write(_) | Self::Elsewhere { .. })
    }
}

/// Imports into one partition. Only the partition's leader has one.
#[derive(Debug)]
pub struct Importer {
    pub catalog: Arc<Catalog>,
    pub metrics: StorageMetrics,
}

impl Importer {
    /// Writes and commits a part. Returns the number of imported samples, which is 0 if the part was already imported.
    /// Dropping the future is equivalent to a crash.
    #[tracing::instrument(
        level = "debug",
        name = "import",
        skip_all,
        fields(%tenant, partition = %self.catalog.partition())
    )]
    pub async fn run(
        &self,
        tenant: &TenantId,
        part: ImportPart,
        owner: WriterTerm,
        now_ms: TimestampMs,
    ) -> Result<u64, ImportError> {
        // This schedules the leftovers of an earlier attempt for deletion and ensures that the new file gets a
        // different key.
        self.catalog.begin_compaction(tenant, owner, now_ms).await?;
        let change = self.catalog.begin_change(tenant).await;
        let manifest = self.catalog.current(tenant).await?;
        self.catalog.record_importing(now_ms);

        let position = manifest.import_position(&part.block);
        if position == Some(part.to) {
            return Ok(0);
        }

        let objects = self.catalog.retired_lately(&manifest, now_ms);
        if objects > RETIRED_MAX {
            return Err(ImportError::Busy { objects });
        }
        let ImportPart { block, from, to, window, .. } = &part;
        if position != *from {
            return Err(ImportError::Elsewhere { block: block.clone() });
        }

        let block = block.clone();
        let from = *from;
        let to = *to;
        let partition = self.catalog.partition();
        let key = self.catalog.own_key(imported_key(tenant, partition, *window, 0, &block, owner, manifest.version));
        let resolutions_ms = part.resolutions_ms();
        let key_at =
            |&resolution_ms: &i64| if resolution_ms == 0 { key.clone() } else { downsampled_key(&key, resolution_ms) };
        let keys = Vec::from_iter(resolutions_ms.iter().map(key_at));

        let committed = async {
            let encode = move |sinks, caller: &CancelCheck| part.encode(sinks, caller);
            let written = write_together(self.catalog.bucket(), &keys, encode).await?;
            let entry = |at: usize| {
                let span = imported_span(written[at].times.map_or(0, |(_, max_ts)| max_ts));
                let entry = file_entry(keys[at].clone(), span, owner, manifest.version, &written[at]);
                FileEntry { resolution_ms: resolutions_ms[at], ..entry }
            };

            let edit = Edit::Import { files: (0..written.len()).map(entry).collect(), block: block.clone(), from, to };
            let done = change.commit(&edit, owner, now_ms).await?;
            if done.import_position(&block) != Some(to) {
                return Err(ImportError::Elsewhere { block: block.clone() });
            }
            self.metrics.observe(tenant, partition, done.totals());
            Ok(written.first().map_or(0, |summary| summary.samples))
        };

        match committed.await {
            Ok(samples) => {
                self.metrics.samples_sealed.inc_by(samples);
                self.metrics.samples_imported.inc_by(samples);
                debug!(%tenant, %partition, block, samples, "imported a part of a block");
                Ok(samples)
            }
            Err(error) => {
                drop(change);
                // The commit may have succeeded despite the error. The next part finds out.
                self.catalog.record_not_compacted(tenant, keys, owner).await;
                Err(error)
            }
        }
    }
}

#[cfg(test)]
mod tests;
