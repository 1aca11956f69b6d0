//! Copies a store that may be in use, so that the copy restores everything that the store had when the copy began.
//!
//! A chain of the shipped WAL relies on manifests, and a manifest on data files. Each is therefore chosen before what
//! it relies on, and written after it. Nothing is deleted from the target until the new copy is complete.
//!
//! Invariant: once a first copy has ended, the target can be restored at every moment, with at least that copy's data.

mod transfer;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use pharos_model::{PartitionId, TenantId, TimestampMs};

pub use self::transfer::CopyProgress;
use self::transfer::{OBJECTS_AT_ONCE, Transfer};
use super::error::BackupError;
use super::inventory::{Inventory, PartitionInventory};
use super::stored_manifest::StoredManifest;
use super::survey::{check_receipts, partitions_in};
use crate::keys::{ROOT, SHIPPED_ROOT, STORE_RECEIPT_KEY, folder, is_manifest_key, version_of};
use crate::manifest::{Catalog, FileEntry};
use crate::object::{Bucket, Claim, ObjectError, UnverifiedBucket};
use crate::receipt::PartitionReceipt;
use crate::restore::{STATE_DIRECTORY, StateObjects, stored_partitions};
use crate::shipping::{ObjectName, current_chain, deletions_folder, lacks_end, recorded_end};
use crate::tenant_objects::DELETED_TENANTS;

/// Maximum number of passes. A pass repeats only the partitions whose objects were replaced during the previous one.
const PASSES_MAX: usize = 10;
const PASS_PAUSE: Duration = Duration::from_millis(500);

/// The reason why a copy did not end. Running it again continues it.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error("the source has no {ROOT}/cluster.json: no cluster has written there")]
    NoStore,
    #[error("the source is incomplete, because a restore, a snapshot or a first copy to it has not ended")]
    UnfinishedSource,
    #[error(
        "the target has a cluster's data and is not a copy, or a cluster has used it since: check the order of the \
         arguments, or copy to an empty location"
    )]
    NotACopy,
    #[error("the target is a copy of another store, or of this one before it was restored: copy to an empty location")]
    OtherStore,
    #[error("data is missing from the source: {0}. `pharos backup verify` lists all that is missing")]
    IncompleteSource(String),
    #[error("the source was taken over, or tenants kept being deleted, during the copy: run it again")]
    SourceChanged,
}

impl From<ObjectError> for CopyError {
    fn from(error: ObjectError) -> Self {
        Self::Backup(error.into())
    }
}

/// Copies what `to` lacks of `from`, and then deletes from `to` what `from` no longer needs. `now_ms` is the time at
/// which it begins. The future may be dropped at any time.
pub async fn copy(from: &Bucket, to: &Bucket, progress: &CopyProgress, now_ms: TimestampMs) -> Result<(), CopyError> {
    let claim = read_claim(from).await?.ok_or(CopyError::NoStore)?;
    let of_source = Inventory::read(from).await?;
    // A copy of a copy is as old as that.
    let began_ms = of_source.as_ref().map_or(Some(now_ms), |inventory| inventory.began_ms);
    let is_cluster = claim.cluster.bytes().all(|digit| digit.is_ascii_hexdigit());
    if began_ms.is_none() || !claim.restoring_from.is_empty() || !is_cluster {
        return Err(CopyError::UnfinishedSource);
    }

    if of_source.is_none()
        && let Some(hole) = Box::pin(check_receipts(from)).await?.holes.first()
    {
        return Err(CopyError::IncompleteSource(hole.to_string()));
    }

    // A restore from the target may begin at any time. These handles check its claim before each change. The claim
    // names another cluster than the source's does if that has been recovered since the previous copy.
    let found = read_claim(to).await?;
    let before = UnverifiedBucket::new(to.clone(), &found.as_ref().unwrap_or(&claim).cluster);
    let after = UnverifiedBucket::new(to.clone(), &claim.cluster);
    before.release();
    after.release();

    let transfer = Transfer::open(from, before.guarded(), progress).await?;
    let previous = prepare_target(&transfer, &claim).await?;
    let of_source = of_source.unwrap_or_default();
    let next = Inventory::default();
    for key in of_source.keys() {
        if !from.exists(key).await? {
            return Err(BackupError::Damaged { key: key.clone() }.into());
        }
    }

    Inventory { is_updating: true, ..previous.clone() }.write(to).await?;
    let mut run = Run { transfer, of_source, previous, next, needed: BTreeMap::new(), deleted: Vec::new() };
    let copied = Box::pin(run.copy_all()).await;
    if !before.is_released() {
        return Err(CopyError::NotACopy);
    }
    copied?;

    if read_claim(from).await?.as_ref() != Some(&claim) {
        return Err(CopyError::SourceChanged);
    }
    prepare_target(&run.transfer, &claim).await?;
    if found.as_ref() != Some(&claim) {
        to.replace_claim(&claim).await?;
        // The claim brings the source's count of give-backs along, which is no give-back of the target.
        to.note_give_back(&claim);
    }

    run.transfer.to = after.guarded();
    (run.next.mark, run.next.began_ms) = (claim.mark, began_ms);
    // Nodes that wait for this copy must not write to it while it is pruned.
    Inventory { is_updating: true, ..run.next.clone() }.write(to).await?;
    run.prune().await?;
    after.guarded().ensure_owned().await?;
    Ok(run.next.write(to).await?)
}

