//! Tracks failed compactions: when to retry them and how to delete their leftovers.
//!
//! The outcome of a commit can be unknown, so an object may turn out to be in the manifest after all. The next version
//! that this process commits settles the question. A key contains the manifest version of the inputs, so no later
//! attempt writes an object that is being deleted.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;
use pharos_model::{TenantId, TimestampMs};

use super::{Catalog, CommitError};
use crate::manifest::{Edit, Manifest, WriterTerm, index_key};
use crate::retries::Retries;

/// Why the jobs that read a file have failed.
#[derive(Clone, Debug)]
pub(crate) struct CompactionFailure {
    pub reason: String,
    /// Whether the file itself is the cause, so that jobs without it can succeed.
    pub is_of_file: bool,
    pub count: u32,
}

#[derive(Debug)]
pub(super) struct CompactionState {
    /// The backoff of failed compactions, keyed by the input that has caused the failure, or else by the first.
    failing: Retries<String>,
    /// The causes, with the same keys.
    failures: Mutex<HashMap<TenantId, BTreeMap<String, CompactionFailure>>>,
    /// The time at which the last import part arrived.
    imported_at_ms: AtomicI64,
    summaries: Mutex<HashMap<TenantId, SummaryCheck>>,
}

/// The last attempt of a leader to update a label summary.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SummaryCheck {
    pub owner: WriterTerm,
    /// Identifies the files that the summary was to have.
    pub digest: u128,
    /// The time of the next attempt, unless the files change before.
    pub next_ms: TimestampMs,
}

impl CompactionState {
    pub(super) fn new(failing: Retries<String>) -> Self {
        Self {
            failing,
            failures: Mutex::default(),
            summaries: Mutex::default(),
            imported_at_ms: AtomicI64::new(TimestampMs::MIN),
        }
    }

    pub(super) fn resign(&self) {
        self.failing.clear();
        self.failures.lock().clear();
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

    /// Returns whether a job may read this file, or is still backing off.
    pub(crate) fn may_compact(&self, key: &str, now_ms: TimestampMs) -> bool {
        self.compaction.failing.is_due(&key.to_owned(), now_ms)
    }

    pub(crate) fn summary_check(&self, tenant: &TenantId) -> Option<SummaryCheck> {
        self.compaction.summaries.lock().get(tenant).copied()
    }

    pub(crate) fn record_summary_check(&self, tenant: &TenantId, check: SummaryCheck) {
        self.compaction.summaries.lock().insert(tenant.clone(), check);
    }

    pub(crate) fn record_importing(&self, now_ms: TimestampMs) {
        self.compaction.imported_at_ms.store(now_ms, Ordering::Relaxed);
    }

    pub(crate) fn since_import_ms(&self, now_ms: TimestampMs) -> u64 {
        now_ms.abs_diff(self.compaction.imported_at_ms.load(Ordering::Relaxed))
    }

    /// Returns the failures by file, and forgets those of files that have left the manifest.
    pub(crate) fn compaction_failures(
        &self,
        tenant: &TenantId,
        manifest: &Manifest,
    ) -> BTreeMap<String, CompactionFailure> {
        let mut all = self.compaction.failures.lock();
        let Some(failures) = all.get_mut(tenant) else { return BTreeMap::new() };
        for (key, _) in failures.extract_if(.., |key, _| manifest.all_files().all(|file| file.key != *key)) {
            self.compaction.failing.record_success(&key);
        }
        failures.clone()
    }

    /// Makes the jobs that read a file back off. Returns whether this is the first failure, which the caller logs.
    pub(crate) fn record_compaction_failure(
        &self,
        tenant: &TenantId,
        key: &str,
        mut failure: CompactionFailure,
        now_ms: TimestampMs,
    ) -> bool {
        let mut all = self.compaction.failures.lock();
        let failures = all.entry(tenant.clone()).or_default();
        failure.count += failures.get(key).map_or(0, |earlier| earlier.count);
        failures.insert(key.to_owned(), failure);
        self.compaction.failing.record_failure(key.to_owned(), now_ms)
    }

    /// Schedules the deletion of compacted files that no manifest has ever listed.
    pub(crate) fn discard_compacted(&self, tenant: &TenantId, keys: &[String]) {
        self.garbage.add_leftovers(tenant, keys.iter().flat_map(|key| [key.clone(), index_key(key)]));
    }

    /// Records data files whose commit may have failed. The next commit deletes them unless they are listed.
    pub(crate) fn record_uncertain(&self, tenant: &TenantId, keys: impl IntoIterator<Item = String>) {
        self.garbage.add_uncertain(tenant, keys.into_iter().flat_map(|key| [index_key(&key), key]));
    }

    /// Records compacted files whose commit may have failed.
    pub(crate) async fn record_not_compacted(&self, tenant: &TenantId, keys: Vec<String>, owner: WriterTerm) {
        for key in &keys {
            self.delete_if_deposed(tenant, key, owner).await;
        }
        self.record_uncertain(tenant, keys);
    }
}
