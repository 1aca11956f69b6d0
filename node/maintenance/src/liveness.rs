//! Finds out through the object store whether a cluster or one of its nodes is running, and responds to both checks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::{join, join_all};
use pharos_cluster::quorum::QUORUM_SILENCE_MAX;
use pharos_model::{Clock, NodeId};
use pharos_replica::local_partitions::LocalPartitions;
use pharos_storage::backup::{Knock, KnockResponse, NodeKnock, Standing};
use pharos_storage::object::{Bucket, ObjectError};
use pharos_watch::Latest;
use tokio::time::{Instant, sleep, timeout};
use tracing::info;

use crate::disk_counter::{COUNT_INTERVAL, counts_of_older_release};

/// The interval at which a node looks for a knock.
const LISTEN_INTERVAL: Duration = Duration::from_secs(2);
/// The time within which each running node looks at least twice.
const KNOCK_WAIT: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A store that is slower than this shows nothing about a node, because its response would be late too.
const ASK_TIMEOUT: Duration = Duration::from_secs(3);
/// A member that was removed while it was cut off does not know that, and knocks although nobody misses it. Nodes look
/// for such knocks once in this many rounds, which is before that member would release any alert.
const ROUNDS_FOR_REMOVED_MEMBERS: u64 = 5;

/// Returns whether a node of `cluster` responds. An unanswered knock stays in the store, because deleting it would look
/// like a response to other nodes that are waiting too.
pub(crate) async fn is_running(bucket: &Bucket, cluster: &str) -> Result<bool, ObjectError> {
    let knock = Knock::new(bucket, cluster);
    let counts = counts_of_older_release(bucket, cluster).await?;
    let wait = if counts.is_empty() { KNOCK_WAIT } else { COUNT_INTERVAL + KNOCK_WAIT };
    info!(cluster, ?wait, "checking that the cluster which owns the object store is not running");
    knock.send().await?;
    let deadline = Instant::now() + wait;
    while Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        let has_counted = !counts.is_empty() && counts_of_older_release(bucket, cluster).await? != counts;
        if has_counted || !knock.is_pending().await? {
            // The cluster that takes the store over removes the knock too.
            return Ok(bucket
                .read_claim()
                .await
                .map_or(true, |claim| claim.is_none_or(|claim| claim.cluster == cluster)));
        }
    }
    Ok(false)
}

/// Returns the last responses of nodes, and asks for others. A node is left out if the store fails.
pub(crate) async fn ask_nodes(
    bucket: &Bucket,
    cluster: &str,
    own: NodeId,
    nodes: BTreeSet<NodeId>,
) -> BTreeMap<NodeId, KnockResponse> {
    let bucket = bucket.for_health_checks();
    let ask = |node: NodeId| {
        let knock = NodeKnock::new(&bucket, cluster, node);
        async move { Some((node, timeout(ASK_TIMEOUT, knock.ask()).await.ok()?.ok()?)) }
    };
    let asked: Vec<_> = nodes.into_iter().map(ask).collect();
    let own = NodeKnock::new(&bucket, cluster, own);

    match join(timeout(ASK_TIMEOUT, own.probe()), join_all(asked)).await {
        (Ok(Ok(())), responses) => responses.into_iter().flatten().collect(),
        _ => BTreeMap::new(),
    }
}

/// Responds to the knocks for this node and for its cluster. Never returns. A failing store is reported elsewhere.
pub(crate) async fn respond(bucket: &Bucket, local: &LocalPartitions, clock: &dyn Clock) {
    let bucket = bucket.for_health_checks();
    let cluster = &local.cluster.cluster().id;
    let of_cluster = Knock::new(&bucket, cluster);
    let of_node = NodeKnock::new(&bucket, cluster, local.locator.own);
    // A restore waits only briefly, so a slow response of the node must not delay that of the cluster.
    let clearing = async {
        loop {
            drop(timeout(KNOCK_WAIT, of_cluster.clear()).await);
            sleep(LISTEN_INTERVAL).await;
        }
    };
    join(Box::pin(clearing), Box::pin(respond_for_node(&of_node, local, clock))).await;
}

async fn respond_for_node(knock: &NodeKnock, local: &LocalPartitions, clock: &dyn Clock) {
    let mut is_asked = false;
    for round in 0..=u64::MAX {
        if is_asked || may_be_missed(local, round) {
            let standing = if local.cluster.led_partitions().is_empty() {
                Standing::Follows
            } else if is_asked && has_all_leaders(local).await {
                Standing::Serves
            } else {
                Standing::Leads
            };
            if let Ok(Ok(has_responded)) = timeout(KNOCK_WAIT, knock.respond(standing, clock.now_ms())).await {
                is_asked = has_responded;
            }
        }
        sleep(LISTEN_INTERVAL).await;
    }
}

/// Returns whether another node may knock for this one. Gossip does not count as contact here, because unlike a
/// connection it can work in one direction only.
fn may_be_missed(local: &LocalPartitions, round: u64) -> bool {
    let locator = &local.locator;
    let topology = locator.topology.latest();
    let is_silent = |node| node != locator.own && !locator.peers().is_reachable(node, QUORUM_SILENCE_MAX);
    let misses_peer = topology.storage_members().any(|member| is_silent(member.spec.id));
    let has_removed_members = topology.current_members().count() < topology.members.len();
    misses_peer || has_removed_members && round.is_multiple_of(ROUNDS_FOR_REMOVED_MEMBERS)
}

async fn has_all_leaders(local: &LocalPartitions) -> bool {
    Box::pin(local.cluster.read_indexes(local.partitions(), LISTEN_INTERVAL)).await.values().all(Result::is_ok)
}
