//! Finds out what a restore would bring back of one partition, and what it would lack. Writes nothing to the store.
//!
//! The store may be a copy whose objects are from different moments. The partition's receipt says what it must have
//! at least. The shipped WAL records its own end, and the manifest versions that have the samples which it has dropped.
//!
//! The store may also be in use. Each kind of object is therefore read after those that refer to it.

mod receipts;
mod seam;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use pharos_fs::FileSystem;
use pharos_model::causes::with_causes;
use pharos_model::time::rfc3339;
use pharos_model::{PartitionId, TenantId, TimeRange, TimestampMs};

pub use self::receipts::check_receipts;
use self::seam::HeadEdge;
pub use self::seam::TenantRange;
use super::error::BackupError;
use super::hole::{Hole, HoleKind};
use super::inventory::Inventory;
use crate::inspect::{CheckDepth, check_file};
use crate::keys::{SHIPPED_ROOT, folder, partition_of_name};
use crate::manifest::{Adoptable, Catalog, CommitError, FileEntry, Manifest, Origin};
use crate::object::{Bucket, ObjectError};
use crate::read::run_blocking;
use crate::receipt::PartitionReceipt;
use crate::restore::stored_partitions;
use crate::shipping::{
    LoadError, Loaded, ObjectName, RECORDS_AT_ONCE, lacks_end, list_records, load, read_records, recorded_end,
};

/// Maximum number of files of one manifest that are probed concurrently.
const PROBES_AT_ONCE: usize = 8;

/// The survey of a store.
#[derive(Debug)]
pub struct Survey<'a> {
    pub bucket: &'a Bucket,
    /// Empty unless the store was written by [`copy`](super::copy()).
    pub inventory: &'a Inventory,
    /// For each deleted tenant, the version up to which its manifests are void.
    pub version_floors: &'a BTreeMap<String, u64>,
    /// Whether all data is read. Otherwise data files are checked for their size, and for a readable first byte.
    pub is_deep: bool,
    pub files: Arc<dyn FileSystem>,
    /// A directory that only this survey uses. It needs space for one partition's heads, and is removed afterwards.
    pub scratch: &'a Path,
}

/// What a survey has found.
#[derive(Debug, Default)]
pub struct Findings {
    pub tenants: BTreeMap<String, TenantRange>,
    pub holes: Vec<Hole>,
    /// Why samples may be missing, where the store cannot show whether there were any.
    pub doubts: Vec<String>,
    /// What an operator should know, but does not keep a restore from being complete.
    pub notes: Vec<String>,
    /// Whether the notes name samples that an operator has given up.
    pub has_accepted_loss: bool,
    /// The time at which the newest object of the WAL was shipped.
    pub shipped_until_ms: Option<TimestampMs>,
    /// The partitions whose shipped WAL has a head.
    pub with_heads: BTreeSet<u16>,
}

impl Findings {
    pub fn merge(&mut self, other: Self) {
        other.tenants.into_iter().for_each(|(tenant, range)| self.add_range(tenant, range));
        self.holes.extend(other.holes);
        self.doubts.extend(other.doubts);
        self.notes.extend(other.notes);
        self.has_accepted_loss |= other.has_accepted_loss;
        self.with_heads.extend(other.with_heads);
        self.shipped_until_ms = self.shipped_until_ms.max(other.shipped_until_ms);
    }

    fn add_range(&mut self, tenant: String, range: TenantRange) {
        let known = self.tenants.entry(tenant).or_insert(TenantRange { data_files: 0, ..range });
        known.min_time_ms = known.min_time_ms.min(range.min_time_ms);
        known.max_time_ms = known.max_time_ms.max(range.max_time_ms);
        known.data_files += range.data_files;
    }
}

/// Returns the partitions that have objects in the store or in its inventory, each with the tenants that have
/// manifests or data files in it.
pub async fn partitions_in(
    bucket: &Bucket,
    inventory: &Inventory,
) -> Result<BTreeMap<PartitionId, BTreeSet<TenantId>>, ObjectError> {
    let shipped = bucket.directories(SHIPPED_ROOT).await?;
    let shipped = shipped.iter().filter_map(|name| partition_of_name(name));
    let mut partitions: BTreeMap<_, _> = shipped.map(|partition| (partition, BTreeSet::new())).collect();
    for partition in PartitionReceipt::partitions(bucket).await? {
        partitions.entry(partition).or_default();
    }
    for (tenant, partition) in stored_partitions(bucket).await? {
        partitions.entry(partition).or_default().insert(tenant);
    }
    for (number, listed) in &inventory.partitions {
        let tenants = listed.manifests.keys().filter_map(|tenant| TenantId::new(tenant).ok());
        partitions.entry(PartitionId(*number)).or_default().extend(tenants);
    }
    Ok(partitions)
}

