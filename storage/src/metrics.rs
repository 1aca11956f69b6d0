//! Metrics of long-term storage. They use the names of Prometheus where the meaning is the same.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use pharos_model::metrics;
use pharos_model::{PartitionId, TenantId, duration};
use prometheus::{Histogram, HistogramOpts, IntCounter, IntGauge, IntGaugeVec, Opts, Registry};

use crate::stalls::Stalls;
use crate::tenant_labels::TenantLabels;

/// The storage metrics, registered once per node. Clones share the counters.
#[derive(Clone, Debug)]
pub struct StorageMetrics {
    /// Number of data files in the manifests of the partitions that this node leads.
    pub blocks_loaded: IntGauge,
    /// Size of those files and their indexes, in bytes.
    pub blocks_bytes: IntGauge,
    /// `blocks_bytes` by tenant.
    pub tenant_bytes: IntGaugeVec,
    /// Number of times a manifest was checked for data files to seal or drop.
    pub reloads: IntCounter,
    pub reloads_failed: IntCounter,
    /// Number of seals and compactions. Prometheus counts both, because sealing is its first step of compaction.
    pub compactions: IntCounter,
    pub compactions_failed: IntCounter,
    pub compaction_paused: IntGauge,
    /// Number of data files in pending compactions.
    pub compaction_pending_files: IntGauge,
    /// Number of raw files that are due for downsampling.
    pub downsampling_pending_files: IntGauge,
    /// Number of merges that took fewer files than planned.
    pub compactions_cut: IntCounter,
    /// Number of merges that wrote several shards.
    pub compactions_sharded: IntCounter,
    pub stalls: Stalls,
    /// Duration of compactions, excluding seals.
    pub compaction_seconds: Histogram,
    /// Total size of compaction inputs.
    pub compaction_read_bytes: IntCounter,
    /// Total size of compaction outputs.
    pub compaction_written_bytes: IntCounter,
    /// Samples written to data files.
    pub samples_sealed: IntCounter,
    /// The part of `samples_sealed` that was imported from blocks of other stores.
    pub samples_imported: IntCounter,
    /// Data files written from late heads.
    pub late_files: IntCounter,
    pub late_flushes_failed: IntCounter,
    pub releases_failed: IntCounter,
    /// Data files dropped by retention, by time or by size.
    pub files_expired: IntCounter,
    /// What an announced change of the retention will delete by size.
    pub notice_bytes: IntGauge,
    /// What it will delete by age.
    pub rules_notice_bytes: IntGauge,
    pub index_cache_hits: IntCounter,
    pub index_cache_misses: IntCounter,
    pub index_cache_bytes: IntGauge,
    pub page_cache_hits: IntCounter,
    pub page_cache_misses: IntCounter,
    pub page_cache_bytes: IntGauge,
    pub excerpt_hits: IntCounter,
    pub excerpt_misses: IntCounter,
    pub condensed_hits: IntCounter,
    pub condensed_misses: IntCounter,
    pub summary_failures: IntCounter,
    pub summary_omitted_files: IntCounter,
    pub index_rebuilds: IntCounter,
    pub files_with_deleted: IntGauge,
    /// Data files by level.
    pub files: IntGaugeVec,
    /// Downsampled data files by resolution.
    pub downsampled_files: IntGaugeVec,
    /// Size of the downsampled files and their indexes, in bytes.
    pub downsampled_bytes: IntGaugeVec,
    pub downsampled_unreadable: IntCounter,
    /// The contribution of each manifest to the file gauges.
    manifests: Arc<Mutex<HashMap<(PartitionId, TenantId), FileTotals>>>,
    /// The contribution of each manifest to the gauges of pending files.
    pending_files: Arc<Mutex<HashMap<(PartitionId, TenantId), PendingFiles>>>,
    tenants: TenantLabels,
}

/// The numbers of files in one manifest that wait for background work.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PendingFiles {
    pub compaction: i64,
    pub downsampling: i64,
}

/// The totals of the data files in one manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileTotals {
    pub files: i64,
    pub bytes: i64,
    pub with_deleted: i64,
    pub by_level: BTreeMap<u8, i64>,
    /// The number and size in bytes of downsampled files, by resolution.
    pub by_resolution: BTreeMap<i64, (i64, i64)>,
}

impl FileTotals {
    /// Returns the difference from `before`.
    fn since(mut self, before: &Self) -> Self {
        before.by_level.iter().for_each(|(level, files)| *self.by_level.entry(*level).or_default() -= files);
        for (resolution_ms, (files, bytes)) in &before.by_resolution {
            let own = self.by_resolution.entry(*resolution_ms).or_default();
            *own = (own.0 - files, own.1 - bytes);
        }
        let with_deleted = self.with_deleted - before.with_deleted;
        Self { files: self.files - before.files, bytes: self.bytes - before.bytes, with_deleted, ..self }
    }
}

