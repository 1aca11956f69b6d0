//! Takes in blocks of other stores, part by part: each becomes a data file of its partition, past the head and its window.
//!
//! What a part is, whoever sends it decides; the manifest notes how far a block has come in the version that names the file. So a part that is sent
//! again changes nothing, and an import goes on where it stopped, whoever leads by then.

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

/// Each part makes a version of the list, which is written anew as a whole and kept for a while: three objects. With more than this many of these
/// kept, the next part has to wait, or thousands of small blocks would fill a disk with lists.
const RETIRED_MAX: usize = 900;

/// Why a part was not taken in. It can be sent again.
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
        "the list of data files has changed often lately, and {objects} objects of before are kept for queries that may read them: there is room for \
         more parts once they are deleted"
    )]
    Busy { objects: usize },
    #[error("block {block} is imported up to another position than this part begins at: somebody else imports it too")]
    Elsewhere { block: String },
}

impl ImportError {
    /// Whether the same part may be taken the next time.
    pub fn is_temporary(&self) -> bool {
        !matches!(self, Self::Samples { .. } | Self::Write(_) | Self::Elsewhere { .. })
    }
}

/// Reads the samples of one series, by its place among the labels, into empty columns.
pub type ReadSeries = Box<dyn Fn(usize, &mut SampleColumns) -> Result<(), String> + Send>;

/// Some series of a block in some of its time.
pub struct ImportPart {
    /// The block's name: letters, digits and underscores.
    pub block: String,
    /// Up to where the block has to be imported already, and is then.
    pub from: Option<ImportPosition>,
    pub to: ImportPosition,
    /// All samples lie in it.
    pub window: BlockSpan,
    /// Ascending.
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
    /// Writes and commits a part; says how many samples it had, none where it was there already. Dropping the future is as a crash.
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
        // What an attempt before has left is on its way out then, and has another name than what is written now.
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
        let key = imported_key(tenant, partition, (*window, 0), &block, (owner, manifest.version));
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
                // Whether it has come into the manifest after all is found out with the next part.
                self.catalog.record_not_compacted(tenant, (&key, vec![key.clone()]), owner, now_ms).await;
                Err(error)
            }
        }
    }
}

/// CPU work: reads and encodes all series.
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
