//! Metrics of the long-term half of the store. Names are Prometheus' own where the meaning is the same.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use pharos_model::metrics;
use pharos_model::{PartitionId, TenantId, duration};
use prometheus::{Histogram, HistogramOpts, IntCounter, IntGauge, IntGaugeVec, Opts, Registry};

use crate::tenant_labels::TenantLabels;

/// Registered once for a node; clones share the counters.
#[derive(Clone, Debug)]
pub struct StorageMetrics {
    /// Data files named by the manifests this node leads.
    pub blocks_loaded: IntGauge,
    /// Bytes of those files and their indexes.
    pub blocks_bytes: IntGauge,
    /// The same by tenant.
    pub tenant_bytes: IntGaugeVec,
    /// Looks at a manifest, for data files to be sealed or dropped.
    pub reloads: IntCounter,
    pub reloads_failed: IntCounter,
    /// Blocks sealed, which is the first step of compaction, and merges of data files: Prometheus counts both.
    pub compactions: IntCounter,
    pub compactions_failed: IntCounter,
    pub compaction_paused: IntGauge,
    /// Data files that are in a merge which is due.
    pub compaction_pending_files: IntGauge,
    /// Of merges.
    pub compaction_seconds: Histogram,
    /// Of data files that were compacted.
    pub compaction_read_bytes: IntCounter,
    /// Of data files that they were compacted into.
    pub compaction_written_bytes: IntCounter,
    /// Samples written to data files.
    pub samples_sealed: IntCounter,
    /// Of these, samples of blocks of other stores.
    pub samples_imported: IntCounter,
    /// Data files dropped by retention, by time or by size.
    pub files_expired: IntCounter,
    /// See [`crate::retention::Notice`].
    pub notice_bytes: IntGauge,
    /// The same of what rules for series have out, see [`crate::retention::SeriesExpiry`].
    pub rules_notice_bytes: IntGauge,
    pub index_cache_hits: IntCounter,
    pub index_cache_misses: IntCounter,
    pub index_cache_bytes: IntGauge,
    pub index_rebuilds: IntCounter,
    pub files_with_deleted: IntGauge,
    /// Data files by level.
    pub files: IntGaugeVec,
    /// Downsampled data files by resolution.
    pub downsampled_files: IntGaugeVec,
    /// Bytes of those files and their indexes.
    pub downsampled_bytes: IntGaugeVec,
    pub downsampled_unreadable: IntCounter,
    /// What the gauges of files sum up, for each manifest.
    manifests: Arc<Mutex<HashMap<(PartitionId, TenantId), FileTotals>>>,
    /// What `compaction_pending_files` sums up.
    pending_files: Arc<Mutex<HashMap<(PartitionId, TenantId), i64>>>,
    tenants: TenantLabels,
}

/// Data files of one manifest.
#[derive(Clone, Debug, Default)]
pub struct FileTotals {
    pub files: i64,
    pub bytes: i64,
    pub with_deleted: i64,
    pub by_level: BTreeMap<u8, i64>,
    /// Downsampled files and their bytes.
    pub by_resolution: BTreeMap<i64, (i64, i64)>,
}

impl FileTotals {
    /// How much more this is than what was before.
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
    /// Registers all of them. Fails only when they are registered already.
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
                        "Bytes of data files, their downsampled copies and their indexes in the manifests that this node leads, by tenant.",
                    ),
                    &["tenant"],
                )?,
            )?,
            reloads: counter("prometheus_tsdb_reloads_total", "Looks at a manifest for its data files.")?,
            reloads_failed: counter(
                "prometheus_tsdb_reloads_failures_total",
                "Looks at a manifest for its data files that failed.",
            )?,
            compactions: counter(
                "prometheus_tsdb_compactions_total",
                "Blocks of the head that were sealed, and data files that were made by compacting others.",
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
            compaction_seconds: metrics::register(registry, Histogram::with_opts(compaction_seconds())?)?,
            compaction_read_bytes: counter(
                "pharos_storage_compaction_read_bytes_total",
                "Bytes of data files that were compacted.",
            )?,
            compaction_written_bytes: counter(
                "pharos_storage_compaction_written_bytes_total",
                "Bytes of the data files that others were compacted into.",
            )?,
            samples_sealed: counter("pharos_storage_samples_sealed_total", "Samples written to data files.")?,
            samples_imported: counter(
                "pharos_storage_samples_imported_total",
                "Samples of blocks of other stores, written to data files.",
            )?,
            files_expired: counter(
                "pharos_storage_files_expired_total",
                "Data files that fell out of retention, by time or by size.",
            )?,
            notice_bytes: gauge(
                "pharos_storage_retention_notice_bytes",
                "Bytes of data files that are much beyond the retention size and are deleted within a day.",
            )?,
            rules_notice_bytes: gauge(
                "pharos_storage_retention_rules_notice_bytes",
                "Bytes that are out of retention by retention.yml, more than half of a partition, and are deleted within a day.",
            )?,
            index_cache_hits: counter("pharos_storage_index_cache_hits_total", "Data files found open.")?,
            index_cache_misses: counter(
                "pharos_storage_index_cache_misses_total",
                "Data files that had to be opened.",
            )?,
            index_cache_bytes: gauge("pharos_storage_index_cache_bytes", "Memory of the indexes kept open.")?,
            index_rebuilds: counter(
                "pharos_storage_index_rebuilds_total",
                "Indexes that were missing or damaged and were rebuilt from their data file.",
            )?,
            files_with_deleted: gauge(
                "pharos_storage_files_with_deleted_samples",
                "Data files that may still have samples which were deleted by request. They are being written anew.",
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
                "Data files with fewer samples in the current manifests, by the width of their windows.",
            )?,
            downsampled_bytes: by_resolution(
                registry,
                "pharos_storage_downsampled_bytes",
                "Bytes of data files with fewer samples and of their indexes.",
            )?,
            downsampled_unreadable: counter(
                "pharos_storage_downsampled_unreadable_total",
                "Data files with fewer samples that could not be read: the ones with all samples are read in their place.",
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

/// A merge takes from milliseconds to hours.
fn compaction_seconds() -> HistogramOpts {
    let buckets = (0..14).map(|doublings| f64::from(1 << doublings)).collect();
    HistogramOpts::new("prometheus_tsdb_compaction_duration_seconds", "Duration of compacting data files.")
        .buckets(buckets)
}

impl StorageMetrics {
    /// Brings the totals of data files up to date with one tenant's manifest in one partition.
    pub fn observe(&self, tenant: &TenantId, partition: PartitionId, now: FileTotals) {
        let before = self.manifests.lock().insert((partition, tenant.clone()), now.clone());
        self.add(tenant, &now.since(&before.unwrap_or_default()));
    }

    /// Says how many of one tenant's files in one partition wait for a merge.
    pub(crate) fn set_pending_files(&self, tenant: &TenantId, partition: PartitionId, files: usize) {
        let before = self.pending_files.lock().insert((partition, tenant.clone()), files as i64);
        self.compaction_pending_files.add(files as i64 - before.unwrap_or_default());
    }

    /// Leaves a partition out of the totals, because another node leads it now.
    pub fn forget(&self, partition: PartitionId) {
        for ((_, tenant), totals) in self.manifests.lock().extract_if(|(of, _), _| *of == partition) {
            self.add(&tenant, &FileTotals::default().since(&totals));
        }
        for (_, files) in self.pending_files.lock().extract_if(|(of, _), _| *of == partition) {
            self.compaction_pending_files.sub(files);
        }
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