async fn read_claim(bucket: &Bucket) -> Result<Option<Claim>, BackupError> {
    Ok(bucket.read_claim().await?)
}

/// Returns the inventory of the target, and writes one if the target is empty.
async fn prepare_target(transfer: &Transfer<'_>, claim: &Claim) -> Result<Inventory, CopyError> {
    let mark = read_claim(transfer.to).await?.map(|claim| claim.mark);
    match Inventory::read(transfer.to).await? {
        Some(inventory) if mark.as_ref().is_some_and(|mark| *mark != inventory.mark) => Err(CopyError::NotACopy),
        Some(inventory) if inventory.mark == claim.mark => Ok(inventory),
        Some(_) => Err(CopyError::OtherStore),
        None if transfer.is_target_empty() => {
            let inventory = Inventory { mark: claim.mark.clone(), ..Inventory::default() };
            inventory.write(transfer.to).await?;
            Ok(inventory)
        }
        None => Err(CopyError::NotACopy),
    }
}

struct Run<'a> {
    transfer: Transfer<'a>,
    /// What the source must have, from its inventory if it is a copy, and otherwise from its receipts.
    of_source: Inventory,
    previous: Inventory,
    next: Inventory,
    /// The keys that the new copy consists of, for each partition that is done.
    needed: BTreeMap<PartitionId, BTreeSet<String>>,
    /// The markers of deleted tenants that the source had before those partitions were read.
    deleted: Vec<String>,
}

/// The manifests of one partition. If a tenant has several, the newest is last.
type Manifests = Vec<(TenantId, StoredManifest)>;

