//! The script of each disaster.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::timeout;

use super::DEFAULT_SHIP_INTERVAL;
use super::stage::{Stage, retry};
use super::witnesses::{self, KEPT, SERIES};
use crate::client::{EXPLODING_METRIC, WriteOutcome, encode_explosion};
use crate::env::coverage::{BYTES_COMPACTED, SAMPLES_SEALED};
use crate::workload::wall_ms;

/// The time between the starts of two nodes of a new cluster.
const START_GAP: Duration = Duration::from_secs(8);
/// The pause between the attempts to get the first acknowledgement. It is short, so that the disk is lost before the
/// cluster can copy the samples.
const FIRST_WRITE_PAUSE: Duration = Duration::from_millis(10);
const FIRST_WRITE_TIMEOUT: Duration = Duration::from_secs(120);
/// The time that one round of shipping may take.
const SHIPPING_TIME: Duration = Duration::from_secs(15);
/// These requests create about twice as many series as fit into [`SMALL_HEADS`].
const EXPLOSION_REQUESTS: usize = 40;
const SMALL_HEADS: &str = "--storage.head.max-memory=8MB";

pub(super) async fn all_disks(stage: &mut Stage<'_>) -> Result<()> {
    let cluster = build_history(stage).await?;
    stage.delete_witnesses(0).await?;
    stage.destroy(&stage.all()).await?;
    stage.restore_from(&cluster).await?;
    verify_recovery(stage).await
}

pub(super) async fn default_shipping(stage: &mut Stage<'_>) -> Result<()> {
    let cluster = build_history(stage).await?;
    stage.delete_witnesses(0).await?;
    // Neither a seal nor a deletion takes these samples to the object store.
    let client = stage.client.clone().for_tenant("shipped");
    let api = stage.api(0);
    let ts_ms = wall_ms();
    retry("write the witnesses", || witnesses::write(&client, &api, KEPT, ts_ms)).await?;
    stage.log_step("wait for one shipping interval");
    tokio::time::sleep(DEFAULT_SHIP_INTERVAL + SHIPPING_TIME).await;
    stage.destroy(&stage.all()).await?;
    stage.restore_from(&cluster).await?;
    verify_recovery(stage).await?;
    stage.expect("samples that only shipping saved", SERIES, witnesses::count(&client, &api, KEPT).await?);
    Ok(())
}

pub(super) async fn snapshot(stage: &mut Stage<'_>) -> Result<()> {
    let store = store_directory(stage)?;
    let cluster = build_history(stage).await?;
    let all = stage.all();
    let api = stage.api(0);
    stage.delete_witnesses(0).await?;
    stage.log_step("take a snapshot");
    stage.mark_recovery_point();
    let name = retry("take a snapshot", || stage.client.snapshot(&api)).await?;
    stage.kill(&all).await;
    // The WAL that was shipped after the snapshot does not fit its manifests.
    for folder in ["v1", "wal-v1"].map(|name| store.join(name)).into_iter().filter(|folder| folder.exists()) {
        fs::remove_dir_all(folder)?;
    }
    stage.environment.nodes[0].copy_snapshot(&name, &store).await?;
    stage.destroy(&all).await?;
    stage.restore_from(&cluster).await?;
    verify_recovery(stage).await
}

pub(super) async fn oversized_heads(stage: &mut Stage<'_>) -> Result<()> {
    build_history(stage).await?;
    stage.delete_witnesses(0).await?;
    let client = stage.client.clone().for_tenant("exploding");
    let all = stage.all();
    let api = stage.api(0);
    let explode = || async {
        match client.write(&api, encode_explosion(wall_ms())).await {
            WriteOutcome::Acked => Ok(()),
            WriteOutcome::NotSent(reason) | WriteOutcome::Unknown(reason) => Err(reason),
        }
    };
    for _ in 0..EXPLOSION_REQUESTS {
        retry("create series", explode).await?;
    }
    stage.log_step("restart with a budget that is too small");
    stage.kill(&all).await;
    stage.environment.set_flags([stage.environment.flags(), &[SMALL_HEADS.to_owned()]].concat());
    stage.start_and_settle(&all).await?;
    let is_refused = explode().await.is_err_and(|reason| reason.contains("not enough memory"));
    stage.expect("new series are refused", true, is_refused);
    retry("delete the series", || client.delete_series(&api, EXPLODING_METRIC)).await?;
    retry("create series again", explode).await?;
    verify_recovery(stage).await
}

