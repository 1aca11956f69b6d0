//! Rebuilds a partition's heads from its newest chain, in a scratch directory.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use pharos_fs::FileSystem;
use pharos_model::binary::Malformed;
use pharos_model::{PartitionId, TimestampMs};
use prometheus::Registry;
use tracing::warn;

use super::encoding::{commands, decode};
use super::names::{Listing, ObjectKind, ObjectName, folder};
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
        "the record of a deletion is damaged at {key}: {reason}. Put the object back, or delete it and repeat the \
         deletion afterwards"
    )]
    DamagedDeletion { key: String, reason: String },
    #[error("{key} has a record that this release cannot read: use the release that wrote it")]
    Unreadable { key: String },
    #[error("cannot rebuild the shipped heads on the local disk")]
    Scratch(#[from] io::Error),
}

/// The heads as they were when the last object of a chain was shipped.
#[derive(Debug)]
pub(super) struct Loaded {
    pub heads: Arc<Partition>,
    pub until_ms: TimestampMs,
}

/// Loads the newest chain into the empty directory `dir`. Returns `None` if nothing was shipped.
pub(super) async fn load(
    bucket: &Bucket,
    partition: PartitionId,
    files: Arc<dyn FileSystem>,
    dir: &Path,
) -> Result<Option<Loaded>, LoadError> {
    let mut listing = Listing::of(partition, &bucket.list(&folder(partition)).await?);
    skip_torn_end(bucket, partition, &mut listing).await?;
    let Some(chain @ [.., last]) = listing.current() else { return Ok(None) };
    if let Some((_, after_gap)) = chain.iter().enumerate().find(|(at, object)| object.number as usize != *at) {
        let reason = "the object before it is missing".to_owned();
        return Err(LoadError::Damaged { key: after_gap.key(partition), reason });
    }
    let dir = dir.to_owned();
    let mut loader = run_blocking(move || Ok(Loader::open(files, &dir))).await??;
    let download = |name: ObjectName| async move { (name, bucket.get(&name.key(partition)).await) };
    let mut objects = stream::iter(chain.to_vec()).map(download).buffered(OBJECTS_AHEAD);
    while let Some((name, object)) = objects.next().await {
        let object = object?;
        loader = run_blocking(move || Ok(loader.apply(name.kind, &name.key(partition), &object))).await??;
    }
    Ok(Some(Loaded { heads: Arc::new(loader.heads), until_ms: last.until_ms }))
}

/// Removes the last object of the current chain from the listing if it is corrupt. In a directory, a power loss can
/// tear the object that is being written. Its write was not confirmed, so nothing relies on it.
async fn skip_torn_end(bucket: &Bucket, partition: PartitionId, listing: &mut Listing) -> Result<(), LoadError> {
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
}

impl Loader {
    fn open(files: Arc<dyn FileSystem>, dir: &Path) -> Result<Self, LoadError> {
        // The scratch heads must not count towards the node's metrics.
        let metrics = Metrics::register(&Registry::new()).map_err(io::Error::other)?;
        let opened = Partition::open(dir, files, PartitionOptions::default(), &metrics).map_err(io::Error::other)?;
        Ok(Self { import: Some(opened.partition.import()?), heads: opened.partition })
    }

    fn apply(mut self, kind: ObjectKind, key: &str, object: &Bytes) -> Result<Self, LoadError> {
        let damaged = |error: Malformed| LoadError::Damaged { key: key.to_owned(), reason: error.to_string() };
        let payload = decode(key, object).map_err(damaged)?;
        match (kind, self.import.take()) {
            (ObjectKind::Part, Some(mut import)) => {
                import.write(&payload)?;
                self.import = Some(import);
            }
            (ObjectKind::Base, Some(mut import)) => {
                import.write(&payload)?;
                import.finish()?;
                self.heads.install(import, &[]).map_err(io::Error::other)?;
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
        Ok(self)
    }
}
