//! Compares the chains in the store with those that a partition knows, to decide whether they may be replaced.

use pharos_model::PartitionId;

use super::encoding::{decode, encode};
use super::ledger::KnownChains;
use super::names::{ChainId, Listing, ObjectName, folder, given_up_key};
use crate::keys::WriterTerm;
use crate::object::{Bucket, ObjectError};

/// The chains that the store has for a partition.
#[derive(Debug)]
pub struct StoredChains {
    partition: PartitionId,
    pub(super) listing: Listing,
    given_up: KnownChains,
}

/// A shipped object whose commands the partition may lack.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the shipped WAL has {key}, which the Raft log of its partition does not know")]
pub struct ForeignObject {
    pub key: String,
}

/// Objects that may be deleted, because the partition has their commands or the operator has given them up.
#[derive(Debug, Default)]
pub(super) struct Replaceable(Listing);

impl StoredChains {
    pub async fn read(bucket: &Bucket, partition: PartitionId) -> Result<Self, ObjectError> {
        let keys = bucket.list(&folder(partition)).await?;
        let key = given_up_key(partition);
        let object = if keys.contains(&key) { bucket.get_optional(&key).await? } else { None };
        // A damaged object gives nothing up.
        let given_up = object.and_then(|object| KnownChains::decode(&decode(&key, &object).ok()?).ok());
        Ok(Self { partition, listing: Listing::of(partition, &keys), given_up: given_up.unwrap_or_default() })
    }

    /// Fails if a restore would bring back commands that a partition with these chains may lack. `known` must be
    /// current as of a time after [`Self::read`].
    pub fn check(&self, known: &KnownChains) -> Result<(), ForeignObject> {
        let foreign = self.listing.live_ends().find(|end| !known.contains(*end) && !self.given_up.contains(*end));
        foreign.map_or(Ok(()), |name| Err(ForeignObject { key: name.key(self.partition) }))
    }

    /// Returns all chains that have more than an unfinished upload.
    pub(super) fn all(&self) -> KnownChains {
        KnownChains::whole(self.listing.ends().map(|end| end.chain))
    }

    pub(super) fn into_replaceable(self, known: &KnownChains) -> Result<Replaceable, ForeignObject> {
        self.check(known).map(|()| Replaceable(self.listing))
    }
}

impl Replaceable {
    /// Returns the objects, oldest first.
    pub(super) fn objects(&self) -> &[ObjectName] {
        &self.0.objects
    }

    pub(super) fn newest_chain(&self) -> Option<ChainId> {
        self.objects().last().map(|object| object.chain)
    }

    pub(super) fn has_end(&self) -> bool {
        self.0.has_end
    }

    /// Returns the parts of the chains that `owner` has started and not finished.
    pub(super) fn abandoned_by(&self, owner: WriterTerm) -> Self {
        Self(Listing { objects: self.0.abandoned_by(owner), ..Listing::default() })
    }

    pub(super) fn truncate(&mut self, len: usize) {
        self.0.objects.truncate(len);
    }
}

/// Records that the operator gives up a partition's chains. They remain the backup until its leader replaces them.
pub(crate) async fn give_up_chains(bucket: &Bucket, partition: PartitionId) -> Result<(), ObjectError> {
    let chains = StoredChains::read(bucket, partition).await?.all();
    if chains.is_empty() {
        return Ok(());
    }
    let key = given_up_key(partition);
    bucket.put(&key, encode(&key, |out| out.extend(chains.encode()))).await
}
