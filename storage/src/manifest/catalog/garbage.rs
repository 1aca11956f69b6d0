//! Garbage collection: deletes objects that no manifest refers to any more.
//!
//! An object that cannot be deleted only wastes space. It does not block other deletions and is retried. Files that a
//! query in this process still reads are kept for as long as the query runs. Queries on other nodes are protected by
//! the grace period.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::{StreamExt, stream};
use parking_lot::Mutex;
use pharos_model::{TenantId, TimestampMs};
use tracing::{info, warn};

use super::{Catalog, CommitError};
use crate::keys::index_key;
use crate::manifest::{Manifest, Retired, WriterTerm};
use crate::object::within;
use crate::retries::Retries;

/// Maximum number of concurrent deletions.
const DELETIONS_AT_ONCE: usize = 8;
/// A deletion that takes longer counts as failed.
const DELETION_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum duration of one pass. The next pass handles what remains.
const PASS_TIMEOUT: Duration = Duration::from_secs(30);

/// The objects that await deletion or were recently deleted.
#[derive(Debug)]
pub(super) struct Garbage {
    /// Objects that no manifest has ever listed.
    leftovers: Mutex<HashMap<TenantId, HashSet<String>>>,
    /// Objects of commits whose outcome is unknown.
    uncertain: Mutex<HashMap<TenantId, HashSet<String>>>,
    /// Retired objects that are already deleted but still listed in the current manifest.
    deleted: Mutex<HashMap<TenantId, HashSet<String>>>,
    /// Older manifest versions whose files a query may still be reading.
    older: Mutex<HashMap<TenantId, Vec<Weak<Manifest>>>>,
    undeletable: Retries<String>,
}

impl Garbage {
    pub(super) fn new(undeletable: Retries<String>) -> Self {
        let (leftovers, uncertain, deleted, older) = Default::default();
        Self { leftovers, uncertain, deleted, older, undeletable }
    }

    /// Schedules objects for deletion in the next pass. They must not be in any current or future manifest.
    pub(super) fn add_leftovers(&self, tenant: &TenantId, keys: impl IntoIterator<Item = String>) {
        self.leftovers.lock().entry(tenant.clone()).or_default().extend(keys);
    }

    /// Records objects, including manifests, whose commit has an unknown outcome. The next version that this process
    /// commits settles them.
    pub(super) fn add_uncertain(&self, tenant: &TenantId, keys: impl IntoIterator<Item = String>) {
        self.uncertain.lock().entry(tenant.clone()).or_default().extend(keys);
    }

    pub(super) fn has_uncertain(&self, tenant: &TenantId) -> bool {
        self.uncertain.lock().get(tenant).is_some_and(|keys| !keys.is_empty())
    }

    /// Schedules the uncertain objects for deletion, except `manifest` itself (at `key`) and the objects that it lists.
    /// This process has just committed `manifest`, so no older change can succeed any more.
    pub(super) fn settle(&self, tenant: &TenantId, key: &str, manifest: &Manifest) {
        let Some(mut keys) = self.uncertain.lock().remove(tenant) else { return };
        keys.remove(key);
        if keys.is_empty() {
            return;
        }
        manifest.data_keys().for_each(|key| _ = keys.remove(&key));
        manifest.retired.iter().for_each(|retired| _ = keys.remove(&retired.key));
        self.add_leftovers(tenant, keys);
    }

    /// Records a manifest version that has just been replaced.
    pub(super) fn record_replaced(&self, tenant: &TenantId, manifest: &Arc<Manifest>) {
        let mut older = self.older.lock();
        let older = older.entry(tenant.clone()).or_default();
        older.retain(|manifest| manifest.strong_count() > 0);
        older.push(Arc::downgrade(manifest));
    }

    /// Returns the retired objects that are already deleted, which the next version can omit.
    pub(super) fn deleted(&self, tenant: &TenantId) -> HashSet<String> {
        self.deleted.lock().get(tenant).cloned().unwrap_or_default()
    }

    pub(super) fn forget_deleted(&self, tenant: &TenantId, keys: &HashSet<String>) {
        if let Some(deleted) = self.deleted.lock().get_mut(tenant) {
            deleted.retain(|key| !keys.contains(key));
        }
    }

    fn in_use(&self, tenant: &TenantId) -> HashSet<String> {
        let older = self.older.lock();
        let living = older.get(tenant).into_iter().flatten().filter_map(Weak::upgrade);
        living.flat_map(|manifest| manifest.data_keys().collect::<Vec<_>>()).collect()
    }