impl StorageMetrics {
    /// Registers all metrics. Fails only if they are already registered.
    pub fn register(registry: &Registry) -> prometheus::Result<Self> {
        let counter = |name, help| metrics::counter(registry, name, help);
        let gauge = |name, help| metrics::gauge(registry, name, help);

        Ok(Self {
            blocks_loaded: gauge("prometheus_tsdb_blocks_loaded", "Number of data files in the current manifests.")?,
            blocks_bytes: gauge(
                "prometheus_tsdb_storage_blocks_bytes",
                "Bytes of all data files and their indexes in the current manifests.",
            )?,
            tenant_bytes: metrics::register(
                registry,
                IntGaugeVec::new(
                    Opts::new(
                        "pharos_storage_tenant_bytes",
                        "Bytes of data files, their downsampled files and their indexes in the manifests that this node leads, by tenant.",
                    ),
                    &["tenant"],
                )?,
            )?,
            reloads: counter("prometheus_tsdb_reloads_total", "Checks of a manifest for data files to seal or drop.")?,
            reloads_failed: counter(
                "prometheus_tsdb_reloads_failures_total",
                "Failed checks of a manifest for data files to seal or drop.",
            )?,
            compactions: counter(
                "prometheus_tsdb_compactions_total",
                "Head blocks that were sealed, plus compactions of data files.",
            )?,
            compactions_failed: counter(
                "prometheus_tsdb_compactions_failed_total",
                "Attempts to seal a block or to compact data files that failed.",
            )?,
            compaction_paused: gauge(
                "pharos_storage_compaction_paused",
                "1 while data files are not compacted because their disk is nearly full.",
            )?,
            compaction_pending_files: gauge(
                "pharos_storage_compaction_pending_files",
                "Data files that wait to be compacted in the partitions that this node leads.",
            )?,
            downsampling_pending_files: gauge(
                "pharos_storage_downsampling_pending_files",
                "Raw data files that wait to be downsampled in the partitions that this node leads.",
            )?,
            compactions_cut: counter(
                "pharos_storage_compactions_cut_total",
                "Compactions that merged fewer files than planned, because of their memory or their number of series.",
            )?,
            compactions_sharded: counter(
                "pharos_storage_compactions_sharded_total",
                "Compactions that divided their output into several files, because it had too many series for their memory.",
            )?,
            stalls: Stalls::register(registry)?,
            compaction_seconds: metrics::register(registry, Histogram::with_opts(compaction_seconds())?)?,
            compaction_read_bytes: counter(
                "pharos_storage_compaction_read_bytes_total",
                "Bytes of data files that were compacted.",
            )?,
            compaction_written_bytes: counter(
                "pharos_storage_compaction_written_bytes_total",
                "Bytes of data files written by compaction.",
            )?,
            samples_sealed: counter("pharos_storage_samples_sealed_total", "Samples written to data files.")?,
            samples_imported: counter(
                "pharos_storage_samples_imported_total",
                "Samples imported into data files from blocks of other stores.",
            )?,
            late_files: counter("pharos_storage_late_files_total", "Data files written from late samples.")?,
            releases_failed: counter(
                "pharos_storage_releases_failed_total",
                "Attempts to move ended series from the heads to data files that failed.",
            )?,
            late_flushes_failed: counter(
                "pharos_storage_late_flushes_failed_total",
                "Attempts to write late samples to data files that failed.",
            )?,
            files_expired: counter(
                "pharos_storage_files_expired_total",
                "Data files that fell out of retention, by time or by size.",
            )?,
            notice_bytes: gauge(
                "pharos_storage_retention_notice_bytes",
                "Bytes of data files that exceed the retention size and will be deleted when their notice ends.",
            )?,
            rules_notice_bytes: gauge(
                "pharos_storage_retention_rules_notice_bytes",
                "Bytes that an announced change of the retention time or of retention.yml will delete when its notice ends.",
            )?,
            index_cache_hits: counter(
                "pharos_storage_index_cache_hits_total",
                "Data files whose index was found in the memory cache.",
            )?,
            index_cache_misses: counter(
                "pharos_storage_index_cache_misses_total",
                "Data files whose index was not in the memory cache.",
            )?,
            index_cache_bytes: gauge(
                "pharos_storage_index_cache_bytes",
                "Memory used by cached indexes and label summaries of data files.",
            )?,
            page_cache_hits: counter(
                "pharos_storage_page_cache_hits_total",
                "Pages of data files that small queries found decompressed in memory.",
            )?,
            page_cache_misses: counter(
                "pharos_storage_page_cache_misses_total",
                "Pages of data files that small queries had to fetch and decompress.",
            )?,
            page_cache_bytes: gauge(
                "pharos_storage_page_cache_bytes",
                "Memory used by decompressed pages and condensed rows of data files.",
            )?,
            excerpt_hits: counter(
                "pharos_storage_excerpt_hits_total",
                "Data files whose selected rows a long query found in the page cache.",
            )?,
            excerpt_misses: counter(
                "pharos_storage_excerpt_misses_total",
                "Data files whose selected rows a long query had to decode, and then offered to the page cache.",
            )?,
            condensed_hits: counter(
                "pharos_storage_condensed_rows_hits_total",
                "Rows of data files that a long window found condensed in the page cache.",
            )?,
            condensed_misses: counter(
                "pharos_storage_condensed_rows_misses_total",
                "Rows of data files that a long window had to read and condense.",
            )?,
            summary_failures: counter(
                "pharos_storage_label_summaries_failed_total",
                "Label summaries that were damaged, or could not be loaded in time or completed. Reads open indexes instead.",
            )?,
            summary_omitted_files: counter(
                "pharos_storage_label_summaries_omitted_files_total",
                "Data files that were left out of a label summary because it had reached its size limit.",
            )?,
            index_rebuilds: counter(
                "pharos_storage_index_rebuilds_total",
                "Indexes that were missing or damaged and were rebuilt from their data file.",
            )?,
            files_with_deleted: gauge(
                "pharos_storage_files_with_deleted_samples",
                "Data files that may still contain samples that were deleted by request. They are being rewritten.",
            )?,
            files: metrics::register(
                registry,
                IntGaugeVec::new(
                    Opts::new(
                        "pharos_storage_files",
                        "Data files in the current manifests; level 0 is sealed from the head.",
                    ),
                    &["level"],
                )?,
            )?,
            downsampled_files: by_resolution(
                registry,
                "pharos_storage_downsampled_files",
                "Downsampled data files in the current manifests, by resolution.",
            )?,
            downsampled_bytes: by_resolution(
                registry,
                "pharos_storage_downsampled_bytes",
                "Bytes of downsampled data files and their indexes.",
            )?,
            downsampled_unreadable: counter(
                "pharos_storage_downsampled_unreadable_total",
                "Downsampled data files that could not be read. Queries read the raw files instead.",
            )?,
            manifests: Arc::default(),
            pending_files: Arc::default(),
            tenants: TenantLabels::default(),
        })
    }
}

