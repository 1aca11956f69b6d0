//! The objects that say what a store has at least, so that a copy which lacks any of it can be told from a complete one.
//! Layout: `docs/format/backup.md`.
//!
//! A receipt is overwritten and never deleted. Whenever a tool copies it, it is therefore at least as new as when the
//! copy began. It holds the mark of the store's claim, and is void under another mark, as after a restore.
//!
//! A write can arrive after that of a later leader, and not every store can refuse it. Each receipt is therefore
//! also written as a version with a key of its own, and the highest version counts.
//!
//! Invariant: a receipt is written after the objects that it names.

use std::collections::BTreeMap;

use bytes::Bytes;
use pharos_model::PartitionId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::keys::{STORE_RECEIPT_KEY, WriterTerm, version_of};
use crate::object::{Bucket, ObjectError};
use crate::restore::{StateObjectError, StateObjects};

const FORMAT: u32 = 1;
const DIRECTORY: &str = "state/shipped";
const VERSIONS_DIRECTORY: &str = "state/receipts";
const STORE_VERSIONS_DIRECTORY: &str = "state/receipts/store";
/// Stands for a writer that runs while the partition has no leader.
const NO_LEADER: WriterTerm = WriterTerm { node: 0, term: 0 };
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
        Ok(Box::pin(ReceiptVersions::read(bucket, partition)).await?.current)
    }

    /// Replaces the receipt. No leader may be using the store.
    pub async fn write(&self, bucket: &Bucket, partition: PartitionId) -> Result<(), ObjectError> {
        let versions = Box::pin(ReceiptVersions::read(bucket, partition)).await?;
        Box::pin(versions.add(self, NO_LEADER, 0)).await
    }

    /// Writes a receipt that is void until the store's claim has this mark.
    pub(crate) async fn prepare(&self, bucket: &Bucket, partition: PartitionId, mark: &str) -> Result<(), ObjectError> {
        let versions = Box::pin(ReceiptVersions::read(bucket, partition)).await?;
        Box::pin(versions.put(self, mark, &next_version(&versions.highest, NO_LEADER, 0))).await
    }

    /// Returns the partitions that have a receipt, which may be void.
    pub(crate) async fn partitions(bucket: &Bucket) -> Result<Vec<PartitionId>, ObjectError> {
        let keys = bucket.list(DIRECTORY).await?;
        Ok(keys.iter().filter_map(|key| key.rsplit('/').next()?.parse().ok().map(PartitionId)).collect())
    }
}

/// The versions of a partition's receipt at one moment.
pub(crate) struct ReceiptVersions<'a> {
    bucket: &'a Bucket,
    partition: PartitionId,
    keys: Vec<String>,
    /// The highest version, which may be void. It is empty if there is none.
    highest: String,
    /// The highest version that is not void.
    pub(crate) current: Option<PartitionReceipt>,
}

impl<'a> ReceiptVersions<'a> {
    pub(crate) async fn read(bucket: &'a Bucket, partition: PartitionId) -> Result<Self, ObjectError> {
        let keys = bucket.list(&versions_folder(partition)).await?;
        let newest = read_newest::<PartitionReceipt>(bucket, &keys).await?;
        // This comes last, because a version is deleted only after its successor has been written here.
        let overwritten: Option<Stored<PartitionReceipt>> = read(bucket, &PartitionReceipt::key(partition)).await?;
        let newest = newest.into_iter().chain(overwritten).max_by(|one, other| one.version.cmp(&other.version));
        let listed = keys.last().and_then(|key| key.rsplit('/').next());
        let highest = listed.max(newest.as_ref().map(|stored| stored.version.as_str())).unwrap_or_default().to_owned();
        Ok(Self { bucket, partition, keys, highest, current: newest.map(|stored| stored.content) })
    }

    /// Writes the next version. `owner` must have confirmed its leadership after the read, and must count its attempts.
    pub(crate) async fn add(
        &self,
        receipt: &PartitionReceipt,
        owner: WriterTerm,
        attempt: u64,
    ) -> Result<(), ObjectError> {
        let mark = own_mark(self.bucket).await?;
        self.put(receipt, &mark, &next_version(&self.highest, owner, attempt)).await
    }

    async fn put(&self, receipt: &PartitionReceipt, mark: &str, version: &str) -> Result<(), ObjectError> {
        let bytes = encode(mark, version, receipt);
        self.bucket.put(&format!("{}/{version}", versions_folder(self.partition)), bytes.clone()).await?;
        self.bucket.put(&PartitionReceipt::key(self.partition), bytes).await?;
        delete_versions(self.bucket, &self.keys).await;
        Ok(())
    }
}

fn versions_folder(partition: PartitionId) -> String {
    format!("{VERSIONS_DIRECTORY}/{:05}", partition.0)
}

/// Returns a version that sorts after `highest`, and after every write that is still in flight. Such a write follows an
/// earlier read, so it has at most the same number, and an earlier leader or attempt. The number comes first, because
/// terms start again in a new Raft group.
fn next_version(highest: &str, WriterTerm { node, term }: WriterTerm, attempt: u64) -> String {
    let number = highest.split('-').next().and_then(|number| number.parse::<u64>().ok()).unwrap_or_default();
    format!("{:020}-{term:020}-{node:020}-{attempt:020}", number.saturating_add(1))
}

/// What the store has besides the objects of its partitions. The leader of the metadata group writes it.
///
/// Both fields only grow, so they serve as the version, and a later receipt is the greater one.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StoreReceipt {
    /// The key of a backup of the state. The newest one is not older.
    pub(crate) state: String,
    /// The number of partitions, each of which has a receipt.
    pub(crate) partitions: u16,
}

