//! The node's directory: one process at a time, and the node's name.
//!
//! `lock` is locked while a process runs. `node.json` holds the node id: drawn once, never used again by a node with another
//! log, so a log that is gone is not replaced in silence. It has a copy, which is used when it is gone or damaged.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pharos_fs::{FileSystem, LockGuard, is_lost, read_all, replace};
use pharos_model::NodeId;
use pharos_rpc::protocol::{PROTOCOL, PROTOCOL_OLDEST};
use serde::{Deserialize, Serialize};
use tracing::{error, warn};

use crate::meta::Cluster;

/// Why a node's directory cannot be used.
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
}

const NAME_FILE: &str = "node.json";
const COPY_FILE: &str = "node.copy.json";
/// Of the file while the first protocol is in force, and since: programs that speak only that one know the first.
const VERSIONS: [u32; 2] = [1, 2];

/// Who this node is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct NodeIdentity {
    version: u32,
    node_id: NodeId,
    /// All groups have existed; the log can no longer be empty.
    initialized: bool,
    /// The cluster it is in: that took it in, or as it was when the node was last opened. Missing where it was opened by a program that
    /// knew no others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cluster: Option<ClusterIdentity>,
    /// The cluster has had other members, which may count on what is here.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(rename = "had_others")]
    had_other_members: bool,
    /// The node gave its last name up, and comes back through these addresses; until it has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "comes_back_through")]
    rejoin_addresses: Vec<String>,
    /// What the node had under its last name is still to be removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(rename = "is_unclean")]
    has_old_files: bool,
    /// The protocol that was in force; missing for the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    protocol: Option<u32>,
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
        }
    }
}

/// A node's cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterIdentity {
    /// 32 hexadecimal digits.
    pub id: String,
    /// Empty until it has one.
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
    /// Takes the directory, made if it is missing, for this process.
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
                // Older programs write none, and would leave an old one here.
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

    fn has_log(&self) -> bool {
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

    /// The node's id: `fresh` from now on if it has none.
    pub(crate) fn node_id(&mut self, fresh: NodeId) -> Result<NodeId, DirError> {
        match &self.identity {
            Some(identity) => Ok(identity.node_id),
            None => {
                self.write(NodeIdentity::fresh(fresh))?;
                Ok(fresh)
            }
        }
    }

    pub(crate) fn is_initialized(&self) -> bool {
        self.identity.as_ref().is_some_and(|identity| identity.initialized)
    }

    /// The cluster that took the node in, or that it was in when it was last open.
    pub fn cluster(&self) -> Option<&ClusterIdentity> {
        self.identity.as_ref()?.cluster.as_ref()
    }

    /// A cluster has taken the node in. Written before the node takes part in anything: from then on it may have a vote there, and a
    /// cluster that cannot commit without that vote could not take it in once more. What the directory has from a name that was given
    /// up goes before that: whoever takes a node in has seen that nothing is lost by it.
    pub(crate) fn join(&mut self, cluster: &Cluster) -> Result<(), DirError> {
        self.remove_old_files()?;
        let cluster = Some(ClusterIdentity::of(cluster));
        match &self.identity {
            Some(identity) if identity.cluster != cluster => self.write(NodeIdentity { cluster, ..identity.clone() }),
            _ => Ok(()),
        }
    }

    /// All groups have existed, in this cluster.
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

    /// The cluster has other members.
    pub(crate) fn note_others(&mut self) -> Result<(), DirError> {
        match &self.identity {
            Some(identity) if !identity.had_other_members => {
                self.write(NodeIdentity { had_other_members: true, ..identity.clone() })
            }
            _ => Ok(()),
        }
    }

    /// The protocol in force. What the node writes from then on is nothing for programs that do not speak it, so they refuse the directory.
    pub(crate) fn note_protocol(&mut self, protocol: u32) -> Result<(), DirError> {
        match &self.identity {
            Some(identity) if protocol > identity.protocol.unwrap_or(PROTOCOL_OLDEST) => {
                self.write(NodeIdentity { version: VERSIONS[1], protocol: Some(protocol), ..identity.clone() })
            }
            _ => Ok(()),
        }
    }

    /// Gives the node's name up, for what is on disk is not what others count on: it is a fresh node from now on, which joins its
    /// cluster through these addresses. Until it is taken in, what it had stays.
    pub(crate) fn reset_identity(&mut self, fresh: NodeId, through: Vec<String>) -> Result<(), DirError> {
        self.write(NodeIdentity { rejoin_addresses: through, has_old_files: true, ..NodeIdentity::fresh(fresh) })
    }

    /// Whether what the directory has is from a name that was given up.
    pub(crate) fn has_old_files(&self) -> bool {
        self.identity.as_ref().is_some_and(|identity| identity.has_old_files)
    }

    /// Addresses through which a node comes back that gave its name up; none for others.
    pub(crate) fn rejoin_addresses(&self) -> &[String] {
        self.identity.as_ref().map_or(&[], |identity| &identity.rejoin_addresses)
    }

    /// Copies of damaged segments are kept. May be repeated after a crash.
    fn remove_old_files(&mut self) -> Result<(), DirError> {
        let Some(identity) = self.identity.clone().filter(|identity| identity.has_old_files) else { return Ok(()) };
        for (dir, is_old) in
            [(self.log_dir(), pharos_wal::is_file_name as fn(&str) -> bool), (self.meta_dir(), |_| true)]
        {
            remove_files(&*self.fs, &dir, is_old).map_err(|source| DirError::Io { path: dir, source })?;
        }
        self.write(NodeIdentity { has_old_files: false, ..identity })
    }

    fn write(&mut self, identity: NodeIdentity) -> Result<(), DirError> {
        // The copy first: it is never older than what it stands in for.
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