pub(super) async fn one_survivor(stage: &mut Stage<'_>) -> Result<()> {
    build_history(stage).await?;
    let survivor = 0;
    let others = [1, 2];
    stage.log_step("kill the survivor, so that it misses samples, seals and a deletion");
    stage.kill(&[survivor]).await;
    stage.delete_witnesses(others[0]).await?;
    // New leaders replace the shipped WAL with a snapshot, which no longer has the deletion as a command.
    stage.kill(&others).await;
    stage.start(&others).await?;
    stage.wait_for_more(SAMPLES_SEALED).await?;
    wait_until_shipped(stage, others[0]).await?;
    stage.destroy(&others).await?;
    stage.environment.recover(survivor).await?;
    stage.start_and_settle(&stage.all()).await?;
    verify_recovery(stage).await
}

pub(super) async fn lost_partitions(stage: &mut Stage<'_>) -> Result<()> {
    build_history(stage).await?;
    stage.delete_witnesses(0).await?;
    let victims = quorum_of_a_partition(stage).await?;
    let queried = stage.all().into_iter().find(|at| !victims.contains_key(at)).context("no node is left")?;
    let nodes: Vec<usize> = victims.keys().copied().collect();
    stage.destroy(&nodes).await?;

    let api = stage.api(queried);
    let environment = &*stage.environment;
    for id in victims.values() {
        retry("remove a node", || stage.client.force_removal(&api, id)).await?;
    }
    let lost = || async {
        let status = stage.client.status(&api).await?;
        let is_lost = status.partitions.iter().any(|partition| partition.state == "lost");
        if is_lost { Ok(()) } else { Err("no partition is lost".to_owned()) }
    };
    retry("see the lost partitions", lost).await?;
    stage.log_step("restart the lost partitions");
    environment.cluster_command(queried, &["restart-partitions", "--yes", "--timeout=55s"]).await?;
    for &at in &nodes {
        stage.environment.replace(at).await?;
    }
    stage.start_and_settle(&nodes).await?;
    verify_recovery(stage).await
}

pub(super) async fn old_disks(stage: &mut Stage<'_>) -> Result<()> {
    let cluster = build_history(stage).await?;
    let all = stage.all();
    stage.log_step("copy the disks");
    stage.kill(&all).await;
    for node in &stage.environment.nodes {
        node.back_up().await?;
    }
    stage.start_and_settle(&all).await?;
    stage.wait_for_more(SAMPLES_SEALED).await?;
    stage.delete_witnesses(0).await?;
    stage.destroy(&all).await?;
    for node in &stage.environment.nodes {
        node.restore_backup().await?;
    }
    stage.expect_refusal("the object store is newer than --storage.path").await?;
    stage.restore_from(&cluster).await?;
    verify_recovery(stage).await
}

pub(super) async fn first_disk(stage: &mut Stage<'_>) -> Result<()> {
    let client = stage.client.clone().for_tenant("first");
    let api = stage.api(0);
    let ts_ms = wall_ms();
    let first_write = || async {
        while witnesses::write(&client, &api, KEPT, ts_ms).await.is_err() {
            tokio::time::sleep(FIRST_WRITE_PAUSE).await;
        }
    };
    let mut waiting = stage.all();
    let mut is_acknowledged = false;
    while !is_acknowledged {
        anyhow::ensure!(!waiting.is_empty(), "no write was acknowledged within {FIRST_WRITE_TIMEOUT:?}");
        stage.log_step("start a node");
        stage.start(&[waiting.remove(0)]).await?;
        let patience = if waiting.is_empty() { FIRST_WRITE_TIMEOUT } else { START_GAP };
        is_acknowledged = timeout(patience, first_write()).await.is_ok();
    }
    stage.kill(&[0]).await;
    stage.log_step("a write was acknowledged, so replace the first disk");
    stage.environment.replace(0).await?;
    waiting.push(0);
    stage.start_and_settle(&waiting).await?;
    stage.expect("samples of the first write", SERIES, witnesses::count(&client, &api, KEPT).await?);
    stage.wait_for_more(SAMPLES_SEALED).await
}

