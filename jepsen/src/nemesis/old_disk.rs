//! Gives one member an old copy of its disk back, as an operator does who restores its machine from a snapshot.

use std::fs;

use anyhow::Result;
use tokio::time::sleep;

use super::schedule::Step;
use crate::env::Environment;

/// A part of the error with which a node exits if the object store reveals that its disk is old.
const REFUSAL: &str = "the object store is newer than --storage.path";

/// Rolls back the first node of the step, and restarts all of its victims. Returns once the cluster has recovered.
pub(super) async fn roll_back(environment: &mut Environment, step: &Step) -> Result<()> {
    let old = step.order[0];
    environment.nodes[old].pause()?;
    environment.nodes[old].back_up().await?;
    environment.nodes[old].resume()?;
    sleep(step.hold).await;

    for &at in step.victims() {
        environment.nodes[at].kill().await;
    }
    environment.nodes[old].roll_back().await?;
    let refusals_before = refusals(environment, old)?;
    // The old disk comes last, because its peers must be reachable for the promise to hold.
    for &at in step.victims().iter().rev() {
        environment.start(at).await?;
    }

    let recovered = recover(environment).await;
    if refusals(environment, old)? == refusals_before {
        return recovered;
    }
    println!("{:11}the store reveals the old disk, so the node is replaced", "");
    environment.nodes[old].kill().await;
    environment.replace(old).await?;
    environment.start(old).await?;
    recover(environment).await
}

async fn recover(environment: &mut Environment) -> Result<()> {
    environment.wait_ready().await?;
    environment.settle().await
}

fn refusals(environment: &Environment, at: usize) -> Result<usize> {
    Ok(String::from_utf8_lossy(&fs::read(environment.nodes[at].log())?).matches(REFUSAL).count())
}
