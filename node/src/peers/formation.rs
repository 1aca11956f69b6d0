//! Keeps a node from serving until the partitions that were just created have their replicas.
//!
//! The first node creates each partition with a single replica, and the others are added afterwards. So do a restore and
//! a catch-up with the partitions of later eras. A write that was acknowledged in between would be on one disk only.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use pharos_cluster::member::{Member, Phase};
use pharos_cluster::meta::{MemberState, Topology};
use pharos_cluster::node::RaftNode;
use pharos_cluster::placement::replication_factor;
use pharos_fs::FileSystem;
use pharos_watch::Latest;
use tokio::sync::watch;
use tracing::{info, warn};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// With this many replicas, an acknowledged write is on more than one disk.
const SAFE_REPLICAS_MIN: usize = 2;

/// The wait of a node that has never served. A marker file makes it outlast a restart, and keeps it from applying to an
/// established cluster that is short of replicas.
pub(crate) struct Formation {
    files: Arc<dyn FileSystem>,
    marker: PathBuf,
    replicas: usize,
}

impl Formation {
    /// Returns the wait that applies to this start, if any. Call it before `cluster_dir` is created.
    pub(crate) fn begin(files: Arc<dyn FileSystem>, cluster_dir: &Path, initial_nodes: usize) -> Option<Self> {
        let marker = marker_of(cluster_dir);
        let replicas = replication_factor(initial_nodes);
        if replicas < 2 || !is_empty(&*files, cluster_dir) && files.read(&marker).is_err() {
            return None;
        }
        // If the storage path cannot be written, opening the node fails next, with a better message.
        let parent = marker.parent().unwrap_or(Path::new("."));
        let _ = files.create_dir_all(parent).and_then(|()| files.create(&marker)).and_then(|_| files.sync_dir(parent));
        Some(Self { files, marker, replicas })
    }

    /// Returns when all partitions have their replicas, however long that takes.
    pub(crate) async fn wait(&self, node: &RaftNode, phase: &watch::Sender<Phase>) {
        let is_formed = || async {
            let meta_voters = node.meta_group().status().all_voters().len();
            self.is_formed(&node.meta().topology().latest(), meta_voters)
        };
        wait_until(is_formed, Phase::Forming { replicas: self.replicas }, phase).await;
    }

    fn is_formed(&self, topology: &Topology, meta_voters: usize) -> bool {
        // A cluster that has drained or removed a node is not new, and may have fewer nodes than it started with.
        let has_left = |state| matches!(state, MemberState::Draining | MemberState::Removed);
        let is_established = topology.members.values().any(|member| has_left(member.state));
        is_established || meta_voters.min(fewest_replicas(topology)) >= self.replicas
    }

    /// Waits for the partitions that a restore has added, and ends the wait for all later starts.
    pub(crate) async fn finish(self, node: &RaftNode, phase: &watch::Sender<Phase>) {
        self.wait(node, phase).await;
        match self.files.remove_file(&self.marker) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                warn!(%error, path = %self.marker.display(), "cannot remove the marker of a new cluster");
            }
            _ => {}
        }
    }
}

/// Waits for the replicas of the partitions that a catch-up with the object store has added. A quorum of old disks must
/// be enough to serve, so it does not wait for the last replica while a member is down.
pub(crate) async fn wait_after_catch_up(member: &Member, phase: &watch::Sender<Phase>) {
    let is_replicated = || async {
        let topology = member.node().meta().topology().latest();
        let fewest = fewest_replicas(&topology);
        fewest >= replication_factor(topology.active().count())
            || fewest >= SAFE_REPLICAS_MIN && {
                let nodes = member.status().await.nodes;
                nodes.iter().any(|node| node.state == MemberState::Active && !node.alive)
            }
    };
    let reason = Some("some partitions lack replicas".to_owned());
    wait_until(is_replicated, Phase::CatchingUp { reason }, phase).await;
}

/// Shows `waiting` at `/-/ready` for as long as the condition does not hold.
async fn wait_until<F: Future<Output = bool>>(holds: impl Fn() -> F, waiting: Phase, phase: &watch::Sender<Phase>) {
    if !holds().await {
        info!("{waiting}");
        phase.send_replace(waiting);
        while !holds().await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        phase.send_replace(Phase::Member);
    }
}

/// The partitions of an era that is being prepared do not count. They get no samples yet, and only an open node creates
/// them.
fn fewest_replicas(topology: &Topology) -> usize {
    let in_use = topology.placement.iter().take(topology.partitions_in_use().into());
    in_use.map(|placed| placed.replicas.len()).min().unwrap_or(usize::MAX)
}

fn marker_of(cluster_dir: &Path) -> PathBuf {
    cluster_dir.with_extension("forming")
}

/// Returns whether a directory is missing or empty.
pub(crate) fn is_empty(files: &dyn FileSystem, dir: &Path) -> bool {
    files.list(dir).unwrap_or_default().is_empty()
}
