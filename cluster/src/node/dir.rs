//! The node's directory, which provides the process lock and the node's identity.
//!
//! The file `lock` is locked while a process runs. `node.json` holds the node id. The id is chosen once and never used
//! with a different WAL, so a lost WAL is not silently replaced. `node.json` has a backup, which is used if it is
//! missing or corrupt.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pharos_fs::{FileSystem, LockGuard, is_lost, read_all, replace};
use pharos_model::NodeId;
use pharos_rpc::protocol::{PROTOCOL, PROTOCOL_FIRST};
use serde::{Deserialize, Serialize};
use tracing::{error, warn};

use crate::meta::Cluster;

/// The reason why a node's directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DirError {
    #[error("{dir} is used by another process, which holds the lock file {lock}")]
    Locked { dir: PathBuf, lock: PathBuf },
    #[error("cannot read or write {path}")]
    Io { path: PathBuf, source: io::Error },
    #[error("cannot read {path}: {reason}. Delete nothing: see docs/manual/troubleshooting.md#nodejson")]
    Damaged { path: PathBuf, reason: String },
    #[error("{path} has version {version}, which this release cannot read: start the newer release again")]
    Version { path: PathBuf, version: u32 },
    #[error(
        "{path} is of a cluster with protocol version {protocol}, this release knows those up to {PROTOCOL}: start the newer release again"
    )]
    Protocol { path: PathBuf, protocol: u32 },
    #[error(
        "{} is missing, but there is a write-ahead log. Check that the right disk is mounted. Delete nothing: see \
         docs/manual/troubleshooting.md#nodejson",
        dir.join(name).display()
    )]
    NoName { dir: PathBuf, name: &'static str },
    #[error("the recovery of {dir} was interrupted: run `pharos cluster recover` again")]
    RecoveryInterrupted { dir: PathBuf },
}

const NAME_FILE: &str = "node.json";
const COPY_FILE: &str = "node.copy.json";
/// The format versions of `node.json`: the first while protocol version 1 is in effect, and the second afterwards.
/// Binaries that support only protocol version 1 accept only the first.
const VERSIONS: [u32; 2] = [1, 2];

/// The content of `node.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct NodeIdentity {
    version: u32,
    node_id: NodeId,
    /// Whether all groups have been created. From then on, the WAL must not be empty.
    initialized: bool,
    /// The cluster that admitted the node, or that it was in when it was last opened. Missing if a binary without
    /// cluster support opened it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cluster: Option<ClusterIdentity>,
    /// Whether the cluster has ever had other members, which may rely on this node's data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(rename = "had_others")]
    had_other_members: bool,
    /// The addresses through which the node rejoins after giving up its previous id. Cleared once it has rejoined.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "comes_back_through")]
    rejoin_addresses: Vec<String>,
    /// Whether files from the node's previous id have yet to be removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(rename = "is_unclean")]
    has_old_files: bool,
    /// The protocol version in effect. Missing for version 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    protocol: Option<u32>,
    /// The id of the new cluster, while this node is being made its only member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recovering_as: Option<String>,
}

impl NodeIdentity {
    fn fresh(node_id: NodeId) -> Self {
        Self {
            version: VERSIONS[0],
            node_id,
            initialized: false,
            cluster: None,
            had_other_members: false,
            rejoin_addresses: Vec::new(),
            has_old_files: false,
            protocol: None,
            recovering_as: None,
        }
    }
}

/// The identity of a node's cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterIdentity {
    /// The cluster id, as 32 hexadecimal digits.
    pub id: String,
    /// The cluster name. Empty if it has none.
    pub name: String,
}

impl ClusterIdentity {
    fn of(cluster: &Cluster) -> Self {
        Self { id: cluster.id.clone(), name: cluster.name.clone() }
    }
}

/// A locked directory. Dropping it unlocks it.
#[derive(Debug)]
pub struct NodeDir {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    identity: Option<NodeIdentity>,
    _lock: LockGuard,
}

