//! Which version of a document was looked at last: each is tried once.

use parking_lot::Mutex;
use pharos_cluster::meta::{DocumentVersion, Documents};

/// 0 for none.
#[derive(Debug, Default)]
pub(crate) struct AppliedVersion(Mutex<u64>);

impl AppliedVersion {
    /// The newest version of a document, unless it was looked at already.
    pub(crate) fn take_new<'a>(&self, documents: &'a Documents, name: &str) -> Option<&'a DocumentVersion> {
        let current = documents.get(name)?.current();
        let seen = std::mem::replace(&mut *self.0.lock(), current.version);
        (seen != current.version).then_some(current)
    }
}
