//! Records deletions and replacements in the object store, for a replay into a replica that has missed them.
//!
//! A replay of a chain only adds samples, so it neither removes nor changes those of a replica. The command itself
//! disappears with the next base. Each one therefore has its own object.
//!
//! Invariant: the record of a deletion stays until its tenant is deleted, because a disk of any age may still have the
//! samples. That of a replacement is large, and stays until all data of its time has expired.

use bytes::Bytes;
use futures::future::try_join_all;
use pharos_model::{PartitionId, TenantId, TimeRange, TimestampMs};

use super::encoding::{decode, encode};
use super::load::LoadError;
use super::names::folder;
use crate::deletion::{DeleteError, Deletion};
use crate::manifest::{Catalog, CommitError};
use crate::object::{Bucket, ObjectError};
use crate::record::{self, ReplaceCommand};

const DELETION_SUFFIX: &str = ".deletion";
pub(crate) const REPLACEMENT_SUFFIX: &str = ".replacement";
/// Number of records that are downloaded concurrently.
pub(crate) const RECORDS_AT_ONCE: usize = 16;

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
    /// The [`super::DeletionMark`] after the deletion, or the time of the request if the cluster has no marks.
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
        let key = format!("{folder}/{}_{time_ms}_{crc:08x}_{cluster}_{term}_{index}{DELETION_SUFFIX}", range.end_ms);
        bucket.put(&key, encode(&key, |out| out.extend_from_slice(&command))).await.map_err(CommitError::from)?;
    }
    Ok(())
}

/// Records a replacement. `time_ms` must be above the mark of any replica that lacks it.
///
/// The record comes first, because a job that resumes after a crash does not repeat what it finds applied.
pub async fn record_replacement(
    catalog: &Catalog,
    command: &ReplaceCommand,
    cluster_id: &str,
    time_ms: TimestampMs,
) -> Result<(), CommitError> {
    let Some(end_ms) = command.timestamps().max() else { return Ok(()) };
    let bucket = catalog.bucket();
    let folder = deletions_of_tenant(catalog.partition(), &command.tenant);
    if let Some(gone_until_ms) = catalog.current(&command.tenant).await?.wholly_expired_until_ms() {
        for record in list(bucket, &folder).await? {
            if record.is_replacement && record.end_ms <= gone_until_ms {
                bucket.delete(&record.key).await?;
            }
        }
    }

    let encoded = command.encode();
    let crc = crc32fast::hash(&encoded);
    let cluster = LogPosition::new(cluster_id, 0, 0).cluster;
    let key = format!("{folder}/{end_ms}_{time_ms}_{crc:08x}_{cluster}{REPLACEMENT_SUFFIX}");
    Ok(bucket.put(&key, encode(&key, |out| out.extend_from_slice(&encoded))).await?)
}

/// Returns a partition's records in the order in which they must be applied.
pub(crate) async fn list_records(bucket: &Bucket, partition: PartitionId) -> Result<Vec<Record>, ObjectError> {
    list(bucket, &deletions_folder(partition)).await
}

async fn list(bucket: &Bucket, folder: &str) -> Result<Vec<Record>, ObjectError> {
    let mut records: Vec<Record> = bucket.list(folder).await?.into_iter().filter_map(Record::from_key).collect();
    records.sort_by_key(|record| record.time_ms);
    Ok(records)
}

/// Downloads records concurrently, and returns the time and the command of each that still exists. A damaged one yields
/// an error in its place.
pub(crate) async fn read_records(
    bucket: &Bucket,
    records: &[Record],
) -> Result<Vec<Result<(TimestampMs, Bytes), LoadError>>, ObjectError> {
    let downloads: Vec<_> = records.iter().map(|record| bucket.get_optional(&record.key)).collect();
    let objects = try_join_all(downloads).await?;
    let decoded = records.iter().zip(objects).filter_map(|(Record { key, time_ms, .. }, object)| {
        Some(match decode(key, &object?) {
            Ok(command) => Ok((*time_ms, command)),
            Err(error) => Err(LoadError::DamagedDeletion { key: key.clone(), reason: error.to_string() }),
        })
    });
    Ok(decoded.collect())
}

/// Deletes the records that a cluster has written for a partition.
pub(crate) async fn delete_records_of(
    bucket: &Bucket,
    partition: PartitionId,
    cluster_id: &str,
) -> Result<(), ObjectError> {
    let cluster = LogPosition::new(cluster_id, 0, 0).cluster;
    for record in list_records(bucket, partition).await? {
        if record.position.is_some_and(|at| at.cluster == cluster) {
            bucket.delete(&record.key).await?;
        }
    }
    Ok(())
}

pub(crate) fn deletions_folder(partition: PartitionId) -> String {
    format!("{}/deletions", folder(partition))
}

pub(crate) fn deletions_of_tenant(partition: PartitionId, tenant: &TenantId) -> String {
    format!("{}/{tenant}", deletions_folder(partition))
}

/// The key of a record, and its fields.
#[derive(Debug)]
pub(crate) struct Record {
    key: String,
    pub is_replacement: bool,
    end_ms: TimestampMs,
    pub time_ms: TimestampMs,
    /// `None` in a record of version 1.
    pub position: Option<LogPosition>,
}

impl Record {
    pub(super) fn from_key(key: String) -> Option<Self> {
        let is_replacement = key.ends_with(REPLACEMENT_SUFFIX);
        let name = key.strip_suffix(if is_replacement { REPLACEMENT_SUFFIX } else { DELETION_SUFFIX })?;
        let mut fields = name.rsplit('/').next()?.split('_');
        let end_ms = fields.next()?.parse().ok()?;
        let time_ms = fields.next()?.parse().ok()?;

        let numbers: Option<Vec<u64>> = fields.skip(1).map(|field| field.parse().ok()).collect();
        let at = |cluster: u64, term, index| Some(LogPosition { cluster: cluster.try_into().ok()?, term, index });
        let position = match numbers.as_deref() {
            Some(&[cluster, term, index]) => at(cluster, term, index),
            // A replacement is recorded before it has a position, so only the mark shows that a replica has it.
            Some(&[cluster]) => at(cluster, u64::MAX, u64::MAX),
            _ => None,
        };
        Some(Self { key, is_replacement, end_ms, time_ms, position })
    }

    pub(super) fn is_applied_at(&self, applied: LogPosition) -> bool {
        self.position.is_some_and(|at| applied.includes(at))
    }
}
