//! The registry of the running [`Shipper`]s, and their view of the Raft groups.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use pharos_cluster::node::RaftNode;
use pharos_model::{Feature, PartitionId};
use pharos_storage::manifest::WriterTerm;
use pharos_storage::shipping::{Leadership, Shipper, ShippingContext, ShippingStatus};
use pharos_watch::Latest;
use tokio::sync::watch;

/// Timeout for confirming the leadership, and for applying the entries that were committed until then.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);

/// The shippers of the partitions that this node leads.
#[derive(Debug)]
pub struct Shippers {
    pub context: Arc<ShippingContext>,
    pub leadership: Arc<RaftLeadership>,
    running: watch::Sender<BTreeMap<PartitionId, Arc<Shipper>>>,
}

impl Shippers {
    pub fn new(context: ShippingContext, cluster: Arc<RaftNode>) -> Self {
        let leadership = Arc::new(RaftLeadership(cluster));
        Self { context: Arc::new(context), leadership, running: watch::Sender::default() }
    }

    /// Returns the interval in effect, or `None` if nothing is shipped.
    pub fn interval(&self) -> Option<Duration> {
        self.context.interval().filter(|_| self.leadership.all_nodes_ship())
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

    /// Waits until all that a partition has applied is in the object store. This node must be its leader.
    pub async fn flush(&self, partition: PartitionId, timeout: Duration) -> Result<(), String> {
        if self.interval().is_none() {
            return Ok(());
        }
        let flushing = async {
            // The shipper of a new leader may not have started yet.
            let mut running = self.running.subscribe();
            let started = running.wait_for(|running| running.contains_key(&partition)).await;
            let shipper = started.map(|running| Arc::clone(&running[&partition])).expect("the sender is alive");
            shipper.flush().await;
        };
        tokio::time::timeout(timeout, flushing).await.map_err(|_| {
            let error = self.statuses().remove(&partition).and_then(|status| status.error);
            error.unwrap_or_else(|| format!("the upload did not finish within {timeout:?}"))
        })
    }
}

/// The shippers' view of the Raft groups.
#[derive(Debug)]
pub struct RaftLeadership(Arc<RaftNode>);

#[async_trait]
impl Leadership for RaftLeadership {
    async fn confirm(&self, partition: PartitionId, owner: WriterTerm) -> Result<(), String> {
        let group = self.0.replica(partition).ok_or("it has no replica here")?;
        let index = self.0.read_indexes([partition], CONFIRM_TIMEOUT).await.remove(&partition);
        let index = index.ok_or("no leader responded")?.map_err(|error| error.to_string())?;
        group.wait_applied(index, CONFIRM_TIMEOUT).await.map_err(|error| error.to_string())?;
        // A read index covers an entry of the leader that gave it out, and that may have been another node.
        let applied = group.applied().latest();
        let is_own = applied.is_some_and(|entry| (entry.term, entry.node.0) == (owner.term, owner.node));
        if is_own { Ok(()) } else { Err("another leader has been elected".to_owned()) }
    }

    fn all_nodes_ship(&self) -> bool {
        self.0.supports(Feature::WalShipping)
    }

    fn all_nodes_read_format_2(&self) -> bool {
        self.0.supports(Feature::ShippedWalFormat2)
    }
}
