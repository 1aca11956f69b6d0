//! The objects that say what a store has at least, so that a copy which lacks any of it can be told from a complete one.
//! Layout: `docs/format/backup.md`.
//!
//! A receipt is overwritten and never deleted. Whenever a tool copies it, it is therefore at least as new as when the
//! copy began. It holds the mark of the store's claim, and is void under another mark, as after a restore.
//!
//! Invariant: a receipt is written after the objects that it names.

use std::collections::BTreeMap;

use bytes::Bytes;
use pharos_model::PartitionId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::keys::STORE_RECEIPT_KEY;
use crate::object::{Bucket, ObjectError};
use crate::restore::{StateObjectError, StateObjects};

const FORMAT: u32 = 1;
const DIRECTORY: &str = "state/shipped";
/// The receipt of the store is in two folders, so that each shows the loss of the other. The first is preferred, because
/// a tool copies it at about the same moment as the backups of the state.
const STORE_KEYS: [&str; 2] = ["state/receipt.json", STORE_RECEIPT_KEY];

/// What the store has of one partition. Its leader writes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionReceipt {
    /// Whether there is a shipped WAL, together with the object that names its end.
    pub has_chain: bool,
    /// A version that each tenant's manifest has reached.
    pub manifests: BTreeMap<String, u64>,
}

impl PartitionReceipt {
    pub(crate) fn key(partition: PartitionId) -> String {
        format!("{DIRECTORY}/{:05}", partition.0)
    }

    /// Returns `None` if the receipt is missing or void.
    pub(crate) async fn read(bucket: &Bucket, partition: PartitionId) -> Result<Option<Self>, ObjectError> {
        read(bucket, &Self::key(partition)).await
    }

    pub async fn write(&self, bucket: &Bucket, partition: PartitionId) -> Result<(), ObjectError> {
        write(bucket, &Self::key(partition), self).await
    }

    /// Writes a receipt that is void until the store's claim has this mark.
    pub(crate) async fn prepare(&self, bucket: &Bucket, partition: PartitionId, mark: &str) -> Result<(), ObjectError> {
        bucket.put(&Self::key(partition), encode(mark, self)).await
    }

    /// Returns the partitions that have a receipt, which may be void.
    pub(crate) async fn partitions(bucket: &Bucket) -> Result<Vec<PartitionId>, ObjectError> {
        let keys = bucket.list(DIRECTORY).await?;
        Ok(keys.iter().filter_map(|key| key.rsplit('/').next()?.parse().ok().map(PartitionId)).collect())
    }
}

/// What the store has besides the objects of its partitions. The leader of the metadata group writes it.
#[derive(Debug, Serialize, Deserialize)]
pub struct StoreReceipt {
    /// The key of a backup of the state. The newest one is not older.
    pub(crate) state: String,
    /// The number of partitions, each of which has a receipt.
    pub(crate) partitions: u16,
}

impl StoreReceipt {
    /// Returns `None` if the receipt is missing or void.
    pub(crate) async fn read(bucket: &Bucket) -> Result<Option<Self>, ObjectError> {
        match read(bucket, STORE_KEYS[0]).await? {
            None => read(bucket, STORE_KEYS[1]).await,
            found => Ok(found),
        }
    }

    /// Records the newest backup of the state. A partition without a receipt gets a void one.
    pub async fn update(bucket: &Bucket, partitions: u16) -> Result<(), StateObjectError> {
        let present = PartitionReceipt::partitions(bucket).await?;
        for partition in (0..partitions).map(PartitionId) {
            if !present.contains(&partition) {
                bucket.create(&PartitionReceipt::key(partition), Bytes::new()).await?;
            }
        }
        let states = StateObjects::list(bucket).await?;
        let Some((state, _)) = states.newest_with_key().await? else { return Ok(()) };
        let receipt = Self { state: state.to_owned(), partitions };
        for key in STORE_KEYS {
            write(bucket, key, &receipt).await?;
        }
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Stored<T> {
    format: u32,
    mark: String,
    #[serde(flatten)]
    content: T,
}

/// A receipt that cannot be decoded is void, because a power loss can tear an object in a directory.
async fn read<T: DeserializeOwned + Send>(bucket: &Bucket, key: &str) -> Result<Option<T>, ObjectError> {
    let stored = bucket.get_optional(key).await?.and_then(|bytes| serde_json::from_slice::<Stored<T>>(&bytes).ok());
    let Some(Stored { format: FORMAT, mark, content }) = stored else { return Ok(None) };
    Ok(bucket.read_claim_of_any_format().await?.is_none_or(|claim| claim.mark == mark).then_some(content))
}

async fn write(bucket: &Bucket, key: &str, content: &(impl Serialize + Sync)) -> Result<(), ObjectError> {
    let mark = bucket.read_claim_of_any_format().await?.map(|claim| claim.mark).unwrap_or_default();
    // This follows the read, so that a cluster which has been replaced does not write under its successor's mark.
    bucket.ensure_owned().await?;
    bucket.put(key, encode(&mark, content)).await
}

fn encode(mark: &str, content: &impl Serialize) -> Bytes {
    let stored = Stored { format: FORMAT, mark: mark.to_owned(), content };
    serde_json::to_vec(&stored).expect("a receipt is plain data").into()
}
