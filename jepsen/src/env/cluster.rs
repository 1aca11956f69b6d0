//! Cluster operations based on the status that nodes report: finding leaders and node ids, removing members, and
//! waiting for the placement to settle.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use tokio::time::sleep;

use super::Environment;
use crate::client::cluster::{MemberChange, Status};

/// The longest wait for the cluster to settle, which means that every partition has all its replicas and no move is in
/// progress.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(180);
/// The longest wait for a node to drain, or for its removal to be accepted.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(180);
/// How long a removed node is watched, first for its exit and then after its restart.
const OUTCAST_WAIT: Duration = Duration::from_secs(8);
const POLL: Duration = Duration::from_millis(500);
/// The number of replicas of a partition, if there are enough nodes.
const REPLICAS: usize = 3;
/// The number of partitions that each growth adds.
const ADDED_PARTITIONS: usize = 2;

impl Environment {
    /// Returns the status from the first node that responds, skipping the node `but`.
    async fn status_but(&self, but: Option<usize>) -> Result<Status> {
        let mut last = anyhow!("no node");
        for at in (0..self.nodes.len()).filter(|at| Some(*at) != but) {
            match self.client.status(&self.nodes[at].address.api.to_string()).await {
                Ok(status) => return Ok(status),
                Err(error) => last = anyhow!("{}: {error}", self.nodes[at].name),
            }
        }
        Err(last)
    }

    /// Returns whether the other nodes consider a node alive.
    pub async fn is_reachable(&self, at: usize) -> Result<bool> {
        let status = self.status_but(Some(at)).await?;
        let peer = self.peer(at);
        Ok(status.nodes.iter().any(|node| node.peer == peer && node.alive))
    }

    /// Returns the node that leads the most partitions, or `None` if no leader is reported.
    pub async fn busiest(&self) -> Option<usize> {
        let leads = (0..).zip(self.leads().await);
        leads.max_by_key(|&(_, leads)| leads).filter(|&(_, leads)| leads > 0).map(|(at, _)| at)
    }

    /// Returns the number of partitions that each node leads. All counts are 0 if no node responds.
    pub async fn leads(&self) -> Vec<usize> {
        let status =
            if self.is_cluster() { self.status_but(None).await.unwrap_or_default() } else { Status::default() };
        let leads = |at: usize| {
            let peer = self.peer(at);
            status.nodes.iter().find(|node| node.peer == peer).map_or(0, |node| node.leaders)
        };
        (0..self.nodes.len()).map(leads).collect()
    }

    /// Requests the next change of the partitions through a node, once the previous one has been prepared. It does not
    /// wait for the new one, so that later faults strike during its preparation and around its start.
    pub async fn change_partitions(&self, at: usize) -> Result<()> {
        let api = self.nodes[at].address.api.to_string();
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        loop {
            let requested = match self.client.status(&api).await {
                Ok(status) if status.next_era.is_some() => {
                    Err("the previous change is still being prepared".to_owned())
                }
                Ok(status) => {
                    let change = match status.eras.len() % 4 {
                        1 => "spread?job=jepsen".to_owned(),
                        3 => "unspread?job=jepsen".to_owned(),
                        _ => format!("grow?partitions={}", status.partitions.len() + ADDED_PARTITIONS),
                    };
                    println!("{:11}era {}: {change}", "", status.eras.len() + 1);
                    self.client.change_partitions(&api, &change).await
                }
                Err(error) => Err(error),
            };
            match requested {
                Ok(()) => return Ok(()),
                Err(error) if Instant::now() > deadline => bail!("cannot change the partitions: {error}"),
                Err(_) => sleep(POLL).await,
            }
        }
    }

    /// Waits until every partition has all its replicas on live nodes and no move is in progress.
    pub async fn settle(&self) -> Result<()> {
        if !self.is_cluster() {
            return Ok(());
        }
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        loop {
            let unsettled = match self.status_but(None).await {
                Ok(status) => match unsettled(&status, self.nodes.len()) {
                    None => return Ok(()),
                    Some(what) => what,
                },
                Err(error) => format!("no status: {error:#}"),
            };
            if Instant::now() > deadline {
                bail!("the cluster has not settled after {SETTLE_TIMEOUT:?}: {unsettled}");
            }
            sleep(POLL).await;
        }
    }

    /// Drains a node, removes it from the cluster and stops its process.
    pub async fn drain_and_remove(&mut self, at: usize) -> Result<()> {
        let id = self.id_of(at).await?;
        self.retry_until_done(at, MemberChange::Drain, &id).await?;
        let deadline = Instant::now() + LEAVE_TIMEOUT;
        loop {
            let status = self.status_but(Some(at)).await;
            if status.is_ok_and(|status| status.drains.iter().any(|drain| drain.node == id && drain.done)) {
                break;
            }
            if Instant::now() > deadline {
                bail!("{} is not drained after {LEAVE_TIMEOUT:?}", self.nodes[at].name);
            }
            sleep(POLL).await;
        }
        self.retry_until_done(at, MemberChange::Remove, &id).await?;
        self.end_removed(at).await?;
        self.must_stay_out(at, &id).await?;
        self.forget(at).await
    }

