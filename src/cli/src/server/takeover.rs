//! Asks on a terminal before a node starts whose restore would take the object store from another cluster.
//!
//! A server can have a terminal at which nobody sits, as under `docker run -t` or in tmux. Every wait here is therefore
//! bounded, and a restart that takes nothing over is not asked.

use std::time::Duration;

use anyhow::ensure;
use pharos_cluster::node::NodeDir;
use pharos_fs::Disk;
use pharos_maintenance::store_monitor::open_bucket;
use pharos_replica::config::{CLUSTER_DIR, NodeConfig};
use pharos_replica::host::RealHost;
use pharos_storage::object::ObjectMetrics;
use prometheus::Registry;
use tokio::runtime::Runtime;

use super::super::{confirm, eprint_line};

/// The longest time by which an object store that does not respond delays the start.
const CLAIM_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long the question waits for a reply.
const REPLY_WAIT_MAX: Duration = Duration::from_secs(30);

/// Fails if the node must not start.
pub(super) fn ask(config: &NodeConfig, runtime: &Runtime) -> anyhow::Result<()> {
    let Some(from) = config.restore_from.as_deref() else { return Ok(()) };
    if config.is_restore_confirmed || config.is_query_node() || !confirm::has_terminal() {
        return Ok(());
    }

    let own = NodeDir::cluster_id_in(&Disk, &config.storage_path.join(CLUSTER_DIR));
    // A cluster that names itself only catches up with its store.
    if own.as_deref() == Some(from) {
        return Ok(());
    }
    // If the store cannot be read, the start of a new cluster is taken for a takeover, and a restart is not.
    if !runtime.block_on(Box::pin(is_owner(config, from))).unwrap_or(own.is_none()) {
        return Ok(());
    }

    eprint_line(preview(config, from));
    let has_reply = confirm::ask_within(REPLY_WAIT_MAX)?;
    // Scripts have always restored without a reply, and an unforced restore still refuses a running cluster.
    ensure!(
        has_reply || !config.forces_restore,
        "no reply, so nothing was changed. In a script, pass --object-store.restore-confirmed"
    );
    Ok(())
}

/// Returns whether the store belongs to `cluster`.
async fn is_owner(config: &NodeConfig, cluster: &str) -> anyhow::Result<bool> {
    let bucket = open_bucket(config, &RealHost, ObjectMetrics::register(&Registry::new())?)?;
    let claim = tokio::time::timeout(CLAIM_WAIT_MAX, bucket.read_claim()).await??;
    Ok(claim.is_some_and(|claim| claim.cluster == cluster))
}

fn preview(config: &NodeConfig, from: &str) -> String {
    let store = config.object_store.as_deref().unwrap_or("in the storage path");
    let (condition, without_reply) =
        if config.forces_restore { ("even if", "exits") } else { ("unless", "starts the restore") };
    format!(
        "A new cluster takes the object store {store} from cluster {from}, {condition} that is still running.\n\
         That cluster can then no longer use it. `pharos backup give-back` returns the store, but not the data that \
         the new cluster has deleted by then.\n\
         `pharos backup verify` shows what would be restored, and changes nothing.\n\
         Without a reply within {} seconds, this node {without_reply}.",
        REPLY_WAIT_MAX.as_secs()
    )
}