impl StoreReceipt {
    /// Returns `None` if the receipt is missing or void.
    pub(crate) async fn read(bucket: &Bucket) -> Result<Option<Self>, ObjectError> {
        let versions = bucket.list(STORE_VERSIONS_DIRECTORY).await?;
        let newest = Box::pin(read_newest::<Self>(bucket, &versions)).await?;
        let overwritten = match read::<Self>(bucket, STORE_KEYS[0]).await? {
            None => read::<Self>(bucket, STORE_KEYS[1]).await?,
            found => found,
        };
        Ok(newest.into_iter().chain(overwritten).map(|stored| stored.content).max())
    }

    /// Records the newest backup of the state. A partition without a receipt gets a void one.
    pub async fn update(bucket: &Bucket, partitions: u16) -> Result<(), StateObjectError> {
        let present = PartitionReceipt::partitions(bucket).await?;
        for partition in (0..partitions).map(PartitionId) {
            if !present.contains(&partition) {
                bucket.create(&PartitionReceipt::key(partition), Bytes::new()).await?;
            }
        }

        // The versions are listed first, so that none of them names a later backup than this receipt does.
        let mut outdated = bucket.list(STORE_VERSIONS_DIRECTORY).await?;
        let states = StateObjects::list(bucket).await?;
        let Some((state, _)) = states.newest_with_key().await? else { return Ok(()) };

        let receipt = Self { state: state.to_owned(), partitions };
        let number = version_of(state).unwrap_or_default();
        let version = format!("{STORE_VERSIONS_DIRECTORY}/{number:020}-{partitions:05}");
        // The copy outside the state's folder comes first, because only that one can show the loss of the folder.
        for key in [STORE_KEYS[1], version.as_str(), STORE_KEYS[0]] {
            let mark = own_mark(bucket).await?;
            bucket.put(key, encode(&mark, "", &receipt)).await?;
        }

        // A later leader may have named the same backup together with more partitions.
        outdated.retain(|key| version_of(key) != Some(number));
        delete_versions(bucket, &outdated).await;
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Stored<T> {
    format: u32,
    mark: String,
    /// Empty in the receipt of the store.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    version: String,
    #[serde(flatten)]
    content: T,
}

/// A receipt that cannot be decoded is void, because a power loss can tear an object in a directory.
async fn read<T: DeserializeOwned + Send>(bucket: &Bucket, key: &str) -> Result<Option<Stored<T>>, ObjectError> {
    let stored = bucket.get_optional(key).await?.and_then(|bytes| serde_json::from_slice::<Stored<T>>(&bytes).ok());
    let Some(stored) = stored.filter(|stored| stored.format == FORMAT) else { return Ok(None) };
    let claim = bucket.read_claim_of_any_format().await?;
    Ok(claim.is_none_or(|claim| claim.mark == stored.mark).then_some(stored))
}

/// Returns the last of these versions that is not void. There are many void ones only in a copy from which nothing is
/// deleted, and the next write removes them.
async fn read_newest<T: DeserializeOwned + Send>(
    bucket: &Bucket,
    keys: &[String],
) -> Result<Option<Stored<T>>, ObjectError> {
    for key in keys.iter().rev() {
        if let Some(stored) = read::<T>(bucket, key).await? {
            return Ok(Some(stored));
        }
    }
    Ok(None)
}

async fn delete_versions(bucket: &Bucket, keys: &[String]) {
    for key in keys {
        // A version that remains does no harm, and the next write deletes it.
        if bucket.delete(key).await.is_err() {
            break;
        }
    }
}

async fn own_mark(bucket: &Bucket) -> Result<String, ObjectError> {
    let mark = bucket.read_claim_of_any_format().await?.map(|claim| claim.mark).unwrap_or_default();
    // This follows the read, so that a cluster which has been replaced does not write under its successor's mark.
    bucket.ensure_owned().await?;
    Ok(mark)
}

fn encode(mark: &str, version: &str, content: &impl Serialize) -> Bytes {
    let stored = Stored { format: FORMAT, mark: mark.to_owned(), version: version.to_owned(), content };
    serde_json::to_vec(&stored).expect("a receipt is plain data").into()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use object_store::memory::InMemory;

    use super::*;
    use crate::test_node::{PARTITION, memory_bucket};

    #[tokio::test]
    async fn a_receipt_is_found_behind_any_number_of_void_versions() {
        let bucket = memory_bucket(Arc::new(InMemory::new()));
        let receipt = PartitionReceipt { has_chain: true, ..PartitionReceipt::default() };
        receipt.write(&bucket, PARTITION).await.unwrap();
        bucket.put(&PartitionReceipt::key(PARTITION), Bytes::new()).await.unwrap();
        for number in 2..12 {
            let version = next_version(&number.to_string(), NO_LEADER, 0);
            bucket.put(&format!("{}/{version}", versions_folder(PARTITION)), Bytes::new()).await.unwrap();
        }
        assert_eq!(PartitionReceipt::read(&bucket, PARTITION).await.unwrap(), Some(receipt));
    }

    #[test]
    fn a_version_follows_what_was_read_and_what_may_be_in_flight() {
        let after = |highest: &str, term, node, attempt| next_version(highest, WriterTerm { node, term }, attempt);
        let read = after("", 99, 1, 1);
        let versions = [after(&read, 9, 5, 9), after(&read, 9, 5, 10), after(&read, 9, 10, 1), after(&read, 10, 1, 1)];
        assert!(read < versions[0] && versions.is_sorted_by(|one, other| one < other));
    }
}
