//! Ownership of the store: an object at its root names the cluster that it belongs to.
//!
//! Two clusters that shared a store would overwrite each other's manifests. So would a node that lost its disk and
//! bootstrapped a new cluster.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::TryStreamExt;
use pharos_model::causes::with_causes;
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::{Bucket, ObjectError, PutOutcome};
use crate::keys::{ROOT, SHIPPED_ROOT, is_manifest_key};

/// The key of the claim. It cannot collide with a tenant directory, because tenant ids contain no dot.
pub(super) const CLAIM_KEY: &str = "v1/cluster.json";
pub(super) const FORMAT: u32 = 1;

/// The reason why a store cannot be claimed.
#[derive(Debug, thiserror::Error)]
pub enum ClaimError {
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error(
        "the object store has the data of cluster {found}, and this node belongs to cluster {ours}: \
         give it a store of its own, or start it with the storage path that belongs to the data. \
         If that cluster is gone for good, restore it with --object-store.restore-from={found}"
    )]
    OtherCluster { found: String, ours: String },
    #[error(
        "the object store holds the data of a cluster (for example {manifest}), but its {CLAIM_KEY} is missing or \
         corrupt. A cluster that claimed the store would delete that data: put {CLAIM_KEY} back, or, if that \
         cluster is gone for good, restore it with --object-store.restore-from"
    )]
    UnclaimedData { manifest: String },
    #[error("the cluster is still being restored from the object store: start this node again")]
    Restoring,
    #[error(
        "the object store ignores or refuses `If-None-Match: *`, so two clusters could claim it at once: use one with conditional writes"
    )]
    Unconditional,
    #[error("a conditional write (`If-None-Match: *`) to the object store failed, and not every store supports them")]
    Create(#[source] ObjectError),
    #[error("the bucket of --object-store does not exist: create it, or check its name and the endpoint")]
    NoBucket,
    #[error(
        "{CLAIM_KEY} in the object store has format {format}, this release knows {FORMAT}: start the newer release again"
    )]
    Format { format: u32 },
}

impl ClaimError {
    /// Returns whether a remote store failed to respond, as opposed to rejecting the credentials or being the wrong
    /// one.
    pub fn is_outage(&self) -> bool {
        matches!(
            self,
            Self::Object(
                ObjectError::Timeout { .. } | ObjectError::Store { source: object_store::Error::Generic { .. }, .. }
            )
        )
    }
}

/// The content of the claim object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    pub(super) format: u32,
    pub cluster: String,
    /// A random token generated when the store was claimed. Claims written by older releases have none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub mark: String,
    /// The clusters whose data `cluster` is restoring, oldest first. It is empty once the restore has ended. There are
    /// several if a cluster was lost before it had finished its own restore.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restoring_from: Vec<String>,
    /// How often the store was given back to `cluster`, whose nodes may not have noticed that it was taken.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub given_back: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl Claim {
    pub fn new(cluster: &str, mark: &str, restoring_from: Vec<String>) -> Self {
        Self { format: FORMAT, cluster: cluster.to_owned(), mark: mark.to_owned(), restoring_from, given_back: 0 }
    }

    pub(super) fn encode(&self) -> Bytes {
        Bytes::from(serde_json::to_vec(self).expect("a claim is plain data"))
    }
}

