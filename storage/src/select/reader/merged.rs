//! Reads series whose samples are in several partitions, or in a partition that has no replica on this node.
//!
//! The caller first gets a [`HeadCopy`] of each partition from one of its replicas. The manifests are read after that,
//! so a block that a head has dropped in the meantime is found in a data file.

use std::sync::Arc;

use futures::future::try_join_all;
use pharos_model::{LabelSet, SeriesFilter};

use super::selection::{Origin, SelectedRows};
use super::{PartitionReader, Selection};
use crate::datafile::FileCache;
use crate::head::HeadSelection;
use crate::head::selection::HeadCopy;
use crate::manifest::{Catalog, Freshness};
use crate::object::Bucket;
use crate::read::{CancelCheck, ReadError, SelectRequest, run_blocking_cancellable};
use crate::select::files::{OpenedFiles, ROWS_PER_CHECK, SelectedFile};
use crate::select::rows::rows_of;

/// Reads several partitions as one.
#[derive(Clone, Debug)]
pub struct MergedReader {
    pub bucket: Bucket,
    pub cache: Arc<FileCache>,
    /// Each partition at most once.
    pub parts: Vec<MergedPart>,
    /// The filter that the copies of the heads were made with. It also applies to the data files.
    pub filter: Option<SeriesFilter>,
    pub freshness: Freshness,
}

/// One partition of a [`MergedReader`].
#[derive(Clone, Debug)]
pub struct MergedPart {
    pub catalog: Arc<Catalog>,
    /// The request that the head was copied for. It may be narrower than that of the whole selection.
    pub request: SelectRequest,
    pub head: HeadCopy,
}

impl PartitionReader {
    /// Copies the samples in the head that match the request and the filter.
    pub async fn copy_head(
        &self,
        request: &SelectRequest,
        filter: Option<&SeriesFilter>,
    ) -> Result<HeadCopy, ReadError> {
        // Merging changes the predecessors of histograms, so resets can only be detected from their buckets.
        let request = SelectRequest { totals_only: false, ..request.clone() };
        let partition = Arc::clone(&self.partition);
        let filter = filter.cloned();
        run_blocking_cancellable(move |caller| {
            let keep = |labels: &LabelSet| filter.as_ref().is_none_or(|filter| filter.accepts(&request.tenant, labels));
            partition.select_for(&request, caller)?.copy(keep, caller)
        })
        .await
    }
}

impl MergedReader {
    /// Selects the matching series, each once with its samples from all parts.
    pub async fn select(self, request: &SelectRequest) -> Result<Selection, ReadError> {
        if let Some(selection) = self.try_select(request, false).await? {
            return Ok(selection);
        }
        Ok(self.try_select(request, true).await?.expect("with originals nothing is missing"))
    }

    /// Returns `None` if raw files are needed, which are opened only if `with_originals` is set.
    async fn try_select(&self, request: &SelectRequest, with_originals: bool) -> Result<Option<Selection>, ReadError> {
        let catalogs: Vec<_> = self.parts.iter().map(|part| &part.catalog).collect();
        let manifests = Catalog::manifests_of(&catalogs, &request.tenant, self.freshness).await?;
        let opens = self.parts.iter().zip(&manifests).map(|(part, manifest)| {
            OpenedFiles::open(&self.bucket, &self.cache, manifest, &part.request, request.downsampling, with_originals)
        });
        let opened = try_join_all(opens).await?;
        let reader = self.clone();
        let request = request.clone();
        run_blocking_cancellable(move |caller| {
            let Some(rows) = reader.rows(opened, &request, caller)? else { return Ok(None) };
            let copies: Vec<HeadCopy> = reader.parts.iter().map(|part| part.head.clone()).collect();
            let head = HeadSelection::of_copies(&copies, request.range)?;
            Selection::of_rows(Origin::Merged(Box::new(reader)), Some(head), rows, &request, caller).map(Some)
        })
        .await
    }

    /// Returns the wanted rows of all parts, with the oldest file first.
    fn rows(
        &self,
        opened: Vec<OpenedFiles>,
        request: &SelectRequest,
        caller: &CancelCheck,
    ) -> Result<Option<SelectedRows>, ReadError> {
        let mut selected = SelectedRows::default();
        let mut files = Vec::new();
        for (part, opened) in self.parts.iter().zip(opened) {
            let request = SelectRequest { downsampling: request.downsampling, ..part.request.clone() };
            let Some(mut rows) = rows_of(&opened, part.head.min_ts(), &request, caller)? else { return Ok(None) };
            for (file, rows) in opened.files.iter().zip(&mut rows) {
                *rows = self.filtered(file, rows, &request, caller)?;
            }

            selected.resolution = selected.resolution.and(opened.resolution(&rows));
            selected.lost.extend(opened.lost);
            files.extend(opened.files.into_iter().zip(rows).filter(|(_, rows)| !rows.is_empty()));
        }

        // The sort is stable, so among overlapping files of a partition the same one wins as in any other read.
        files.sort_by_key(|(selected, _)| selected.start_ms);
        (selected.files, selected.rows) = files.into_iter().unzip();
        Ok(Some(selected))
    }

    fn filtered(
        &self,
        selected: &SelectedFile,
        rows: &[u32],
        request: &SelectRequest,
        caller: &CancelCheck,
    ) -> Result<Vec<u32>, ReadError> {
        let Some(filter) = &self.filter else { return Ok(rows.to_vec()) };
        let mut kept = Vec::new();
        let mut bytes = Vec::new();
        for rows in rows.chunks(ROWS_PER_CHECK) {
            caller.check()?;
            kept.extend(rows.iter().filter(|row| {
                selected.file.index().label_bytes(**row, &mut bytes);
                filter.accepts(&request.tenant, &LabelSet::from_canonical_trusted(&bytes))
            }));
        }
        Ok(kept)
    }
}
