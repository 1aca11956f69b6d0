//! Metrics of the disk cache.

use pharos_model::metrics::register;
use prometheus::{IntCounter, IntCounterVec, IntGauge, Opts, Registry};

use super::Piece;

#[derive(Clone, Debug)]
pub struct DiskCacheMetrics {
    pub(super) bytes: IntGauge,
    pub(super) bytes_max: IntGauge,
    pub(super) damaged: IntCounter,
    pub(super) skipped: IntCounter,
    requests: IntCounterVec,
}

impl DiskCacheMetrics {
    pub fn register(registry: &Registry) -> prometheus::Result<Self> {
        let counter = |name, help| register(registry, IntCounter::new(name, help)?);
        let gauge = |name, help| register(registry, IntGauge::new(name, help)?);
        let requests =
            Opts::new("pharos_storage_disk_cache_requests_total", "Indexes and pages looked for in the disk cache.");
        let requests = register(registry, IntCounterVec::new(requests, &["kind", "result"])?)?;
        for kind in ["index", "page"] {
            ["hit", "miss"].iter().for_each(|result| drop(requests.with_label_values(&[kind, result])));
        }
        Ok(Self {
            bytes: gauge("pharos_storage_disk_cache_bytes", "Disk that indexes and pages of the bucket take.")?,
            bytes_max: gauge("pharos_storage_disk_cache_max_bytes", "Disk that they may take: --storage.cache.size.")?,
            damaged: counter(
                "pharos_storage_disk_cache_damaged_total",
                "Indexes and pages that were gone from the disk cache or damaged there, and were read from the bucket.",
            )?,
            skipped: counter(
                "pharos_storage_disk_cache_skipped_total",
                "Indexes and pages that were not written to the disk cache, because the disk was behind or failed.",
            )?,
            requests,
        })
    }

    pub(super) fn count(&self, piece: Piece, is_hit: bool) {
        let kind = if piece.is_index() { "index" } else { "page" };
        self.requests.with_label_values(&[kind, if is_hit { "hit" } else { "miss" }]).inc();
    }
}
