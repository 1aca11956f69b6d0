//! Replays what was shipped for a partition into its live Raft group.
//!
//! The shipped commands cannot be proposed as they are, because their series references and their outcomes depend on
//! the head that they were applied to. They are applied to scratch heads instead, whose samples are then proposed as
//! ordinary append records. Samples that were rejected or deleted are therefore not replayed. The
//! recorded deletions and replacements come first, because the partition may have samples from before one that it missed.

mod misplaced;
mod present;
mod records;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use pharos_append::RejectReason;
use pharos_fs::FileSystem;
use pharos_model::{PartitionId, TenantId, TimestampMs};
use tokio::sync::mpsc;
use tracing::warn;

pub use self::misplaced::Misplaced;
use super::deletion_mark::DeletionMark;
use super::deletions::{LogPosition, RECORDS_AT_ONCE, list_records, read_records};
use super::ledger::KnownChains;
use super::load::{Intact, LoadError, Loaded, load};
use super::names::protection_key;
use super::stored::StoredChains;
use crate::object::{Bucket, ObjectError};
use crate::partition::Partition;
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
    Read(#[from] ReadError),
    #[error(transparent)]
    Response(#[from] RecordError),
    #[error("cannot write the shipped samples to the partition: {0}")]
    Propose(String),
    #[error("the head has no room for the shipped series of tenant {tenant}")]
    NoRoom { tenant: TenantId },
    #[error("the shipped WAL has samples of tenant {tenant}, which the partition has never had")]
    UnknownTenant { tenant: TenantId },
    #[error("cannot remove the scratch directory")]
    Scratch(#[source] io::Error),
}

impl ReplayError {
    /// Returns whether the replay may succeed later without the help of an operator.
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::Load(LoadError::Object(_)) | Self::Object(_) | Self::Propose(_))
    }
}

/// The outcome of a replay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Replayed {
    /// The time up to which the partition had been shipped, or `None` if nothing was shipped.
    pub until_ms: Option<TimestampMs>,
    /// Number of samples that the head now has, including those that it had already.
    pub samples: u64,
    /// Number of samples that the head rejected, because it has another value for them.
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

/// What a chain is replayed into.
#[derive(Clone, Debug)]
pub enum ReplayTarget {
    /// A running Raft group, from any node. Nothing is replayed if its ledger has the chain.
    Group,
    /// Likewise, but the group is being restored, and so has no values from before a replacement.
    NewGroup,
    /// A replica whose group is being restarted, with what it is known to have applied.
    Restarted { applied: Option<LogPosition> },
    /// The heads of a serving leader that has no ledger yet. They get only the series of which they lack samples, and no
    /// deletion is repeated.
    Leader(Arc<Partition>),
}

/// The replay of one partition.
#[derive(Debug)]
pub struct Replay {
    pub bucket: Bucket,
    pub partition: PartitionId,
    pub files: Arc<dyn FileSystem>,
    /// A directory that only this replay uses. It needs space for the partition's heads, and is removed afterwards.
    pub scratch: PathBuf,
    pub target: ReplayTarget,
    /// Whether damaged objects, and the segments after them, are left out instead of failing the replay.
    pub skips_damage: bool,
}

impl Replay {
    /// Replays all tenants. `propose` commits a command in the live partition and returns its response.
    pub async fn run<F>(&self, propose: impl Fn(Bytes) -> F) -> Result<Replayed, ReplayError>
    where
        F: Future<Output = Result<Bytes, String>>,
    {
        let Self { bucket, partition, .. } = self;
        if matches!(self.target, ReplayTarget::Leader(_)) {
            // The leader is the one that would replace the chain, and it records the adoption itself.
            return self.load_and_propose(&propose).await;
        }

        let stored = StoredChains::read(bucket, *partition).await?;
        let has_chains = !stored.all().is_empty();
        if has_chains && matches!(self.target, ReplayTarget::Group | ReplayTarget::NewGroup) {
            let ledger = propose(KnownChains::default().command()).await.map_err(ReplayError::Propose)?;
            let ledger = KnownChains::decode(&ledger).map_err(RecordError::from)?;
            if stored.listing.live_ends().all(|end| ledger.contains(end)) {
                // An earlier replay may have stopped just before its end.
                unprotect(bucket, *partition).await?;
                return Ok(Replayed::default());
            }
        }

        protect(bucket, *partition).await?;
        let replayed = self.load_and_propose(&propose).await?;
        if has_chains {
            propose(stored.all().command()).await.map_err(ReplayError::Propose)?;
        }
        unprotect(bucket, *partition).await?;
        Ok(replayed)
    }

