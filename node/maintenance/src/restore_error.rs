//! The errors of backing up the cluster's state to the object store, and of restoring from it.

use pharos_cluster::meta::{DocumentError, MetaError, SilenceError};
use pharos_storage::backup::{BackupError, Hole};
use pharos_storage::manifest::CommitError;
use pharos_storage::object::{ClaimError, ObjectError};
use pharos_storage::restore::StateObjectError;
use pharos_storage::seal::SealError;
use pharos_storage::select::ReadError;
use pharos_storage::shipping::ReplayError;

/// Maximum number of holes that an error names.
const NAMED_HOLES_MAX: usize = 5;

/// The reason why a backup or a restore stopped.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(
        "--object-store.restore-from={wanted}, but the object store belongs to cluster {found}: check --object-store. \
         If cluster {found} is gone for good, pass its id"
    )]
    OtherCluster { wanted: String, found: String },
    #[error("--object-store.restore-from is set, but the object store is empty: check --object-store")]
    Empty,
    #[error("--object-store.restore-from needs an empty --storage.path, and this one has the data of another cluster")]
    NotNew,
    #[error(
        "the data in the object store is not divided into {given} partitions: start all nodes with a new \
         --storage.path, the same object store and --cluster.partitions={possible}"
    )]
    Partitions { given: u16, possible: String },
    #[error(
        "the backup of {document} is encrypted with a key that this node lacks: pass the old cluster's \
         --object-store.state-key-file, or if it had none, its --recovery-key-file or --cluster.gossip-secret-file. If \
         that is lost, pass an empty --object-store.state-key-file to restore without the encrypted documents"
    )]
    MissingKey { document: String },
    #[error("--object-store.state-key-file={path}: {reason}")]
    KeyFile { path: String, reason: String },
    #[error("the gossip secret in {path}: {reason}")]
    GossipSecretFile { path: String, reason: String },
    #[error("cannot decode the backup of documents and silences")]
    Decode(#[from] serde_json::Error),
    #[error(
        "the object store is newer than --storage.path, which is probably an old backup: {evidence}. Serving \
         would hide data. If other nodes of the cluster have kept their disks, start this one with an empty storage \
         path. Otherwise make sure that the original nodes are stopped, and start with \
         --object-store.restore-from={cluster} to take over the newer data"
    )]
    StoreIsNewer { evidence: String, cluster: String },
    #[error(
        "cluster {cluster} is still running on this object store, and a restore would take the store from it. To \
         rehearse a restore, run `pharos backup verify`, or restore from a `pharos backup copy`. Otherwise stop its \
         nodes, or pass --object-store.restore-force"
    )]
    Running { cluster: String },
    #[error(
        "data is missing from the object store, so nothing was restored: {}. `pharos backup verify` lists all that is \
         missing. Put the objects back, or pass --object-store.restore-accept-loss to restore without that data",
        name_holes(.holes)
    )]
    Incomplete { holes: Vec<Hole> },
    #[error("another node has changed the claim on the object store")]
    ClaimChanged,
    #[error("cannot create a partition that was added to the cluster: {0}")]
    Partition(String),
    #[error("cannot get random numbers for encryption")]
    Entropy,
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error(transparent)]
    State(#[from] StateObjectError),
    #[error(transparent)]
    Claim(#[from] ClaimError),
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Adopt(#[from] SealError),
    #[error(transparent)]
    Replay(#[from] ReplayError),
    #[error(transparent)]
    Meta(#[from] MetaError),
    #[error(transparent)]
    Document(#[from] DocumentError),
    #[error(transparent)]
    Silence(#[from] SilenceError),
}

fn name_holes(holes: &[Hole]) -> String {
    let named = holes.iter().take(NAMED_HOLES_MAX).map(Hole::to_string);
    let more = (holes.len() > NAMED_HOLES_MAX).then(|| format!("and {} more", holes.len() - NAMED_HOLES_MAX));
    named.chain(more).collect::<Vec<_>>().join("; ")
}

impl RestoreError {
    /// Returns whether the same step may succeed later without a change of flags or of the release.
    pub fn is_temporary(&self) -> bool {
        if let Self::Replay(error) = self {
            return error.is_temporary();
        }
        if let Self::Backup(error) = self {
            return error.is_temporary();
        }

        matches!(
            self,
            Self::State(StateObjectError::Object(_))
                | Self::Claim(ClaimError::Object(_))
                | Self::ClaimChanged
                | Self::Partition(_)
                | Self::Object(_)
                | Self::Read(_)
                | Self::Adopt(_)
                | Self::Meta(_)
                | Self::Document(_)
                | Self::Silence(_)
        ) && !matches!(self, Self::Adopt(SealError::Commit(CommitError::Manifest { .. })))
    }
}
