//! Keeps the nodes of a new cluster from serving until every partition has its full replica set.
//!
//! The first node creates each partition with a single replica, and the others are added afterwards. So does a restore
//! with the partitions of later eras. A write that was acknowledged in between would be on one disk only. A marker file
//! makes the wait outlast a restart, and keeps it from applying to an established cluster that is short of replicas.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use pharos_cluster::member::Phase;
use pharos_cluster::meta::{MemberState, Topology};
use pharos_cluster::node::RaftNode;
use pharos_cluster::placement::replication_factor;
use pharos_fs::FileSystem;
use tokio::sync::watch;
use tracing::{info, warn};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// With this many replicas, an acknowledged write is on more than one disk.
const CATCH_UP_REPLICAS: usize = 2;

/// The wait of a node that has never served.
pub(crate) struct Formation {
    files: Arc<dyn FileSystem>,
    marker: PathBuf,
    replicas: usize,
    is_catch_up: bool,
}

impl Formation {
    /// Returns the wait that applies to this start, if any. Call it before `cluster_dir` is created.
    pub(crate) fn begin(files: Arc<dyn FileSystem>, cluster_dir: &Path, initial_nodes: usize) -> Option<Self> {
        let (marker, replicas) = (marker_of(cluster_dir), replication_factor(initial_nodes));
        if replicas < 2 || !is_empty(&*files, cluster_dir) && files.read(&marker).is_err() {
            return None;
        }
        // If the storage path cannot be written, opening the node fails next, with a better message.
        let parent = marker.parent().unwrap_or(Path::new("."));
        let _ = files.create_dir_all(parent).and_then(|()| files.create(&marker)).and_then(|_| files.sync_dir(parent));
        Some(Self { files, marker, replicas, is_catch_up: false })
    }

    /// Returns the wait of a node whose old disk takes over a newer store, which may add partitions. A quorum of old
    /// disks must be enough, so it does not wait for the last replica.
    pub(crate) fn of_catch_up(files: Arc<dyn FileSystem>, cluster_dir: &Path, node: &RaftNode) -> Self {
        let members = node.meta().topology().borrow().active().count();
        Self {
            files,
            marker: marker_of(cluster_dir),
            replicas: replication_factor(members).min(CATCH_UP_REPLICAS),
            is_catch_up: true,
        }
    }

    /// Returns when all partitions have their replicas, however long that takes.
    pub(crate) async fn wait(&self, node: &RaftNode, phase: &watch::Sender<Phase>) {
        let is_formed = || {
            let meta_voters = node.meta_group().status().all_voters().len();
            self.is_formed(&node.meta().topology().borrow(), meta_voters)
        };
        if !is_formed() {
            let forming = Phase::Forming { replicas: self.replicas };
            info!("{forming}");
            phase.send_replace(forming);
            while !is_formed() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            phase.send_replace(Phase::Member);
        }
    }

    fn is_formed(&self, topology: &Topology, meta_voters: usize) -> bool {
        // A cluster that has drained or removed a node is not new, and may have fewer nodes than it started with.
        let has_left = |state| matches!(state, MemberState::Draining | MemberState::Removed);
        let is_established = !self.is_catch_up && topology.members.values().any(|member| has_left(member.state));
        // The partitions of an era that is being prepared get no samples yet, and only an open node creates them.
        let mut in_use = topology.placement.iter().take(topology.partitions_in_use().into());
        is_established || meta_voters >= self.replicas && in_use.all(|placed| placed.replicas.len() >= self.replicas)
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

fn marker_of(cluster_dir: &Path) -> PathBuf {
    cluster_dir.with_extension("forming")
}

/// Returns whether a directory is missing or empty.
pub(crate) fn is_empty(files: &dyn FileSystem, dir: &Path) -> bool {
    files.list(dir).unwrap_or_default().is_empty()
}
