//! Checks what the receipt of the store names: the backup of the state, and the receipts of the partitions.

use pharos_model::PartitionId;

use super::Findings;
use crate::backup::error::BackupError;
use crate::backup::hole::{Hole, HoleKind};
use crate::object::Bucket;
use crate::receipt::{PartitionReceipt, StoreReceipt};
use crate::restore::StateObjects;

/// Is for a store without an [`Inventory`](crate::backup::Inventory), which takes the place of receipts.
pub async fn check_receipts(bucket: &Bucket) -> Result<Findings, BackupError> {
    let mut findings = Findings::default();
    let receipt = StoreReceipt::read(bucket).await?;
    let mut has_all = receipt.is_some();
    if let Some(StoreReceipt { state, partitions }) = receipt {
        let states = StateObjects::list(bucket).await?;
        if states.newest_with_key().await?.is_none_or(|(newest, _)| newest < state.as_str()) {
            let reason = format!("{state} is missing, and with it documents, silences or changes of the partitions");
            findings.holes.push(Hole::new(HoleKind::State, reason));
        }

        let present = PartitionReceipt::partitions(bucket).await?;
        for partition in (0..partitions).map(PartitionId) {
            if present.contains(&partition) {
                has_all &= PartitionReceipt::read(bucket, partition).await?.is_some();
            } else {
                let key = PartitionReceipt::key(partition);
                let reason = format!("{key} is missing, so the shipped WAL and manifests may be missing too");
                findings.holes.push(Hole { partition: Some(partition.0), ..Hole::new(HoleKind::Receipt, reason) });
            }
        }
    }

    if !has_all {
        let note = "the store lacks receipts, so a missing folder may go unnoticed: it is a snapshot, an earlier release \
                    wrote it, or its cluster has only just started";
        findings.notes.push(note.to_owned());
    }
    Ok(findings)
}
