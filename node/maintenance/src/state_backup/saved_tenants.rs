//! The configuration of tenants in a backup, and the changes that restore it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_cluster::meta::{
    MetaClient, MetaError, SilenceError, SilenceWrite, TenantChange, TenantConfig, TenantConfigs,
};
use pharos_model::TimestampMs;
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::content::Content;
use super::keys::StateKeys;
use crate::restore_error::RestoreError;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SavedTenants {
    /// Everything except the Alertmanager configurations, which hold secrets.
    plain: TenantConfigs,
    alertmanagers: BTreeMap<String, Content>,
}

impl SavedTenants {
    pub(super) fn of(configs: &TenantConfigs, keys: &StateKeys) -> Result<Self, RestoreError> {
        let mut plain = configs.clone();
        let mut alertmanagers = BTreeMap::new();
        for (tenant, config) in &mut plain.tenants {
            if let Some(text) = Arc::make_mut(config).alertmanager.take() {
                alertmanagers.insert(tenant.clone(), Content::secret(&secret_name(tenant), &text, keys)?);
            }
        }
        Ok(Self { plain, alertmanagers })
    }

    pub(super) fn secrets(&self) -> impl Iterator<Item = (String, &Content)> {
        self.alertmanagers.iter().map(|(tenant, content)| (secret_name(tenant), content))
    }

    /// Updates metadata that is older than the backup, and returns the number of changes. It is safe to repeat.
    pub(super) async fn apply(
        &self,
        meta: &MetaClient,
        keys: &StateKeys,
        now_ms: TimestampMs,
    ) -> Result<usize, RestoreError> {
        let current = meta.read_tenant_configs().await?;
        if current.revision >= self.plain.revision {
            return Ok(0);
        }

        let changes = self.changes(&current, keys, now_ms);
        for (tenant, change) in &changes {
            match meta.change_tenant(tenant, change.clone(), self.plain.at_ms).await {
                // A retry would exceed the limit again, and would keep the cluster from starting.
                Err(SilenceError::Meta(MetaError::Refused { reason })) => {
                    warn!(tenant, reason, "a part of a tenant's configuration cannot be restored");
                }
                result => result?,
            }
        }

        meta.advance_tenant_revision(self.plain.revision).await?;
        Ok(changes.len())
    }

    fn changes(&self, current: &TenantConfigs, keys: &StateKeys, now_ms: TimestampMs) -> Vec<(String, TenantChange)> {
        let mut changes = Vec::new();
        for tenant in current.tenants.keys().chain(self.plain.tenants.keys()).collect::<BTreeSet<_>>() {
            let [known, saved] = [current, &self.plain].map(|all| all.tenants.get(tenant).cloned().unwrap_or_default());
            // A tenant that has made a change since the backup keeps what it has.
            if known.at_ms <= self.plain.at_ms {
                let mut own = rule_changes(&known, &saved);
                own.extend(self.alertmanager_change(tenant, &known, keys));
                own.extend(silence_changes(&known, &saved, now_ms));
                changes.extend(own.into_iter().map(|change| (tenant.clone(), change)));
            }
        }
        changes
    }

    fn alertmanager_change(&self, tenant: &str, known: &TenantConfig, keys: &StateKeys) -> Option<TenantChange> {
        let Some(saved) = self.alertmanagers.get(tenant) else {
            return known.alertmanager.is_some().then_some(TenantChange::DeleteAlertmanager);
        };
        let Some(text) = saved.text(&secret_name(tenant), keys) else {
            warn!(tenant, "a tenant's Alertmanager configuration cannot be restored: load it again");
            return None;
        };
        (known.alertmanager.as_deref() != Some(text.as_str())).then(|| TenantChange::PutAlertmanager(text.into()))
    }
}

/// Returns a name that no document can have.
fn secret_name(tenant: &str) -> String {
    format!("tenant:{tenant}/alertmanager")
}

fn rule_changes(known: &TenantConfig, saved: &TenantConfig) -> Vec<TenantChange> {
    let deleted = known.groups().filter(|(namespace, name, _)| saved.group(namespace, name).is_none());
    let deleted = deleted
        .map(|(namespace, name, _)| TenantChange::DeleteGroup { namespace: namespace.into(), name: name.into() });
    let changed = saved.groups().filter(|(namespace, name, group)| known.group(namespace, name) != Some(*group));
    let changed = changed.map(|(namespace, name, group)| TenantChange::PutGroup {
        namespace: namespace.into(),
        name: name.into(),
        group: group.clone(),
        groups_max: None,
    });
    deleted.chain(changed).collect()
}

fn silence_changes(known: &TenantConfig, saved: &TenantConfig, now_ms: TimestampMs) -> Vec<TenantChange> {
    let mut changes = Vec::new();
    for (id, saved) in saved.silences.iter().filter(|(_, saved)| saved.keep_until_ms >= now_ms) {
        let known = known.silences.get(id);
        if known.is_none_or(|known| known.content != saved.content) {
            let expected = known.map_or(0, |known| known.version);
            let write = SilenceWrite { expected, keep_until_ms: saved.keep_until_ms, content: saved.content.clone() };
            changes.push(TenantChange::WriteSilences {
                writes: [(id.to_owned(), write)].into(),
                forget_before_ms: now_ms,
            });
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKUP: &str = r#"{"plain":{"revision":3,"at_ms":7,"tenants":{"a":{"revision":3,"at_ms":7,
        "rules":{"n":{"g":{"interval_ms":60000,"content":"group"}}},"alertmanager":null,"alertmanager_revision":2,
        "silences":{}}}},"alertmanagers":{"a":"left_out"}}"#;

    #[test]
    fn old_metadata_takes_over_additions_and_deletions_but_keeps_newer_changes() {
        let saved: SavedTenants = serde_json::from_str(BACKUP).unwrap();
        let tenants = [("a", 5), ("deleted", 5), ("newer", 8)].map(|(name, at_ms)| {
            (name.to_owned(), Arc::new(TenantConfig { at_ms, alertmanager: Some("old".into()), ..Default::default() }))
        });
        let current = TenantConfigs { tenants: tenants.into(), ..TenantConfigs::default() };
        let changes = saved.changes(&current, &StateKeys::default(), 9);
        let changes: Vec<_> = changes.iter().map(|(tenant, change)| (tenant.as_str(), change)).collect();
        assert!(matches!(
            changes[..],
            [("a", TenantChange::PutGroup { .. }), ("deleted", TenantChange::DeleteAlertmanager)]
        ));
    }
}
