//! Ships the WAL of the partitions that this node leads, and reports how far the object store is behind.

mod leadership;
mod startup;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use pharos_memory::MemoryKind;
use pharos_model::{NodeId, PartitionId};
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::peer_request;
use pharos_replica::peers::Handlers;
use pharos_replica::peers::broadcast::ClusterResponse;
use pharos_storage::shipping::Shipper;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tracing::info;

use self::leadership::RaftLeadership;
pub(crate) use self::leadership::apply_committed;
pub use self::startup::refuse_old_replicas;
use crate::Admin;

/// Interval between checks of the leaderships, and between updates of the gauges.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum time that a shutdown waits for the last segments.
const FINISH_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Serialize, Deserialize)]
struct ShippingRequest;
peer_request!(ShippingRequest: Download(Shipping) -> ShippingReport);

/// The state of WAL shipping on one node.
#[derive(Debug, Serialize, Deserialize)]
pub struct ShippingReport {
    /// 0 if the node does not ship.
    pub interval_seconds: f64,
    /// The partitions that the node leads.
    pub partitions: Vec<PartitionShipping>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct PartitionShipping {
    pub partition: u16,
    pub unshipped_age_seconds: f64,
    /// The reason why the last attempt failed, if it did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl Admin {
    /// Returns the reports of all nodes. Warnings name the nodes and the partitions that are missing from them.
    pub fn shipping(&self) -> BoxFuture<'_, ClusterResponse<Vec<(NodeId, ShippingReport)>>> {
        Box::pin(async move {
            let memory = self.memory.account(MemoryKind::Metadata);
            let mut merged = vec![(self.local.cluster.node_id(), report(&self.local))];
            let mut warnings = Vec::new();
            for (node, report) in self.local.locator.request_from_others(&ShippingRequest, &memory).await {
                match report {
                    Ok(report) => merged.push((node, report)),
                    Err(reason) => warnings.push(format!("no shipping status from node {node}: {reason}")),
                }
            }
            let reported: BTreeSet<u16> =
                merged.iter().flat_map(|(_, report)| &report.partitions).map(|led| led.partition).collect();
            let missing = self.local.partitions().filter(|partition| !reported.contains(&partition.0)).count();
            if missing > 0 {
                warnings.push(format!(
                    "no leader has reported for {missing} of the partitions, so they may be further behind"
                ));
            }
            ClusterResponse { merged, warnings }
        })
    }
}

pub(crate) fn serve_peers(handlers: &Handlers, local: &Arc<LocalPartitions>) {
    handlers.serve_download(local, |local, ShippingRequest| async move { Ok(report(&local)) });
}

fn report(local: &LocalPartitions) -> ShippingReport {
    // The shipper of a former leader runs on for a moment, and knows nothing of the newest samples.
    let led = local.shippers.statuses().into_iter().filter(|(partition, _)| local.led_partition(*partition).is_some());
    // A missing partition gets a warning, whereas an estimate would pass for its true age.
    let known = led.filter(|(_, status)| !status.is_preliminary);
    let partitions = known.map(|(partition, status)| PartitionShipping {
        partition: partition.0,
        unshipped_age_seconds: status.unshipped_age.as_secs_f64(),
        error: status.error,
    });
    let interval_seconds = local.shippers.interval().unwrap_or_default().as_secs_f64();
    ShippingReport { interval_seconds, partitions: partitions.collect() }
}

pub(crate) async fn ship_loop(local: Arc<LocalPartitions>) {
    futures::future::join(ship_all(&local), update_gauges(&local)).await;
}

/// Ships what remains after [`ship_loop`] has been cancelled.
pub(crate) async fn ship_remainder(local: Arc<LocalPartitions>) {
    let shippers = local.shippers.all();
    let finished = timeout(FINISH_TIMEOUT, join_all(shippers.iter().map(|shipper| shipper.finish()))).await;
    if !finished.is_ok_and(|results| results.iter().all(Result::is_ok)) {
        info!("the newest samples could not be shipped before the shutdown, the next leader ships them");
    }
}

/// Ships every partition, including those that are added later. Never returns.
async fn ship_all(local: &LocalPartitions) {
    let mut shipping = FuturesUnordered::new();
    loop {
        let added = local.partitions().skip(shipping.len());
        shipping.extend(added.map(|partition| ship_while_leading(local, partition)));
        // None of them ends, so this only drives them for a while.
        drop(tokio::time::timeout_at(pharos_tick::next_tick(CHECK_INTERVAL), shipping.next()).await);
    }
}

/// Runs a shipper for each leadership of one partition. Never returns.
async fn ship_while_leading(local: &LocalPartitions, partition: PartitionId) {
    let shippers = &local.shippers;
    let leadership = Arc::new(RaftLeadership {
        cluster: local.cluster.clone(),
        stores: local.stores.clone(),
        bucket: local.catalogs.bucket().clone(),
    });

    loop {
        let Some((reader, owner)) = local.led_partition(partition) else {
            pharos_tick::tick(CHECK_INTERVAL).await;
            continue;
        };

        let store = Arc::clone(reader.partition());
        let catalog = Arc::clone(reader.catalog());
        let shipper = Shipper::new(store, catalog, owner, leadership.clone(), shippers.context.clone());
        let shipper = Arc::new(shipper);
        shippers.insert(partition, Arc::clone(&shipper));

        let is_same = || {
            let now = local.led_partition(partition);
            now.is_some_and(|(other, term)| term == owner && Arc::ptr_eq(other.partition(), reader.partition()))
        };
        let deposed = async {
            while is_same() {
                pharos_tick::tick(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            () = Box::pin(shipper.run()) => {}
            () = deposed => {}
        }

        shippers.remove(partition);
    }
}

async fn update_gauges(local: &LocalPartitions) {
    loop {
        let age = local.shippers.statuses().into_values().map(|status| status.unshipped_age).max();
        local.shippers.context.observe(local.shippers.interval(), age.unwrap_or_default());
        pharos_tick::tick(CHECK_INTERVAL).await;
    }
}
