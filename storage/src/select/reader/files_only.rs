//! Looks up labels and series in the data files of a partition whose head cannot be reached.

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_model::{LabelSet, StringList};

use super::file_labels::{ANY_RESOLUTION, Collector, Names, Series, Values, collect_from};
use crate::datafile::FileCache;
use crate::manifest::{Catalog, Freshness};
use crate::read::{ReadError, SelectRequest};
use crate::select::files::OpenedFiles;

/// Reads the indexes of one partition's data files.
#[derive(Clone, Debug)]
pub struct FilesReader {
    pub catalog: Arc<Catalog>,
    pub cache: Arc<FileCache>,
    pub freshness: Freshness,
}

impl FilesReader {
    /// Returns the sorted label names of the matching series.
    pub async fn label_names(&self, request: &SelectRequest) -> Result<StringList, ReadError> {
        Ok(self.collect(request, Names::default()).await?.0.iter().map(String::as_str).collect())
    }

    /// Returns the sorted values of one label among the matching series.
    pub async fn label_values(&self, name: &str, request: &SelectRequest) -> Result<StringList, ReadError> {
        Ok(self.collect(request, Values::new(name.into())).await?.found.iter().map(String::as_str).collect())
    }

    /// Returns up to `limit` label sets of the matching series.
    pub async fn series(&self, request: &SelectRequest, limit: usize) -> Result<BTreeSet<LabelSet>, ReadError> {
        Ok(self.collect(request, Series { found: BTreeSet::new(), limit }).await?.found)
    }

    async fn collect<C: Collector>(&self, request: &SelectRequest, collector: C) -> Result<C, ReadError> {
        let manifest = Catalog::manifests_of(&[&self.catalog], &request.tenant, self.freshness).await?.remove(0);
        let bucket = self.catalog.bucket();
        let opened =
            OpenedFiles::open(bucket, &self.cache, &manifest, request.range, Some(ANY_RESOLUTION), false).await?;
        collect_from(opened.files, request, collector).await
    }
}
