//! Reads that need only indexes: label names, label values, series and sizes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::BoxFuture;
use pharos_model::labels::METRIC_NAME;
use pharos_model::{LabelSet, StringList, TenantId, TimeRange, TimestampMs};

use super::PartitionReader;
use super::collectors::{Collector, Names, Series, Values};
use super::file_lookup::{LookupError, LookupLimits, PartitionFiles, look_up};
use crate::datafile::FileIdentity;
use crate::head::cardinality::SeriesCounts;
use crate::partition::{Partition, QuickBudget};
use crate::read::{CancelCheck, ReadError, SelectRequest, run_blocking, run_blocking_cancellable, share_within};

impl PartitionReader {
    /// Returns the label names of the matching series in several partitions, as sorted lists.
    pub fn label_names<'a>(
        readers: Vec<Self>,
        request: &'a SelectRequest,
        limits: &'a LookupLimits,
    ) -> BoxFuture<'a, Result<Vec<StringList>, LookupError>> {
        Box::pin(async move {
            let quickly = |partition: &Partition, budget: &mut QuickBudget| partition.try_label_names(request, budget);
            let heads = Self::of_heads(&readers, request, quickly, Partition::label_names).await?;
            let names = Self::of_files(&readers, request, limits, || Names::new(limits.results_max)).await?;
            Ok(with_files(heads, &names.0.found))
        })
    }

    /// Returns the values of one label among the matching series in several partitions, as sorted lists.
    pub fn label_values<'a>(
        readers: Vec<Self>,
        name: &'a str,
        request: &'a SelectRequest,
        limits: &'a LookupLimits,
    ) -> BoxFuture<'a, Result<Vec<StringList>, LookupError>> {
        Box::pin(async move {
            let label: Arc<str> = name.into();
            let quickly =
                |partition: &Partition, budget: &mut QuickBudget| partition.try_label_values(name, request, budget);
            let of_head = move |partition: &Partition, request: &SelectRequest, caller: &CancelCheck| {
                partition.label_values(&label, request, caller)
            };
            let heads = Self::of_heads(&readers, request, quickly, of_head).await?;
            let values =
                Self::of_files(&readers, request, limits, || Values::new(name.into(), limits.results_max)).await?;
            Ok(with_files(heads, &values.texts.found))
        })
    }

    /// Returns sorted label sets of the matching series in several partitions, up to the limit.
    pub fn series<'a>(
        readers: Vec<Self>,
        request: &'a SelectRequest,
        limits: &'a LookupLimits,
    ) -> BoxFuture<'a, Result<BTreeSet<LabelSet>, LookupError>> {
        Box::pin(async move {
            let limit = limits.results_max;
            // One sample shows that a series exists, and the newest needs no decoding. A series without samples has the
            // earliest possible time as its newest.
            let mut newest = SelectRequest { newest_only: true, ..request.clone() };
            newest.range.start_ms = newest.range.start_ms.max(TimestampMs::MIN + 1);

            let quickly =
                |partition: &Partition, budget: &mut QuickBudget| partition.try_series(&newest, limit, budget);
            let of_head = move |partition: &Partition, request: &SelectRequest, caller: &CancelCheck| {
                partition.series(request, limit, caller)
            };
            let heads = Self::of_heads(&readers, &newest, quickly, of_head).await?;

            let mut series = Self::of_files(&readers, request, limits, || Series::new(limit)).await?.found;
            series.append(&mut heads.into_iter().flatten().collect());
            while series.len() > limit {
                series.pop_last();
            }
            Ok(series)
        })
    }

    /// Counts the matching series of the head, for all labels or for those with one of `names`.
    pub fn count_by_label(
        &self,
        request: SelectRequest,
        names: Option<Vec<String>>,
    ) -> BoxFuture<'_, Result<SeriesCounts, ReadError>> {
        Box::pin(async move {
            let partition = Arc::clone(&self.partition);
            run_blocking_cancellable(move |caller| partition.count_by_label(&request, names.as_deref(), caller)).await
        })
    }

    /// Adds the bytes that each metric's samples in the range take in raw data files. A file that reaches beyond the
    /// range counts in proportion. One index is held at a time.
    pub async fn add_stored_bytes(
        &self,
        tenant: &TenantId,
        range: TimeRange,
        by_metric: &mut BTreeMap<String, u64>,
    ) -> Result<(), ReadError> {
        let manifest = Self::manifests(std::slice::from_ref(self), tenant).await?.remove(0);
        let entries: Vec<_> = manifest.files_in(range).collect();
        for entry in entries {
            let file = self.cache.open(self.catalog.bucket(), &FileIdentity::from(entry)).await?;
            let span = TimeRange::new(entry.min_ts, entry.max_ts);
            let bytes = entry.bytes + entry.index_bytes;
            for (name, usage) in run_blocking(move || Ok(file.index().usage_by_label(METRIC_NAME, bytes))).await? {
                *by_metric.entry(name).or_default() += share_within(range, span, usage.bytes);
            }
        }
        Ok(())
    }

    /// Gives the matching rows of every file to a collector.
    async fn of_files<C: Collector>(
        readers: &[Self],
        request: &SelectRequest,
        limits: &LookupLimits,
        new_collector: impl Fn() -> C,
    ) -> Result<C, LookupError> {
        let manifests = Self::manifests(readers, &request.tenant).await?;
        let mut partitions = Vec::with_capacity(readers.len());
        for (reader, manifest) in readers.iter().zip(manifests) {
            partitions.push(PartitionFiles { bucket: reader.catalog.bucket(), cache: &reader.cache, manifest });
        }
        look_up(&partitions, request, &limits.memory, new_collector).await
    }

    /// Reads every head, in no particular order. One blocking task reads those that `quickly` leaves. Call this before
    /// [`Self::of_files`]: see the documentation of the `select` module.
    async fn of_heads<H: Send + 'static>(
        readers: &[Self],
        request: &SelectRequest,
        quickly: impl Fn(&Partition, &mut QuickBudget) -> Option<H>,
        of_head: impl Fn(&Partition, &SelectRequest, &CancelCheck) -> Result<H, ReadError> + Send + 'static,
    ) -> Result<Vec<H>, ReadError> {
        let mut heads = Vec::new();
        let mut left = Vec::new();
        let mut budget = QuickBudget::default();
        for reader in readers {
            match quickly(&reader.partition, &mut budget) {
                Some(head) => heads.push(head),
                None => left.push(Arc::clone(&reader.partition)),
            }
        }
        if left.is_empty() {
            return Ok(heads);
        }

        let request = request.clone();
        run_blocking_cancellable(move |caller| {
            for partition in left {
                caller.check()?;
                heads.push(of_head(&partition, &request, caller)?);
            }
            Ok(heads)
        })
        .await
    }
}

/// Combines the lists from the heads with the strings found in files.
fn with_files(mut heads: Vec<StringList>, files: &BTreeSet<String>) -> Vec<StringList> {
    if !files.is_empty() {
        heads.push(files.iter().map(String::as_str).collect());
    }
    heads
}
