//! The object store that holds data files, indexes and manifests: a local directory, or a bucket in S3, Google Cloud
//! Storage or Azure.
//!
//! [`Bucket`] wraps the `object_store` crate and adds a key prefix, bounded retries and concurrency, and metrics. For a
//! directory it also syncs each object, which `object_store` does not promise. Without that, a power loss after the
//! head has dropped a block would lose samples.
//!
//! Invariant: an object is durable when its write has returned.

mod abandoned;
mod availability;
mod azure;
mod claim;
mod clients;
mod credentials;
mod download;
mod empty_directories;
mod gate;
mod gcs;
mod metrics;
mod multipart;
mod redacted;
mod s3;
mod takeover;
mod transport;
mod upload;
mod url;
mod url_error;
mod variables;

pub use claim::{Claim, ClaimError};
pub use gate::{Access, UnverifiedBucket};
pub use metrics::ObjectMetrics;
pub use upload::{UPLOAD_PART_BYTES, Upload};
pub use url_error::UrlError;
pub use variables::override_variables;

use std::collections::BTreeMap;
use std::fmt;
use std::hash::Hash;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::TryStreamExt;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode, PutPayload};
use pharos_fs::FileSystem;
use pharos_model::causes::with_causes;

use self::availability::Availability;
use self::gate::Gate;
use self::multipart::MultipartConfig;
use self::redacted::redacted;
use crate::read::ReadError;
use crate::retries::Retries;

/// Maximum number of attempts to create an object that another client is also creating. The backoff doubles after each
/// attempt.
const CONFLICTS_MAX: usize = 8;
const CONFLICT_PAUSE: Duration = Duration::from_millis(50);

/// Ranges separated by at most this many bytes are coalesced into one request.
pub(crate) const GAP_BYTES_MAX: u64 = 256 << 10;

/// The reason why an object could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum ObjectError {
    #[error("object {key} does not exist")]
    NotFound { key: String },
    #[error("object {key}")]
    Store {
        key: String,
        #[source]
        source: object_store::Error,
    },
    #[error("object {key}: no response within {after:?}")]
    Timeout { key: String, after: Duration },
    #[error(
        "object {key}: the object store is not in use until this node has verified it, see `pharos cluster status`"
    )]
    Unverified { key: String },
    #[error("cluster {cluster} has taken over the object store, by a restore or a recovery: stop this cluster")]
    TakenOver { cluster: String },
    #[error("object {key} is being written by another client")]
    Conflict { key: String },
    #[error("object {key} is corrupt: its checksum does not match")]
    Corrupt { key: String },
    #[error("object {key} cannot be made durable")]
    Sync {
        key: String,
        #[source]
        source: std::io::Error,
    },
}

impl ObjectError {
    /// Returns whether a read has failed as that of an archived object does: with 403 in S3, and with 409 in Azure.
    pub(crate) fn is_refused_read(&self) -> bool {
        use object_store::Error::{AlreadyExists, PermissionDenied};
        matches!(self, Self::Store { source: PermissionDenied { .. } | AlreadyExists { .. }, .. })
    }
}

impl From<ObjectError> for ReadError {
    fn from(error: ObjectError) -> Self {
        Self::ObjectStore(with_causes(&error))
    }
}

/// Runs an operation on an object with a timeout.
pub(crate) async fn within<T>(
    after: Duration,
    key: &str,
    operation: impl Future<Output = Result<T, ObjectError>>,
) -> Result<T, ObjectError> {
    let ended = tokio::time::timeout(after, operation).await;
    ended.unwrap_or_else(|_| Err(ObjectError::Timeout { key: key.to_owned(), after }))
}

/// Whether a conditional write created the object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PutOutcome {
    New,
    Existed,
}

/// A handle to the object store. Clones share the same store.
#[derive(Clone)]
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    /// A client for the same store with a longer request timeout, used for writes.
    writes: Arc<dyn ObjectStore>,
    /// A client for the same store that retries only briefly, used for health checks.
    probes: Arc<dyn ObjectStore>,
    availability: Arc<Availability>,
    prefix: Path,
    /// The directory of the objects, if the store is local.
    local: Option<LocalRoot>,
    /// The configuration for listing multipart uploads, if the store is S3.
    multipart: Option<Arc<MultipartConfig>>,
    gate: Arc<Gate>,
    /// The cluster that must still hold the claim for this handle to delete or commit. `None` skips the check.
    owner: Option<Arc<str>>,
    /// How often this process has found that the store was taken over or changed by someone else.
    takeovers: Arc<AtomicU64>,
    /// The count of give-backs in the claim as this process last read it. It is `u64::MAX` until then.
    given_back: Arc<AtomicU64>,
    /// Whether the store has refused a conditional write as not implemented.
    refuses_conditions: Arc<AtomicBool>,
    is_read_only: bool,
    pub(crate) metrics: ObjectMetrics,
}

