//! Moves a node that is only an Alertmanager to another cluster with the same label, when two clusters meet.
//!
//! The node writes its silences to a file and restarts. It then sets its Raft state aside, joins as a new node and
//! imports the silences. Its alerts and its notification log are outside the Raft state, and are merged with those of
//! its new peers as after a network partition. `docs/format/cluster-move.md` describes the file.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use pharos_alertmanager::mute::silence::Silence;
use pharos_fs::{Disk, replace};
use pharos_model::causes::with_causes;
use pharos_replica::config::NodeConfig;
use pharos_watch::Latest;
use serde::{Deserialize, Serialize};
use tracing::{info, warn};

use crate::Node;
use crate::alerting::alertmanager::OwnAlertmanager;

const FILE: &str = "cluster-move.json";
const VERSION: u32 = 1;
/// The folders that belong to the old cluster, and the folder to which they are moved.
const CLUSTER_FOLDERS: [&str; 3] = ["head", "objects", "cluster"];
const SET_ASIDE: &str = "previous-cluster";
const IMPORT_ATTEMPTS_MAX: usize = 3;
const IMPORT_RETRY: Duration = Duration::from_secs(2);

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Move {
    version: u32,
    /// The id of the cluster that the node leaves.
    from: String,
    /// The addresses of members of the cluster that it joins.
    through: Vec<String>,
    is_set_aside: bool,
    /// The silences by id, in their stored form.
    silences: BTreeMap<String, String>,
}

impl Move {
    fn read(storage_path: &Path) -> io::Result<Option<Self>> {
        let bytes = match std::fs::read(storage_path.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            bytes => bytes?,
        };
        let read: Self = serde_json::from_slice(&bytes)?;
        if read.version != VERSION {
            return Err(io::Error::other(format!("{FILE} has version {}, from a newer release", read.version)));
        }
        Ok(Some(read))
    }

    fn write(&self, storage_path: &Path) -> io::Result<()> {
        replace(&Disk, &storage_path.join(FILE), &serde_json::to_vec(self)?)
    }

    /// Moves the old cluster's folders out of the way. It is safe to repeat after a crash.
    fn set_aside(&mut self, storage_path: &Path) -> io::Result<()> {
        let aside = storage_path.join(SET_ASIDE).join(&self.from);
        std::fs::create_dir_all(&aside)?;
        for name in CLUSTER_FOLDERS.into_iter().filter(|name| storage_path.join(name).exists()) {
            // The node has left this cluster once before.
            if aside.join(name).exists() {
                std::fs::remove_dir_all(aside.join(name))?;
            }
            std::fs::rename(storage_path.join(name), aside.join(name))?;
        }
        self.is_set_aside = true;
        self.write(storage_path)
    }
}

/// Waits until the node should move, and returns the addresses through which it joins.
pub async fn wanted(node: &Node, config: &NodeConfig) -> Vec<String> {
    match &node.member {
        Some(member) if config.is_only_alertmanager => member.better_cluster().await,
        _ => std::future::pending().await,
    }
}

/// Records a move. The node must have stopped accepting silences, and must restart afterwards.
pub fn begin(node: &Node, config: &NodeConfig, through: Vec<String>) -> io::Result<()> {
    // The silences of an earlier move may not have been imported yet.
    let mut silences = Move::read(&config.storage_path)?.unwrap_or_default().silences;
    let stored = node.meta().silences().latest();
    silences.extend(stored.iter().map(|(id, text)| (id.to_string(), text.content.to_string())));
    let from = node.cluster_id().to_owned();
    Move { version: VERSION, from, through, is_set_aside: false, silences }.write(&config.storage_path)
}

/// Prepares the storage path and the peers of a node that is in the middle of a move. Call it before the node opens.
pub fn resume(config: &mut NodeConfig) -> io::Result<()> {
    let Some(cluster) = config.cluster.as_mut().filter(|_| config.is_only_alertmanager) else { return Ok(()) };
    let Some(mut pending) = Move::read(&config.storage_path)? else { return Ok(()) };
    if !pending.is_set_aside {
        pending.set_aside(&config.storage_path)?;
    }
    pending.through.retain(|address| !cluster.initial_nodes.contains(address));
    cluster.initial_nodes.extend(pending.through);
    Ok(())
}

/// Imports the silences of a move, which completes it. It runs before the node notifies.
pub async fn finish(alertmanager: &OwnAlertmanager, config: &NodeConfig) -> io::Result<()> {
    let Some(pending) = Move::read(&config.storage_path)?.filter(|it| it.is_set_aside) else { return Ok(()) };
    let decode = |(id, stored): (&String, &String)| Silence::from_stored(id, stored).ok();
    let silences: Vec<_> = pending.silences.iter().filter_map(decode).collect();
    for _ in 0..IMPORT_ATTEMPTS_MAX {
        match alertmanager.silences().take_over(silences.clone()).await {
            Ok(imported) => {
                info!(silences = imported.written, "this node has moved to the cluster of its peers");
                return std::fs::remove_file(config.storage_path.join(FILE));
            }
            Err(error) => warn!(error = with_causes(&error), "cannot import the silences of the previous cluster yet"),
        }
        tokio::time::sleep(IMPORT_RETRY).await;
    }
    warn!("starting without the silences of the previous cluster: the next start imports them");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_opens_and_the_old_cluster_is_set_aside_once() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path();
        std::fs::write(path.join(FILE), include_str!("testdata/cluster-move-1.json")).unwrap();
        for name in ["cluster", "head", "alertmanager"] {
            std::fs::create_dir(path.join(name)).unwrap();
        }
        let mut pending = Move::read(path).unwrap().unwrap();
        assert_eq!((&*pending.through[0], pending.is_set_aside, pending.silences.len()), ("b:9094", false, 1));
        assert!(pending.silences.iter().all(|(id, stored)| Silence::from_stored(id, stored).is_ok()));
        pending.set_aside(path).unwrap();
        assert!(Move::read(path).unwrap().unwrap().is_set_aside);
        assert!(!path.join("cluster").exists() && path.join("alertmanager").exists());
        assert!(path.join(SET_ASIDE).join(&pending.from).join("cluster").exists());
    }
}
