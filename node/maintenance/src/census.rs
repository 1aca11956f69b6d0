//! Registers the tenants that have data but no layout, whenever the tenant registry asks for it. The leader of the
//! metadata group does this, and every step can be repeated. See `docs/adr/0036-tenant-layouts.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::try_join_all;
use pharos_cluster::leader_router::{OnUnknownOutcome, SendOptions};
use pharos_cluster::meta::{LayoutChange, MetaError, RegistryStatus};
use pharos_cluster::node::RaftNode;
use pharos_cluster::proposer::ProposeError;
use pharos_model::PartitionId;
use pharos_model::binary::Malformed;
use pharos_model::causes::with_causes;
use pharos_replica::fence;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// Timeout of a command to a partition, and of the wait for the state backup.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between attempts, and between the checks of a node that does not lead.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
enum CensusError {
    #[error("partition {0}")]
    Partition(u16, #[source] ProposeError),
    #[error(transparent)]
    Response(#[from] Malformed),
    #[error(transparent)]
    Meta(#[from] MetaError),
    #[error("the tenant registry is not backed up to the object store yet")]
    Backup,
}

/// `backed_up` describes the registry in this node's newest state backup.
pub(super) async fn run(cluster: &RaftNode, mut backed_up: watch::Receiver<RegistryStatus>) {
    let mut changes = cluster.meta().registry_changes();
    let mut is_failing = false;
    loop {
        let Ok(epoch) = changes.wait_for(|it| it.needs_census).await.map(|it| it.epoch) else { return };
        if cluster.meta_group().status().is_leader {
            let taken = take(cluster, epoch, &mut backed_up).await;
            if let (Err(error), false) = (&taken, is_failing) {
                warn!(error = with_causes(error), "cannot finish the census of tenants, retrying");
            }
            is_failing = taken.is_err();
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn take(
    cluster: &RaftNode,
    epoch: u64,
    backed_up: &mut watch::Receiver<RegistryStatus>,
) -> Result<(), CensusError> {
    let meta = cluster.meta();
    let mut found = find_tenants(cluster, epoch).await?;
    let registry = meta.read_layouts().await?;
    found.retain(|tenant, _| !registry.has_record(tenant));

    for change in LayoutChange::of_census(epoch, found) {
        meta.change_layouts(change).await?;
    }

    // A restore can derive a missing layout from the data, but cannot tell that a layout is outdated.
    let tenants = meta.registry_status().tenants;
    let saved = backed_up.wait_for(|saved| (saved.epoch, saved.tenants) >= (epoch, tenants));
    if !timeout(STEP_TIMEOUT, saved).await.is_ok_and(|saved| saved.is_ok()) {
        return Err(CensusError::Backup);
    }

    meta.change_layouts(LayoutChange::FinishCensus { epoch }).await?;
    info!(epoch, tenants, "finished the census of tenants");
    Ok(())
}

/// Fences all partitions, and returns those in which each tenant has data.
async fn find_tenants(cluster: &RaftNode, epoch: u64) -> Result<BTreeMap<String, BTreeSet<u16>>, CensusError> {
    let sending = SendOptions { linger: Duration::ZERO, timeout: STEP_TIMEOUT, repeat: OnUnknownOutcome::Retry };
    let list = |partition: u16| async move {
        let response = cluster.propose(PartitionId(partition), fence::census(epoch), sending).await;
        response.map(|response| (partition, response)).map_err(|error| CensusError::Partition(partition, error))
    };
    let mut found = BTreeMap::<String, BTreeSet<u16>>::new();
    for (partition, response) in try_join_all((0..cluster.partitions()).map(list)).await? {
        for tenant in fence::decode_tenants(&response)? {
            found.entry(tenant).or_default().insert(partition);
        }
    }
    // Samples move from heads to data files, so the manifests are read second.
    for row in cluster.meta().manifests().await? {
        found.entry(row.tenant).or_default().insert(row.partition);
    }
    Ok(found)
}