#[derive(Clone, Debug)]
struct LocalRoot {
    dir: PathBuf,
    files: Arc<dyn FileSystem>,
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Bucket({} at `{}`)", self.store, self.prefix)
    }
}

impl Bucket {
    /// Creates a retry tracker whose pending entries count towards the metrics of this store.
    pub(crate) fn retries<K: Eq + Hash>(&self) -> Retries<K> {
        Retries::new(self.metrics.retries.clone())
    }

    /// Wraps any store, such as an in-memory one, under a key prefix.
    pub fn new(store: Arc<dyn ObjectStore>, prefix: &str, metrics: ObjectMetrics) -> Self {
        Self {
            writes: Arc::clone(&store),
            probes: Arc::clone(&store),
            availability: Arc::default(),
            store,
            prefix: Path::from(prefix),
            local: None,
            multipart: None,
            gate: Gate::new(Access::Full),
            owner: None,
            takeovers: Arc::default(),
            given_back: Arc::new(AtomicU64::new(u64::MAX)),
            refuses_conditions: Arc::default(),
            is_read_only: false,
            metrics,
        }
    }

    /// Returns a handle whose reads are retried only briefly, so that a health check notices an outage at once.
    pub fn for_health_checks(&self) -> Self {
        Self { store: Arc::clone(&self.probes), ..self.clone() }
    }

    /// Returns a handle whose [`Self::put`] does nothing, so that reading a manifest or an index does not repair it.
    pub(crate) fn without_repairs(&self) -> Self {
        Self { is_read_only: true, ..self.clone() }
    }

    /// Makes all handles stop retrying shortly, so that an outage does not delay the shutdown of the process.
    pub fn begin_shutdown(&self) {
        self.availability.begin_shutdown(tokio::time::Instant::now());
    }

    /// Returns whether the objects are files in a file system.
    pub(crate) fn is_local(&self) -> bool {
        self.local.is_some()
    }

    /// Returns the location of an object. Every request needs one, so this is where unverified stores are held back.
    fn path(&self, key: &str) -> Result<Path, ObjectError> {
        if self.gate.access() == Access::Closed {
            return Err(ObjectError::Unverified { key: key.to_owned() });
        }
        Ok(self.prefix.parts().chain(Path::from(key).parts()).collect())
    }

    /// Reads a whole object. A large object is read in parts, each with its own timeout.
    pub async fn get(&self, key: &str) -> Result<Bytes, ObjectError> {
        // Drop the response at the end of this block, before any parts are fetched.
        let path = self.path(key)?;
        let read = async {
            let response = self.store.get(&path).await?;
            let size = response.meta.size;
            let is_whole = self.is_local() || size <= UPLOAD_PART_BYTES as u64;
            Ok((size, if is_whole { Some(self.read_body(&path, response).await?) } else { None }))
        };
        let (size, whole) = self.record_result("get", key, read.await)?;

        if let Some(bytes) = whole {
            self.metrics.read("get", key, bytes.len());
            return Ok(bytes);
        }

        let mut bytes = BytesMut::with_capacity(size as usize);
        while (bytes.len() as u64) < size {
            let from = bytes.len() as u64;
            bytes.extend_from_slice(&self.get_range(key, from..size.min(from + UPLOAD_PART_BYTES as u64)).await?);
        }
        Ok(bytes.freeze())
    }

    /// Reads a whole object, or returns `None` if it does not exist.
    pub async fn get_optional(&self, key: &str) -> Result<Option<Bytes>, ObjectError> {
        match self.get(key).await {
            Err(ObjectError::NotFound { .. }) => Ok(None),
            read => read.map(Some),
        }
    }

    /// Reads several byte ranges of one object. Nearby ranges are coalesced into one request.
    pub async fn get_ranges(&self, key: &str, ranges: &[Range<u64>]) -> Result<Vec<Bytes>, ObjectError> {
        if self.is_local() {
            let parts = self.record_result("get_ranges", key, self.store.get_ranges(&self.path(key)?, ranges).await)?;
            self.metrics.read("get_ranges", key, parts.iter().map(Bytes::len).sum());
            return Ok(parts);
        }
        // Count as the service does: once per request, including the bytes between coalesced ranges.
        let path = &self.path(key)?;
        let request = |range| async move {
            let bytes = self.record_result("get_ranges", key, self.download(path, range).await)?;
            self.metrics.read("get_ranges", key, bytes.len());
            Ok::<_, ObjectError>(bytes)
        };
        let parts = object_store::coalesce_ranges(ranges, request, GAP_BYTES_MAX).await?;
        // A slice would keep the gaps in memory, for which its reader is not charged.
        Ok(parts.iter().map(|part| Bytes::copy_from_slice(part)).collect())
    }

