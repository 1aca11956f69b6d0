//! The numbered objects under `state/`, each of which holds a backup of the cluster's metadata. This module does not
//! interpret their content. Layout: `docs/format/state.md`.
//!
//! Invariant: an object is never overwritten, so a torn write or a deposed writer cannot destroy the previous backup.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tracing::error;

use crate::keys::version_of;
use crate::object::{Bucket, ObjectError, PutOutcome};

/// The directory of the objects. It is outside the root of the tenants, where `state` is a valid name.
pub(crate) const DIRECTORY: &str = "state";
const FORMAT: u32 = 1;
/// The number of objects that are kept.
const OBJECTS_MAX: usize = 5;

/// The reason why the backup cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum StateObjectError {
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error("{key} in the object store has format {format}, this release knows {FORMAT}: run the newer release")]
    Format { key: String, format: u32 },
}

/// The first line of an object.
#[derive(Serialize, Deserialize)]
struct Header {
    format: u32,
    /// CRC-32 of everything after the first line.
    #[serde(default)]
    checksum: u32,
}

/// The state objects that a store had at one moment.
#[derive(Debug)]
pub struct StateObjects<'a> {
    bucket: &'a Bucket,
    /// Oldest first.
    keys: Vec<String>,
}

impl<'a> StateObjects<'a> {
    pub async fn list(bucket: &'a Bucket) -> Result<Self, ObjectError> {
        let mut keys = bucket.list(DIRECTORY).await?;
        keys.retain(|key| version_of(key).is_some_and(|number| *key == key_of(number)));
        Ok(Self { bucket, keys })
    }

    /// Returns the content of the newest intact object.
    pub async fn newest(&self) -> Result<Option<Bytes>, StateObjectError> {
        Ok(self.newest_with_key().await?.map(|(_, content)| content))
    }

    pub(crate) async fn newest_with_key(&self) -> Result<Option<(&str, Bytes)>, StateObjectError> {
        for key in self.keys.iter().rev() {
            let bytes = self.bucket.get(key).await?;
            let content = bytes.slice(bytes.iter().position(|byte| *byte == b'\n').map_or(0, |at| at + 1)..);
            match serde_json::from_slice(&bytes[..bytes.len() - content.len()]) {
                Ok(Header { format, .. }) if format != FORMAT => {
                    return Err(StateObjectError::Format { key: key.clone(), format });
                }
                Ok(Header { checksum, .. }) if checksum == crc32fast::hash(&content) => {
                    return Ok(Some((key.as_str(), content)));
                }
                _ => error!(key, "a backup of documents and silences is corrupt, using the one before it"),
            }
        }
        Ok(None)
    }

    /// Adds an object and deletes the oldest. Fails if another writer has added one since the listing, so content that
    /// was read after the listing never replaces newer content.
    pub async fn add(self, content: &[u8]) -> Result<(), ObjectError> {
        let header = Header { format: FORMAT, checksum: crc32fast::hash(content) };
        let header = serde_json::to_vec(&header).expect("a header is plain data");
        let key = key_of(self.keys.last().and_then(|key| version_of(key)).unwrap_or_default().saturating_add(1));
        self.bucket.ensure_owned().await?;
        if self.bucket.create(&key, [&header[..], b"\n", content].concat().into()).await? == PutOutcome::Existed {
            return Err(ObjectError::Conflict { key });
        }
        for key in &self.keys[..(self.keys.len() + 1).saturating_sub(OBJECTS_MAX)] {
            // The backup has succeeded, and the next one deletes what remains.
            if self.bucket.delete(key).await.is_err() {
                break;
            }
        }
        Ok(())
    }
}

fn key_of(number: u64) -> String {
    format!("{DIRECTORY}/{number:020}.jsonl")
}
