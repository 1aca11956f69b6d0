//! Verifies a data file and its index against the manifest.

use pharos_model::TimestampMs;
use serde::{Deserialize, Serialize};

use crate::datafile::{FileIdentity, Index, IndexError, rebuild_index};
use crate::manifest::FileEntry;
use crate::object::{Bucket, ObjectError};
use crate::read::{ReadError, run_blocking};

/// How thoroughly files are verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckDepth {
    /// Verifies the existence and size of the data file, and the whole index.
    Index,
    /// Also verifies every byte of the data file.
    Data,
}

/// A problem with a file that a manifest lists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub kind: FindingKind,
    pub key: String,
    pub reason: String,
    /// The timestamp of the first sample in the data file. `max_ts` is that of the last.
    #[serde(rename = "min_time_ms")]
    pub min_ts: TimestampMs,
    #[serde(rename = "max_time_ms")]
    pub max_ts: TimestampMs,
    pub samples: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingKind {
    /// The samples are lost unless the object is restored.
    DataMissing,
    DataDamaged,
    /// No data is lost, because the index can be rebuilt from the data file.
    IndexMissing,
    IndexDamaged,
}

impl FindingKind {
    /// Returns whether this problem makes samples unreadable.
    pub fn is_loss(self) -> bool {
        matches!(self, Self::DataMissing | Self::DataDamaged)
    }
}

/// Returns the most severe problem of one file, or `None` if it is intact.
pub async fn check_file(bucket: &Bucket, file: &FileEntry, depth: CheckDepth) -> Result<Option<Finding>, ReadError> {
    let found = match check_data(bucket, file, depth).await? {
        None => check_index(bucket, file).await?,
        found => found,
    };
    let finding = |(kind, reason)| {
        let key = if FindingKind::is_loss(kind) { file.key.clone() } else { file.index_key() };
        Finding { kind, key, reason, min_ts: file.min_ts, max_ts: file.max_ts, samples: file.samples }
    };
    Ok(found.map(finding))
}

type FileFinding = Option<(FindingKind, String)>;

async fn check_data(bucket: &Bucket, file: &FileEntry, depth: CheckDepth) -> Result<FileFinding, ReadError> {
    let size = match bucket.size(&file.key).await {
        Err(ObjectError::NotFound { .. }) => {
            return Ok(Some((FindingKind::DataMissing, "it does not exist".to_owned())));
        }
        size => size?,
    };
    if size != file.bytes {
        let reason = format!("{size} bytes long, the manifest says {}", file.bytes);
        return Ok(Some((FindingKind::DataDamaged, reason)));
    }
    if depth == CheckDepth::Index {
        return Ok(None);
    }
    match rebuild_index(bucket, &FileIdentity::from(file)).await {
        Err(ReadError::DataFile { reason, .. }) => Ok(Some((FindingKind::DataDamaged, reason))),
        read => read.map(|_| None),
    }
}

async fn check_index(bucket: &Bucket, file: &FileEntry) -> Result<FileFinding, ReadError> {
    let bytes = match bucket.get(&file.index_key()).await {
        Err(ObjectError::NotFound { .. }) => {
            return Ok(Some((FindingKind::IndexMissing, "it does not exist".to_owned())));
        }
        read => read?,
    };
    let opened: Result<Index, IndexError> = run_blocking(move || Ok(Index::open(&bytes))).await?;
    let reason = match opened {
        Err(error) => error.to_string(),
        Ok(index) if !index.check_identity(&FileIdentity::from(file)) => "it belongs to another data file".to_owned(),
        Ok(_) => return Ok(None),
    };
    Ok(Some((FindingKind::IndexDamaged, reason)))
}
