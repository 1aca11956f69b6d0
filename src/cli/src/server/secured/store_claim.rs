//! Reads which cluster an object store belongs to, before a node has written anything.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use pharos_fs::Disk;
use pharos_storage::object::{Bucket, Claim, ObjectMetrics};
use prometheus::Registry;

const TIMEOUT: Duration = Duration::from_secs(15);

/// Fails unless a new cluster can use the store. That also stops a leftover `--init` on a node that has lost its disk.
pub(super) fn ensure_unclaimed(url: &str) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let Some(Claim { cluster, .. }) = runtime.block_on(Box::pin(read(url)))? else { return Ok(()) };
    bail!(
        "the object store belongs to cluster {cluster}. To add this node to it, pass --join with a token from \
         `pharos cluster join-token` instead of --init. If all of its nodes are lost, add --recovery-key-file=FILE \
         --object-store.restore-from={cluster}"
    )
}

pub(super) async fn read(url: &str) -> anyhow::Result<Option<Claim>> {
    let reading = async {
        let bucket = Bucket::open(url, std::env::vars(), Arc::new(Disk), ObjectMetrics::register(&Registry::new())?)?;
        let claim = tokio::time::timeout(TIMEOUT, bucket.for_health_checks().read_claim()).await;
        anyhow::Ok(claim.context("it does not respond")??)
    };
    reading.await.with_context(|| format!("cannot read the object store {url}"))
}
