//! Rebuilds a partition's heads from its newest chain, in a scratch directory.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use pharos_fs::FileSystem;
use pharos_model::PartitionId;
use pharos_model::binary::Malformed;
use prometheus::Registry;
use tracing::warn;

use super::encoding::{ManifestVersions, commands, decode, decode_with};
use super::names::{Listing, ObjectKind, ObjectName, end_key, folder};
use crate::object::{Bucket, ObjectError};
use crate::partition::{Import, Metrics, Partition, PartitionOptions};
use crate::read::{ReadError, run_blocking};
use crate::record::encode_malformed_response;

/// Number of objects that are downloaded ahead of the one being applied.
const OBJECTS_AHEAD: usize = 4;

/// The reason why a chain cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(
        "the shipped WAL is damaged at {key}: {reason}. Put the object back, or delete it and the objects that follow \
         it to go on without their samples"
    )]
    Damaged { key: String, reason: String },
    #[error(
        "the record of a deletion or replacement is damaged at {key}: {reason}. Put the object back, or delete it and \
         repeat that change afterwards"
    )]
    DamagedDeletion { key: String, reason: String },
    #[error("{key} has a record that this release cannot read: use the release that wrote it")]
    Unreadable { key: String },
    #[error("cannot rebuild the shipped heads on the local disk")]
    Scratch(#[from] io::Error),
}

/// What could be loaded of a chain.
#[derive(Debug)]
pub(crate) struct Loaded {
    /// `None` if nothing was shipped, or if the base is damaged.
    pub intact: Option<Intact>,
    /// The reason why the rest of the chain cannot be applied, which is a [`LoadError::Damaged`].
    pub damage: Option<LoadError>,
    /// The last object of the chain, whether or not it was applied.
    pub listed_end: Option<ObjectName>,
}

/// The heads as they were when the object `last` was shipped.
#[derive(Debug)]
pub(crate) struct Intact {
    pub heads: Arc<Partition>,
    pub last: ObjectName,
    /// The manifests that have the samples which the heads lack. A tenant that is not listed had no manifest.
    pub versions: ManifestVersions,
    /// False if the base has format 1, which does not record them.
    pub has_all_versions: bool,
}

/// Returns the objects of the chain to replay. There may be gaps between them.
pub(crate) async fn current_chain(bucket: &Bucket, partition: PartitionId) -> Result<Vec<ObjectName>, ObjectError> {
    let mut listing = Listing::of(partition, &bucket.list(&folder(partition)).await?);
    skip_torn_end(bucket, partition, &mut listing).await?;
    Ok(listing.current().unwrap_or_default().to_vec())
}

/// Returns an object that is known to have been shipped. A chain that is listed afterwards must not end before it.
pub(crate) async fn recorded_end(bucket: &Bucket, partition: PartitionId) -> Result<Option<ObjectName>, ObjectError> {
    let key = end_key(partition);
    let name = bucket.get_optional(&key).await?.and_then(|object| decode(&key, &object).ok());
    Ok(name.and_then(|name| ObjectName::parse(str::from_utf8(&name).ok()?)))
}

/// Returns whether the object that names the end of the chain is missing.
pub(crate) async fn lacks_end(bucket: &Bucket, partition: PartitionId) -> Result<bool, ObjectError> {
    Ok(!bucket.exists(&end_key(partition)).await?)
}

