//! Checks that a restore with this node's flags would hide no data. Nothing is written.

use pharos_replica::config::{NodeConfig, PARTITIONS_MAX};
use pharos_storage::backup::{HoleKind, check_receipts};
use pharos_storage::object::Bucket;
use pharos_storage::restore::{StateObjects, possible_partition_counts, stored_tenants};

use crate::restore_error::RestoreError;
use crate::state_backup::{KeyFiles, SavedState, StateKeys};

/// Maximum number of partition counts that an error suggests.
const SUGGESTIONS_MAX: usize = 5;

/// Returns the state to restore, and the keys that decrypt it. `partitions` is the count of the new cluster.
pub(super) async fn check(
    config: &NodeConfig,
    partitions: u16,
    bucket: &Bucket,
) -> Result<(SavedState, StateKeys), RestoreError> {
    let keys = StateKeys::read(KeyFiles::of_node(config))?;
    let Some(saved) = SavedState::newest(&StateObjects::list(bucket).await?).await? else {
        if bucket.read_claim().await?.is_none() && stored_tenants(bucket).await?.is_empty() {
            return Err(RestoreError::Empty);
        }

        // The counts below would be misleading for a cluster that had grown.
        let mut holes = Box::pin(check_receipts(bucket)).await?.holes;
        holes.retain(|hole| hole.kind == HoleKind::State && !config.accepts_loss);
        if !holes.is_empty() {
            return Err(RestoreError::Incomplete { holes });
        }
        check_partitions(partitions, &possible_partition_counts(bucket, PARTITIONS_MAX).await?)?;
        return Ok((SavedState::unknown(), keys));
    };

    // Without a claim, only the backup says whose store this is.
    if let (None, Some(wanted)) = (bucket.read_claim().await?, &config.restore_from)
        && *wanted != saved.cluster
    {
        return Err(RestoreError::OtherCluster { wanted: wanted.clone(), found: saved.cluster });
    }

    check_partitions(partitions, &[saved.partitions])?;
    if let Some(document) = saved.undecryptable(&keys).filter(|_| !keys.has_empty_key_file) {
        return Err(RestoreError::MissingKey { document });
    }

    Ok((saved.awaiting_missing_documents(&keys), keys))
}

fn check_partitions(given: u16, possible: &[u16]) -> Result<(), RestoreError> {
    if possible.contains(&given) {
        return Ok(());
    }
    let possible: Vec<String> = possible.iter().take(SUGGESTIONS_MAX).map(u16::to_string).collect();
    Err(RestoreError::Partitions { given, possible: possible.join(" or ") })
}
