//! The registry of the running [`Shipper`]s.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pharos_model::PartitionId;
use pharos_storage::shipping::{ForeignObject, Shipper, ShippingContext, ShippingStatus};
use pharos_watch::Latest;
use tokio::sync::watch;

/// The shippers of the partitions that this node leads.
#[derive(Debug)]
pub struct Shippers {
    pub context: Arc<ShippingContext>,
    running: watch::Sender<BTreeMap<PartitionId, Arc<Shipper>>>,
}

impl Shippers {
    pub fn new(context: ShippingContext) -> Self {
        Self { context: Arc::new(context), running: watch::Sender::default() }
    }

    /// Returns the interval in effect, or `None` if nothing is shipped.
    pub fn interval(&self) -> Option<Duration> {
        self.context.interval()
    }

    pub fn insert(&self, partition: PartitionId, shipper: Arc<Shipper>) {
        self.running.send_modify(|running| drop(running.insert(partition, shipper)));
    }

    pub fn remove(&self, partition: PartitionId) {
        self.running.send_modify(|running| drop(running.remove(&partition)));
    }

    pub fn all(&self) -> Vec<Arc<Shipper>> {
        self.running.peek(|running| running.values().cloned().collect())
    }

    pub fn statuses(&self) -> BTreeMap<PartitionId, ShippingStatus> {
        self.running.latest().iter().map(|(partition, shipper)| (*partition, shipper.status())).collect()
    }

    /// Returns the evidence that the store is newer than a partition which this node leads, if there is any.
    pub fn foreign_object(&self) -> Option<ForeignObject> {
        self.statuses().into_values().find_map(|status| status.foreign)
    }

    /// Waits for [`Shipper::flush`]. This node must be the partition's leader.
    pub async fn flush(&self, partition: PartitionId, timeout: Duration) -> Result<(), String> {
        self.within(partition, timeout, async { self.started(partition).await.flush().await }).await
    }

    /// Waits for [`Shipper::wait_for_adoption`]. This node must be the partition's leader.
    pub async fn wait_for_adoption(&self, partition: PartitionId, timeout: Duration) -> Result<(), String> {
        self.within(partition, timeout, async { self.started(partition).await.wait_for_adoption().await }).await
    }

    /// The shipper of a new leader may not have started yet.
    async fn started(&self, partition: PartitionId) -> Arc<Shipper> {
        let mut running = self.running.subscribe();
        let started = running.wait_for(|running| running.contains_key(&partition)).await;
        started.map(|running| Arc::clone(&running[&partition])).expect("the sender is alive")
    }

    async fn within(
        &self,
        partition: PartitionId,
        timeout: Duration,
        wait: impl Future<Output = ()>,
    ) -> Result<(), String> {
        tokio::time::timeout(timeout, wait).await.map_err(|_| {
            let error = self.statuses().remove(&partition).and_then(|status| status.error);
            error.unwrap_or_else(|| format!("the WAL in the object store was not updated within {timeout:?}"))
        })
    }
}