impl Survey<'_> {
    /// Surveys a partition. `tenants` is what [`partitions_in`] has returned for it.
    pub async fn run(&self, partition: PartitionId, tenants: &BTreeSet<TenantId>) -> Result<Findings, BackupError> {
        let mut findings = Findings::default();
        let receipt = &PartitionReceipt::read(self.bucket, partition).await?.unwrap_or_default();
        let heads = self.read_chain(partition, receipt.has_chain, &mut findings).await;
        self.remove_scratch().await?;
        let heads = heads?;
        findings.with_heads.extend((!heads.is_empty()).then_some(partition.0));

        let records = list_records(self.bucket, partition).await?;
        for batch in records.chunks(RECORDS_AT_ONCE) {
            for damage in read_records(self.bucket, batch).await?.into_iter().filter_map(Result::err) {
                findings.holes.push(Hole::new(HoleKind::State, describe(&damage)));
            }
        }

        let catalog = &Catalog::of_store(partition, self.bucket);
        let heads = &heads;
        let mut tenants: BTreeSet<TenantId> = tenants.iter().chain(heads.keys()).cloned().collect();
        tenants.extend(receipt.manifests.keys().filter_map(|tenant| TenantId::new(tenant).ok()));
        let of_tenant =
            |tenant: TenantId| async move { self.of_tenant(catalog, &tenant, receipt, heads.get(&tenant)).await };
        let found: Vec<_> =
            stream::iter(tenants).map(of_tenant).buffered(Catalog::TENANTS_AT_ONCE).try_collect().await?;
        found.into_iter().for_each(|found| findings.merge(found));

        findings.holes.iter_mut().for_each(|hole| hole.partition = Some(partition.0));
        Ok(findings)
    }

    async fn read_chain(
        &self,
        partition: PartitionId,
        has_shipped: bool,
        findings: &mut Findings,
    ) -> Result<BTreeMap<TenantId, HeadEdge>, BackupError> {
        let expected = recorded_end(self.bucket, partition).await?.max(self.inventory.chain_end(partition));
        self.remove_scratch().await?;
        let Loaded { intact, damage, listed_end } =
            Box::pin(load(self.bucket, partition, Arc::clone(&self.files), self.scratch)).await?;

        let last = intact.as_ref().map(|intact| intact.last);
        let heads = run_blocking(move || Ok(intact.as_ref().map(HeadEdge::all).unwrap_or_default())).await?;
        findings.shipped_until_ms = last.map(|last| last.until_ms);

        let missing = |end: ObjectName| format!("the shipped WAL ends before {}, which is missing", end.key(partition));
        // Names have the time of arrival. The timestamps are older than that if a tenant's senders lag.
        let newest_ms = heads.values().filter_map(|head| Some(head.samples?.max_time_ms)).min();
        let from_ms = findings.shipped_until_ms.map(|until_ms| until_ms.min(newest_ms.unwrap_or(until_ms)));

        if let Some(reason) = damage.as_ref().map(describe).or(expected.filter(|end| Some(*end) > last).map(missing)) {
            let until_ms = expected.max(listed_end).map(|end| end.until_ms);
            findings.holes.push(Hole::new(HoleKind::ShippedWal, reason).between(from_ms, until_ms));
        } else if has_shipped && last.is_none() {
            let reason = "the shipped WAL is missing, and with it all samples that are not in data files".to_owned();
            findings.holes.push(Hole::new(HoleKind::ShippedWal, reason));
        } else if has_shipped && expected.is_none() && lacks_end(self.bucket, partition).await? {
            let reason = "chain.end is missing, so the end of the shipped WAL may be missing too".to_owned();
            findings.holes.push(Hole::new(HoleKind::Receipt, reason).between(from_ms, None));
        }

        Ok(heads)
    }

    async fn of_tenant(
        &self,
        catalog: &Catalog,
        tenant: &TenantId,
        receipt: &PartitionReceipt,
        head: Option<&HeadEdge>,
    ) -> Result<Findings, BackupError> {
        let mut findings = Findings::default();
        let partition = catalog.partition();
        let floor = self.version_floors.get(tenant.as_str()).copied().unwrap_or_default();
        if floor == u64::MAX {
            return Ok(findings);
        }
        let copied = self.inventory.version(partition, tenant.as_str());
        let copied = copied.max(receipt.manifests.get(tenant.as_str()).copied()).filter(|version| *version > floor);
        let head = head.map(|head| HeadEdge { version: head.version.filter(|version| *version > floor), ..*head });
        let is_expected = copied.is_some() || head.is_some_and(|head| head.version.is_some());

        let lost = |reason: String| Hole::new(HoleKind::ManifestLost, reason);
        let mut manifest = Manifest::empty(tenant, partition);
        match catalog.find_joined(tenant).await {
            Err(error @ (CommitError::Manifest { .. } | CommitError::Lost { .. })) => {
                findings.holes.push(lost(with_causes(&error)))
            }
            found => match found?.filter(|found| floor == 0 || found.manifest.version > floor) {
                Some(Adoptable { manifest: rebuilt, origin: Origin::Lost(key), .. }) => {
                    findings.holes.push(lost(format!("{key} and its copy are lost, so data files may be missing too")));
                    manifest = rebuilt;
                }
                Some(Adoptable { manifest: rebuilt, origin: Origin::Files, .. }) if is_expected => {
                    findings.holes.push(lost("the manifest is lost, so data files may be missing too".to_owned()));
                    manifest = rebuilt;
                }
                Some(found) => manifest = found.manifest,
                None => {}
            },
        }
        if findings.holes.is_empty() {
            findings.holes = head.map(|head| head.holes_before(&manifest)).unwrap_or_default();
        }
        if let Some(version) = copied.filter(|version| findings.holes.is_empty() && *version > manifest.version) {
            let reason = format!("version {version} of the manifest is missing, and with it data files or deletions");
            findings.holes.push(lost(reason));
        }
        if let Some((from_ms, until_ms)) = head.and_then(|head| head.unproven_gap(&manifest)) {
            let from = from_ms.map_or_else(String::new, |from_ms| format!("from {} ", rfc3339(from_ms)));
            findings.doubts.push(format!(
                "tenant {tenant} has no samples {from}until {} in partition {partition}, and the WAL is from a release \
                 that does not record whether it had any",
                rfc3339(until_ms)
            ));
        }
        if let Some(range) = head.and_then(|head| head.samples) {
            findings.add_range(tenant.to_string(), range);
        }
        self.check_files(tenant, &manifest, &mut findings).await?;
        findings.holes.iter_mut().for_each(|hole| hole.tenant = Some(tenant.to_string()));
        Ok(findings)
    }

    async fn check_files(
        &self,
        tenant: &TenantId,
        manifest: &Manifest,
        findings: &mut Findings,
    ) -> Result<(), BackupError> {
        for lost in manifest.lost_in(TimeRange::ALL) {
            let from = rfc3339(lost.min_ts);
            let to = rfc3339(lost.max_ts);
            let count = if lost.samples == 0 { "an unknown number of".to_owned() } else { lost.samples.to_string() };
            findings.notes.push(format!("a repair gave up {count} samples of tenant {tenant} from {from} to {to}"));
            findings.has_accepted_loss = true;
        }

        let sizes = self.bucket.sizes(&format!("{}/data", folder(tenant, PartitionId(manifest.partition)))).await?;
        let depth = if self.is_deep { CheckDepth::Data } else { CheckDepth::Index };
        let files: Vec<_> = manifest.all_files().collect();
        let probes: Vec<_> = files.iter().map(|file| self.refusal_to_read(file, &sizes)).collect();
        let refusals: Vec<_> = stream::iter(probes).buffered(PROBES_AT_ONCE).try_collect().await?;

        for (file, refusal) in files.into_iter().zip(refusals) {
            if let Some(reason) = refusal {
                findings
                    .holes
                    .push(Hole::new(HoleKind::DataFile, reason).between(Some(file.min_ts), Some(file.max_ts)));
                continue;
            }

            let is_listed = sizes.get(&file.key) == Some(&file.bytes) && sizes.contains_key(&file.index_key());
            let found = if is_listed && !self.is_deep { None } else { check_file(self.bucket, file, depth).await? };
            match found {
                Some(found) if found.kind.is_loss() => {
                    let hole = Hole::new(HoleKind::DataFile, format!("{}: {}", found.key, found.reason));
                    findings.holes.push(hole.between(Some(file.min_ts), Some(file.max_ts)));
                    continue;
                }
                Some(found) => findings.notes.push(format!("{}: {}. A node rebuilds it", found.key, found.reason)),
                None => {}
            }

            let range = TenantRange { min_time_ms: file.min_ts, max_time_ms: file.max_ts, data_files: 1 };
            findings.add_range(tenant.to_string(), range);
        }

        Ok(())
    }

    /// Reads one byte of a data file and of its index, because a store also lists the objects that it has archived.
    async fn refusal_to_read(
        &self,
        file: &FileEntry,
        sizes: &BTreeMap<String, u64>,
    ) -> Result<Option<String>, ObjectError> {
        for key in [file.key.clone(), file.index_key()] {
            if sizes.get(&key).is_none_or(|size| *size == 0) {
                continue;
            }
            match self.bucket.get_range(&key, 0..1).await {
                Ok(_) => {}
                Err(error) if error.is_refused_read() => {
                    return Ok(Some(format!(
                        "the store refuses to read {key}: check its storage class and permissions"
                    )));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    async fn remove_scratch(&self) -> Result<(), BackupError> {
        let files = Arc::clone(&self.files);
        let dir = self.scratch.to_owned();
        match run_blocking(move || Ok(files.remove_dir_all(&dir))).await? {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(LoadError::Scratch(error).into()),
            _ => Ok(()),
        }
    }
}

/// Describes damage without the advice that is meant for a recovery.
fn describe(damage: &LoadError) -> String {
    match damage {
        LoadError::Damaged { key, reason } => format!("the shipped WAL is damaged at {key}: {reason}"),
        LoadError::DamagedDeletion { key, reason } => {
            format!("the record of a deletion or replacement is damaged at {key}: {reason}")
        }
        other => other.to_string(),
    }
}
