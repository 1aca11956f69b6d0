//! Faults that change the membership or restart all nodes under load. Each takes as long as the nodes need, and returns
//! once the cluster has recovered.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::time::{Instant, sleep};

use super::schedule::{Detail, Step};
use crate::env::Environment;

/// The longest wait until the others report a killed node as down.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(200);

/// Permanently removes a node and its disk, and starts an empty node at the same address.
pub(super) async fn replace(environment: &mut Environment, step: &Step) -> Result<()> {
    let victim = step.order[0];
    environment.nodes[victim].kill().await;
    environment.replace(victim).await?;
    environment.start(victim).await?;
    disturb(environment, step, step.order[1]).await?;
    environment.wait_ready().await?;
    environment.settle().await
}

/// Adds a node, waits until it has its share of the replicas, and then permanently removes one node.
pub(super) async fn resize(environment: &mut Environment, step: &Step) -> Result<()> {
    // The new node is in the zone of the one that will leave, because a cluster in two zones is not all well.
    let zone = environment.nodes[step.order[0]].zone;
    environment.grow(zone).await?;
    disturb(environment, step, step.order[1]).await?;
    environment.wait_ready().await?;
    environment.settle().await.context("after a node has joined")?;
    let leaver = step.order[0];
    if matches!(step.detail, Detail::Leave { dead: true, .. }) {
        let id = environment.id_of(leaver).await?;
        environment.nodes[leaver].kill().await;
        environment.remove_permanently(leaver, &id).await?;
    } else {
        environment.drain_and_remove(leaver).await?;
    }
    environment.settle().await.context("after a node has left")
}

/// Restarts all nodes gracefully, one after another, as in an upgrade.
pub(super) async fn roll(environment: &mut Environment, step: &Step) -> Result<()> {
    for &at in &step.order {
        environment.terminate(at).await?;
        environment.start(at).await?;
        environment.wait_ready().await?;
    }
    Ok(())
}

/// Restarts the other nodes while one is down, as far as `pharos cluster can-stop` permits, and then restarts all of
/// them. Nothing but that command keeps the restarts from costing a quorum.
pub(super) async fn roll_guarded(environment: &mut Environment, step: &Step) -> Result<()> {
    let down = step.order[0];
    let deadline = Instant::now() + NOTICE_TIMEOUT;
    environment.nodes[down].kill().await;
    while environment.is_reachable(down).await.unwrap_or(true) {
        ensure!(Instant::now() < deadline, "a killed node is still reported as alive after {NOTICE_TIMEOUT:?}");
        sleep(POLL).await;
    }
    for &at in &step.order[1..] {
        if environment.can_stop(at, "2s").await? {
            // Every node of three has a replica of every partition.
            ensure!(step.order.len() > 3, "can-stop let a second node of three stop");
            environment.terminate(at).await?;
            environment.start(at).await?;
        }
    }
    environment.start(down).await?;
    for &at in step.order.iter().rev() {
        ensure!(environment.can_stop(at, "55s").await?, "can-stop refuses although all nodes are running");
        environment.terminate(at).await?;
        environment.start(at).await?;
    }
    Ok(())
}

/// Kills and restarts a node during a membership change, if the step asks for it.
async fn disturb(environment: &mut Environment, step: &Step, at: usize) -> Result<()> {
    if matches!(step.detail, Detail::Leave { disturbed: true, .. }) {
        sleep(step.hold).await;
        environment.nodes[at].kill().await;
        environment.start(at).await?;
    }
    Ok(())
}