    /// Waits for a removed node to exit, which it does when it learns of its removal. Terminates it if it does not.
    async fn end_removed(&mut self, at: usize) -> Result<()> {
        let until = Instant::now() + OUTCAST_WAIT;
        while Instant::now() < until {
            if self.nodes[at].ended()?.is_some() {
                return Ok(());
            }
            sleep(POLL).await;
        }
        self.terminate(at).await
    }

    /// Restarts a removed node with its old disk, and verifies that it is not admitted again.
    async fn must_stay_out(&mut self, at: usize, id: &str) -> Result<()> {
        let name = self.nodes[at].name.clone();
        self.nodes[at].clustered = Some(self.joining(Some(at)));
        self.start(at).await?;
        let until = Instant::now() + OUTCAST_WAIT;
        // The node may exit by itself with an error that gives the reason.
        while Instant::now() < until && self.nodes[at].ended()?.is_none() {
            if self.client.ready(&self.nodes[at].address.api.to_string()).await {
                bail!("{name} was removed, and serves again");
            }
            sleep(POLL).await;
        }
        self.nodes[at].kill().await;
        if self.status_but(Some(at)).await?.nodes.iter().any(|node| node.id == id) {
            bail!("{name} was removed, and is a member again");
        }
        Ok(())
    }

    /// Removes a member whose process is permanently gone.
    pub async fn remove_permanently(&mut self, at: usize, id: &str) -> Result<()> {
        self.retry_until_done(at, MemberChange::Remove, id).await?;
        self.forget(at).await
    }

    /// Returns the member id of a node.
    pub async fn id_of(&self, at: usize) -> Result<String> {
        let status = self.status_but(None).await?;
        let peer = self.peer(at);
        let node = status.nodes.into_iter().find(|node| node.peer == peer);
        node.map(|node| node.id).ok_or_else(|| anyhow!("{} is not in the cluster status", self.nodes[at].name))
    }

    /// Requests a change from the other nodes until one accepts it. A change may be rejected while it would leave a
    /// partition without a quorum.
    async fn retry_until_done(&self, at: usize, change: MemberChange, id: &str) -> Result<()> {
        let deadline = Instant::now() + LEAVE_TIMEOUT;
        let mut last = String::new();
        while Instant::now() < deadline {
            for other in (0..self.nodes.len()).filter(|&other| other != at) {
                match self.client.change_member(&self.nodes[other].address.api.to_string(), change, id).await {
                    Ok(()) => return Ok(()),
                    Err(error) => last = error,
                }
            }
            sleep(POLL).await;
        }
        bail!("{change:?} of {} after {LEAVE_TIMEOUT:?}: {last}", self.nodes[at].name)
    }

    fn peer(&self, at: usize) -> String {
        self.nodes[at].address.peer.to_string()
    }
}

/// Describes what has not settled yet, or returns `None` if the cluster has settled.
fn unsettled(status: &Status, nodes: usize) -> Option<String> {
    let alive = status.nodes.iter().filter(|node| node.alive).count();
    if alive != nodes || status.nodes.len() != nodes {
        return Some(format!("{alive} of {} members are alive, {nodes} should be", status.nodes.len()));
    }
    if status.metadata.leader.is_none() || status.metadata.voters.len() < nodes.min(REPLICAS) {
        return Some(format!(
            "the metadata has leader {:?} and {} voters",
            status.metadata.leader,
            status.metadata.voters.len()
        ));
    }
    if status.partitions.is_empty() {
        return Some("there are no partitions".to_owned());
    }
    let out_of_place = status.partitions.iter().find(|partition| {
        partition.state != "ok" || partition.moving.is_some() || partition.replicas.len() != nodes.min(REPLICAS)
    });
    if let Some(partition) = out_of_place {
        return Some(format!("{partition:?}"));
    }

    // A partition changes its cell in several moves, and shows none between them.
    (status.left.replicas > 0).then(|| format!("{} replicas have yet to move", status.left.replicas))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::cluster::{Imbalance, Metadata, NodeStatus, Partition};
    use serde_json::Value;

    fn status(state: &str, replicas: usize, moving: Option<Value>) -> Status {
        let node = |at: usize| NodeStatus { id: at.to_string(), peer: String::new(), alive: true, leaders: 1 };
        let replicas = vec![Value::Null; replicas];
        let partition = Partition { partition: 0, state: state.into(), replicas, leader: None, term: None, moving };
        Status {
            metadata: Metadata { leader: Some("1".into()), voters: vec![String::new(); 3] },
            nodes: (0..3).map(node).collect(),
            partitions: vec![partition],
            ..Status::default()
        }
    }

    #[test]
    fn a_cluster_is_settled_when_nothing_is_left_to_do() {
        assert_eq!(unsettled(&status("ok", 3, None), 3), None);
        assert!(unsettled(&status("ok", 3, None), 4).is_some(), "one is missing");
        assert!(unsettled(&status("degraded", 3, None), 3).is_some());
        assert!(unsettled(&status("ok", 2, None), 3).is_some());
        assert!(unsettled(&status("ok", 3, Some(Value::Bool(true))), 3).is_some());

        let between_moves = Status { left: Imbalance { replicas: 2 }, ..status("ok", 3, None) };
        assert!(unsettled(&between_moves, 3).is_some());
    }
}
