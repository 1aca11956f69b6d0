//! Tracks failed compactions: when to retry them and how to delete their leftovers.
//!
//! The outcome of a commit can be unknown, so an object may turn out to be in the manifest after all. The next version
//! that this process commits settles the question. A key contains the manifest version of the inputs, so no later
//! attempt writes an object that is being deleted.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use pharos_model::{TenantId, TimestampMs};

use super::{Catalog, CommitError};
use crate::manifest::{Edit, Manifest, WriterTerm, index_key};
use crate::retries::Retries;

#[derive(Debug)]
pub(super) struct CompactionState {
    /// The backoff of failed compactions, keyed by their first input file.
    failing: Retries<String>,
    /// The time at which the last import part arrived.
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
    /// Returns the manifest version to compact. First fences off older leaders and schedules the leftovers of earlier
    /// attempts for deletion.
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

    /// Returns whether the compaction whose first input is `first_key` may run, or is still backing off.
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

    /// Schedules the deletion of compacted files that no manifest has ever listed.
    pub(crate) fn discard_compacted(&self, tenant: &TenantId, keys: &[String]) {
        self.garbage.add_leftovers(tenant, keys.iter().flat_map(|key| [key.clone(), index_key(key)]));
    }

    /// Records data files whose commit may have failed. The next commit deletes them unless they are listed.
    pub(crate) fn record_uncertain(&self, tenant: &TenantId, keys: impl IntoIterator<Item = String>) {
        self.garbage.add_uncertain(tenant, keys.into_iter().flat_map(|key| [index_key(&key), key]));
    }

    /// Records compacted files whose commit may have failed. Returns whether this is the first failure, which the
    /// caller logs.
    pub(crate) async fn record_not_compacted(
        &self,
        tenant: &TenantId,
        first_key: &str,
        keys: Vec<String>,
        owner: WriterTerm,
        now_ms: TimestampMs,
    ) -> bool {
        for key in &keys {
            self.delete_if_deposed(tenant, key, owner).await;
        }
        self.record_uncertain(tenant, keys);
        self.compaction.failing.record_failure(first_key.to_owned(), now_ms)
    }
}
