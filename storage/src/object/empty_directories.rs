//! Removes the directories that deleted objects leave behind in a local store.

use std::fs;
use std::path::Path;

use super::Bucket;

impl Bucket {
    /// Removes `folder` and the directories below it, as far as they are empty. Errors are ignored, because an empty
    /// directory does no harm.
    pub async fn remove_empty_directories(&self, folder: &str) {
        if let (Some(root), Ok(relative)) = (&self.local, self.path(folder)) {
            let dir = root.dir.join(relative.as_ref());
            let _ = pharos_blocking::spawn(move || remove_if_empty(&dir)).await;
        }
    }
}

fn remove_if_empty(dir: &Path) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_if_empty(&entry.path());
        }
    }
    let _ = fs::remove_dir(dir);
}
