//! Replays what was shipped for a partition into its live Raft group.
//!
//! The shipped commands cannot be proposed as they are, because their series references and their outcomes depend on
//! the head that they were applied to. They are applied to scratch heads instead, whose samples are then proposed as
//! ordinary append records. Samples that were rejected or deleted are therefore not replayed. The
//! recorded deletions come first, because the partition may have samples from before a deletion that it missed.

mod records;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use pharos_append::RejectReason;
use pharos_fs::FileSystem;
use pharos_model::{PartitionId, TenantId, TimestampMs};
use tokio::sync::mpsc;

use super::deletions::{LogPosition, recorded_deletions};
use super::load::{Intact, LoadError, Loaded, load};
use super::names::protection_key;
use crate::manifest::{Catalog, CommitError};
use crate::object::{Bucket, ObjectError};
use crate::read::{ReadError, run_blocking, run_blocking_with_waits};
use crate::record::{AppendResponse, RecordError};

/// The reason why a replay failed. Repeating it is safe.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error(transparent)]
    Load(#[from] LoadError),
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error(transparent)]
    Manifest(#[from] CommitError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Response(#[from] RecordError),
    #[error("cannot write the shipped samples to the partition: {0}")]
    Propose(String),
    #[error("the head has no room for the shipped series of tenant {tenant}")]
    NoRoom { tenant: TenantId },
    #[error("cannot remove the scratch directory")]
    Scratch(#[source] io::Error),
}

impl ReplayError {
    /// Returns whether the replay may succeed later without the help of an operator.
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Manifest(error) => !matches!(error, CommitError::Manifest { .. }),
            other => matches!(other, Self::Load(LoadError::Object(_)) | Self::Object(_) | Self::Propose(_)),
        }
    }
}

/// The outcome of a replay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Replayed {
    /// The time up to which the partition had been shipped, or `None` if nothing was shipped.
    pub until_ms: Option<TimestampMs>,
    /// Number of samples that the head now has, including those that it had already.
    pub samples: u64,
    /// Number of samples that the head rejected, because it has sealed their block or has another value for them.
    pub rejected: u64,
}

/// Keeps the partition's leaders from replacing its shipped WAL until a [`Replay`] has finished. A replay calls this
/// itself, which suffices if the partition accepts no other samples before the replay starts.
pub async fn protect(bucket: &Bucket, partition: PartitionId) -> Result<(), ObjectError> {
    bucket.put(&protection_key(partition), Bytes::new()).await
}

/// Lets the partition's leaders replace its shipped WAL again.
pub async fn unprotect(bucket: &Bucket, partition: PartitionId) -> Result<(), ObjectError> {
    bucket.delete(&protection_key(partition)).await
}

/// The replay of one partition. It may run on any node.
#[derive(Debug)]
pub struct Replay {
    /// The catalog of the live partition.
    pub catalog: Arc<Catalog>,
    pub files: Arc<dyn FileSystem>,
    /// A directory that only this replay uses. It needs space for the partition's heads, and is removed afterwards.
    pub scratch: PathBuf,
    /// What the live partition is known to have applied. With `None`, all recorded deletions are proposed.
    pub applied: Option<LogPosition>,
    /// Whether damaged objects, and the segments after them, are left out instead of failing the replay.
    pub skips_damage: bool,
    /// Whether the live partition keeps a [`DeletionMark`](super::DeletionMark).
    pub has_marks: bool,
}

impl Replay {
    /// Replays all tenants. `propose` commits a command in the live partition and returns its response.
    ///
    /// The partition should accept no other samples meanwhile. They could cause a block to be sealed before all of its
    /// samples are back, and the rest would be rejected.
    pub async fn run<F>(&self, propose: impl Fn(Bytes) -> F) -> Result<Replayed, ReplayError>
    where
        F: Future<Output = Result<Bytes, String>>,
    {
        let (bucket, partition) = (self.catalog.bucket(), self.catalog.partition());
        protect(bucket, partition).await?;
        self.remove_scratch().await?;
        let replayed = match load(bucket, partition, Arc::clone(&self.files), &self.scratch).await {
            Ok(Loaded { damage: Some(damage), .. }) if !self.skips_damage => Err(damage.into()),
            Ok(Loaded { intact, .. }) => self.propose_all(intact, propose).await,
            Err(error) => Err(error.into()),
        };
        let removed = self.remove_scratch().await;
        let replayed = replayed?;
        removed?;
        unprotect(bucket, partition).await?;
        Ok(replayed)
    }

    async fn propose_all<F>(
        &self,
        loaded: Option<Intact>,
        propose: impl Fn(Bytes) -> F,
    ) -> Result<Replayed, ReplayError>
    where
        F: Future<Output = Result<Bytes, String>>,
    {
        // The chain has whatever was written into the deleted ranges afterwards, and puts it back.
        for command in
            recorded_deletions(self.catalog.bucket(), self.catalog.partition(), self.applied, self.has_marks).await?
        {
            if command.is_ok() || !self.skips_damage {
                propose(command?).await.map_err(ReplayError::Propose)?;
            }
        }
        let Some(loaded) = loaded else { return Ok(Replayed::default()) };
        let mut replayed = Replayed { until_ms: Some(loaded.last.until_ms), ..Replayed::default() };
        let (sender, mut receiver) = mpsc::channel(1);
        let encoding = run_blocking_with_waits(move |_| records::send_all(&loaded.heads, &sender));
        let proposing = async move {
            while let Some(records::Record { tenant, command, samples }) = receiver.recv().await {
                let response = AppendResponse::decode(&propose(command).await.map_err(ReplayError::Propose)?)?;
                if response.deferred > 0
                    || response.rejected.iter().any(|sample| sample.reason == RejectReason::SeriesLimit)
                {
                    return Err(ReplayError::NoRoom { tenant });
                }
                replayed.rejected += response.rejected.len() as u64;
                replayed.samples += samples.saturating_sub(response.rejected.len()) as u64;
            }
            Ok(replayed)
        };
        // A failed proposal drops the receiver, which stops the encoding, so that error is the cause.
        let (encoded, replayed) = futures::join!(encoding, proposing);
        let replayed = replayed?;
        encoded?;
        Ok(replayed)
    }

    async fn remove_scratch(&self) -> Result<(), ReplayError> {
        let (files, dir) = (Arc::clone(&self.files), self.scratch.clone());
        match run_blocking(move || Ok(files.remove_dir_all(&dir))).await? {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(ReplayError::Scratch(error)),
            _ => Ok(()),
        }
    }
}
