//! Records deletions in the object store, for a replay into a replica that has missed them.
//!
//! A chain only lacks the deleted samples, and a replay of its samples removes nothing from a replica. The command
//! itself disappears with the next base. Each deletion therefore has its own object.
//!
//! Invariant: a record stays until its tenant is deleted, because a disk of any age may still have the samples.

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use pharos_model::{PartitionId, TenantId, TimeRange, TimestampMs};

use super::deletion_mark::DeletionMark;
use super::encoding::{decode, encode};
use super::load::LoadError;
use super::names::folder;
use crate::deletion::{DeleteError, Deletion};
use crate::manifest::{Catalog, CommitError};
use crate::object::{Bucket, ObjectError};
use crate::record;

/// Number of records that are downloaded concurrently.
const RECORDS_AT_ONCE: usize = 16;

/// How far a replica has applied the Raft log of its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPosition {
    /// A checksum of the cluster's ID, because a restore or a recovery starts new Raft logs.
    cluster: u32,
    term: u64,
    index: u64,
}

impl LogPosition {
    pub fn new(cluster_id: &str, term: u64, index: u64) -> Self {
        Self { cluster: crc32fast::hash(cluster_id.as_bytes()), term, index }
    }

    /// A cluster applies the deletions of its predecessors before it accepts any sample. A later term alone proves
    /// nothing, because old copies of disks hold elections of their own before they are refused.
    fn includes(self, other: Self) -> bool {
        self.cluster != other.cluster || self.term >= other.term && self.index >= other.index
    }
}

/// When a deletion was applied.
#[derive(Clone, Copy, Debug)]
pub struct Applied {
    /// A position at or after the deletion's command.
    pub position: LogPosition,
    /// The [`DeletionMark`] after the deletion, or the time of the request if the cluster has no marks.
    pub time_ms: TimestampMs,
}

/// Records a deletion that has been applied and shipped. `newest_ms` is the newest timestamp of the tenant's head.
///
/// The record ends at the newest stored time and at `now_ms`, because a replica may already have the deletion and later
/// samples of the same series.
pub async fn record_deletion(
    catalog: &Catalog,
    deletion: Deletion<'_>,
    newest_ms: Option<TimestampMs>,
    Applied { position, time_ms }: Applied,
    now_ms: TimestampMs,
) -> Result<(), DeleteError> {
    let Deletion { tenant, matchers, range } = deletion;
    let sealed_until_ms = catalog.current(tenant).await?.sealed_until_ms();
    let Some(newest_ms) = newest_ms.max(sealed_until_ms.map(|until_ms| until_ms.saturating_sub(1))) else {
        return Ok(());
    };

    let range = TimeRange::new(range.start_ms, range.end_ms.min(newest_ms).min(now_ms));
    let bucket = catalog.bucket();
    let folder = deletions_of_tenant(catalog.partition(), tenant);
    if !range.is_empty() {
        let command = record::delete_and_remove_series(tenant, matchers, range)?;
        let crc = crc32fast::hash(&command);
        let LogPosition { cluster, term, index } = position;
        let key = format!("{folder}/{}_{time_ms}_{crc:08x}_{cluster}_{term}_{index}{SUFFIX}", range.end_ms);
        bucket.put(&key, encode(&key, |out| out.extend_from_slice(&command))).await.map_err(CommitError::from)?;
    }
    Ok(())
}

/// Returns the commands that repeat a partition's recorded deletions. Repeating one that the partition has would delete
/// the samples that were written into its range afterwards and are not shipped yet. Those that a replica at `applied`
/// has are therefore left out, and with `has_marks` the partition skips the others that it has. A damaged record
/// yields an error in its place.
pub(crate) async fn recorded_deletions(
    bucket: &Bucket,
    partition: PartitionId,
    applied: Option<LogPosition>,
    has_marks: bool,
) -> Result<Vec<Result<Bytes, LoadError>>, ObjectError> {
    let keys = bucket.list(&deletions_folder(partition)).await?;
    let mut records: Vec<_> = keys.into_iter().filter_map(|key| Some((RecordName::parse(&key)?, key))).collect();
    let newest_ms = records.iter().map(|(name, _)| name.deleted_at_ms).max();
    records.retain(|(name, _)| !applied.zip(name.position).is_some_and(|(applied, at)| applied.includes(at)));

    let read = |(name, key): (RecordName, String)| async move {
        Ok::<_, ObjectError>(match decode(&key, &bucket.get(&key).await?) {
            Ok(command) if has_marks => Ok(DeletionMark::unless_reached(name.deleted_at_ms, &command)),
            Ok(command) => Ok(command),
            Err(error) => Err(LoadError::DamagedDeletion { key, reason: error.to_string() }),
        })
    };
    let mut commands: Vec<_> = stream::iter(records).map(read).buffered(RECORDS_AT_ONCE).try_collect().await?;

    commands.extend(newest_ms.filter(|_| has_marks).map(DeletionMark::raise).map(Ok));
    Ok(commands)
}

/// Deletes the records that a cluster has written for a partition.
pub(crate) async fn delete_records_of(
    bucket: &Bucket,
    partition: PartitionId,
    cluster_id: &str,
) -> Result<(), ObjectError> {
    let cluster = LogPosition::new(cluster_id, 0, 0).cluster;
    for key in bucket.list(&deletions_folder(partition)).await? {
        if RecordName::parse(&key).and_then(|name| name.position).is_some_and(|at| at.cluster == cluster) {
            bucket.delete(&key).await?;
        }
    }
    Ok(())
}

const SUFFIX: &str = ".deletion";

pub(crate) fn deletions_folder(partition: PartitionId) -> String {
    format!("{}/deletions", folder(partition))
}

pub(crate) fn deletions_of_tenant(partition: PartitionId, tenant: &TenantId) -> String {
    format!("{}/{tenant}", deletions_folder(partition))
}

/// The fields in the key of a record.
pub(super) struct RecordName {
    pub deleted_at_ms: TimestampMs,
    /// `None` in a record of version 1.
    pub position: Option<LogPosition>,
}

impl RecordName {
    pub(super) fn parse(key: &str) -> Option<Self> {
        let mut fields = key.strip_suffix(SUFFIX)?.rsplit('/').next()?.split('_');
        let deleted_at_ms = fields.nth(1)?.parse().ok()?;
        let mut numbers = fields.skip(1).map(|field| field.parse::<u64>().ok());
        let mut position = || {
            let cluster = numbers.next()??.try_into().ok()?;
            Some(LogPosition { cluster, term: numbers.next()??, index: numbers.next()?? })
        };
        Some(Self { deleted_at_ms, position: position() })
    }
}