/// Loads the newest chain into the empty directory `dir`, up to its first missing or corrupt object.
pub(crate) async fn load(
    bucket: &Bucket,
    partition: PartitionId,
    files: Arc<dyn FileSystem>,
    dir: &Path,
) -> Result<Loaded, LoadError> {
    let mut chain = current_chain(bucket, partition).await?;
    let listed_end = chain.last().copied();

    let gap = chain.iter().enumerate().position(|(at, object)| object.number as usize != at);
    let reason = "the object before it is missing".to_owned();
    let mut damage = gap.map(|at| LoadError::Damaged { key: chain[at].key(partition), reason });
    chain.truncate(gap.unwrap_or(usize::MAX));
    if chain.is_empty() {
        return Ok(Loaded { intact: None, damage, listed_end });
    }

    let dir = dir.to_owned();
    let mut loader = run_blocking(move || Ok(Loader::open(files, &dir))).await??;
    let download = |name: ObjectName| async move { (name, bucket.get(&name.key(partition)).await) };
    let mut objects = stream::iter(chain).map(download).buffered(OBJECTS_AHEAD);

    while let Some((name, object)) = objects.next().await {
        let object = object?;
        let applying = move || {
            let applied = loader.apply(name, &name.key(partition), &object);
            Ok((loader, applied))
        };
        let applied;
        (loader, applied) = run_blocking(applying).await?;

        match applied {
            Err(error @ LoadError::Damaged { .. }) => {
                damage = Some(error);
                break;
            }
            applied => applied?,
        }
    }

    let Loader { heads, last, versions, has_all_versions, .. } = loader;
    let intact = last.map(|last| Intact { heads: Arc::new(heads), last, versions, has_all_versions });
    Ok(Loaded { intact, damage, listed_end })
}

/// Removes the last object of the current chain from the listing if it is corrupt. In a directory, a power loss can
/// tear the object that is being written. Its write was not confirmed, so nothing relies on it.
async fn skip_torn_end(bucket: &Bucket, partition: PartitionId, listing: &mut Listing) -> Result<(), ObjectError> {
    let Some(&[.., last]) = listing.current().filter(|_| bucket.is_local()) else { return Ok(()) };
    let key = last.key(partition);
    if let Err(error) = decode(&key, &bucket.get(&key).await?) {
        warn!(key, %error, "the newest shipped object is incomplete and is skipped");
        listing.objects.retain(|object| *object != last);
    }
    Ok(())
}

/// Applies the objects of a chain in order. All methods block.
struct Loader {
    heads: Partition,
    /// The Raft snapshot that is being received, until the base has been installed.
    import: Option<Import>,
    /// The last object that was applied, from the base on.
    last: Option<ObjectName>,
    versions: ManifestVersions,
    has_all_versions: bool,
}

impl Loader {
    fn open(files: Arc<dyn FileSystem>, dir: &Path) -> Result<Self, LoadError> {
        // The scratch heads must not count towards the node's metrics.
        let metrics = Metrics::register(&Registry::new()).map_err(io::Error::other)?;
        let opened = Partition::open(dir, files, PartitionOptions::default(), &metrics).map_err(io::Error::other)?;
        let import = Some(opened.partition.import()?);
        let versions = ManifestVersions::new();
        Ok(Self { heads: opened.partition, import, last: None, versions, has_all_versions: false })
    }

    /// Leaves the heads unchanged if the object is damaged.
    fn apply(&mut self, name: ObjectName, key: &str, object: &Bytes) -> Result<(), LoadError> {
        let damaged = |error: Malformed| LoadError::Damaged { key: key.to_owned(), reason: error.to_string() };
        let (versions, payload) = decode_with(key, object).map_err(damaged)?;

        match (name.kind, self.import.take()) {
            (ObjectKind::Part, Some(mut import)) => {
                import.write(&payload)?;
                self.import = Some(import);
                return Ok(());
            }
            (ObjectKind::Base, Some(mut import)) => {
                import.write(&payload)?;
                import.finish()?;
                self.heads.install(import, &[]).map_err(io::Error::other)?;
                self.has_all_versions = versions.is_some();
            }
            (ObjectKind::Segment, None) => {
                let unreadable = encode_malformed_response();
                if commands(&payload).map_err(damaged)?.iter().any(|command| self.heads.apply(command) == unreadable) {
                    return Err(LoadError::Unreadable { key: key.to_owned() });
                }
                // Chunks that cannot be written would pile up in memory.
                self.heads.flush()?;
            }
            _ => return Err(damaged(Malformed("order of the objects"))),
        }

        self.versions.extend(versions.into_iter().flatten());
        self.last = Some(name);
        Ok(())
    }
}
