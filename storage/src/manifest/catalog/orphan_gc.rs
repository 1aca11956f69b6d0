//! Fences off earlier leaders of a tenant's manifest and deletes their orphans: objects that were written but never
//! committed.
//!
//! No other routine operation lists objects, so this runs once per leadership. Once a leader has committed its first
//! change, any in-flight swap of an earlier leader is rejected, and the objects that only this swap would have
//! referenced are garbage.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::{TenantId, TimestampMs};
use tracing::{info, warn};

use super::{Catalog, Change, CommitError};
use crate::keys::{copy_key, folder, owner_of, version_of};
use crate::manifest::{Edit, Manifest, WriterTerm};
use crate::object::within;
use crate::retries::Retries;

/// The directories whose objects have their owner in the key. `copies` is last, so that it shows the commit of any
/// file that was committed when it was listed.
const SWEPT: [&str; 3] = ["data", "manifests", "copies"];
/// A listing that takes longer counts as failed.
const LIST_TIMEOUT: Duration = Duration::from_secs(60);

/// Tracks the term in which this process changes each tenant's manifest.
#[derive(Debug)]
pub(super) struct Leadership {
    tenants: Mutex<HashMap<TenantId, WriterState>>,
    unlisted: Retries<TenantId>,
}

#[derive(Clone, Copy, Debug, Default)]
struct WriterState {
    newest: Option<WriterTerm>,
    /// Whether a swap has an unknown outcome and may still take effect.
    in_doubt: bool,
    /// Whether the orphans of earlier leaders still have to be listed.
    unswept: bool,
}

impl Leadership {
    pub(super) fn new(unlisted: Retries<TenantId>) -> Self {
        Self { tenants: Mutex::default(), unlisted }
    }

    pub(super) fn resign(&self) {
        self.unlisted.clear();
    }

    fn get(&self, tenant: &TenantId) -> WriterState {
        self.tenants.lock().get(tenant).copied().unwrap_or_default()
    }

    fn update(&self, tenant: &TenantId, change: impl FnOnce(&mut WriterState)) -> WriterState {
        let mut tenants = self.tenants.lock();
        let writer = tenants.entry(tenant.clone()).or_default();
        change(writer);
        *writer
    }

    /// Returns whether this process has led in a later term than `owner`, which makes the work of `owner` obsolete.
    pub(super) fn is_over(&self, tenant: &TenantId, owner: WriterTerm) -> bool {
        let writer = self.update(tenant, |writer| {
            if writer.newest.is_none_or(|newest| newest.precedes(owner)) {
                writer.newest = Some(owner);
            }
        });
        writer.newest != Some(owner)
    }

    pub(super) fn begin_swap(&self, tenant: &TenantId) {
        self.update(tenant, |writer| writer.in_doubt = true);
    }

    pub(super) fn end_swap(&self, tenant: &TenantId) {
        self.update(tenant, |writer| writer.in_doubt = false);
    }
}

impl Catalog {
    /// Returns whether the manifest names another leader than `owner`, and remembers to sweep if it may have orphans.
    pub(crate) fn check_leader(&self, tenant: &TenantId, manifest: &Manifest, owner: WriterTerm) -> bool {
        // There is nothing to fence before the first file, and writing a manifest for every tenant would be wasteful.
        let is_new = manifest.version > 0 && manifest.leader != Some(owner);
        // An earlier leader may have written a first file without committing it. The sweep waits for the first commit.
        self.leadership.update(tenant, |writer| writer.unswept |= is_new || manifest.version == 0);
        is_new
    }

    /// Returns whether [`Change::fence_older_leaders`] has work although the manifest names this leader.
    pub(crate) fn has_unfinished_fence(&self, tenant: &TenantId, manifest: &Manifest, now_ms: TimestampMs) -> bool {
        self.leadership.get(tenant).in_doubt || self.is_sweep_due(tenant, manifest, now_ms)
    }

    fn is_sweep_due(&self, tenant: &TenantId, manifest: &Manifest, now_ms: TimestampMs) -> bool {
        self.leadership.get(tenant).unswept
            && manifest.version > 0
            && self.leadership.unlisted.is_due(tenant, now_ms)
            && !self.bucket.defers_cleanup()
    }
}

impl Change<'_> {
    /// Records `owner` as the leader in the manifest if necessary, and schedules the orphans of earlier leaders for
    /// deletion. Repeated calls are cheap.
    pub async fn fence_older_leaders(&self, owner: WriterTerm, now_ms: TimestampMs) -> Result<(), CommitError> {
        let leadership = &self.catalog.leadership;
        let tenant = &self.tenant;
        let manifest = self.catalog.current(tenant).await;
        if matches!(manifest, Err(CommitError::Lost { .. })) {
            // Nothing is lost if the whole store is absent, like a directory that is not mounted.
            self.catalog.bucket.check_claim().await?;
        }
        let manifest = manifest?;

        let is_new = self.catalog.check_leader(tenant, &manifest, owner);
        let writer = leadership.get(tenant);
        if is_new || writer.in_doubt {
            self.commit(&Edit::Fence, owner, now_ms).await?;
        }

        if self.catalog.is_sweep_due(tenant, &manifest, now_ms) {
            match self.find_leftovers(owner).await {
                Ok(keys) => {
                    leadership.unlisted.record_success(tenant);
                    leadership.update(tenant, |writer| writer.unswept = false);
                    self.catalog.garbage.add_leftovers(tenant, keys);
                }
                Err(error) => {
                    if leadership.unlisted.record_failure(tenant.clone(), now_ms) {
                        let error = &error as &dyn std::error::Error;
                        let partition = self.catalog.partition;
                        warn!(error, %tenant, %partition, "cannot list objects that earlier leaders left, retrying. No action needed unless this lasts");
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the unreferenced objects of leaders before `owner`. Returns none if the folder has a committed manifest
    /// that the metadata never had, because they may then be the only copy of its samples.
    async fn find_leftovers(&self, owner: WriterTerm) -> Result<Vec<String>, CommitError> {
        let (manifest, pointer) = self.catalog.current_with_pointer(&self.tenant).await?;
        let mut named: HashSet<_> = manifest.data_keys().collect();
        named.extend(manifest.retired.iter().map(|retired| retired.key.clone()));
        named.extend(pointer.into_iter().flat_map(|pointer| [copy_key(&pointer.key), pointer.key]));

        let mut leftovers = Vec::new();
        for part in SWEPT {
            let folder = format!("{}/{part}", folder(&self.tenant, self.catalog.partition));
            let keys = within(LIST_TIMEOUT, &folder, self.catalog.bucket.list(&folder)).await?;

            // A copy is written after the commit, and is then current or retired until it has been deleted.
            let is_foreign = |key: &&String| {
                !named.contains(*key)
                    && version_of(key).is_some_and(|version| !self.catalog.is_deleted(&self.tenant, version))
            };
            if part == "copies"
                && let Some(key) = keys.iter().find(is_foreign)
            {
                warn!(
                    key,
                    "keeping the unreferenced objects beside a committed manifest that this leader does not know"
                );
                return Ok(Vec::new());
            }

            let is_left = |key: &String| owner_of(key).is_some_and(|of| of.precedes(owner)) && !named.contains(key);
            leftovers.extend(keys.into_iter().filter(is_left));
        }

        if !leftovers.is_empty() {
            info!(tenant = %self.tenant, objects = leftovers.len(), "deleting objects that earlier leaders left");
        }
        Ok(leftovers)
    }
}
