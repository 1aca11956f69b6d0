//! Deletes objects that nobody names any more.
//!
//! One that cannot be deleted costs room and nothing else: the others go on, and it is tried again. What a query of this process still
//! reads stays, however long that takes; queries of other nodes have the grace.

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

/// Deletions under way at one time.
const DELETIONS_AT_ONCE: usize = 8;
/// A deletion that takes longer counts as failed.
const DELETION_TIMEOUT: Duration = Duration::from_secs(15);
/// Longest time of one pass. What is left is for the next.
const PASS_TIMEOUT: Duration = Duration::from_secs(30);

/// What is to be deleted, or is.
#[derive(Debug)]
pub(super) struct Garbage {
    /// Objects that no manifest has ever named.
    leftovers: Mutex<HashMap<TenantId, HashSet<String>>>,
    /// Objects that a change of unknown outcome may have made current.
    uncertain: Mutex<HashMap<TenantId, HashSet<String>>>,
    /// Retired objects that are deleted already, as long as the current manifest names them.
    deleted: Mutex<HashMap<TenantId, HashSet<String>>>,
    /// Older versions that somebody may still read files of.
    older: Mutex<HashMap<TenantId, Vec<Weak<Manifest>>>>,
    undeletable: Retries<String>,
}

impl Garbage {
    pub(super) fn new(undeletable: Retries<String>) -> Self {
        let (leftovers, uncertain, deleted, older) = Default::default();
        Self { leftovers, uncertain, deleted, older, undeletable }
    }

    /// Has objects deleted with the next pass that no manifest names and none ever will.
    pub(super) fn add_leftovers(&self, tenant: &TenantId, keys: impl IntoIterator<Item = String>) {
        self.leftovers.lock().entry(tenant.clone()).or_default().extend(keys);
    }

    /// Takes note of objects that may be named, or be the manifest itself, or not. The next version of this process decides it.
    pub(super) fn add_uncertain(&self, tenant: &TenantId, keys: impl IntoIterator<Item = String>) {
        self.uncertain.lock().entry(tenant.clone()).or_default().extend(keys);
    }

    pub(super) fn has_uncertain(&self, tenant: &TenantId) -> bool {
        self.uncertain.lock().get(tenant).is_some_and(|keys| !keys.is_empty())
    }

    /// Has what is neither `manifest`, at `key`, nor named by it deleted with the next pass. It was made current by this process just now, so
    /// no older change can become so any more.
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

    /// Takes note of a version that was current until now.
    pub(super) fn record_replaced(&self, tenant: &TenantId, manifest: &Arc<Manifest>) {
        let mut older = self.older.lock();
        let older = older.entry(tenant.clone()).or_default();
        older.retain(|manifest| manifest.strong_count() > 0);
        older.push(Arc::downgrade(manifest));
    }

    /// Retired objects that are gone: the next version need not name them.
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

    /// What is to be deleted now: retired for the grace, or left over, and nobody's.
    fn due(&self, tenant: &TenantId, manifest: &Manifest, grace_ms: i64, now_ms: TimestampMs) -> Vec<String> {
        let (deleted, in_use) = (self.deleted(tenant), self.in_use(tenant));
        let retired = manifest.retired.iter().filter(|retired| now_ms.saturating_sub(retired.since_ms) >= grace_ms);
        let retired =
            retired.map(|retired| retired.key.clone()).filter(|key| !deleted.contains(key) && !in_use.contains(key));
        let named: HashSet<_> = manifest.data_keys().collect();
        let leftovers = self.leftovers.lock().get(tenant).cloned().unwrap_or_default();
        let due = retired.chain(leftovers).filter(|key| !named.contains(key));
        due.filter(|key| self.undeletable.is_due(key, now_ms)).collect()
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
    /// Objects that are kept for whoever may read them yet, earlier versions of the list among them.
    pub(crate) fn retired_lately(&self, manifest: &Manifest, now_ms: TimestampMs) -> usize {
        let is_kept = |retired: &&Retired| {
            retired.since_ms != Retired::NEVER_DELETED
                && now_ms.saturating_sub(retired.since_ms) < self.retired_grace_ms
        };
        manifest.retired.iter().filter(is_kept).count()
    }

    /// Deletes what nobody names or reads any more. The manifest forgets it with the next commit, so that room is made even where there
    /// is none left for a manifest. Fails only where the manifest cannot be read.
    pub async fn collect_garbage(&self, tenant: &TenantId, now_ms: TimestampMs) -> Result<(), CommitError> {
        let manifest = self.current(tenant).await?;
        let due = self.garbage.due(tenant, &manifest, self.retired_grace_ms, now_ms);
        if due.is_empty() {
            return Ok(());
        }
        let pass = stream::iter(due).for_each_concurrent(DELETIONS_AT_ONCE, |key| self.delete(tenant, key, now_ms));
        // Cut off by the clock or not, each object that went is noted.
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

    /// Deletes a data file that an owner wrote and that no manifest will name, because the owner leads no more. What stays is found by the
    /// next leader.
    pub(crate) async fn give_up(&self, tenant: &TenantId, data_key: &str, owner: WriterTerm) {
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
