//! Lists all objects of a store and loads its current manifests.

use std::collections::{BTreeMap, HashSet};

use pharos_model::PartitionId;

use crate::keys::{ROOT, STORE_RECEIPT_KEY, copy_key};
use crate::manifest::{Manifest, ManifestError, ManifestPointer, Retired};
use crate::object::{Bucket, ObjectError};

/// The reason why a store cannot be inspected.
#[derive(Debug, thiserror::Error)]
pub enum InspectError {
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error("there is no {ROOT}/cluster.json: no cluster has written here")]
    NoStore,
}

/// The contents of a store at one point in time.
#[derive(Debug)]
pub struct StoreContents {
    /// The size of each object in bytes.
    pub objects: BTreeMap<String, u64>,
    /// The current manifests, ordered by tenant and partition.
    pub manifests: Vec<Manifest>,
    pub unreadable: Vec<UnreadableManifest>,
    /// The keys of the current manifests, their redundant copies and their pointers.
    lists: HashSet<String>,
}

/// A tenant's partition whose manifest cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadableManifest {
    pub tenant: String,
    pub partition: PartitionId,
    pub reason: String,
}

/// The keys of the pointer objects, by tenant and partition directory.
type PointerKeys<'a> = BTreeMap<(&'a str, &'a str), Vec<&'a str>>;

impl StoreContents {
    pub async fn read(bucket: &Bucket) -> Result<Self, InspectError> {
        let objects = bucket.sizes(ROOT).await?;
        if !objects.contains_key(&format!("{ROOT}/cluster.json")) {
            return Err(InspectError::NoStore);
        }

        let mut manifests = Vec::new();
        let mut unreadable = Vec::new();
        let mut lists = HashSet::new();
        for ((tenant, partition), keys) in pointers(objects.keys()) {
            match newest(bucket, &keys).await? {
                Ok((manifest, named)) => {
                    manifests.push(manifest);
                    lists.extend(named);
                }
                Err(reason) => {
                    let partition = PartitionId(partition.parse().unwrap_or_default());
                    unreadable.push(UnreadableManifest { tenant: tenant.to_owned(), partition, reason });
                }
            }
        }

        Ok(Self { objects, manifests, unreadable, lists })
    }

    /// Returns the unreferenced objects and their sizes. A running cluster may still be writing them, and deletes
    /// orphans by itself.
    pub fn unnamed(&self) -> impl Iterator<Item = (&str, u64)> {
        let files = self.manifests.iter().flat_map(Manifest::all_files);
        let mut named: HashSet<String> = files.flat_map(|file| [file.key.clone(), file.index_key()]).collect();
        named.extend(self.manifests.iter().flat_map(|manifest| &manifest.retired).map(|retired| retired.key.clone()));
        named.extend([format!("{ROOT}/cluster.json"), STORE_RECEIPT_KEY.to_owned()]);
        let is_unnamed = move |key: &String| !named.contains(key) && !self.lists.contains(key);
        self.objects.iter().filter(move |(key, _)| is_unnamed(key)).map(|(key, bytes)| (key.as_str(), *bytes))
    }

    /// Returns the objects that were replaced or have expired, but are retained until the queries that may read them
    /// have finished.
    pub fn retired(&self) -> impl Iterator<Item = (&str, u64)> {
        let retired = self.manifests.iter().flat_map(|manifest| &manifest.retired);
        let retired = retired.filter(|retired| retired.since_ms != Retired::NEVER_DELETED);
        retired.filter_map(|retired| Some((retired.key.as_str(), *self.objects.get(&retired.key)?)))
    }
}

/// Groups the keys of the form `v1/TENANT/PARTITION/pointers/VERSION.json`, with the newest last in each group.
fn pointers<'a>(keys: impl Iterator<Item = &'a String>) -> PointerKeys<'a> {
    let mut found = PointerKeys::new();
    for key in keys {
        let mut parts = key.split('/').skip(1);
        if let (Some(tenant), Some(partition), Some("pointers")) = (parts.next(), parts.next(), parts.next()) {
            found.entry((tenant, partition)).or_default().push(key);
        }
    }
    found
}

/// Returns the manifest of the newest readable pointer and the keys involved. The inner error explains why there is
/// none.
async fn newest(bucket: &Bucket, keys: &[&str]) -> Result<Result<(Manifest, Vec<String>), String>, ObjectError> {
    for key in keys.iter().rev() {
        let pointer = match bucket.get(key).await {
            Err(ObjectError::NotFound { .. }) => continue,
            read => serde_json::from_slice::<ManifestPointer>(&read?),
        };
        // The pointer was torn by a power loss, so the previous pointer is current.
        let Ok(pointer) = pointer else { continue };
        let read = read_manifest(bucket, &pointer).await?;
        let named = vec![copy_key(&pointer.key), pointer.key, (*key).to_owned()];
        return Ok(read.map(|manifest| (manifest, named)));
    }
    Ok(Err("no pointer to its manifest can be read".to_owned()))
}

async fn read_manifest(bucket: &Bucket, pointer: &ManifestPointer) -> Result<Result<Manifest, String>, ObjectError> {
    let mut reason = String::new();
    for key in [pointer.key.clone(), copy_key(&pointer.key)] {
        let read = match bucket.get(&key).await {
            Err(error @ ObjectError::NotFound { .. }) => Err(error.to_string()),
            read => {
                Manifest::decode(&read?, pointer.checksum).map_err(|error: ManifestError| format!("{key}: {error}"))
            }
        };
        match read {
            Ok(manifest) => return Ok(Ok(manifest)),
            Err(found) if reason.is_empty() => reason = found,
            Err(_) => {}
        }
    }
    Ok(Err(format!("{reason}, and its copy cannot be read either")))
}
