//! Finds the store that a user means, and reads which data files it has.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::bail;
use pharos_fs::Disk;
use pharos_model::{TenantId, TimeRange};
use pharos_storage::inspect::{StoreContents, UnreadableManifest};
use pharos_storage::manifest::{FileEntry, Manifest};
use pharos_storage::object::{Bucket, ObjectMetrics};
use prometheus::Registry;

use super::super::eprint_line;
use super::super::server::install_crypto;

/// Folder of the objects below a node's storage path.
const OBJECTS_DIR: &str = "objects";
/// Folder that every store has.
const ROOT: &str = "v1";

/// A store, and what is asked for of it.
pub struct OpenedStore {
    pub bucket: Bucket,
    /// Before the key of each object: a URL, or a folder.
    pub base: String,
    pub contents: StoreContents,
    pub range: TimeRange,
    tenant: Option<TenantId>,
}

impl OpenedStore {
    pub async fn open(location: &str, tenant: Option<&str>, range: TimeRange) -> anyhow::Result<Self> {
        install_crypto();
        let tenant = tenant.map(TenantId::new).transpose()?;
        let (url, base) = match location.strip_prefix("file://").or((!location.contains("://")).then_some(location)) {
            Some(folder) => {
                let folder = std::path::absolute(existing(Path::new(folder))?)?.display().to_string();
                (format!("file://{folder}"), folder)
            }
            None => (location.to_owned(), location.trim_end_matches('/').to_owned()),
        };
        let metrics = ObjectMetrics::register(&Registry::new())?;
        let bucket = Bucket::open(&url, std::env::vars(), Arc::new(Disk), metrics)?;
        let contents = StoreContents::read(&bucket).await?;
        let opened = Self { bucket, base, contents, range, tenant };
        for lost in opened.unreadable() {
            eprint_line(format_args!(
                "warning: the data files of tenant {}, partition {} are not known: {}. The partition's leader lists them again once it runs",
                lost.tenant, lost.partition, lost.reason
            ));
        }
        Ok(opened)
    }

    /// Reads once more which data files there are.
    pub async fn read_again(&mut self) -> anyhow::Result<()> {
        self.contents = StoreContents::read(&self.bucket).await?;
        Ok(())
    }

    fn is_asked_for(&self, tenant: &str) -> bool {
        self.tenant.as_ref().is_none_or(|asked| asked.as_str() == tenant)
    }

    /// Of the tenants that are asked for.
    pub fn manifests(&self) -> impl Iterator<Item = &Manifest> {
        self.contents.manifests.iter().filter(|manifest| self.is_asked_for(&manifest.tenant))
    }

    /// Partitions of these tenants whose data files are not known.
    pub fn unreadable(&self) -> impl Iterator<Item = &UnreadableManifest> {
        self.contents.unreadable.iter().filter(|lost| self.is_asked_for(&lost.tenant))
    }

    /// The data files that are asked for, downsampled copies among them, by tenant, time and partition.
    pub fn files(&self) -> Vec<(&Manifest, &FileEntry)> {
        let mut files: Vec<_> =
            self.manifests().flat_map(|manifest| manifest.all_files().map(move |file| (manifest, file))).collect();
        files.retain(|(_, file)| TimeRange::new(file.min_ts, file.max_ts).overlaps(self.range));
        files.sort_by_key(|(manifest, file)| {
            (&manifest.tenant, file.start_ms.min(file.min_ts), file.level, file.resolution_ms, manifest.partition)
        });
        files
    }
}

/// The folder that has the objects. One that does not exist is not made.
fn existing(folder: &Path) -> anyhow::Result<PathBuf> {
    let candidates = [folder.to_owned(), folder.join(OBJECTS_DIR)];
    if let Some(found) = candidates.into_iter().find(|folder| folder.join(ROOT).is_dir()) {
        return Ok(found);
    }
    if !folder.is_dir() {
        bail!("there is no such folder");
    }
    bail!("it has no folder {ROOT} or {OBJECTS_DIR}/{ROOT}: give the folder of --object-store or --storage.path")
}