impl Run<'_> {
    async fn copy_all(&mut self) -> Result<(), CopyError> {
        let mut failure = CopyError::SourceChanged;
        for _ in 0..PASSES_MAX {
            match Box::pin(self.pass()).await {
                Ok(true) => return Ok(()),
                Ok(false) => failure = CopyError::SourceChanged,
                Err(error) if error.may_be_race() => failure = error.into(),
                Err(error) => return Err(error.into()),
            }
            tokio::time::sleep(PASS_PAUSE).await;
        }
        Err(failure)
    }

    /// Copies the partitions that are not done. Returns whether the copy is complete.
    async fn pass(&mut self) -> Result<bool, BackupError> {
        let from = self.transfer.from;
        let deleted_now = from.list(DELETED_TENANTS).await?;
        // A chain from before the deletion of a tenant would bring some of its samples back.
        if deleted_now != self.deleted {
            self.needed.clear();
            self.deleted = deleted_now;
        }

        let mut partitions: BTreeSet<_> = partitions_in(from, &self.previous).await?.into_keys().collect();
        partitions.extend(self.of_source.partitions.keys().copied().map(PartitionId));
        partitions.retain(|partition| !self.needed.contains_key(partition));

        let mut chains = BTreeMap::new();
        for partition in partitions {
            let receipt = PartitionReceipt::read(from, partition).await?.unwrap_or_default();
            self.of_source.partitions.entry(partition.0).or_default().manifests.extend(receipt.manifests);
            let expected = recorded_end(from, partition).await?.max(self.of_source.chain_end(partition));
            let chain = current_chain(from, partition).await?;
            let is_lost = receipt.has_chain && (chain.is_empty() || lacks_end(from, partition).await?);
            chains.insert(partition, (expected, is_lost, chain));
        }

        let stored = stored_partitions(from).await?;
        let mut failure = None;
        let mut chosen = Vec::new();
        for (partition, (expected, is_lost, chain)) in chains {
            if is_lost {
                failure = Some(BackupError::Damaged { key: format!("{SHIPPED_ROOT}/{:05}", partition.0) });
                continue;
            }
            let tenants = stored.iter().filter(|(_, of)| *of == partition).map(|(tenant, _)| tenant.clone()).collect();
            match self.choose(partition, tenants, &chain, expected).await {
                Ok(manifests) => chosen.push((partition, chain, manifests)),
                Err(error) if error.may_be_race() => failure = Some(error),
                Err(error) => return Err(error),
            }
        }

        // The state names the partitions, and the markers explain the manifests that have disappeared.
        let deleted = self.copy_state().await?;
        let mut files = Vec::new();
        for (_, _, manifests) in &chosen {
            files.push(files_of(manifests)?);
        }
        self.transfer.expect(files.iter().flatten());

        for ((partition, chain, manifests), files) in chosen.into_iter().zip(files) {
            // One damaged partition does not keep the others from being brought up to date.
            match Box::pin(self.copy_partition(partition, &chain, manifests, files)).await {
                Err(error) if error.may_be_race() => failure = Some(error),
                copied => copied?,
            }
        }

        failure.map_or(Ok(deleted == self.deleted), Err)
    }

    /// Checks the chain, and returns the manifests that go with it.
    async fn choose(
        &self,
        partition: PartitionId,
        tenants: Vec<TenantId>,
        chain: &[ObjectName],
        expected: Option<ObjectName>,
    ) -> Result<Manifests, BackupError> {
        let from = self.transfer.from;
        let last = chain.last().copied();
        let gap = chain.iter().enumerate().find(|(at, name)| name.number as usize != *at).map(|(_, name)| *name);
        if let Some(name) = gap.or(expected.filter(|end| Some(*end) > last)) {
            return Err(BackupError::Damaged { key: name.key(partition) });
        }
        // A cluster that has stopped shipping has no chain at all.
        if let Some(end) = self.previous.chain_end(partition).filter(|end| last.is_some_and(|last| last < *end)) {
            return Err(BackupError::OlderSource { key: end.key(partition) });
        }

        let read = |tenant: TenantId| async move {
            let mut manifests = Vec::new();
            if let Some(newest) = StoredManifest::newest(from, &tenant, partition).await? {
                // The cluster needs the one that it has committed, if it moves to the copy.
                manifests = newest.alternatives(from, &tenant, partition).await?;
                manifests.push(newest);
            }
            Ok::<Manifests, BackupError>(manifests.into_iter().map(|manifest| (tenant.clone(), manifest)).collect())
        };

        let found: Vec<_> = stream::iter(tenants).map(read).buffered(Catalog::TENANTS_AT_ONCE).try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }

    /// Copies the newest backup of the state and the markers of deleted tenants, and returns the keys of the latter.
    async fn copy_state(&mut self) -> Result<Vec<String>, BackupError> {
        let from = self.transfer.from;
        // It shows the loss of the inventory, because the copy has no receipts of partitions.
        let receipt = from.get_optional(STORE_RECEIPT_KEY).await?;
        let deleted = from.list(DELETED_TENANTS).await?;
        let states = StateObjects::list(from).await?;
        let state = states.newest_with_key().await?.map(|(key, _)| key.to_owned());
        let copied = self.previous.objects.iter().find(|key| key.starts_with(STATE_DIRECTORY));
        if let Some(key) = copied.filter(|key| Some(*key) > state.as_ref()) {
            return Err(BackupError::OlderSource { key: key.clone() });
        }

        if let Some(key) = &state {
            self.transfer.put(key, from.get(key).await?).await?;
        }
        if let Some(receipt) = receipt {
            self.transfer.put(STORE_RECEIPT_KEY, receipt).await?;
        }
        for key in &deleted {
            self.transfer.copy_unless_present(key).await?;
        }

        self.next.objects = state.into_iter().chain(deleted.iter().cloned()).collect();
        Ok(deleted)
    }

    async fn copy_partition(
        &mut self,
        partition: PartitionId,
        chain: &[ObjectName],
        manifests: Manifests,
        files: Vec<FileEntry>,
    ) -> Result<(), BackupError> {
        let transfer = &self.transfer;
        let mut needed = BTreeSet::new();
        let versions = self.check_versions(partition, &manifests)?;
        needed.extend(files.iter().flat_map(|file| [file.key.clone(), file.index_key()]));
        let copy_file = |file: FileEntry| async move { transfer.copy_file(&file).await };
        stream::iter(files).map(copy_file).buffer_unordered(OBJECTS_AT_ONCE).try_collect::<()>().await?;

        let objects: Vec<_> = manifests.iter().map(|(tenant, manifest)| manifest.objects(tenant, partition)).collect();
        needed.extend(objects.iter().flatten().map(|(key, _)| key.clone()));
        let put_all = |objects| transfer.put_manifest(objects);
        stream::iter(objects).map(put_all).buffer_unordered(OBJECTS_AT_ONCE).try_collect::<()>().await?;

        let keys: Vec<String> = chain.iter().map(|name| name.key(partition)).collect();
        needed.extend(keys.iter().cloned());
        transfer.copy_chain(keys).await?;
        for key in transfer.from.list(&deletions_folder(partition)).await? {
            if transfer.copy_record(&key).await? {
                needed.insert(key);
            }
        }
        let chain_end = chain.last().map(ObjectName::to_string);
        let forks = manifests.iter().flat_map(|(_, manifest)| manifest.fork_keys()).collect();
        self.next.partitions.insert(partition.0, PartitionInventory { chain_end, manifests: versions, forks });
        self.needed.insert(partition, needed);
        Ok(())
    }

    /// Returns the versions that the manifests have at least from now on. Fails if the source has lost what the target
    /// has, which would otherwise be deleted from the target too.
    fn check_versions(
        &self,
        partition: PartitionId,
        manifests: &Manifests,
    ) -> Result<BTreeMap<String, u64>, BackupError> {
        let found: BTreeMap<_, _> = manifests.iter().map(|(tenant, manifest)| (tenant.as_str(), manifest)).collect();
        let inventories = [&self.previous, &self.of_source].into_iter();

        let mut versions = BTreeMap::new();
        for (tenant, copied) in
            inventories.filter_map(|of| of.partitions.get(&partition.0)).flat_map(|of| &of.manifests)
        {
            let Ok(id) = TenantId::new(tenant) else { continue };
            let key = format!("{}/manifests", folder(&id, partition));
            match found.get(tenant.as_str()) {
                _ if self.is_deleted(tenant, *copied) => {}
                Some(manifest) if manifest.pointer.version >= *copied => _ = versions.insert(tenant.clone(), *copied),
                Some(_) if self.previous.version(partition, tenant) == Some(*copied) => {
                    return Err(BackupError::OlderSource { key: format!("version {copied} in {key}") });
                }
                _ => return Err(BackupError::Damaged { key }),
            }
        }

        // A manifest whose commit fails disappears again. In the copy of an earlier release it looks committed, so
        // only the inventory counts.
        let is_original = self.of_source.began_ms.is_none();
        let committed = manifests.iter().filter(|(_, manifest)| is_original && manifest.is_committed);
        versions.extend(committed.map(|(tenant, manifest)| (tenant.to_string(), manifest.pointer.version)));
        Ok(versions)
    }

    /// Returns whether a deletion of the tenant covers this version of its manifests. The name of a marker starts with
    /// the highest version that it covers.
    fn is_deleted(&self, tenant: &str, version: u64) -> bool {
        let markers = format!("{DELETED_TENANTS}/{tenant}/");
        self.next.objects.iter().any(|key| key.starts_with(&markers) && version_of(key) >= Some(version))
    }

    /// Deletes what the new copy does not need. An object is deleted before those that it relies on.
    async fn prune(&self) -> Result<(), ObjectError> {
        let mut needed: BTreeSet<&String> = self.needed.values().flatten().collect();
        needed.extend(&self.next.objects);
        let mut rounds: [Vec<String>; 4] = Default::default();
        for key in self.transfer.keys_in_target().into_iter().filter(|key| !needed.contains(key)) {
            match key.rsplit('/').nth(1) {
                _ if key.starts_with(SHIPPED_ROOT) => rounds[0].push(key),
                Some("pointers") => rounds[1].push(key),
                _ if is_manifest_key(&key) => rounds[2].push(key),
                Some("data" | STATE_DIRECTORY) => rounds[3].push(key),
                _ => {}
            }
        }
        for keys in rounds {
            self.transfer.delete(keys).await?;
        }
        Ok(())
    }
}

fn files_of(manifests: &Manifests) -> Result<Vec<FileEntry>, BackupError> {
    let mut files = Vec::new();
    for (_, manifest) in manifests {
        files.extend(manifest.files()?);
    }
    let mut keys = BTreeSet::new();
    files.retain(|file| keys.insert(file.key.clone()));
    Ok(files)
}
