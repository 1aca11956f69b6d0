//! Opens the object store at a location that the user gives.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::bail;
use pharos_fs::Disk;
use pharos_storage::object::{Bucket, ObjectMetrics};
use prometheus::Registry;

use super::server::install_crypto;

/// The directory of the objects within a node's storage path.
const OBJECTS_DIR: &str = "objects";
/// The top-level directory of every store.
const ROOT: &str = "v1";
/// The object that a copy has from its start.
const INVENTORY: &str = "backup.json";

/// Where a store is.
pub(crate) struct Location {
    url: String,
    /// The URL or directory that precedes the key of each object.
    pub base: String,
}

impl Location {
    /// Fails if the location is a directory without a store.
    pub(crate) fn existing(given: &str) -> anyhow::Result<Self> {
        directory_of(given).map_or_else(|| Ok(Self::of_url(given)), |folder| Self::of_directory(&find_store(folder)?))
    }

    /// Returns a location whose directory is created when it is opened.
    pub(crate) fn any(given: &str) -> anyhow::Result<Self> {
        directory_of(given).map_or_else(|| Ok(Self::of_url(given)), Self::of_directory)
    }

    fn of_url(url: &str) -> Self {
        Self { url: url.to_owned(), base: url.trim_end_matches('/').to_owned() }
    }

    fn of_directory(folder: &Path) -> anyhow::Result<Self> {
        let base = std::path::absolute(folder)?.display().to_string();
        Ok(Self { url: format!("file://{base}"), base })
    }

    pub(crate) fn open(&self) -> anyhow::Result<Bucket> {
        self.open_with(std::env::vars())
    }

    pub(crate) fn open_with(&self, environment: impl IntoIterator<Item = (String, String)>) -> anyhow::Result<Bucket> {
        install_crypto();
        Ok(Bucket::open(&self.url, environment, Arc::new(Disk), ObjectMetrics::register(&Registry::new())?)?)
    }
}

fn directory_of(location: &str) -> Option<&Path> {
    location.strip_prefix("file://").or((!location.contains("://")).then_some(location)).map(Path::new)
}

/// Returns the directory that contains the objects. It is not created if it does not exist.
fn find_store(folder: &Path) -> anyhow::Result<PathBuf> {
    let is_store = |folder: &PathBuf| folder.join(ROOT).is_dir() || folder.join(INVENTORY).is_file();
    if let Some(found) = [folder.to_owned(), folder.join(OBJECTS_DIR)].into_iter().find(is_store) {
        return Ok(found);
    }
    if !folder.is_dir() {
        bail!("no such directory");
    }
    bail!(
        "the directory contains neither {ROOT} nor {OBJECTS_DIR}/{ROOT}: pass the directory of --object-store or --storage.path"
    )
}
