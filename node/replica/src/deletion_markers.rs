//! The objects that record the deletions of tenants, so that neither a restore nor a replica that has missed a deletion
//! revives the tenant. Each state has its own key, so a delayed write cannot undo a later one.

use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use pharos_cluster::leader_router::{OnUnknownOutcome, SendOptions};
use pharos_cluster::meta::{MetaError, TenantDeletion, TenantDeletions};
use pharos_cluster::node::RaftNode;
use pharos_cluster::proposer::ProposeError;
use pharos_model::{PartitionId, TenantId};
use pharos_storage::object::{Bucket, ObjectError};
use pharos_storage::tenant_objects::{BEGUN, DELETED_TENANTS, FINISHED};

use super::dropped_tenants;

/// Timeout of one proposal, including a possible change of leader.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn write(bucket: &Bucket, tenant: &TenantId, deletion: TenantDeletion) -> Result<(), ObjectError> {
    bucket.ensure_owned().await?;
    bucket.put(&key(tenant, deletion), Bytes::new()).await?;
    if deletion.is_finished {
        // A copy of the store may have only the first marker, and its restore would delete the tenant's successor.
        bucket.put(&key(tenant, TenantDeletion { is_finished: false, ..deletion }), Bytes::from(FINISHED)).await?;
    }
    // A takeover in the meantime may not have recorded the marker, which a give-back would then remove.
    bucket.ensure_owned().await
}

/// Returns the newest state that the store has for each tenant.
pub async fn read(bucket: &Bucket) -> Result<TenantDeletions, ObjectError> {
    let mut deletions = TenantDeletions::default();
    for key in bucket.list(DELETED_TENANTS).await? {
        if let Some((tenant, deletion)) = parse(&key) {
            deletions.advance(tenant.as_str(), deletion);
        }
    }
    for (tenant, deletion) in in_progress(&deletions) {
        if bucket.get(&key(&tenant, deletion)).await? == FINISHED {
            deletions.advance(tenant.as_str(), deletion.finished());
        }
    }
    Ok(deletions)
}

/// Returns the deletions that have begun and not finished.
pub fn in_progress(deletions: &TenantDeletions) -> Vec<(TenantId, TenantDeletion)> {
    let unfinished = deletions.iter().filter(|(_, deletion)| !deletion.is_finished);
    unfinished.filter_map(|(tenant, deletion)| Some((TenantId::new(tenant).ok()?, deletion))).collect()
}

/// Returns the states in `deletions` that are newer than those in `known`.
pub fn newer(deletions: &TenantDeletions, known: &TenantDeletions) -> Vec<(TenantId, TenantDeletion)> {
    let newer = deletions.iter().filter(|(tenant, deletion)| Some(*deletion) > known.get(tenant));
    newer.filter_map(|(tenant, deletion)| Some((TenantId::new(tenant).ok()?, deletion))).collect()
}

/// Brings all partitions, and then the metadata, to the state of a marker.
pub async fn apply(cluster: &RaftNode, tenant: &TenantId, deletion: TenantDeletion) -> Result<(), MetaError> {
    let partitions = (0..cluster.partitions()).map(PartitionId);
    try_join_all(partitions.map(|partition| propose(cluster, partition, tenant.as_str(), deletion))).await?;
    cluster.meta().record_deletion(tenant, deletion).await
}

/// Brings one partition to the state of a marker.
pub async fn propose(
    cluster: &RaftNode,
    partition: PartitionId,
    tenant: &str,
    deletion: TenantDeletion,
) -> Result<(), ProposeError> {
    let sending = SendOptions { linger: Duration::ZERO, timeout: PROPOSAL_TIMEOUT, repeat: OnUnknownOutcome::Retry };
    cluster.propose(partition, dropped_tenants::command(tenant, deletion), sending).await.map(drop)
}

fn key(tenant: &TenantId, deletion: TenantDeletion) -> String {
    format!("{DELETED_TENANTS}/{tenant}/{}.{}", deletion.id, if deletion.is_finished { FINISHED } else { BEGUN })
}

fn parse(found: &str) -> Option<(TenantId, TenantDeletion)> {
    let mut parts = found.rsplit('/');
    let (id, state) = parts.next()?.split_once('.')?;
    let deletion = TenantDeletion { id: id.parse().ok()?, is_finished: state == FINISHED };
    let tenant = TenantId::new(parts.next()?).ok().filter(|tenant| *tenant != TenantId::anonymous())?;
    (key(&tenant, deletion) == found).then_some((tenant, deletion))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_keys_are_markers() {
        let parsed = |name: &str| parse(&format!("deleted-tenants-v1/{name}")).map(|(_, it)| (it.id, it.is_finished));
        assert_eq!(["team.a/7.begun", "team.a/7.finished"].map(parsed), [Some((7, false)), Some((7, true))]);
        assert_eq!(
            ["a/7.begun.bak", "a/b/7.begun", "7.begun", "a/x.begun", "anonymous/7.begun"].map(parsed),
            [None; 5]
        );
    }
}
