//! Transfers the claim on a store to a cluster that restores from it, and stops the previous owner.

use std::sync::atomic::Ordering;

use super::claim::{CLAIM_KEY, Claim, FORMAT};
use super::{Bucket, ClaimError, ObjectError};

impl Bucket {
    /// Returns the claim, or `None` if it is missing or corrupt.
    pub async fn read_claim(&self) -> Result<Option<Claim>, ClaimError> {
        match self.read_claim_of_any_format().await? {
            Some(Claim { format, .. }) if format != FORMAT => Err(ClaimError::Format { format }),
            claim => Ok(claim),
        }
    }

    /// Replaces the claim, whoever holds it.
    pub async fn replace_claim(&self, claim: &Claim) -> Result<(), ObjectError> {
        self.put(CLAIM_KEY, claim.encode()).await
    }

    /// Fails if another cluster has taken the store over, and then holds back all further requests. It is called before
    /// each deletion and each commit. The claim is replaced before the new cluster writes anything, so an object that
    /// was listed before a successful check is not one of the new cluster's.
    pub async fn ensure_owned(&self) -> Result<(), ObjectError> {
        if self.owner.is_none() {
            return Ok(());
        }
        match self.ensure_claimed_and_owned().await {
            Err(ObjectError::NotFound { .. }) => Ok(()),
            checked => checked,
        }
    }

    /// Does the same as [`Self::ensure_owned`], and also fails if the claim is missing.
    pub async fn ensure_claimed_and_owned(&self) -> Result<(), ObjectError> {
        match serde_json::from_slice(&self.get(CLAIM_KEY).await?) {
            Ok(Claim { cluster, .. }) if self.owner.as_deref().is_some_and(|ours| cluster != ours) => {
                self.gate.close();
                self.takeovers.fetch_add(1, Ordering::Relaxed);
                Err(ObjectError::TakenOver { cluster })
            }
            // The store may no longer match the metadata.
            Ok(claim) if self.owner.is_some() && self.note_give_back(&claim) => {
                self.gate.close();
                Err(ObjectError::Unverified { key: CLAIM_KEY.to_owned() })
            }
            _ => Ok(()),
        }
    }

    /// Returns whether the store was given back since the previous call, which counts as a takeover.
    pub(crate) fn note_give_back(&self, claim: &Claim) -> bool {
        let is_new = self.given_back.swap(claim.given_back, Ordering::Relaxed) < claim.given_back;
        self.takeovers.fetch_add(u64::from(is_new), Ordering::Relaxed);
        is_new
    }

    /// Returns a number that changes whenever the store is found to have been taken over or changed by someone else.
    pub fn takeovers(&self) -> u64 {
        self.takeovers.load(Ordering::Relaxed)
    }

    pub(crate) async fn read_claim_of_any_format(&self) -> Result<Option<Claim>, ObjectError> {
        Ok(self.get_optional(CLAIM_KEY).await?.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
    }
}
