//! The rule groups, Alertmanager configuration and silences of each tenant. This module does not interpret them.
//!
//! Invariants: a tenant without content has no record. The revision increases by one for each group or silence that a
//! change affects, so a restore that writes them one by one does not reach the backup's revision before it is complete.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::deletions::TenantDeletion;
use super::silences::{SilenceRejection, SilenceWrite, Silences};

/// Maximum size of a rule group or an Alertmanager configuration, so that its JSON encoding fits into a Raft entry.
pub const TENANT_TEXT_BYTES_MAX: usize = 256 << 10;
const TENANTS_MAX: usize = 1000;
const TENANT_BYTES_MAX: usize = 4 << 20;
const ALL_TENANTS_BYTES_MAX: usize = 32 << 20;
/// What a group is charged in addition to its text, which also bounds the number of groups.
const GROUP_OVERHEAD_BYTES: usize = 1 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantConfigs {
    pub revision: u64,
    /// The time of the newest change, in milliseconds since the Unix epoch.
    pub at_ms: i64,
    pub tenants: BTreeMap<String, Arc<TenantConfig>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantConfig {
    /// The revision and the time of the tenant's newest change.
    pub revision: u64,
    pub at_ms: i64,
    /// The groups by namespace and name. No namespace is empty.
    pub rules: BTreeMap<String, BTreeMap<String, StoredGroup>>,
    pub alertmanager: Option<Arc<str>>,
    /// The revision at which `alertmanager` was set.
    pub alertmanager_revision: u64,
    pub silences: Arc<Silences>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredGroup {
    pub interval_ms: i64,
    pub content: Arc<str>,
    /// The query offset that applies if neither the group nor the tenant's limits have one. It is 0 for the groups of
    /// protocol version 7, which so keep their timing.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub default_delay_ms: i64,
    /// Who has let the group read other tenants. It is empty if no policy was enforced, or before protocol version 11.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub author: String,
}

fn is_zero(number: &i64) -> bool {
    *number == 0
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TenantChange {
    /// Adds or replaces a group. An addition is refused if the tenant already has `groups_max` groups.
    PutGroup {
        namespace: String,
        name: String,
        group: StoredGroup,
        groups_max: Option<usize>,
    },
    DeleteGroup {
        namespace: String,
        name: String,
    },
    DeleteNamespace(String),
    DeleteRules,
    PutAlertmanager(Arc<str>),
    /// Also deletes the silences.
    DeleteAlertmanager,
    WriteSilences {
        writes: BTreeMap<String, SilenceWrite>,
        forget_before_ms: i64,
    },
}

impl TenantConfigs {
    /// Returns whether no tenant has ever had a configuration.
    pub fn is_unused(&self) -> bool {
        self.revision == 0
    }

    /// Returns the size that counts towards the limit of all tenants.
    pub fn bytes(&self) -> usize {
        self.tenants.values().map(|config| config.bytes()).sum()
    }

    pub(super) fn change(&mut self, tenant: String, change: TenantChange, at_ms: i64) -> Result<(), SilenceRejection> {
        let before = self.tenants.get(&tenant).cloned().unwrap_or_default();
        let mut after = TenantConfig::clone(&before);
        let silences = if let TenantChange::WriteSilences { writes, .. } = &change { writes.len() } else { 0 };
        after.change(change)?;
        if after == *before {
            return Ok(());
        }

        self.check_growth(before.bytes(), after.bytes()).map_err(SilenceRejection::Refused)?;
        let items = before.groups().count().abs_diff(after.groups().count()).max(silences).max(1);
        (self.revision, self.at_ms) = (self.revision.saturating_add(items as u64), self.at_ms.max(at_ms));
        (after.revision, after.at_ms) = (self.revision, at_ms);
        if after.alertmanager != before.alertmanager {
            after.alertmanager_revision = self.revision;
        }

        if after.bytes() == 0 {
            self.tenants.remove(&tenant);
        } else {
            self.tenants.insert(tenant, Arc::new(after));
        }
        Ok(())
    }

    /// Removes the configuration of a deleted tenant. One from after a finished deletion belongs to its successor.
    pub(super) fn drop_tenant(&mut self, tenant: &str, deletion: TenantDeletion) {
        let deleted_ms = i64::try_from(deletion.id).unwrap_or(i64::MAX);
        if self.tenants.get(tenant).is_some_and(|config| !deletion.is_finished || config.at_ms < deleted_ms) {
            self.tenants.remove(tenant);
            self.revision = self.revision.saturating_add(1);
        }
        // A restore dates all configurations by this time, so it tells backups from before the deletion from later ones.
        if !self.is_unused() {
            self.at_ms = self.at_ms.max(deleted_ms);
        }
    }

    fn check_growth(&self, bytes_before: usize, bytes: usize) -> Result<(), String> {
        if bytes <= bytes_before {
            Ok(())
        } else if bytes > TENANT_BYTES_MAX {
            Err(format!("the tenant's configuration would take {bytes} bytes, the limit is {TENANT_BYTES_MAX}"))
        } else if bytes_before == 0 && self.tenants.len() >= TENANTS_MAX {
            Err(format!("{TENANTS_MAX} tenants have rules or an Alertmanager, which is the limit"))
        } else if self.bytes() - bytes_before + bytes > ALL_TENANTS_BYTES_MAX {
            Err(format!("the configuration of all tenants would exceed its limit of {ALL_TENANTS_BYTES_MAX} bytes"))
        } else {
            Ok(())
        }
    }
}

impl TenantConfig {
    /// Returns each group with its namespace and name.
    pub fn groups(&self) -> impl Iterator<Item = (&str, &str, &StoredGroup)> {
        let namespaces = self.rules.iter();
        namespaces
            .flat_map(|(namespace, groups)| groups.iter().map(move |(name, group)| (&**namespace, &**name, group)))
    }

    pub fn group(&self, namespace: &str, name: &str) -> Option<&StoredGroup> {
        self.rules.get(namespace)?.get(name)
    }

    fn bytes(&self) -> usize {
        let rules: usize =
            self.groups().map(|(.., group)| GROUP_OVERHEAD_BYTES + group.content.len() + group.author.len()).sum();
        rules + self.alertmanager.as_deref().map_or(0, str::len) + self.silences.bytes()
    }

    fn change(&mut self, change: TenantChange) -> Result<(), SilenceRejection> {
        match change {
            TenantChange::PutGroup { namespace, name, group, groups_max } => {
                let is_new = self.rules.entry(namespace).or_default().insert(name, group).is_none();
                if let Some(max) = groups_max.filter(|max| is_new && self.groups().count() > *max) {
                    return Err(SilenceRejection::Refused(format!("the tenant is at its limit of {max} rule groups")));
                }
            }
            TenantChange::DeleteGroup { namespace, name } => {
                self.rules.entry(namespace).or_default().remove(&name);
                self.rules.retain(|_, groups| !groups.is_empty());
            }
            TenantChange::DeleteNamespace(namespace) => drop(self.rules.remove(&namespace)),
            TenantChange::DeleteRules => self.rules.clear(),
            TenantChange::PutAlertmanager(content) => self.alertmanager = Some(content),
            TenantChange::DeleteAlertmanager => (self.alertmanager, self.silences) = (None, Arc::default()),
            TenantChange::WriteSilences { writes, forget_before_ms } => {
                self.silences.check(&writes, forget_before_ms)?;
                Arc::make_mut(&mut self.silences).write(writes, forget_before_ms);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