pub(super) async fn lost_claim(stage: &mut Stage<'_>) -> Result<()> {
    let store = store_directory(stage)?;
    let cluster = build_history(stage).await?;
    let all = stage.all();
    stage.delete_witnesses(0).await?;
    stage.destroy(&all).await?;
    fs::remove_file(store.join("v1/cluster.json"))?;
    let before = contents(&store)?;
    stage.expect_refusal("v1/cluster.json is missing").await?;
    let after = contents(&store)?;
    let changed = before.iter().filter(|(path, content)| after.get(*path) != Some(content)).count();
    stage.expect("objects that the new cluster deleted or changed", 0, changed);
    stage.wipe(&all).await?;
    stage.restore_from(&cluster).await?;
    verify_recovery(stage).await
}

fn store_directory(stage: &Stage<'_>) -> Result<PathBuf> {
    Ok(stage.environment.objects.as_ref().context("this disaster needs --store=directory")?.path.clone())
}

/// Starts the cluster, and waits until it has witnesses and data files. Returns its id.
async fn build_history(stage: &mut Stage<'_>) -> Result<String> {
    stage.start_and_settle(&stage.all()).await?;
    stage.create_witnesses().await?;
    stage.log_step("wait for data files");
    stage.wait_for_more(SAMPLES_SEALED).await?;
    stage.cluster_id().await
}

/// Checks the witnesses, before and after new leaders have compacted the data files.
async fn verify_recovery(stage: &mut Stage<'_>) -> Result<()> {
    stage.recovered();
    stage.observe_witnesses().await?;
    stage.log_step("force elections, and wait for a compaction");
    let all = stage.all();
    stage.kill(&all).await;
    stage.start_and_settle(&all).await?;
    stage.wait_for_more(BYTES_COMPACTED).await?;
    stage.observe_witnesses().await
}

/// Waits until all partitions have a leader whose shipping is up to date, as it normally is.
async fn wait_until_shipped(stage: &Stage<'_>, at: usize) -> Result<()> {
    let api = stage.api(at);
    let shipped = || async {
        let partitions = stage.client.status(&api).await?.partitions.len();
        let shipping = stage.client.data(&api, "/api/v1/status/shipping").await?;
        let is_current = |led: &&serde_json::Value| led["unshipped_age_seconds"].as_f64().is_some_and(|age| age < 2.0);
        let current = shipping["partitions"].as_array().into_iter().flatten().filter(is_current).count();
        if current == partitions { Ok(()) } else { Err(shipping.to_string()) }
    };
    retry("see that shipping is up to date", shipped).await
}

/// Returns the indexes and member ids of two nodes that share a partition, and without which the metadata group keeps
/// its quorum.
async fn quorum_of_a_partition(stage: &Stage<'_>) -> Result<BTreeMap<usize, String>> {
    let api = stage.api(0);
    let status = retry("read the status", || stage.client.status(&api)).await?;
    let mut members = BTreeMap::new();
    for at in stage.all() {
        members.insert(stage.environment.id_of(at).await?, at);
    }
    let mut pairs = status.partitions.iter().filter_map(|partition| {
        let replicas = || partition.replicas.iter().filter_map(|replica| replica["node"].as_str());
        let is_voter = |id: &&str| status.metadata.voters.iter().any(|voter| voter == id);
        let pair = [replicas().find(|id| !is_voter(id))?, replicas().find(is_voter)?];
        pair.into_iter().map(|id| Some((*members.get(id)?, id.to_owned()))).collect()
    });
    pairs.next().context("every replica is on a voter of the metadata group")
}

/// Reads all files below a directory.
fn contents(dir: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(contents(&path)?);
        } else {
            files.insert(path.clone(), fs::read(path)?);
        }
    }
    Ok(files)
}
