//! Opens the object store at a location that the user gives, and reads its manifests.

use pharos_model::{TenantId, TimeRange};
use pharos_storage::inspect::{StoreContents, UnreadableManifest};
use pharos_storage::manifest::{FileEntry, Manifest};
use pharos_storage::object::Bucket;

use super::super::eprint_line;
use super::super::location::Location;

/// An open store, with the tenant and time range that the user selected.
pub(super) struct OpenedStore {
    pub bucket: Bucket,
    /// The URL or directory that precedes the key of each object.
    pub base: String,
    pub contents: StoreContents,
    pub range: TimeRange,
    tenant: Option<TenantId>,
}

impl OpenedStore {
    pub(super) async fn open(location: &str, tenant: Option<&str>, range: TimeRange) -> anyhow::Result<Self> {
        let tenant = tenant.map(TenantId::new).transpose()?;
        let location = Location::existing(location)?;
        let bucket = location.open()?;
        let base = location.base;
        let contents = StoreContents::read(&bucket).await?;
        let opened = Self { bucket, base, contents, range, tenant };
        for lost in opened.unreadable() {
            eprint_line(format_args!(
                "warning: the data files of tenant {}, partition {} are not known: {}. A running cluster puts the manifest back, or its status says what to do",
                lost.tenant, lost.partition, lost.reason
            ));
        }
        Ok(opened)
    }

    /// Reloads the list of data files.
    pub(super) async fn read_again(&mut self) -> anyhow::Result<()> {
        self.contents = StoreContents::read(&self.bucket).await?;
        Ok(())
    }

    pub(super) fn is_requested(&self, tenant: &str) -> bool {
        self.tenant.as_ref().is_none_or(|requested| requested.as_str() == tenant)
    }

    /// Returns the manifests of the selected tenants.
    pub(super) fn manifests(&self) -> impl Iterator<Item = &Manifest> {
        self.contents.manifests.iter().filter(|manifest| self.is_requested(&manifest.tenant))
    }

    /// Returns the unreadable manifests of the selected tenants.
    pub(super) fn unreadable(&self) -> impl Iterator<Item = &UnreadableManifest> {
        self.contents.unreadable.iter().filter(|lost| self.is_requested(&lost.tenant))
    }

    /// Returns the selected data files, including downsampled ones, sorted by tenant, time and partition.
    pub(super) fn files(&self) -> Vec<(&Manifest, &FileEntry)> {
        let mut files: Vec<_> =
            self.manifests().flat_map(|manifest| manifest.all_files().map(move |file| (manifest, file))).collect();
        files.retain(|(_, file)| TimeRange::new(file.min_ts, file.max_ts).overlaps(self.range));
        files.sort_by_key(|(manifest, file)| {
            (&manifest.tenant, file.start_ms.min(file.min_ts), file.level, file.resolution_ms, manifest.partition)
        });
        files
    }
}