impl Bucket {
    /// Verifies that the store belongs to `cluster`, or claims it with the random token `fresh_mark` if it is
    /// unclaimed. Returns the token of the store, which lets two nodes check that they use the same store. Call this
    /// before any other operation.
    pub async fn claim(&self, cluster: &str, fresh_mark: &str) -> Result<String, ClaimError> {
        let claim = Claim::new(cluster, fresh_mark, Vec::new());
        let bytes = claim.encode();

        // Read first, because a node with a full disk must still start and an attempt to create needs space.
        let found = match self.get(CLAIM_KEY).await {
            Err(ObjectError::NotFound { .. }) => {
                self.ensure_no_manifests().await?;
                let created = self.create(CLAIM_KEY, bytes.clone()).await;
                if created.map_err(|error| self.claim_error(error))? == PutOutcome::New {
                    if !self.supports_conditional_writes(bytes).await? {
                        self.delete(CLAIM_KEY).await?;
                        return Err(ClaimError::Unconditional);
                    }
                    return Ok(claim.mark);
                }
                // Another node has just created the claim.
                self.get(CLAIM_KEY).await?
            }
            found => found?,
        };

        match serde_json::from_slice::<Claim>(&found) {
            Ok(Claim { format, .. }) if format != FORMAT => Err(ClaimError::Format { format }),
            Ok(Claim { cluster: found, .. }) if found != cluster => {
                Err(ClaimError::OtherCluster { found, ours: cluster.to_owned() })
            }
            Ok(claim) if !claim.restoring_from.is_empty() => Err(ClaimError::Restoring),
            Ok(claim) if !claim.mark.is_empty() => {
                self.note_give_back(&claim);
                // The store is already claimed, and all other writes work without their conditions, so a warning is enough.
                if let Ok(false) = self.supports_conditional_writes(found).await {
                    warn!(
                        "the object store has no conditional writes: a second cluster that starts on it at the same time would not be detected"
                    );
                }
                Ok(claim.mark)
            }
            // The claim is from a release without tokens, or it is corrupt. A power loss can tear a new claim, but only
            // before any node has relied on it.
            unmarked => {
                if unmarked.is_err() {
                    self.ensure_no_manifests().await?;
                }
                self.put(CLAIM_KEY, bytes).await?;
                Ok(claim.mark)
            }
        }
    }

    /// Fails if the claim is missing. The whole store is then unavailable, like a shared directory that is not mounted,
    /// and missing objects must not be treated as lost.
    pub async fn check_claim(&self) -> Result<(), ObjectError> {
        self.size(CLAIM_KEY).await.map(drop)
    }
}

impl Bucket {
    /// Fails if the store has a manifest or a shipped WAL. A new cluster would treat the objects of its predecessor as
    /// garbage.
    async fn ensure_no_manifests(&self) -> Result<(), ClaimError> {
        self.ensure_none(ROOT, is_manifest_key).await?;
        self.ensure_none(SHIPPED_ROOT, |key| key.ends_with(".base")).await
    }

    async fn ensure_none(&self, root: &str, is_data: fn(&str) -> bool) -> Result<(), ClaimError> {
        let objects = self.store.list(Some(&self.path(root)?));
        let mut data = objects.try_filter(|object| std::future::ready(is_data(object.location.as_ref())));
        match self.record_result("list", root, data.try_next().await) {
            Ok(None) => Ok(()),
            Ok(Some(object)) => Err(ClaimError::UnclaimedData { manifest: object.location.to_string() }),
            // `object_store` has no error variant for listing a bucket that does not exist.
            Err(error) if with_causes(&error).contains("404 Not Found") => Err(ClaimError::NoBucket),
            Err(error) => Err(error.into()),
        }
    }

    fn claim_error(&self, error: ObjectError) -> ClaimError {
        match error {
            error if self.is_local() => ClaimError::Object(error),
            ObjectError::NotFound { .. } => ClaimError::NoBucket,
            error => ClaimError::Create(error),
        }
    }

