//! The object that marks a store as a copy, and says what the copy has at least. Layout: `docs/format/backup.md`.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::{PartitionId, TimestampMs};
use serde::{Deserialize, Serialize};

use super::error::BackupError;
use super::hole::{Hole, HoleKind};
use super::json_object;
use crate::object::{Bucket, ObjectError};
use crate::shipping::ObjectName;

const KEY: &str = "backup.json";

/// What the last complete run of [`copy`](super::copy()) has written. A later run only adds to that until it is
/// complete too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// The mark in the claim of the source, which a restore changes.
    pub(super) mark: String,
    /// The time at which that run began, or `None` if no run has ended yet.
    pub began_ms: Option<TimestampMs>,
    /// Whether a later run has begun and not ended. A cluster must not move to the copy then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_updating: bool,
    /// The keys of the state backup and of the markers of deleted tenants.
    pub(super) objects: BTreeSet<String>,
    pub(super) partitions: BTreeMap<u16, PartitionInventory>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PartitionInventory {
    /// The name of the last object of the shipped WAL.
    pub chain_end: Option<String>,
    /// The version of each tenant's manifest.
    pub manifests: BTreeMap<String, u64>,
    /// The keys of the forks of those manifests, and of their data files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forks: Vec<String>,
}

impl Inventory {
    /// Returns `None` if the store is not a copy.
    pub async fn read(bucket: &Bucket) -> Result<Option<Self>, BackupError> {
        json_object::read(bucket, KEY).await
    }

    pub(super) async fn write(&self, bucket: &Bucket) -> Result<(), ObjectError> {
        json_object::write(bucket, KEY, self).await
    }

    /// Makes a copy an ordinary store, because a cluster is about to change it.
    pub async fn remove(bucket: &Bucket) -> Result<(), ObjectError> {
        if bucket.exists(KEY).await? { bucket.delete(KEY).await } else { Ok(()) }
    }

    /// Returns the holes that concern no partition.
    pub async fn holes(&self, bucket: &Bucket) -> Result<Vec<Hole>, ObjectError> {
        let mut holes = Vec::new();
        if self.began_ms.is_none() {
            let reason = "the first copy to this location has not ended, so any data may be missing";
            holes.push(Hole::new(HoleKind::CopyIncomplete, reason.to_owned()));
        }
        for key in self.keys() {
            if !bucket.exists(key).await? {
                holes.push(Hole::new(HoleKind::State, format!("{key} is missing")));
            }
        }
        Ok(holes)
    }

    /// Returns the objects whose absence only the inventory shows.
    pub(super) fn keys(&self) -> Vec<&String> {
        self.objects.iter().chain(self.partitions.values().flat_map(|partition| &partition.forks)).collect()
    }

    pub(super) fn version(&self, partition: PartitionId, tenant: &str) -> Option<u64> {
        self.partitions.get(&partition.0)?.manifests.get(tenant).copied()
    }

    pub(super) fn chain_end(&self, partition: PartitionId) -> Option<ObjectName> {
        ObjectName::parse(self.partitions.get(&partition.0)?.chain_end.as_ref()?)
    }
}
