//! Copies one block out of a head, and writes it as one data file, or as shards if its index would be too large for one.

use std::ops::Range;
use std::sync::Arc;

use pharos_model::{BlockSpan, TenantId, TimeRange};

use super::{BlockFile, Flushed, OnDamage, SealError};
use crate::datafile::{FileSummary, divide_series};
use crate::head::HeadSelection;
use crate::keys::shard_key;
use crate::object::Bucket;
use crate::partition::Partition;
use crate::read::{ReadError, run_blocking};

/// The samples that a part of the heads has in one block.
#[derive(Debug)]
pub(crate) struct SelectedBlock {
    series: HeadSelection,
    /// The series of each file.
    shards: Vec<Range<usize>>,
    range: TimeRange,
}

impl SelectedBlock {
    pub(crate) async fn select(
        partition: &Arc<Partition>,
        tenant: &TenantId,
        flushed: Flushed,
        span: BlockSpan,
    ) -> Result<Self, ReadError> {
        let partition = Arc::clone(partition);
        let tenant = tenant.clone();
        let select = move || {
            let series = match flushed {
                Flushed::Block(_) => partition.select_block(&tenant, span),
                Flushed::Late(generation) => partition.select_late_block(&tenant, generation, span),
                Flushed::Ended(_) => partition.select_chosen_block(&tenant, span),
            };
            let shards = divide_series(series.len(), |at| series.label_bytes(at), partition.file_index_bytes_max());
            Ok(Self { series, shards, range: TimeRange::new(span.start_ms, span.end_ms - 1) })
        };
        run_blocking(select).await
    }

    pub(crate) fn is_sharded(&self) -> bool {
        self.shards.len() > 1
    }

    /// Returns the keys of the objects that [`Self::write`] may create.
    pub(super) fn keys(&self, key: &str) -> Vec<String> {
        if self.is_sharded() {
            (0..self.shards.len()).map(|shard| shard_key(key, shard)).collect()
        } else {
            vec![key.to_owned()]
        }
    }

    /// Durably writes the files that have samples, and returns them with their keys. If the block is sharded, `key` must
    /// include a version of the manifest, as the key of every shard does.
    pub(crate) async fn write(
        self,
        bucket: &Bucket,
        key: &str,
        damage: OnDamage,
    ) -> Result<Vec<(String, FileSummary)>, SealError> {
        let mut written = Vec::new();
        for file in self.into_files(key, damage) {
            let key = file.key.clone();
            if let Some(summary) = file.write(bucket).await? {
                written.push((key, summary));
            }
        }
        Ok(written)
    }

    /// Only the files keep the series, so that these are freed on the thread that encodes the last one.
    fn into_files(self, key: &str, damage: OnDamage) -> Vec<BlockFile> {
        let keys = self.keys(key);
        let Self { series, shards, range } = self;
        let series = Arc::new(series);
        let files = keys.into_iter().zip(shards);
        files.map(|(key, rows)| BlockFile { key, series: Arc::clone(&series), rows, range, damage }).collect()
    }
}
