//! Carries the holes that a restore accepts over into the manifests, where queries and later surveys find them.
//!
//! A restore erases the evidence of a hole, and may be continued by another node. The holes are therefore kept in the
//! store from before its first change until they are recorded. Layout: `docs/format/backup.md`.

use pharos_model::{PartitionId, TenantId, TimestampMs};
use serde::{Deserialize, Serialize};

use super::error::BackupError;
use super::hole::HoleKind;
use super::json_object;
use super::survey::Findings;
use crate::manifest::{Catalog, CommitError, LostSamples};
use crate::object::{Bucket, ObjectError};

const KEY: &str = "state/accepted-loss.json";

/// The losses that a restore has yet to record.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct AcceptedLoss {
    ranges: Vec<LostRange>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct LostRange {
    tenant: String,
    partition: u16,
    lost: LostSamples,
}

impl AcceptedLoss {
    pub async fn read(bucket: &Bucket) -> Result<Option<Self>, BackupError> {
        json_object::read(bucket, KEY).await
    }

    /// Adds the holes of a survey to those in the store.
    pub async fn add(bucket: &Bucket, findings: &Findings, now_ms: TimestampMs) -> Result<(), BackupError> {
        let mut ranges = Vec::new();
        // A missing data file stays in its manifest, so that it can be put back. Queries that need it fail.
        for hole in findings.holes.iter().filter(|hole| hole.kind != HoleKind::DataFile) {
            let Some(partition) = hole.partition else { continue };
            // The record of a deletion has no samples.
            if hole.kind == HoleKind::State && hole.tenant.is_none() {
                continue;
            }

            let lost = LostSamples::uncounted(hole.min_time_ms, hole.max_time_ms.unwrap_or(now_ms));
            let tenants = match &hole.tenant {
                Some(tenant) => vec![tenant.clone()],
                None if findings.tenants.is_empty() => vec![TenantId::anonymous().to_string()],
                None => findings.tenants.keys().cloned().collect(),
            };
            ranges.extend(tenants.into_iter().map(|tenant| LostRange { tenant, partition, lost }));
        }

        if !ranges.is_empty() {
            ranges.extend(Self::read(bucket).await?.unwrap_or_default().ranges);
            json_object::write(bucket, KEY, &Self { ranges }).await?;
        }
        Ok(())
    }

    /// Records the losses of one of the cluster's `partitions`. It is safe to repeat.
    pub async fn record(
        &self,
        catalog: &Catalog,
        partitions: u16,
        node: u64,
        now_ms: TimestampMs,
    ) -> Result<(), CommitError> {
        for LostRange { tenant, partition, lost } in &self.ranges {
            // The series of a partition that the cluster has forgotten are looked for in all others.
            let applies = PartitionId(*partition) == catalog.partition() || *partition >= partitions;
            if applies
                && let Ok(tenant) = TenantId::new(tenant)
                && !catalog.is_deleted(&tenant, u64::MAX)
            {
                catalog.begin_change(&tenant).await.record_loss(*lost, node, now_ms).await?;
            }
        }
        Ok(())
    }

    pub async fn remove(bucket: &Bucket) -> Result<(), ObjectError> {
        if bucket.exists(KEY).await? { bucket.delete(KEY).await } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use object_store::memory::InMemory;

    use super::*;
    use crate::test_node::memory_bucket;

    #[tokio::test]
    async fn format_1_is_read() {
        let bucket = memory_bucket(Arc::new(InMemory::new()));
        bucket.put(KEY, Bytes::from_static(include_bytes!("../../testdata/accepted-loss-v1.json"))).await.unwrap();
        let expected = LostRange { tenant: "shop".to_owned(), partition: 3, lost: LostSamples::uncounted(Some(5), 9) };
        assert_eq!(AcceptedLoss::read(&bucket).await.unwrap().unwrap().ranges, [expected]);
    }
}