impl NodeDir {
    /// Locks the directory for this process, creating it if it is missing.
    pub fn lock(fs: Arc<dyn FileSystem>, dir: &Path) -> Result<Self, DirError> {
        let io_error = |path: &Path, source| DirError::Io { path: path.to_owned(), source };
        fs.create_dir_all(dir).map_err(|error| io_error(dir, error))?;
        let lock_path = dir.join("lock");
        let lock = fs.lock(&lock_path).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => DirError::Locked { dir: dir.to_owned(), lock: lock_path.clone() },
            _ => io_error(&lock_path, error),
        })?;

        let (named, copied) = [NAME_FILE, COPY_FILE].map(|name| read_identity(&*fs, &dir.join(name))).into();
        let mut dir = Self { fs, path: dir.to_owned(), identity: None, _lock: lock };
        match (named, copied) {
            (Ok(None) | Err(DirError::Damaged { .. }), Ok(Some(copy))) => {
                error!(dir = %dir.path.display(), "{NAME_FILE} was missing or damaged and is restored from its copy. Nothing is lost. Check the disk");
                dir.write(copy)?;
            }
            (named, copied) => {
                dir.identity = named?;
                // Refresh the backup. Older binaries do not write it, so it may be stale.
                let copied = copied.ok().flatten();
                if let Some(identity) = dir.identity.as_ref().filter(|identity| copied.as_ref() != Some(identity))
                    && let Err(error) = dir.write_file(COPY_FILE, identity)
                {
                    warn!(%error, "cannot write {COPY_FILE}, a copy of {NAME_FILE}: the next start tries again");
                }
            }
        }

        if dir.identity.is_none() && dir.has_log() {
            return Err(DirError::NoName { dir: dir.path, name: NAME_FILE });
        }
        Ok(dir)
    }

    /// Returns the ID of the cluster that the directory belongs to, if it can be read. It takes no lock and writes nothing.
    pub fn cluster_id_in(fs: &dyn FileSystem, dir: &Path) -> Option<String> {
        let read = |name: &str| read_identity(fs, &dir.join(name)).ok().flatten();
        read(NAME_FILE).or_else(|| read(COPY_FILE))?.cluster.map(|cluster| cluster.id)
    }

    pub(super) fn has_log(&self) -> bool {
        let names = self.fs.list_files(&self.log_dir()).unwrap_or_default();
        names.iter().any(|name| pharos_wal::segment::parse_name(name).is_some())
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn fs(&self) -> Arc<dyn FileSystem> {
        Arc::clone(&self.fs)
    }

    pub(crate) fn log_dir(&self) -> PathBuf {
        self.path.join("log")
    }

    pub(crate) fn meta_dir(&self) -> PathBuf {
        self.path.join("meta")
    }

    /// Returns the node's id. If it has none, `fresh` is stored as its id.
    pub(crate) fn node_id(&mut self, fresh: NodeId) -> Result<NodeId, DirError> {
        match &self.identity {
            Some(identity) if identity.recovering_as.is_some() => {
                Err(DirError::RecoveryInterrupted { dir: self.path.clone() })
            }
            Some(identity) => Ok(identity.node_id),
            None => {
                self.write(NodeIdentity::fresh(fresh))?;
                Ok(fresh)
            }
        }
    }

    pub(super) fn stored_node_id(&self) -> Option<NodeId> {
        self.identity.as_ref().map(|identity| identity.node_id)
    }

    /// Returns the id of the new cluster, if a recovery has begun and not finished.
    pub(super) fn recovering_as(&self) -> Option<&str> {
        self.identity.as_ref()?.recovering_as.as_deref()
    }

    /// Keeps the node from starting until the recovery has finished. Older binaries stop at the protocol version.
    pub(super) fn begin_recovery(&mut self, cluster_id: &str) -> Result<(), DirError> {
        let Some(identity) = self.identity.clone() else { return Ok(()) };
        let recovering_as = Some(cluster_id.to_owned());
        self.write(NodeIdentity { version: VERSIONS[1], protocol: Some(PROTOCOL), recovering_as, ..identity })
    }

    /// Records that the node is the only member of `cluster`, and has never had others in it.
    pub(super) fn finish_recovery(&mut self, cluster: &Cluster) -> Result<(), DirError> {
        let Some(node_id) = self.stored_node_id() else { return Ok(()) };
        self.write(NodeIdentity {
            version: VERSIONS[1],
            initialized: true,
            cluster: Some(ClusterIdentity::of(cluster)),
            protocol: Some(PROTOCOL),
            ..NodeIdentity::fresh(node_id)
        })
    }

    pub(crate) fn is_initialized(&self) -> bool {
        self.identity.as_ref().is_some_and(|identity| identity.initialized)
    }

    /// Returns the cluster that admitted the node, or that it was in when it was last open.
    pub fn cluster(&self) -> Option<&ClusterIdentity> {
        self.identity.as_ref()?.cluster.as_ref()
    }

    /// Records that a cluster has admitted the node. This must be written before the node takes part in anything: it
    /// may then become a voter, and a cluster that needs its vote to commit could not admit it a second time.
    ///
    /// Files from a previous id are removed first.
    pub(crate) fn join(&mut self, cluster: &Cluster) -> Result<(), DirError> {
        self.remove_old_files()?;
        let cluster = Some(ClusterIdentity::of(cluster));
        match &self.identity {
            Some(identity) if identity.cluster != cluster => self.write(NodeIdentity { cluster, ..identity.clone() }),
            _ => Ok(()),
        }
    }

    /// Records that all groups have been created, in this cluster.
    pub(crate) fn record(&mut self, cluster: &Cluster) -> Result<(), DirError> {
        let cluster = Some(ClusterIdentity::of(cluster));
        match &self.identity {
            Some(identity) if !identity.initialized || identity.cluster != cluster => self.write(NodeIdentity {
                initialized: true,
                cluster,
                rejoin_addresses: Vec::new(),
                ..identity.clone()
            }),
            _ => Ok(()),
        }
    }

    pub(crate) fn had_other_members(&self) -> bool {
        self.identity.as_ref().is_some_and(|identity| identity.had_other_members)
    }

    /// Records that the cluster has other members.
    pub(crate) fn note_others(&mut self) -> Result<(), DirError> {
        match &self.identity {
            Some(identity) if !identity.had_other_members => {
                self.write(NodeIdentity { had_other_members: true, ..identity.clone() })
            }
            _ => Ok(()),
        }
    }

    /// Returns whether the directory was last used with a protocol version before `oldest`.
    pub(crate) fn is_outdated(&self, oldest: u32) -> bool {
        self.identity.as_ref().is_some_and(|it| it.initialized && it.protocol.unwrap_or(PROTOCOL_FIRST) < oldest)
    }

    /// Records the protocol version in effect. Binaries that do not support it then reject the directory, because they
    /// cannot read what the node writes from here on.
    pub(crate) fn note_protocol(&mut self, protocol: u32) -> Result<(), DirError> {
        match &self.identity {
            Some(identity) if protocol > identity.protocol.unwrap_or(PROTOCOL_FIRST) => {
                self.write(NodeIdentity { version: VERSIONS[1], protocol: Some(protocol), ..identity.clone() })
            }
            _ => Ok(()),
        }
    }

    /// Gives up the node's id, because its disk no longer holds the data that other nodes rely on. The node becomes a
    /// fresh node that rejoins its cluster through the addresses in `through`, or follows its flags if there are none.
    /// The old files are kept until it has found a cluster.
    pub(crate) fn reset_identity(&mut self, fresh: NodeId, through: Vec<String>) -> Result<(), DirError> {
        self.write(NodeIdentity { rejoin_addresses: through, has_old_files: true, ..NodeIdentity::fresh(fresh) })
    }

    /// Returns whether the directory still holds files from a previous id.
    pub(crate) fn has_old_files(&self) -> bool {
        self.identity.as_ref().is_some_and(|identity| identity.has_old_files)
    }

    /// Returns the addresses through which a node that gave up its id rejoins. Empty for other nodes.
    pub(crate) fn rejoin_addresses(&self) -> &[String] {
        self.identity.as_ref().map_or(&[], |identity| &identity.rejoin_addresses)
    }

    /// Removes the files of a previous id, except for the saved copies of damaged segments. Safe to repeat after a
    /// crash. If they had data, a cluster must first have admitted the node, which checks that none of it is lost.
    pub(crate) fn remove_old_files(&mut self) -> Result<(), DirError> {
        let Some(identity) = self.identity.clone().filter(|identity| identity.has_old_files) else { return Ok(()) };
        for (dir, is_old) in
            [(self.log_dir(), pharos_wal::is_file_name as fn(&str) -> bool), (self.meta_dir(), |_| true)]
        {
            remove_files(&*self.fs, &dir, is_old).map_err(|source| DirError::Io { path: dir, source })?;
        }
        self.write(NodeIdentity { has_old_files: false, ..identity })
    }

    fn write(&mut self, identity: NodeIdentity) -> Result<(), DirError> {
        // Write the backup first, so that it is never older than the main file.
        self.write_file(COPY_FILE, &identity)?;
        self.write_file(NAME_FILE, &identity)?;
        self.identity = Some(identity);
        Ok(())
    }

    fn write_file(&self, name: &str, identity: &NodeIdentity) -> Result<(), DirError> {
        let path = self.path.join(name);
        let json = serde_json::to_vec(identity).map_err(io::Error::other);
        json.and_then(|json| replace(&*self.fs, &path, &json)).map_err(|source| DirError::Io { path, source })
    }
}

fn remove_files(fs: &dyn FileSystem, dir: &Path, which: fn(&str) -> bool) -> io::Result<()> {
    let names = match fs.list_files(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        names => names?,
    };
    for name in names.iter().filter(|name| which(name)) {
        fs.remove_file(&dir.join(name))?;
    }
    fs.sync_dir(dir)
}

fn read_identity(fs: &dyn FileSystem, path: &Path) -> Result<Option<NodeIdentity>, DirError> {
    let damaged =
        |error: &dyn std::error::Error| DirError::Damaged { path: path.to_owned(), reason: error.to_string() };
    let bytes = match fs.open(path).and_then(|file| read_all(&*file)) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) if is_lost(&error) => return Err(damaged(&error)),
        Err(source) => return Err(DirError::Io { path: path.to_owned(), source }),
    };
    let identity: NodeIdentity = serde_json::from_slice(&bytes).map_err(|error| damaged(&error))?;
    if !VERSIONS.contains(&identity.version) {
        return Err(DirError::Version { path: path.to_owned(), version: identity.version });
    }
    if let Some(protocol) = identity.protocol.filter(|protocol| *protocol > PROTOCOL) {
        return Err(DirError::Protocol { path: path.to_owned(), protocol });
    }
    Ok(Some(identity))
}