    /// Returns the objects to delete: leftovers, and retired objects that are past the grace period and not in use.
    fn due(&self, tenant: &TenantId, manifest: &Manifest, grace_ms: i64, now_ms: TimestampMs) -> Vec<String> {
        let deleted = self.deleted(tenant);
        let in_use = self.in_use(tenant);
        let retired = manifest.retired.iter().filter(|retired| now_ms.saturating_sub(retired.since_ms) >= grace_ms);
        let retired =
            retired.map(|retired| retired.key.clone()).filter(|key| !deleted.contains(key) && !in_use.contains(key));
        let leftovers = self.leftovers.lock().get(tenant).cloned().unwrap_or_default();
        let mut due: Vec<_> = retired.chain(leftovers).filter(|key| self.undeletable.is_due(key, now_ms)).collect();
        if !due.is_empty() {
            let named: HashSet<_> = manifest.data_keys().collect();
            due.retain(|key| !named.contains(key));
        }
        due
    }

    pub(super) fn forget_tenant(&self, tenant: &TenantId) {
        for keys in [&self.leftovers, &self.uncertain, &self.deleted] {
            keys.lock().remove(tenant);
        }
        self.older.lock().remove(tenant);
    }

    pub(super) fn resign(&self) {
        self.leftovers.lock().clear();
        self.uncertain.lock().clear();
        self.undeletable.clear();
    }

    fn record_done(&self, tenant: &TenantId, key: String) {
        if self.undeletable.record_success(&key) {
            info!(key, "deleted an object that could not be deleted before");
        }
        if let Some(leftovers) = self.leftovers.lock().get_mut(tenant) {
            leftovers.remove(&key);
        }
        self.deleted.lock().entry(tenant.clone()).or_default().insert(key);
    }
}

impl Catalog {
    /// Returns the number of retired objects that are still within the grace period, including earlier manifest
    /// versions.
    pub(crate) fn retired_lately(&self, manifest: &Manifest, now_ms: TimestampMs) -> usize {
        let is_kept = |retired: &&Retired| {
            retired.since_ms != Retired::NEVER_DELETED
                && now_ms.saturating_sub(retired.since_ms) < self.retired_grace_ms
        };
        manifest.retired.iter().filter(is_kept).count()
    }

    /// Returns whether [`Self::collect_garbage`] would delete anything.
    pub(crate) fn has_garbage(&self, tenant: &TenantId, manifest: &Manifest, now_ms: TimestampMs) -> bool {
        !self.garbage.due(tenant, manifest, self.retired_grace_ms, now_ms).is_empty()
    }

    /// Deletes the objects that are no longer listed or read. They leave the retired list with the next commit, so that
    /// space can be freed even if the store is too full for a new manifest. Fails only if the manifest cannot be read.
    pub async fn collect_garbage(&self, tenant: &TenantId, now_ms: TimestampMs) -> Result<(), CommitError> {
        let manifest = self.current(tenant).await?;
        let due = self.garbage.due(tenant, &manifest, self.retired_grace_ms, now_ms);
        if due.is_empty() {
            return Ok(());
        }
        let pass = stream::iter(due).for_each_concurrent(DELETIONS_AT_ONCE, |key| self.delete(tenant, key, now_ms));
        // Each deletion is recorded when it completes, so a timeout loses no progress.
        let _ = tokio::time::timeout(PASS_TIMEOUT, pass).await;
        Ok(())
    }

    pub(super) async fn delete(&self, tenant: &TenantId, key: String, now_ms: TimestampMs) {
        let Err(error) = within(DELETION_TIMEOUT, &key, self.bucket.delete(&key)).await else {
            return self.garbage.record_done(tenant, key);
        };
        if self.garbage.undeletable.record_failure(key.clone(), now_ms) {
            let error = &error as &dyn std::error::Error;
            warn!(error, key, "cannot delete an object, retrying. No action needed unless this lasts");
        }
    }

    /// Deletes a data file that will never be committed because its owner no longer leads. If this fails, the next
    /// leader finds the orphan.
    pub(crate) async fn delete_if_deposed(&self, tenant: &TenantId, data_key: &str, owner: WriterTerm) {
        let Ok(manifest) = self.current(tenant).await else { return };
        let keys = [data_key.to_owned(), index_key(data_key)];
        let mut named = manifest.data_keys().chain(manifest.retired.iter().map(|retired| retired.key.clone()));
        if manifest.fences(owner) && !named.any(|named| keys.contains(&named)) {
            for key in keys {
                let _ = within(DELETION_TIMEOUT, &key, self.bucket.delete(&key)).await;
            }
        }
    }
}
