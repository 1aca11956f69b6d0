//! Compacted files that did not come into a manifest: when it is tried again, and how what they left is deleted.
//!
//! Whether the last change is current is sometimes not known, so an object may turn out to be named after all. The next version of this process
//! decides it. Since a key has the version that the file was made of, no later attempt writes an object that is being deleted.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use pharos_model::{TenantId, TimestampMs};

use super::{Catalog, CommitError};
use crate::manifest::{Edit, Manifest, WriterTerm, index_key};
use crate::retries::Retries;

#[derive(Debug)]
pub(super) struct CompactionState {
    /// By the first of the files that were to be compacted.
    failing: Retries<String>,
    /// When a part of an import came last.
    imported_at_ms: AtomicI64,
}

impl CompactionState {
    pub(super) fn new(failing: Retries<String>) -> Self {
        Self { failing, imported_at_ms: AtomicI64::new(TimestampMs::MIN) }
    }

    pub(super) fn resign(&self) {
        self.failing.clear();
    }
}

impl Catalog {
    /// The version whose files are to be compacted, once this owner leads and what earlier attempts left is on its way out.
    pub(crate) async fn begin_compaction(
        &self,
        tenant: &TenantId,
        owner: WriterTerm,
        now_ms: TimestampMs,
    ) -> Result<Arc<Manifest>, CommitError> {
        let change = self.begin_change(tenant).await;
        change.fence_older_leaders(owner, now_ms).await?;
        if self.garbage.has_uncertain(tenant) {
            return change.commit(&Edit::Fence, owner, now_ms).await;
        }
        self.current(tenant).await
    }

    /// Whether files may be compacted now, of which this is the first.
    pub(crate) fn may_compact(&self, first_key: &str, now_ms: TimestampMs) -> bool {
        self.compaction.failing.is_due(&first_key.to_owned(), now_ms)
    }

    pub(crate) fn record_importing(&self, now_ms: TimestampMs) {
        self.compaction.imported_at_ms.store(now_ms, Ordering::Relaxed);
    }

    pub(crate) fn since_import_ms(&self, now_ms: TimestampMs) -> u64 {
        now_ms.abs_diff(self.compaction.imported_at_ms.load(Ordering::Relaxed))
    }

    pub(crate) fn record_compacted(&self, first_key: &str) {
        self.compaction.failing.record_success(&first_key.to_owned());
    }

    /// Deletes compacted files that no list has ever named.
    pub(crate) fn discard_compacted(&self, tenant: &TenantId, keys: &[String]) {
        self.garbage.add_leftovers(tenant, keys.iter().flat_map(|key| [key.clone(), index_key(key)]));
    }

    /// Takes note of compacted files that may not have come into the manifest. Whether it is the first failure, which is to be said.
    pub(crate) async fn record_not_compacted(
        &self,
        tenant: &TenantId,
        (first_key, keys): (&str, Vec<String>),
        owner: WriterTerm,
        now_ms: TimestampMs,
    ) -> bool {
        for key in &keys {
            self.give_up(tenant, key, owner).await;
        }
        self.garbage.add_uncertain(tenant, keys.iter().flat_map(|key| [key.clone(), index_key(key)]));
        self.compaction.failing.record_failure(first_key.to_owned(), now_ms)
    }
}
