//! Measures free disk space.

use std::path::{Path, PathBuf};

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGauge, Registry};

/// The free space and the size of a file system.
#[derive(Clone, Copy, Debug)]
pub struct DiskSpace {
    /// The bytes that are available to unprivileged processes.
    pub free_bytes: u64,
    pub size_bytes: u64,
}

impl DiskSpace {
    /// Measures the file system that contains `folder`, or will contain it once it exists. Returns `None` if the file
    /// system does not report its size.
    pub fn of(folder: &Path) -> Option<Self> {
        let existing = folder.ancestors().find(|path| path.exists());
        let disk = rustix::fs::statvfs(existing.unwrap_or(Path::new("."))).ok().filter(|disk| disk.f_blocks > 0)?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        Some(Self { free_bytes: bytes(disk.f_bavail), size_bytes: bytes(disk.f_blocks) })
    }

    /// Returns the free bytes minus a tenth of the disk, which is reserved for incoming data.
    pub fn available_bytes(self) -> u64 {
        self.free_bytes.saturating_sub(self.size_bytes / 10)
    }
}

/// A collector that measures the disk at collection time.
struct DiskMetrics {
    folder: PathBuf,
    free: IntGauge,
    size: IntGauge,
}

pub fn register_metrics(registry: &Registry, storage_path: &Path) -> prometheus::Result<()> {
    registry.register(Box::new(DiskMetrics {
        folder: storage_path.to_owned(),
        free: IntGauge::new("pharos_storage_disk_free_bytes", "Free bytes of the disk with --storage.path.")?,
        size: IntGauge::new("pharos_storage_disk_size_bytes", "Size of the disk with --storage.path.")?,
    }))
}

impl Collector for DiskMetrics {
    fn desc(&self) -> Vec<&Desc> {
        [&self.free, &self.size].into_iter().flat_map(Collector::desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let Some(disk) = DiskSpace::of(&self.folder) else { return Vec::new() };
        self.free.set(disk.free_bytes as i64);
        self.size.set(disk.size_bytes as i64);
        [&self.free, &self.size].into_iter().flat_map(Collector::collect).collect()
    }
}
