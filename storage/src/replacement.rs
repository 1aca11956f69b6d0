//! Replaces stored samples in one partition: in the heads with one Raft command, and in data files with one version of
//! the manifest for each block. See `docs/adr/0067-replacing-samples.md`.
//!
//! Invariant: each step exchanges a value in the place where it is stored. Whenever the work stops, every sample
//! therefore has either its old value or its new one.

mod copy;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_model::labels::METRIC_NAME;
use pharos_model::time::rfc3339;
use pharos_model::{BlockSpan, Matcher, TenantId, TimeRange, TimestampMs};

use self::copy::ChangedCopy;
use crate::datafile::FileCache;
use crate::keys::late_key;
use crate::manifest::{Catalog, Change, CommitError, Edit, Manifest, WriterTerm, imported_span};
use crate::partition::Partition;
use crate::record::ReplaceCommand;
use crate::seal::{HeadLog, SealError, file_entry};
use crate::select::open_files;

/// The name that the key of a file with replaced samples has in place of that of a late head.
const HEAD_NAME: &str = "replaced";

/// The reason why a replacement stopped, possibly partway. Repeating it is safe.
#[derive(Debug, thiserror::Error)]
pub enum ReplaceError {
    #[error(transparent)]
    Unavailable(#[from] SealError),
    /// A tombstone would also hide downsampled samples, which cannot be copied.
    #[error("samples near {} cannot be replaced, because only downsampled data is left there", rfc3339(*.0))]
    Downsampled(TimestampMs),
    /// The full chunks of a series keep their old values if one of them is corrupt.
    #[error("the head has a corrupt chunk, so samples cannot be replaced until it is rebuilt or sealed")]
    Damaged,
}

/// Replaces samples in one partition. Only the partition's leader runs one.
#[derive(Debug)]
pub struct Replacer {
    pub partition: Arc<Partition>,
    pub catalog: Arc<Catalog>,
    pub cache: Arc<FileCache>,
    pub log: Arc<dyn HeadLog>,
    /// The width of a sealed block.
    pub block_ms: i64,
    pub owner: WriterTerm,
    pub now_ms: TimestampMs,
}

impl Replacer {
    /// It waits for a seal or a flush in progress, because that file has the earlier contents of a head.
    pub async fn run(&self, command: &Arc<ReplaceCommand>) -> Result<(), ReplaceError> {
        let tenant = &command.tenant;
        let change = self.begin_change(tenant).await.map_err(SealError::from)?;
        self.log.propose(self.catalog.partition(), command.encode()).await.map_err(SealError::from)?;
        if self.partition.is_damaged() {
            return Err(ReplaceError::Damaged);
        }

        for (block, range) in changed_ranges(command, self.block_ms) {
            let manifest = self.catalog.current(tenant).await.map_err(SealError::from)?;
            if manifest.without_raw_files().any(|file| TimeRange::new(file.min_ts, file.max_ts).overlaps(range)) {
                return Err(ReplaceError::Downsampled(range.start_ms));
            }

            let key = late_key(tenant, self.catalog.partition(), block, HEAD_NAME, self.owner, manifest.version);
            let key = self.catalog.own_key(key);
            if let Err(error) = self.replace_in_files(&change, &manifest, command, range, &key).await {
                // The commit may have succeeded despite the error. The next commit finds out.
                self.catalog.record_uncertain(tenant, [key]);
                return Err(error.into());
            }
        }
        Ok(())
    }

    /// Ensures that no file that was written earlier, with the old values, can still be committed.
    async fn begin_change(&self, tenant: &TenantId) -> Result<Change<'_>, CommitError> {
        // This schedules the leftovers of an earlier attempt for deletion and ensures that the files get other keys.
        self.catalog.begin_compaction(tenant, self.owner, self.now_ms).await?;
        let change = self.catalog.begin_change(tenant).await;
        change.fence_older_leaders(self.owner, self.now_ms).await?;

        // A deleted tenant has no samples, and must not get a manifest.
        let has_had_samples = self.partition.extent(tenant).is_some_and(|extent| extent.max_ts.is_some());
        if has_had_samples && self.catalog.current(tenant).await?.version == 0 {
            change.commit(&Edit::Fence, self.owner, self.now_ms).await?;
        }
        Ok(change)
    }

    /// Writes the samples that the affected metrics have in `range` to a new file, and hides them in the other files.
    /// Whole metrics are copied because a tombstone for each series would slow down every query.
    async fn replace_in_files(
        &self,
        change: &Change<'_>,
        manifest: &Arc<Manifest>,
        command: &Arc<ReplaceCommand>,
        range: TimeRange,
        key: &str,
    ) -> Result<(), SealError> {
        let bucket = self.catalog.bucket();
        let affected = command.series.iter().filter(|series| !series.within(range).is_empty());
        let names: BTreeSet<&str> = affected.map(|series| series.labels.get_or_empty(METRIC_NAME)).collect();
        let metrics: Vec<Matcher> = names.into_iter().map(|name| Matcher::equal(METRIC_NAME, name)).collect();
        let files = open_files(bucket, &self.cache, manifest, manifest.files_in(range).cloned().collect()).await?;
        let Some(copy) = ChangedCopy::new(files, metrics.clone(), range).await? else { return Ok(()) };

        let written = copy.write(bucket, key, Arc::clone(command)).await?;
        let file = written.map(|summary| {
            // Files of late samples then follow this one, and cannot take precedence over it.
            let span = imported_span(summary.times.map_or(range.end_ms, |(_, max_ts)| max_ts));
            file_entry(key.to_owned(), span, self.owner, manifest.version, &summary)
        });

        let edit = Edit::Exchange { read_at_version: manifest.version, metrics, range, file };
        let committed = change.commit(&edit, self.owner, self.now_ms).await?;
        let is_own = |version: u64| version == manifest.version + 1;
        if committed.tombstones.iter().any(|tombstone| is_own(tombstone.version) && tombstone.range() == range) {
            Ok(())
        } else {
            Err(SealError::NotListed { key: key.to_owned() })
        }
    }
}

/// Returns the times from the first changed sample of each block to its last.
fn changed_ranges(command: &ReplaceCommand, block_ms: i64) -> BTreeMap<BlockSpan, TimeRange> {
    let mut ranges = BTreeMap::new();
    for ts in command.timestamps() {
        let sample = TimeRange::new(ts, ts);
        let range = ranges.entry(BlockSpan::aligned(ts, block_ms)).or_insert(sample);
        *range = range.union(sample);
    }
    ranges
}

#[cfg(test)]
mod tests;
