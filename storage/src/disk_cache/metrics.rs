//! Metrics of the disk cache.

use pharos_model::metrics::register;
use prometheus::{IntCounter, IntCounterVec, IntGauge, Opts, Registry};

use super::Piece;

#[derive(Clone, Debug)]
pub struct DiskCacheMetrics {
    pub(super) bytes: IntGauge,
    pub(super) bytes_max: IntGauge,
    pub(super) missing_files: IntGauge,
    pub(super) damaged: IntCounter,
    pub(super) skipped: IntCounter,
    requests: IntCounterVec,
}

impl DiskCacheMetrics {
    pub fn register(registry: &Registry) -> prometheus::Result<Self> {
        let counter = |name, help| register(registry, IntCounter::new(name, help)?);
        let gauge = |name, help| register(registry, IntGauge::new(name, help)?);

        let requests =
            Opts::new("pharos_storage_disk_cache_requests_total", "Lookups of indexes and pages in the disk cache.");
        let requests = register(registry, IntCounterVec::new(requests, &["kind", "result"])?)?;
        for kind in ["index", "page"] {
            ["hit", "miss"].iter().for_each(|result| drop(requests.with_label_values(&[kind, result])));
        }

        Ok(Self {
            bytes: gauge(
                "pharos_storage_disk_cache_bytes",
                "Disk space used by cached indexes and pages of the object store.",
            )?,
            bytes_max: gauge(
                "pharos_storage_disk_cache_max_bytes",
                "Size limit of the disk cache, set by --storage.cache.size.",
            )?,
            missing_files: gauge(
                "pharos_storage_disk_cache_missing_files",
                "Data files of unsealed blocks that are not wholly in the disk cache, so that recent queries need the object store.",
            )?,
            damaged: counter(
                "pharos_storage_disk_cache_damaged_total",
                "Indexes and pages that were missing or corrupt in the disk cache and were read from the object store instead.",
            )?,
            skipped: counter(
                "pharos_storage_disk_cache_skipped_total",
                "Indexes and pages that were not written to the disk cache, because the disk was too slow or a write failed.",
            )?,
            requests,
        })
    }

    pub(super) fn count(&self, piece: Piece, is_hit: bool) {
        let kind = if piece.is_index() { "index" } else { "page" };
        self.requests.with_label_values(&[kind, if is_hit { "hit" } else { "miss" }]).inc();
    }
}
