//! Faults that change the membership or restart all nodes under load. Each takes as long as the nodes need, and returns
//! once the cluster has recovered.

use anyhow::{Context, Result};
use tokio::time::sleep;

use super::schedule::{Detail, Step};
use crate::env::Environment;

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
    environment.grow().await?;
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

/// Kills and restarts a node during a membership change, if the step asks for it.
async fn disturb(environment: &mut Environment, step: &Step, at: usize) -> Result<()> {
    if matches!(step.detail, Detail::Leave { disturbed: true, .. }) {
        sleep(step.hold).await;
        environment.nodes[at].kill().await;
        environment.start(at).await?;
    }
    Ok(())
}
