//! The tenant registry, which holds the [`Layout`] of each tenant. See `docs/adr/0036-tenant-layouts.md`.
//!
//! Invariants: within one epoch, records are only added. A tenant without a record has no data, unless the registry is
//! off or the pending census covers the tenant.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_model::{Layout, PartitionId};
use serde::{Deserialize, Serialize};

/// No new tenant is registered beyond this number.
const TENANTS_MAX: usize = 100_000;
/// The load of one tenant, which the partitions of its shard share.
const TENANT_LOAD: u64 = 1 << 20;
/// Maximum number of tenants in one change. They fit into a Raft entry even with 1,024 partitions each.
const TENANTS_PER_CHANGE_MAX: usize = 200;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantLayouts {
    epoch: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    census: Option<Census>,
    tenants: BTreeMap<String, LayoutRecord>,
    /// The load of each partition that is in a shard.
    #[serde(skip)]
    loads: BTreeMap<u16, u64>,
}

/// A pending search of all partitions for tenants that have data but no record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Census {
    /// The registry was just turned on, so all data follows layout 0.
    First,
    /// Nodes with outdated metadata may still write to the former layouts of these tenants.
    Removed(BTreeSet<String>),
    /// Any record may be missing.
    Restored,
}

/// The layouts of a tenant by sample time. The list has one element, which covers all time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayoutRecord([StoredLayout; 1]);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredLayout {
    /// `None` for layout 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    partitions: Option<Arc<[u16]>>,
}

/// A summary that changes whenever the registry does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RegistryStatus {
    /// 0 while the registry is off. It rises whenever a layout that a node has seen may no longer hold.
    pub epoch: u64,
    pub tenants: usize,
    pub needs_census: bool,
}

/// What the registry knows about a tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Registration {
    /// The registry is off, and all tenants have layout 0.
    Off,
    Registered(Layout),
    /// The tenant may have data in any partition.
    AwaitsCensus,
    New,
}

/// A change of the registry. Each is safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LayoutChange {
    /// Raises the epoch, which turns the registry on.
    Advance {
        epoch: u64,
    },
    /// Gives a tenant without a record the least loaded partitions. A size of 0 means layout 0.
    Register {
        tenant: String,
        shard_size: u16,
    },
    /// Registers tenants that a census has found, given the partitions with their data.
    Found {
        epoch: u64,
        tenants: Vec<(String, LayoutRecord)>,
    },
    FinishCensus {
        epoch: u64,
    },
    /// Adds records from a backup, unless that is of an earlier epoch.
    Restore {
        epoch: u64,
        tenants: Vec<(String, LayoutRecord)>,
    },
}

impl LayoutChange {
    /// Returns the changes that register the tenants which have data in these partitions.
    pub fn of_census(epoch: u64, found: BTreeMap<String, BTreeSet<u16>>) -> Vec<Self> {
        let records: Vec<_> = found.into_iter().map(|(tenant, shard)| (tenant, LayoutRecord::on(shard))).collect();
        records.chunks(TENANTS_PER_CHANGE_MAX).map(|chunk| Self::Found { epoch, tenants: chunk.to_vec() }).collect()
    }

    /// Returns the changes that restore a backup and start a census.
    pub fn of_backup(TenantLayouts { epoch, tenants, .. }: TenantLayouts) -> Vec<Self> {
        let records = Vec::from_iter(tenants);
        let chunks = records.chunks(TENANTS_PER_CHANGE_MAX).map(<[_]>::to_vec);
        chunks.chain(records.is_empty().then(Vec::new)).map(|tenants| Self::Restore { epoch, tenants }).collect()
    }
}

impl LayoutRecord {
    fn on(shard: BTreeSet<u16>) -> Self {
        Self([StoredLayout { partitions: Some(shard.into_iter().collect()) }])
    }

    fn layout(&self, count: u16) -> Option<Layout> {
        Layout::new(count, self.0[0].partitions.clone())
    }

    fn loads(&self) -> impl Iterator<Item = (u16, u64)> {
        let shard = self.0[0].partitions.as_deref().unwrap_or_default();
        shard.iter().map(move |partition| (*partition, TENANT_LOAD / shard.len() as u64))
    }
}

impl TenantLayouts {
    pub fn is_off(&self) -> bool {
        self.epoch == 0
    }

    pub fn status(&self) -> RegistryStatus {
        RegistryStatus { epoch: self.epoch, tenants: self.tenants.len(), needs_census: self.census.is_some() }
    }

    /// Returns what to restore from this backup, so that its records replace those of `current`.
    ///
    /// A record never changes within an epoch. If the two differ, an old disk has registered the tenant a second time,
    /// and the stored data follows the backup.
    #[must_use]
    pub fn overriding(mut self, mut current: Self, is_deleted: impl Fn(&str) -> bool) -> Self {
        // An earlier attempt may have raised the epoch, and stopped before it had restored all records.
        if current.epoch == self.epoch + 1 && current.census == Some(Census::Restored) {
            self.tenants.retain(|tenant, _| !is_deleted(tenant));
            return Self { epoch: current.epoch, ..self };
        }
        let differs = |(tenant, record)| current.tenants.get(tenant).is_some_and(|other| other != record);
        if self.epoch != current.epoch || !self.tenants.iter().any(differs) {
            return self;
        }
        current.tenants.append(&mut self.tenants);
        Self { epoch: self.epoch + 1, tenants: current.tenants, ..Self::default() }
    }

