//! Whether a data file and its index are what the manifest says.

use pharos_model::TimestampMs;
use serde::{Deserialize, Serialize};

use crate::datafile::{FileIdentity, Index, IndexError, rebuild_index};
use crate::manifest::FileEntry;
use crate::object::{Bucket, ObjectError};
use crate::read::{ReadError, run_blocking};

/// How closely files are looked at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckDepth {
    /// That the data file is there with its size; the index as a whole.
    Index,
    /// All bytes of the data file too.
    Data,
}

/// What is wrong with a file of a manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub kind: FindingKind,
    pub key: String,
    pub reason: String,
    /// First and last sample of the data file.
    #[serde(rename = "min_time_ms")]
    pub min_ts: TimestampMs,
    #[serde(rename = "max_time_ms")]
    pub max_ts: TimestampMs,
    pub samples: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingKind {
    /// Its samples are lost, unless the object is put back.
    DataMissing,
    DataDamaged,
    /// Nothing is lost: it is made of the data file.
    IndexMissing,
    IndexDamaged,
}

impl FindingKind {
    /// Whether samples cannot be read.
    pub fn is_loss(self) -> bool {
        matches!(self, Self::DataMissing | Self::DataDamaged)
    }
}

/// The worst that is found of one file; `None` where it is whole.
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
