//! Holds back the requests of a node until the store is known to belong to its cluster and to match its metadata.
//! The node's store monitor makes those checks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use object_store::path::Path;
use pharos_watch::Latest;
use tokio::sync::watch;
use tokio::time::timeout;

use super::claim::CLAIM_KEY;
use super::{Bucket, ClaimError, ObjectError};

/// Maximum time for which a write waits for a comparison that is in progress.
const COMPARISON_WAIT_MAX: Duration = Duration::from_secs(3);

/// What the guarded handles of a store may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// All requests fail, because the store may belong to another cluster.
    Closed,
    /// Reads work, and writes wait briefly for the comparison with the metadata.
    Comparing,
    /// Reads work and writes fail, because the comparison has failed or has found a mismatch.
    ReadOnly,
    Full,
}

/// A store that may belong to another cluster, or be from another moment than the metadata.
#[derive(Clone, Debug)]
pub struct UnverifiedBucket {
    direct: Bucket,
    guarded: Bucket,
}

impl UnverifiedBucket {
    /// Guards a store on behalf of the cluster with the id `cluster`. It starts as [`Access::Closed`].
    pub fn new(direct: Bucket, cluster: &str) -> Self {
        let guarded = Bucket { gate: Gate::new(Access::Closed), owner: Some(cluster.into()), ..direct.clone() };
        Self { guarded, direct }
    }

    pub fn guarded(&self) -> &Bucket {
        &self.guarded
    }

    /// Runs [`Bucket::claim`] with a timeout.
    pub async fn claim(&self, cluster: &str, fresh_mark: &str, after: Duration) -> Result<String, ClaimError> {
        let claimed = timeout(after, self.direct.claim(cluster, fresh_mark)).await;
        claimed.map_err(|_| ObjectError::Timeout { key: CLAIM_KEY.to_owned(), after })?
    }

    pub fn access(&self) -> Access {
        self.guarded.gate.access()
    }

    /// Returns whether the guarded handles have full access.
    pub fn is_released(&self) -> bool {
        self.access() == Access::Full
    }

    /// Waits until the guarded handles have this access.
    pub async fn wait_for(&self, wanted: Access) {
        self.guarded.gate.wait_until(|access| access == wanted).await;
    }

    /// Grants full access without a comparison.
    pub fn release(&self) {
        self.guarded.gate.access.send_replace(Access::Full);
    }

    /// Allows reads, because the claim has been verified.
    pub fn allow_reads(&self) {
        self.guarded.gate.change(&[Access::Closed], Access::Comparing);
    }

    /// Allows writes, unless the store has been taken over meanwhile.
    pub fn allow_writes(&self) {
        self.guarded.gate.change(&[Access::Comparing, Access::ReadOnly], Access::Full);
    }

    pub fn stop_writes(&self) {
        self.guarded.gate.change(&[Access::Comparing, Access::Full], Access::ReadOnly);
    }

    /// Records that the store may no longer have what this process wrote, so that leaders ship their WALs again.
    pub fn note_foreign_change(&self) {
        self.guarded.takeovers.fetch_add(1, Ordering::Relaxed);
    }

    /// Sets whether leaders keep the objects of their predecessors for now.
    pub fn set_defers_cleanup(&self, defers: bool) {
        self.guarded.gate.defers_cleanup.store(defers, Ordering::Relaxed);
    }
}

impl Bucket {
    /// Holds back the writes of all guarded handles until the store has been compared with the metadata again.
    pub fn suspect_mismatch(&self) {
        if self.is_guarded() {
            self.gate.change(&[Access::Full], Access::Comparing);
        }
    }

    pub(crate) fn is_guarded(&self) -> bool {
        self.owner.is_some()
    }

    /// Returns whether the objects of earlier leaders must stay, because those may still be running in the cluster that
    /// this node's disk was copied from.
    pub(crate) fn defers_cleanup(&self) -> bool {
        self.gate.defers_cleanup.load(Ordering::Relaxed)
    }

    /// Fails unless the store is known to match the metadata.
    pub(crate) async fn ensure_matched(&self) -> Result<(), ObjectError> {
        self.writable_path(CLAIM_KEY).await.map(drop)
    }

    /// Returns the location of an object that is about to be written or deleted.
    pub(super) async fn writable_path(&self, key: &str) -> Result<Path, ObjectError> {
        if self.gate.access() == Access::Comparing {
            let compared = self.gate.wait_until(|access| access != Access::Comparing);
            let _ = Box::pin(timeout(COMPARISON_WAIT_MAX, compared)).await;
        }
        if self.gate.access() == Access::Full {
            self.path(key)
        } else {
            self.metrics.refused_writes.inc();
            Err(ObjectError::Unverified { key: key.to_owned() })
        }
    }
}

/// The state that the clones of a handle share.
#[derive(Debug)]
pub(super) struct Gate {
    access: watch::Sender<Access>,
    defers_cleanup: AtomicBool,
}

impl Gate {
    pub(super) fn new(access: Access) -> Arc<Self> {
        Arc::new(Self { access: watch::Sender::new(access), defers_cleanup: AtomicBool::new(false) })
    }

    pub(super) fn access(&self) -> Access {
        self.access.latest()
    }

    pub(super) fn close(&self) {
        self.access.send_replace(Access::Closed);
    }

    fn change(&self, from: &[Access], to: Access) {
        self.access.send_modify(|access| {
            if from.contains(access) {
                *access = to;
            }
        });
    }

    async fn wait_until(&self, holds: impl Fn(Access) -> bool) {
        // This cannot fail, because the gate owns the sender.
        drop(self.access.subscribe().wait_for(|access| holds(*access)).await);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use object_store::memory::InMemory;

    use super::*;
    use crate::test_node::memory_bucket;

    async fn assert_unchangeable(bucket: &Bucket) {
        assert!(matches!(bucket.delete("v1/a").await, Err(ObjectError::Unverified { .. })));
        assert!(matches!(bucket.put("v1/b", Bytes::new()).await, Err(ObjectError::Unverified { .. })));
        assert!(matches!(bucket.create("v1/b", Bytes::new()).await, Err(ObjectError::Unverified { .. })));
    }

    #[tokio::test(start_paused = true)]
    async fn a_store_is_read_once_it_is_claimed_and_changed_only_while_it_matches() {
        let bucket = memory_bucket(Arc::new(InMemory::new()));
        bucket.put("v1/a", Bytes::new()).await.unwrap();
        let store = UnverifiedBucket::new(bucket, "aa");
        let guarded = store.guarded();
        store.allow_writes();
        assert!(matches!(guarded.get("v1/a").await, Err(ObjectError::Unverified { .. })));
        assert_unchangeable(guarded).await;

        store.allow_reads();
        assert_unchangeable(guarded).await;
        let (waiting, ()) =
            futures::future::join(guarded.put("v1/c", Bytes::new()), async { store.allow_writes() }).await;
        waiting.unwrap();

        guarded.suspect_mismatch();
        assert_unchangeable(guarded).await;
        store.stop_writes();
        assert_unchangeable(guarded).await;
        assert_eq!(guarded.list("v1").await.unwrap(), ["v1/a", "v1/c"]);
        assert!(guarded.metrics.refused_writes.get() >= 9);
    }
}
