//! Looks up labels and series in the data files of a partition whose head cannot be reached.

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_model::{LabelSet, StringList};

use super::collectors::{Collector, Names, Series, Values};
use super::file_lookup::{LookupError, LookupLimits, PartitionFiles, look_up};
use crate::datafile::FileCache;
use crate::manifest::{Catalog, Freshness};
use crate::read::{ReadError, SelectRequest};

/// Reads the indexes of one partition's data files.
#[derive(Clone, Debug)]
pub struct FilesReader {
    pub catalog: Arc<Catalog>,
    pub cache: Arc<FileCache>,
    pub freshness: Freshness,
}

impl FilesReader {
    /// Returns the sorted label names of the matching series.
    pub async fn label_names(&self, request: &SelectRequest, limits: &LookupLimits) -> Result<StringList, LookupError> {
        let names = self.collect(request, limits, || Names::new(limits.results_max)).await?;
        Ok(names.0.found.iter().map(String::as_str).collect())
    }

    /// Returns the sorted values of one label among the matching series.
    pub async fn label_values(
        &self,
        name: &str,
        request: &SelectRequest,
        limits: &LookupLimits,
    ) -> Result<StringList, LookupError> {
        let values = self.collect(request, limits, || Values::new(name.into(), limits.results_max)).await?;
        Ok(values.texts.found.iter().map(String::as_str).collect())
    }

    /// Returns label sets of the matching series, up to the limit.
    pub async fn series(
        &self,
        request: &SelectRequest,
        limits: &LookupLimits,
    ) -> Result<BTreeSet<LabelSet>, LookupError> {
        Ok(self.collect(request, limits, || Series::new(limits.results_max)).await?.found)
    }

    async fn collect<C: Collector>(
        &self,
        request: &SelectRequest,
        limits: &LookupLimits,
        new_collector: impl Fn() -> C,
    ) -> Result<C, LookupError> {
        let manifests = Catalog::manifests_of(&[&self.catalog], &request.tenant, self.freshness).await;
        let manifest = manifests.map_err(ReadError::from)?.remove(0);
        let files = PartitionFiles { bucket: self.catalog.bucket(), cache: &self.cache, manifest };
        look_up(&[files], request, &limits.memory, new_collector).await
    }
}