    pub fn has_record(&self, tenant: &str) -> bool {
        self.tenants.contains_key(tenant)
    }

    /// Here and below, `count` is the number of partitions in the cluster.
    pub(super) fn get(&self, tenant: &str, count: u16) -> Registration {
        match (self.tenants.get(tenant).and_then(|record| record.layout(count)), &self.census) {
            _ if self.is_off() => Registration::Off,
            (Some(layout), _) => Registration::Registered(layout),
            (None, Some(Census::Removed(removed))) if !removed.contains(tenant) => Registration::New,
            (None, Some(_)) => Registration::AwaitsCensus,
            (None, None) => Registration::New,
        }
    }

    /// Returns whether a tenant may get its first manifest in a partition. This fences imports, which bypass the Raft
    /// log of the partition.
    pub(super) fn allows_manifest(&self, tenant: &str, partition: u16, count: u16) -> bool {
        match self.get(tenant, count) {
            Registration::Off => true,
            Registration::Registered(layout) if layout.contains(PartitionId(partition)) => true,
            _ => self.census == Some(Census::Restored),
        }
    }

    pub(super) fn change(&mut self, change: LayoutChange, count: u16) -> Result<(), String> {
        match change {
            LayoutChange::Advance { epoch } if epoch > self.epoch => {
                let is_first = self.is_off() || self.census == Some(Census::First);
                (self.epoch, self.census) = (epoch, Some(if is_first { Census::First } else { Census::Restored }));
            }
            LayoutChange::Register { tenant, shard_size } => self.register(tenant, shard_size, count)?,
            LayoutChange::Found { epoch, tenants } if epoch == self.epoch && self.census.is_some() => {
                let is_first = self.census == Some(Census::First);
                for (tenant, record) in tenants {
                    self.insert(tenant, if is_first { LayoutRecord::default() } else { record }, count)?;
                }
            }
            LayoutChange::FinishCensus { epoch } if epoch == self.epoch => self.census = None,
            LayoutChange::Restore { epoch, tenants } if epoch > 0 => {
                if epoch > self.epoch {
                    *self = Self { epoch, ..Self::default() };
                }
                self.census = Some(Census::Restored);
                if epoch == self.epoch {
                    tenants.into_iter().try_for_each(|(tenant, record)| self.insert(tenant, record, count))?;
                }
            }
            // The change is repeated or outdated.
            _ => {}
        }
        Ok(())
    }

    /// Forgets a tenant whose data has been deleted.
    pub fn remove(&mut self, tenant: &str) {
        if self.is_off() {
            return;
        }
        for (partition, load) in self.tenants.remove(tenant).unwrap_or_default().loads() {
            self.loads.entry(partition).and_modify(|sum| *sum -= load);
        }
        self.loads.retain(|_, load| *load > 0);
        self.epoch += 1;
        if let Census::Removed(removed) = self.census.get_or_insert(Census::Removed(BTreeSet::new())) {
            removed.insert(tenant.to_owned());
        }
    }

    /// Validates a registry that was just decoded, and computes its loads.
    pub(super) fn opened(mut self, count: u16) -> Result<Self, String> {
        for (tenant, record) in std::mem::take(&mut self.tenants) {
            self.insert(tenant, record, count)?;
        }
        Ok(self)
    }

    fn register(&mut self, tenant: String, shard_size: u16, count: u16) -> Result<(), String> {
        let is_narrow = (1..count).contains(&shard_size);
        match self.get(&tenant, count) {
            Registration::Off | Registration::Registered(_) => Ok(()),
            Registration::AwaitsCensus if is_narrow || self.census != Some(Census::First) => {
                Err("the search for the tenant's existing data needs all partitions and the object store".to_owned())
            }
            _ if self.tenants.len() >= TENANTS_MAX => {
                Err(format!("the limit of {TENANTS_MAX} registered tenants is reached: delete unused tenants"))
            }
            _ if is_narrow => {
                let mut partitions: Vec<u16> = (0..count).collect();
                partitions.sort_by_key(|partition| self.loads.get(partition).copied());
                self.insert(tenant, LayoutRecord::on(partitions.into_iter().take(shard_size.into()).collect()), count)
            }
            _ => self.insert(tenant, LayoutRecord::default(), count),
        }
    }

    /// Adds a record unless the tenant has one.
    fn insert(&mut self, tenant: String, record: LayoutRecord, count: u16) -> Result<(), String> {
        if record.layout(count).is_none() {
            return Err(format!("the layout of tenant {tenant} is not a sorted list of partitions below {count}"));
        }
        self.tenants.entry(tenant).or_insert_with(|| {
            record.loads().for_each(|(partition, load)| *self.loads.entry(partition).or_default() += load);
            record
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests;