    /// Reads one byte range of an object.
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, ObjectError> {
        let bytes = self.record_result("get_range", key, self.download(&self.path(key)?, range).await)?;
        self.metrics.read("get_range", key, bytes.len());
        Ok(bytes)
    }

    /// Returns the size of an object in bytes.
    pub async fn size(&self, key: &str) -> Result<u64, ObjectError> {
        Ok(self.record_result("head", key, self.store.head(&self.path(key)?).await)?.size)
    }

    pub(crate) async fn exists(&self, key: &str) -> Result<bool, ObjectError> {
        match self.size(key).await {
            Err(ObjectError::NotFound { .. }) => Ok(false),
            size => size.map(|_| true),
        }
    }

    /// Durably writes an object, replacing any object with the same key. A large object is written in parts.
    pub async fn put(&self, key: &str, bytes: Bytes) -> Result<(), ObjectError> {
        if self.is_read_only {
            Ok(())
        } else if bytes.len() > UPLOAD_PART_BYTES {
            self.upload(key).finish_with(bytes).await
        } else {
            self.put_small(key, bytes).await
        }
    }

    async fn put_small(&self, key: &str, bytes: Bytes) -> Result<(), ObjectError> {
        let len = bytes.len();
        let put = self.writes.put(&self.writable_path(key).await?, PutPayload::from_bytes(bytes)).await;
        self.record_result("put", key, put)?;
        self.metrics.written("put", key, len);
        self.sync(key).await
    }

    /// Writes an object unless its key already exists. The object is durable when this returns [`PutOutcome::New`].
    pub async fn create(&self, key: &str, bytes: Bytes) -> Result<PutOutcome, ObjectError> {
        if self.refuses_conditions.load(Ordering::Relaxed) {
            return self.put_if_missing(key, bytes).await;
        }

        let mut pause = CONFLICT_PAUSE;
        let mut may_be_ours = false;
        for _ in 0..CONFLICTS_MAX {
            let payload = PutPayload::from_bytes(bytes.clone());
            let put = self.writes.put_opts(&self.writable_path(key).await?, payload, PutMode::Create.into()).await;
            match &put {
                // S3 also returns this (409) while another client is writing the key, and that write may still fail.
                Err(object_store::Error::AlreadyExists { .. } | object_store::Error::Precondition { .. }) => {}
                Err(error) if !self.is_local() && is_not_implemented(error) => {
                    self.refuses_conditions.store(true, Ordering::Relaxed);
                    return self.put_if_missing(key, bytes).await;
                }
                // The response may have been lost. The client does not retry non-idempotent requests by itself.
                Err(object_store::Error::Generic { .. }) if !self.is_local() && !may_be_ours => may_be_ours = true,
                _ => {
                    self.record_result("create", key, put)?;
                    self.metrics.written("create", key, bytes.len());
                    self.sync(key).await?;
                    return Ok(PutOutcome::New);
                }
            }

            let found = if may_be_ours { self.get(key).await } else { self.size(key).await.map(|_| Bytes::new()) };
            match found {
                Ok(found) if may_be_ours && found == bytes => return Ok(PutOutcome::New),
                Ok(_) => return Ok(PutOutcome::Existed),
                Err(ObjectError::NotFound { .. }) => {}
                Err(error) => return Err(self.record_result("create", key, put).err().unwrap_or(error)),
            }

            tokio::time::sleep(pause).await;
            pause *= 2;
        }
        Err(ObjectError::Conflict { key: key.to_owned() })
    }

    /// Stands in for a conditional write, so that a cluster which has moved to a store without them keeps shipping and
    /// sealing. It is at least as safe as a store that ignores the condition.
    async fn put_if_missing(&self, key: &str, bytes: Bytes) -> Result<PutOutcome, ObjectError> {
        if self.exists(key).await? {
            return Ok(PutOutcome::Existed);
        }
        self.put_small(key, bytes).await.map(|()| PutOutcome::New)
    }