fn by_resolution(registry: &Registry, name: &str, help: &str) -> prometheus::Result<IntGaugeVec> {
    metrics::gauges(registry, name, help, &["resolution"])
}

/// Returns the histogram options for compactions, which take from milliseconds to hours.
fn compaction_seconds() -> HistogramOpts {
    let buckets = (0..14).map(|doublings| f64::from(1 << doublings)).collect();
    HistogramOpts::new("prometheus_tsdb_compaction_duration_seconds", "Duration of compacting data files.")
        .buckets(buckets)
}

impl StorageMetrics {
    /// Updates the file gauges with the current totals of one tenant's manifest in one partition.
    pub fn observe(&self, tenant: &TenantId, partition: PartitionId, now: FileTotals) {
        let before = self.manifests.lock().insert((partition, tenant.clone()), now.clone());
        if before.as_ref() != Some(&now) {
            self.add(tenant, &now.since(&before.unwrap_or_default()));
        }
    }

    /// Sets the number of one tenant's files in one partition that await compaction or downsampling.
    pub(crate) fn set_pending_files(&self, tenant: &TenantId, partition: PartitionId, files: PendingFiles) {
        let before = self.pending_files.lock().insert((partition, tenant.clone()), files).unwrap_or_default();
        self.compaction_pending_files.add(files.compaction - before.compaction);
        self.downsampling_pending_files.add(files.downsampling - before.downsampling);
    }

    /// Removes a partition from the totals because another node has become its leader.
    pub fn forget(&self, partition: PartitionId) {
        self.forget_where(|(of, _)| *of == partition);
    }

    /// Removes a deleted tenant from the totals.
    pub fn forget_tenant(&self, tenant: &TenantId) {
        self.forget_where(|(_, of)| of == tenant);
    }

    fn forget_where(&self, is_gone: impl Fn(&(PartitionId, TenantId)) -> bool) {
        for ((_, tenant), totals) in self.manifests.lock().extract_if(|key, _| is_gone(key)) {
            self.add(&tenant, &FileTotals::default().since(&totals));
        }
        for (_, files) in self.pending_files.lock().extract_if(|key, _| is_gone(key)) {
            self.compaction_pending_files.sub(files.compaction);
            self.downsampling_pending_files.sub(files.downsampling);
        }
        self.stalls.forget_where(|_, partition, tenant| is_gone(&(partition, tenant.clone())));
    }

    fn add(&self, tenant: &TenantId, more: &FileTotals) {
        self.blocks_loaded.add(more.files);
        self.blocks_bytes.add(more.bytes);
        self.tenant_bytes.with_label_values(&[self.tenants.of(tenant.as_str())]).add(more.bytes);
        self.files_with_deleted.add(more.with_deleted);
        for (level, files) in &more.by_level {
            self.files.with_label_values(&[&level.to_string()]).add(*files);
        }
        for (resolution_ms, (files, bytes)) in &more.by_resolution {
            let resolution = duration::format_ms(*resolution_ms);
            self.downsampled_files.with_label_values(&[&resolution]).add(*files);
            self.downsampled_bytes.with_label_values(&[&resolution]).add(*bytes);
        }
    }
}