    async fn load_and_propose<F>(&self, propose: &impl Fn(Bytes) -> F) -> Result<Replayed, ReplayError>
    where
        F: Future<Output = Result<Bytes, String>>,
    {
        self.remove_scratch().await?;

        let replaying = async {
            let Loaded { intact, damage, .. } =
                load(&self.bucket, self.partition, Arc::clone(&self.files), &self.scratch).await?;
            match damage {
                Some(damage) if !self.skips_damage => return Err(damage.into()),
                Some(LoadError::Damaged { key, reason }) => warn!(key, reason, "the shipped WAL is damaged from here"),
                _ => {}
            }

            // The chain has whatever was written into the deleted ranges afterwards, and puts it back.
            self.repeat_records(propose).await?;

            let Some(intact) = intact else { return Ok(Replayed::default()) };
            self.propose_samples(intact, propose).await
        };

        let replayed = Box::pin(replaying).await;
        let removed = self.remove_scratch().await;
        replayed.and_then(|replayed| removed.map(|()| replayed))
    }

    /// Repeats the recorded deletions and replacements that the target may have missed. Repeating one that it has would
    /// remove the samples that were written afterwards and are not shipped yet.
    async fn repeat_records<F>(&self, propose: &impl Fn(Bytes) -> F) -> Result<(), ReplayError>
    where
        F: Future<Output = Result<Bytes, String>>,
    {
        // A deletion changes a manifest, and a node that lacks that change does not get to ship.
        if matches!(self.target, ReplayTarget::Leader(_)) {
            return Ok(());
        }

        let mut missed = list_records(&self.bucket, self.partition).await?;
        let Some(newest_ms) = missed.last().map(|record| record.time_ms) else { return Ok(()) };
        match self.target {
            // A running group that continues from an old disk passes the positions of records without having them.
            ReplayTarget::Restarted { applied: Some(applied) } => missed.retain(|it| !it.is_applied_at(applied)),
            ReplayTarget::NewGroup => missed.retain(|record| !record.is_replacement),
            _ => {}
        }

        // Replacements are large, so those that the partition would skip are not downloaded.
        if missed.iter().any(|record| record.is_replacement) {
            let mark = propose(DeletionMark::read()).await.map_err(ReplayError::Propose)?;
            let mark_ms = DeletionMark::decode(&mark).map_err(RecordError::from)?.get();
            missed.retain(|record| Some(record.time_ms) > mark_ms);
        }

        for batch in missed.chunks(RECORDS_AT_ONCE) {
            for read in read_records(&self.bucket, batch).await? {
                let command = match read {
                    Ok((time_ms, command)) => DeletionMark::unless_reached(time_ms, &command),
                    Err(_) if self.skips_damage => continue,
                    Err(damage) => return Err(damage.into()),
                };
                propose(command).await.map_err(ReplayError::Propose)?;
            }
        }

        propose(DeletionMark::raise(newest_ms)).await.map_err(ReplayError::Propose)?;
        Ok(())
    }

    async fn propose_samples<F>(&self, loaded: Intact, propose: &impl Fn(Bytes) -> F) -> Result<Replayed, ReplayError>
    where
        F: Future<Output = Result<Bytes, String>>,
    {
        let live = if let ReplayTarget::Leader(live) = &self.target { Some(Arc::clone(live)) } else { None };
        if let Some(live) = live.clone() {
            // The tenant may be missing from the metadata too, which only a catch-up restores.
            let shipped = loaded.heads.tenants_with_series();
            let unknown = move || Ok(shipped.into_iter().find(|tenant| live.extent(tenant).is_none()));
            if let Some(tenant) = run_blocking(unknown).await? {
                return Err(ReplayError::UnknownTenant { tenant });
            }
        }
        let until_ms = Some(loaded.last.until_ms);
        let replayed =
            propose_records(move |to| records::send_all(&loaded.heads, live.as_deref(), to), propose).await?;
        Ok(Replayed { until_ms, ..replayed })
    }

    async fn remove_scratch(&self) -> Result<(), ReplayError> {
        let files = Arc::clone(&self.files);
        let dir = self.scratch.clone();
        match run_blocking(move || Ok(files.remove_dir_all(&dir))).await? {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(ReplayError::Scratch(error)),
            _ => Ok(()),
        }
    }
}

/// Commits the records that `encode` sends from a blocking thread, in their order.
async fn propose_records<F>(
    encode: impl FnOnce(&mpsc::Sender<records::Record>) -> Result<(), ReadError> + Send + 'static,
    propose: &impl Fn(Bytes) -> F,
) -> Result<Replayed, ReplayError>
where
    F: Future<Output = Result<Bytes, String>>,
{
    let (sender, mut receiver) = mpsc::channel(1);
    let encoding = run_blocking_with_waits(move |_| encode(&sender));

    let proposing = async move {
        let mut replayed = Replayed::default();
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
