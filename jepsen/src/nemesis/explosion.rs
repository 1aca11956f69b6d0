//! A cardinality explosion: a sender adds a label whose value differs in every sample.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tokio::time::{Instant, sleep};

use crate::client::{Client, EXPLODING_METRIC, WriteOutcome, encode_explosion, encode_oversized};
use crate::env::Environment;
use crate::env::coverage::sum_of;
use crate::workload::wall_ms;

/// The longest time that the sender may take to fill the heads.
const FILL_TIMEOUT: Duration = Duration::from_secs(300);
const DELETE_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between requests, which leaves the steady writers some CPU.
const PAUSE: Duration = Duration::from_millis(50);
const OVERSIZED_PAUSE: Duration = Duration::from_secs(1);
/// One request is below the fixed limit for samples, and one is far above it.
const OVERSIZED_SAMPLES: [usize; 2] = [900_000, 10_000_000];
const OVERSIZED_QUERY: &str = r"m{a=~`\pL{1000}`}";

/// Sends new series until the cluster refuses them.
pub(super) async fn fill_heads(environment: &Environment) -> Result<()> {
    let is_refused = send(environment, Instant::now() + FILL_TIMEOUT, true).await?;
    ensure!(is_refused, "no new series were refused within {FILL_TIMEOUT:?}");
    Ok(())
}

/// Keeps sending new series, whether or not they are refused, and adds requests that would exhaust the memory alone.
pub(super) async fn keep_sending(environment: &Environment, until: Instant) -> Result<()> {
    tokio::try_join!(send(environment, until, false), send_oversized(environment, until)).map(drop)
}

async fn send_oversized(environment: &Environment, until: Instant) -> Result<()> {
    let client = &environment.client;
    let bodies = OVERSIZED_SAMPLES.map(encode_oversized);
    for node in environment.nodes.iter().cycle().take_while(|_| Instant::now() < until) {
        let api = node.address.api.to_string();
        for body in &bodies {
            ensure!(client.write(&api, body.clone()).await != WriteOutcome::Acked, "an oversized write was accepted");
        }
        ensure!(client.query(&api, OVERSIZED_QUERY, wall_ms()).await.is_err(), "an oversized query was accepted");
        sleep(OVERSIZED_PAUSE).await;
    }
    Ok(())
}

/// Returns whether it stopped because of a refusal. Fails if a node exceeds its `--memory.limit`, at which the kernel
/// would kill it in a container.
async fn send(environment: &Environment, until: Instant, stops_when_refused: bool) -> Result<bool> {
    let client = &environment.client;
    let limit_bytes = memory_limit_bytes(environment).await?;
    for node in environment.nodes.iter().cycle().take_while(|_| Instant::now() < until) {
        let outcome = client.write(&node.address.api.to_string(), encode_explosion(wall_ms())).await;
        let used_bytes = node.anonymous_memory_bytes().with_context(|| format!("{} has died", node.name))?;
        ensure!(used_bytes <= limit_bytes, "{} uses {used_bytes} bytes, and its limit is {limit_bytes}", node.name);
        if stops_when_refused && matches!(outcome, WriteOutcome::Unknown(text) if text.contains("not enough memory")) {
            return Ok(true);
        }
        sleep(PAUSE).await;
    }
    Ok(false)
}

async fn memory_limit_bytes(environment: &Environment) -> Result<u64> {
    for node in &environment.nodes {
        let metrics = environment.client.metrics(&node.address.api.to_string()).await;
        if let Some(bytes) = metrics.and_then(|text| sum_of(&text, "pharos_memory_limit_bytes")) {
            return Ok(bytes as u64);
        }
    }
    bail!("no node reports its memory limit")
}

/// Deletes the series of the explosion, as the manual advises.
pub(super) async fn delete(environment: &Environment) -> Result<()> {
    let api = environment.nodes[0].address.api.to_string();
    let deadline = Instant::now() + DELETE_TIMEOUT;
    // A deletion visits one partition after another, which takes longer than the clients of the workload wait.
    let client = Client::new(DELETE_TIMEOUT);
    while let Err(reason) = client.delete_series(&api, EXPLODING_METRIC).await {
        ensure!(Instant::now() < deadline, "the series cannot be deleted: {reason}");
        sleep(PAUSE).await;
    }
    Ok(())
}
