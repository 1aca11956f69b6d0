//! Tracks the last seen version of a document, so that each version is tried only once.

use parking_lot::Mutex;
use pharos_cluster::meta::{DocumentVersion, Documents};

/// The version that was seen last, or 0 if there is none.
#[derive(Debug, Default)]
pub struct AppliedVersion(Mutex<u64>);

impl AppliedVersion {
    /// Returns the newest version of a document, unless it has already been seen.
    pub fn take_new<'a>(&self, documents: &'a Documents, name: &str) -> Option<&'a DocumentVersion> {
        let current = documents.get(name)?.current();
        let seen = std::mem::replace(&mut *self.0.lock(), current.version);
        (seen != current.version).then_some(current)
    }
}