    /// Returns whether the store honors conditional writes. `claim` is the current content of the claim object.
    async fn supports_conditional_writes(&self, claim: Bytes) -> Result<bool, ObjectError> {
        if self.is_local() {
            return Ok(true);
        }
        let outcome = self.create(CLAIM_KEY, claim).await?;
        Ok(outcome == PutOutcome::Existed && !self.refuses_conditions.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
impl Bucket {
    /// Writes a claim into a store that a test has already filled.
    pub(crate) async fn force_claim(&self) {
        self.put(CLAIM_KEY, Bytes::from_static(br#"{"format":1,"cluster":"aa","mark":"m"}"#)).await.unwrap();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use object_store::memory::InMemory;

    use super::*;
    use crate::object::faults::{Faults, FaultyStore};
    use crate::test_node::memory_bucket;

    #[tokio::test]
    async fn a_store_belongs_to_the_first_cluster_that_takes_it() {
        let bucket = memory_bucket(Arc::new(InMemory::new()));
        for _ in 0..2 {
            bucket.claim("aa", "m").await.unwrap();
        }
        let refused = bucket.claim("bb", "m").await.unwrap_err();
        assert!(
            matches!(&refused, ClaimError::OtherCluster { found, ours } if found == "aa" && ours == "bb"),
            "{refused}"
        );
        assert_eq!(bucket.claim("aa", "another").await.unwrap(), "m");
    }

    #[tokio::test]
    async fn a_store_without_a_mark_gets_one() {
        let bucket = memory_bucket(Arc::new(InMemory::new()));
        bucket.put(CLAIM_KEY, Bytes::from_static(br#"{"format":1,"cluster":"aa"}"#)).await.unwrap();
        assert_eq!(bucket.claim("aa", "m").await.unwrap(), "m");
        assert_eq!(bucket.claim("aa", "another").await.unwrap(), "m");
    }

    #[tokio::test]
    async fn a_store_that_takes_no_writes_is_still_known() {
        let faults = Faults::default();
        let store = FaultyStore { inner: Arc::new(InMemory::new()), faults: faults.clone() };
        let bucket = memory_bucket(Arc::new(store));
        bucket.claim("aa", "m").await.unwrap();
        faults.reject_writes();
        bucket.claim("aa", "m").await.unwrap();
        assert!(bucket.claim("bb", "m").await.is_err());
    }

    #[tokio::test]
    async fn a_torn_claim_is_made_again() {
        let bucket = memory_bucket(Arc::new(InMemory::new()));
        bucket.put(CLAIM_KEY, Bytes::from_static(b"{\"form")).await.unwrap();
        bucket.claim("aa", "m").await.unwrap();
        assert!(bucket.claim("bb", "m").await.is_err());
    }

    #[tokio::test]
    async fn a_store_with_manifests_is_not_claimed_when_its_claim_is_missing_or_corrupt() {
        for key in ["v1/a/00003/manifests/1.json", "v1/a/00003/copies/1.json", "wal-v1/00003/e0.base"] {
            let bucket = memory_bucket(Arc::new(InMemory::new()));
            bucket.put(key, Bytes::new()).await.unwrap();
            assert!(matches!(bucket.claim("bb", "m").await, Err(ClaimError::UnclaimedData { .. })));
            assert_eq!(Vec::from_iter(bucket.sizes("").await.unwrap().into_keys()), [key], "nothing is written");

            bucket.put(CLAIM_KEY, Bytes::from_static(b"{\"form")).await.unwrap();
            assert!(matches!(bucket.claim("bb", "m").await, Err(ClaimError::UnclaimedData { .. })));
            assert_eq!(bucket.get(CLAIM_KEY).await.unwrap(), "{\"form");
        }
    }

    #[tokio::test]
    async fn unrelated_objects_do_not_prevent_a_claim() {
        let bucket = memory_bucket(Arc::new(InMemory::new()));
        for key in ["backups/a/00003/manifests/1.json", "v1/manifests/notes.txt"] {
            bucket.put(key, Bytes::new()).await.unwrap();
        }
        bucket.claim("aa", "m").await.unwrap();
    }

    #[tokio::test]
    async fn a_claim_of_a_later_format_is_not_understood() {
        let bucket = memory_bucket(Arc::new(InMemory::new()));
        bucket.put(CLAIM_KEY, Bytes::from_static(br#"{"format":2,"cluster":"aa"}"#)).await.unwrap();
        assert!(matches!(bucket.claim("aa", "m").await, Err(ClaimError::Format { format: 2 })));
    }

    #[tokio::test]
    async fn a_store_without_conditions_is_not_taken_and_kept_where_it_is_taken() {
        let faults = Faults::default();
        let store = FaultyStore { inner: Arc::new(InMemory::new()), faults: faults.clone() };
        let bucket = memory_bucket(Arc::new(store));
        faults.ignore_conditions();
        for _ in 0..2 {
            assert!(matches!(bucket.claim("aa", "m").await, Err(ClaimError::Unconditional)));
        }
        faults.clear();
        bucket.claim("aa", "m").await.unwrap();
        faults.ignore_conditions();
        assert_eq!(bucket.claim("aa", "another").await.unwrap(), "m");
        assert!(matches!(bucket.claim("bb", "m").await, Err(ClaimError::OtherCluster { .. })));
    }
}