    /// Starts writing an object of unknown size.
    pub fn upload(&self, key: &str) -> Upload {
        Upload::new(self.clone(), key.to_owned())
    }

    /// Deletes an object. Deleting a missing object succeeds.
    pub async fn delete(&self, key: &str) -> Result<(), ObjectError> {
        self.ensure_owned().await?;
        match self.store.delete(&self.writable_path(key).await?).await {
            Err(object_store::Error::NotFound { .. }) => Ok(()),
            other => self.record_result("delete", key, other),
        }
    }

    /// Returns the sorted keys under a directory, without those that no release would write there. Only for recovery and
    /// cleanup: normal operation lists nothing.
    pub async fn list(&self, folder: &str) -> Result<Vec<String>, ObjectError> {
        Ok(self.sizes(folder).await?.into_keys().filter(|key| !crate::keys::is_stray(key)).collect())
    }

    /// Returns the sorted names of the directories directly under a directory.
    pub(crate) async fn directories(&self, folder: &str) -> Result<Vec<String>, ObjectError> {
        let listed = self.store.list_with_delimiter(Some(&self.path(folder)?)).await;
        let paths = self.record_result("list", folder, listed)?.common_prefixes;
        let mut names: Vec<_> = paths.iter().filter_map(Path::filename).map(unescaped).collect();
        names.sort_unstable();
        Ok(names)
    }

    /// Returns all keys under a directory, with the size of each object in bytes.
    pub async fn sizes(&self, folder: &str) -> Result<BTreeMap<String, u64>, ObjectError> {
        let own = self.prefix.parts().count();
        let listed: Result<Vec<_>, _> = self.store.list(Some(&self.path(folder)?)).try_collect().await;
        let key = |path: Path| unescaped(path.parts().skip(own).collect::<Path>().as_ref());
        let listed = self.record_result("list", folder, listed)?;
        Ok(listed.into_iter().map(|meta| (key(meta.location), meta.size)).collect())
    }

    /// Makes the next look at an object see what other machines have done. An NFS client remembers for up to a minute that
    /// a name is missing, unless its directory is opened.
    pub(crate) async fn revalidate(&self, key: &str) -> Result<(), ObjectError> {
        let Some(LocalRoot { dir, files }) = self.local.clone() else { return Ok(()) };
        let path = dir.join(self.path(key)?.as_ref());
        let work = move || {
            // The directory may be missing too. Any other failure shows in the look that follows.
            let mut folders = path.ancestors().skip(1).take_while(|folder| folder.starts_with(&dir));
            folders.any(|folder| files.list(folder).is_ok())
        };
        let _ = pharos_blocking::spawn(work).await;
        Ok(())
    }

    /// Syncs the file of a local object and its parent directories, which may be new.
    async fn sync(&self, key: &str) -> Result<(), ObjectError> {
        let Some(LocalRoot { dir, files }) = self.local.clone() else { return Ok(()) };
        let relative = self.path(key)?;
        let work = move || {
            let path = dir.join(relative.as_ref());
            files.open_or_create(&path)?.sync_data()?;
            path.ancestors()
                .skip(1)
                .take_while(|folder| folder.starts_with(&dir))
                .try_for_each(|folder| files.sync_dir(folder))
        };
        let done = pharos_blocking::spawn(work).await.unwrap_or_else(|panic| Err(std::io::Error::other(panic)));
        done.map_err(|source| ObjectError::Sync { key: key.to_owned(), source })
    }

    fn record_result<T>(&self, operation: &str, key: &str, result: object_store::Result<T>) -> Result<T, ObjectError> {
        let outcome = match &result {
            Ok(_) => "ok",
            Err(object_store::Error::NotFound { .. }) => "not_found",
            Err(_) => "error",
        };
        self.metrics.count(operation, key, outcome);
        result.map_err(|source| match source {
            object_store::Error::NotFound { .. } => ObjectError::NotFound { key: key.to_owned() },
            source => ObjectError::Store { key: key.to_owned(), source: redacted(source) },
        })
    }
}

/// `object_store` has no error variant for the status 501 or the code `NotImplemented` of a store.
fn is_not_implemented(error: &object_store::Error) -> bool {
    let text = with_causes(error);
    text.contains("501 Not Implemented") || text.contains("<Code>NotImplemented</Code>")
}

/// Turns a listed name back into a key. Of the characters in keys, [`Path`] escapes only the `*` of a tenant ID.
fn unescaped(listed: &str) -> String {
    listed.replace("%2A", "*")
}

#[cfg(test)]
pub(crate) mod faults;
#[cfg(test)]
mod tests;
