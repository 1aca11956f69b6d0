//! Imports blocks of other stores, one part at a time. Each part becomes a data file of its partition, bypassing the
//! head and its out-of-order window.
//!
//! The sender decides how a block is split into parts. The manifest version that adds a file also records the progress
//! of its block. Resending a part is therefore idempotent, and an import resumes where it stopped even if the leader
//! has changed.

use std::io::Write as _;
use std::sync::Arc;

use pharos_model::{BlockSpan, LabelSet, TenantId, TimestampMs};
use tracing::debug;

use crate::datafile::{FileColumns, FileSummary, LabelFrequency, UploadWriter, WriteError, Writer, write_objects};
use crate::keys::imported_key;
use crate::manifest::{Catalog, CommitError, Edit, ImportPosition, WriterTerm, imported_span};
use crate::metrics::StorageMetrics;
use crate::object::ObjectError;
use crate::read::{CancelCheck, ReadError, SampleColumns};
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

/// Reads the samples of one series, identified by its position in the part's labels, into empty columns.
pub type ReadSeries = Box<dyn Fn(usize, &mut SampleColumns) -> Result<(), String> + Send>;

/// A part of a block: some of its series over some of its time range.
pub struct ImportPart {
    /// The block's name: letters, digits and underscores.
    pub block: String,
    /// The import position of the block before this part. `to` is the position after it.
    pub from: Option<ImportPosition>,
    pub to: ImportPosition,
    /// A time span that contains all samples of the part.
    pub window: BlockSpan,
    /// The label sets of the series, in ascending order.
    pub labels: Vec<LabelSet>,
    /// Whether a sample may have a start timestamp.
    pub has_start_timestamps: bool,
    pub read: ReadSeries,
}

impl std::fmt::Debug for ImportPart {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ImportPart").field("block", &self.block).field("to", &self.to).finish_non_exhaustive()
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
        let (block, from, to, partition) = (block.clone(), *from, *to, self.catalog.partition());
        let key = imported_key(tenant, partition, *window, 0, &block, owner, manifest.version);
        let committed = async {
            let encode = move |sink: UploadWriter, caller: &CancelCheck| encode(&part, sink, caller);
            let written = write_objects(self.catalog.bucket(), &key, encode).await?;
            let entry = |summary: &FileSummary| {
                let span = imported_span(summary.times.map_or(0, |(_, max_ts)| max_ts));
                file_entry(key.clone(), span, owner, manifest.version, summary)
            };
            let edit = Edit::Import { file: written.as_ref().map(entry), block: block.clone(), from, to };
            let done = change.commit(&edit, owner, now_ms).await?;
            if done.import_position(&block) != Some(to) {
                return Err(ImportError::Elsewhere { block: block.clone() });
            }
            self.metrics.observe(tenant, partition, done.totals());
            Ok(written.map_or(0, |summary| summary.samples))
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
                self.catalog.record_not_compacted(tenant, vec![key.clone()], owner).await;
                Err(error)
            }
        }
    }
}

/// Reads and encodes all series of a part. This is CPU-bound.
fn encode(part: &ImportPart, sink: UploadWriter, caller: &CancelCheck) -> Result<FileSummary, ImportError> {
    let mut census = LabelFrequency::default();
    part.labels.iter().for_each(|labels| census.count(labels));
    let columns = FileColumns {
        labels_with_column: census.labels_with_column(),
        start_timestamps: part.has_start_timestamps,
        aggregates: None,
    };
    let mut writer = Writer::new(sink, columns)?;
    let mut samples = SampleColumns::default();
    for (i, labels) in part.labels.iter().enumerate() {
        caller.check()?;
        samples.clear();
        (part.read)(i, &mut samples).map_err(|reason| ImportError::Samples { labels: labels.clone(), reason })?;
        samples.complete_start_timestamps();
        if !samples.is_empty() {
            writer.append(labels, &samples)?;
        }
    }
    let (summary, mut sink) = writer.finish()?;
    sink.flush()?;
    Ok(summary)
}

#[cfg(test)]
mod tests;
