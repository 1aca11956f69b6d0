//! Decides which manifests have a label summary, and names it.

use super::{FileEntry, Manifest};
use crate::disk_cache::FileId;
use crate::keys::SUMMARY_ROOT;

/// A summary of fewer files would not repay its own requests.
const FILES_MIN: usize = 4;
/// Younger manifests never have a summary, so a new leader need not look for one to delete.
const VERSION_MIN: u64 = 8;

impl Manifest {
    pub(crate) fn summary_key(&self) -> String {
        format!("{SUMMARY_ROOT}/{}/{:05}.summary", self.tenant, self.partition)
    }

    pub(crate) fn may_have_summary(&self) -> bool {
        self.version >= VERSION_MIN
    }

    pub(crate) fn needs_summary(&self) -> bool {
        self.may_have_summary() && self.files.len() + self.downsampled.len() >= FILES_MIN
    }
}

impl FileEntry {
    pub(crate) fn id(&self) -> FileId {
        FileId::new(&self.key, self.crc)
    }
}
