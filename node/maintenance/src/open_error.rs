//! The errors that keep a node from opening its storage or joining its cluster.

use pharos_cluster::member::MemberError;
use pharos_cluster::node::{DirError, NodeError};
use pharos_gossip::SecretError;
use pharos_storage::object::{ClaimError, UrlError};

use crate::restore_error::RestoreError;

/// The reason why the node could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Dir(#[from] DirError),
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error(transparent)]
    Member(#[from] MemberError),
    #[error(transparent)]
    ObjectStore(#[from] UrlError),
    #[error(transparent)]
    Claim(#[from] ClaimError),
    #[error(transparent)]
    Restore(#[from] RestoreError),
    #[error(
        "this node uses a different object store than the other nodes: set the same --object-store on all nodes, either a bucket or a directory on a shared file system"
    )]
    OtherStore,
    #[error(
        "the object store has the data of cluster {cluster}, which was recovered without this node and continues under \
         a new id. To join it, start this node with another, empty --storage.path"
    )]
    Recovered { cluster: String },
    #[error(
        "cluster {by} has taken over the object store by a restore. To join it, start this node with another, empty \
         --storage.path. If the restore was a mistake, stop that cluster and run `pharos backup give-back`"
    )]
    Restored { by: String },
    #[error(
        "the storage path belongs to a member of a cluster with other nodes, and cannot store samples alone: start it \
         with its --cluster flags. If the other nodes are lost for good, run `pharos cluster recover`"
    )]
    NotStandalone,
    #[error("--cluster.role=query: the storage path belongs to a node that stores data: use another --storage.path")]
    NotQueryNode,
    #[error("cannot read {path}")]
    Path { path: String, source: std::io::Error },
    #[error("--cluster.gossip-secret-file={path}: {source}")]
    GossipSecret { path: String, source: SecretError },
    #[error("cannot listen for gossip: UDP port of --cluster.listen-address={address}: {source}")]
    Gossip { address: String, source: std::io::Error },
    #[error("cannot get random numbers: {0}")]
    Entropy(getrandom::Error),
    #[error("cannot register metrics")]
    Metrics(#[from] prometheus::Error),
}

impl From<getrandom::Error> for OpenError {
    fn from(error: getrandom::Error) -> Self {
        Self::Entropy(error)
    }
}

/// Returns random bytes from the operating system.
pub fn random_bytes<const N: usize>() -> Result<[u8; N], OpenError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes)?;
    Ok(bytes)
}
