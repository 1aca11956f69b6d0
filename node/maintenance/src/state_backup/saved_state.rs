//! The content of a backup of the cluster's state, and how it is written back to the metadata. Layout:
//! `docs/format/state.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_auth::AUTH_DOCUMENT;
use pharos_cluster::meta::{
    Cluster, DocumentVersion, Documents, LayoutChange, MetaClient, NextEra, RETENTION_RECORD_DOCUMENT,
    RULE_DOCUMENT_PREFIX, SILENCE_WRITES_MAX, SilenceWrite, Silences, TenantConfigs, TenantLayouts,
};
use pharos_model::{Era, TimestampMs};
use pharos_storage::object::Bucket;
use pharos_storage::restore::StateObjects;
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::content::Content;
use super::keys::StateKeys;
use super::saved_objects::SavedObjects;
use super::saved_tenants::SavedTenants;
use super::saved_views::{awaiting_views, view_names};
use crate::restore_error::RestoreError;
use crate::retention::unknown_record;
use crate::retention_rules::{AWAITED_DOCUMENT, RETENTION_DOCUMENT};

/// The documents whose syntax has no place for a secret. Any other document may hold one.
const WITHOUT_SECRETS: [&str; 6] =
    [RETENTION_DOCUMENT, RETENTION_RECORD_DOCUMENT, "limits.yml", "drop.yml", AUTH_DOCUMENT, AWAITED_DOCUMENT];
/// The documents that can lengthen the retention.
const WITH_RETENTION: [&str; 2] = [RETENTION_DOCUMENT, "prometheus.yml"];

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct SavedState {
    /// The id of the cluster that wrote the backup.
    pub cluster: String,
    pub partitions: u16,
    pub retention_flags: String,
    documents: BTreeMap<String, SavedDocument>,
    silences: Silences,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tenant_configs: Option<SavedTenants>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) kubernetes_objects: Option<SavedObjects>,
    #[serde(default, skip_serializing_if = "TenantLayouts::is_off")]
    pub tenant_layouts: TenantLayouts,
    #[serde(default, skip_serializing_if = "<[Era]>::is_empty")]
    pub eras: Arc<[Era]>,
    /// The next era, if nothing but this backup kept it from becoming active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) fenced_era: Option<Era>,
}

/// The current version of a document.
#[derive(Debug, Serialize, Deserialize)]
struct SavedDocument {
    version: u64,
    at_ms: TimestampMs,
    content: Content,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    view_names: Vec<String>,
}

impl SavedDocument {
    /// Returns a document that a restore adds, which is older than any other version.
    fn added(text: String) -> Self {
        Self { version: 1, at_ms: 0, content: Content::Plain(text), view_names: Vec::new() }
    }
}

impl SavedState {
    pub(super) fn of(
        cluster: &Cluster,
        retention_flags: &str,
        documents: &Documents,
        silences: &Silences,
        keys: &StateKeys,
    ) -> Result<Self, RestoreError> {
        let mut saved = BTreeMap::new();
        for (name, document) in documents.iter() {
            let DocumentVersion { version, at_ms, content, .. } = document.current();
            let view_names = view_names(name, content);
            let has_no_secrets = WITHOUT_SECRETS.contains(&name) || name.starts_with(RULE_DOCUMENT_PREFIX);
            let content = if has_no_secrets || content.trim().is_empty() {
                Content::Plain(content.clone())
            } else {
                Content::secret(name, content, keys)?
            };
            saved.insert(name.to_owned(), SavedDocument { version: *version, at_ms: *at_ms, content, view_names });
        }

        Ok(Self {
            cluster: cluster.id.clone(),
            partitions: cluster.partitions,
            retention_flags: retention_flags.to_owned(),
            documents: saved,
            silences: silences.clone(),
            tenant_configs: None,
            kubernetes_objects: None,
            tenant_layouts: TenantLayouts::default(),
            eras: Arc::default(),
            fenced_era: None,
        })
    }

    pub(super) fn with_tenants(self, configs: &TenantConfigs, keys: &StateKeys) -> Result<Self, RestoreError> {
        let tenant_configs = (!configs.is_unused()).then(|| SavedTenants::of(configs, keys)).transpose()?;
        Ok(Self { tenant_configs, ..self })
    }

    /// Returns the state to restore if the store has no backup. The old cluster may have had retention rules.
    pub(crate) fn unknown() -> Self {
        Self::default().with_retention_record(&StateKeys::default()).awaiting([RETENTION_DOCUMENT.to_owned()].into())
    }

    pub(crate) async fn newest(objects: &StateObjects<'_>) -> Result<Option<Self>, RestoreError> {
        Ok(objects.newest().await?.map(|bytes| serde_json::from_slice(&bytes)).transpose()?)
    }

    /// Returns the eras of a cluster that is lost. `known` is the next era in the metadata that has survived, which shows
    /// whether the start was postponed after this backup.
    pub(crate) fn eras_of_lost_cluster(&self, known: Option<&NextEra>) -> Arc<[Era]> {
        let is_postponed = |era: &&Era| known.is_some_and(|next| next.era.from_ms > era.from_ms);
        self.eras.iter().chain(self.fenced_era.as_ref().filter(|era| !is_postponed(era))).cloned().collect()
    }

    /// Returns the number of partitions that a restored cluster has.
    pub(crate) fn partitions_of_all_eras(&self) -> u16 {
        self.eras_of_lost_cluster(None).iter().map(|era| era.partitions).fold(self.partitions, u16::max)
    }

    /// Returns the newest backup, or an empty one.
    pub(crate) async fn read(bucket: &Bucket) -> Result<Self, RestoreError> {
        Ok(Self::newest(&StateObjects::list(bucket).await?).await?.unwrap_or_default())
    }

    /// Restores the tenant registry. This must come before manifests are adopted or samples are replayed.
    pub(crate) async fn restore_layouts(bucket: &Bucket, meta: &MetaClient) -> Result<(), RestoreError> {
        let layouts = Self::read(bucket).await?.tenant_layouts;
        if !layouts.is_off() {
            let current = meta.read_layouts().await?;
            let layouts = layouts.overriding(current, |tenant| meta.deletions().version_floor(tenant) > 0);
            for change in LayoutChange::of_backup(layouts) {
                meta.change_layouts(change).await?;
            }
        }
        Ok(())
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("the state is plain data")
    }

    /// Returns the names of the documents whose content is not in the backup. Kubernetes objects do not count, because
    /// the API server has them.
    pub(crate) fn left_out(&self) -> Vec<String> {
        self.contents().filter(|(_, content)| matches!(content, Content::LeftOut)).map(|(name, _)| name).collect()
    }

    /// Returns the name of an encrypted document that these keys cannot decrypt, if there is one.
    pub(crate) fn undecryptable(&self, keys: &StateKeys) -> Option<String> {
        let objects = self.kubernetes_objects.as_ref().and_then(SavedObjects::secret);
        let mut encrypted = self.contents().chain(objects).filter(|(_, it)| matches!(it, Content::Encrypted(_)));
        encrypted.find(|(name, content)| content.text(name, keys).is_none()).map(|(name, _)| name)
    }

    fn contents(&self) -> impl Iterator<Item = (String, &Content)> {
        let documents = self.documents.iter().map(|(name, saved)| (name.clone(), &saved.content));
        documents.chain(self.tenant_configs.iter().flat_map(SavedTenants::secrets))
    }

    /// Suspends the retention of the restored cluster until the documents that may set it have been pushed again.
    pub(crate) fn awaiting_missing_documents(mut self, keys: &StateKeys) -> Self {
        self = self.with_retention_record(keys);
        let is_missing = |name: &&str| self.documents.contains_key(*name) && self.text(name, keys).is_none();
        let mut awaited: BTreeSet<String> = WITH_RETENTION.into_iter().filter(is_missing).map(str::to_owned).collect();
        if awaited.is_empty() {
            return self;
        }
        awaited.extend(self.text(AWAITED_DOCUMENT, keys).unwrap_or_default().lines().map(str::to_owned));
        self.awaiting(awaited)
    }

    /// Adds the record that an older release has not backed up. Without one, a restored cluster would pass for a new one.
    fn with_retention_record(mut self, keys: &StateKeys) -> Self {
        if self.text(RETENTION_RECORD_DOCUMENT, keys).is_none() {
            self.documents.insert(RETENTION_RECORD_DOCUMENT.to_owned(), SavedDocument::added(unknown_record()));
        }
        self
    }

    fn awaiting(mut self, names: BTreeSet<String>) -> Self {
        let text = names.into_iter().map(|name| name + "\n").collect();
        self.documents.insert(AWAITED_DOCUMENT.to_owned(), SavedDocument::added(text));
        self
    }

    fn text(&self, name: &str, keys: &StateKeys) -> Option<String> {
        self.documents.get(name)?.content.text(name, keys)
    }

    /// Writes the documents and silences that the metadata lacks or has in an older version, and returns their number.
    /// Silences whose retention ended before `now_ms` are skipped. It is safe to repeat.
    pub(crate) async fn apply(
        &self,
        meta: &MetaClient,
        keys: &StateKeys,
        now_ms: TimestampMs,
    ) -> Result<usize, RestoreError> {
        let documents = meta.read_documents().await?;
        let mut changes = 0;
        for (name, saved) in &self.documents {
            let current = documents.get(name).map(|document| document.current());
            // Versions alone do not suffice, because a restored document starts again at version 1.
            if current.is_some_and(|current| current.version >= saved.version || current.at_ms >= saved.at_ms) {
                continue;
            }

            let text = self.text(name, keys).or_else(|| {
                warn!(document = name, "a document cannot be restored from the object store: push it again");
                awaiting_views(&saved.view_names)
            });
            let Some(text) = text else { continue };
            meta.put_document(name, current.map_or(0, |current| current.version), text, saved.at_ms).await?;
            changes += 1;
        }

        let writes = self.newer_silences(&*meta.read_silences().await?, now_ms);
        for batch in writes.chunks(SILENCE_WRITES_MAX) {
            meta.write_silences(batch.iter().cloned().collect(), now_ms).await?;
        }

        if let Some(tenants) = &self.tenant_configs {
            changes += tenants.apply(meta, keys, now_ms).await?;
        }
        if let Some(objects) = &self.kubernetes_objects {
            // The linearizable reads above have brought the local replica up to date.
            let missing = objects.changes(&meta.kubernetes_objects(), keys);
            changes += missing.len();
            for change in missing {
                meta.change_kubernetes_objects(change).await?;
            }
        }

        Ok(changes + writes.len())
    }

    fn newer_silences(&self, current: &Silences, now_ms: TimestampMs) -> Vec<(String, SilenceWrite)> {
        let mut writes = Vec::new();
        for (id, saved) in self.silences.iter().filter(|(_, saved)| saved.keep_until_ms >= now_ms) {
            let known = current.get(id);
            if known.is_none_or(|known| known.version < saved.version && known.content != saved.content) {
                let expected = known.map_or(0, |known| known.version);
                let content = saved.content.clone();
                writes.push((id.to_owned(), SilenceWrite { expected, keep_until_ms: saved.keep_until_ms, content }));
            }
        }
        writes
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use pharos_fs::Disk;
    use pharos_storage::object::{Bucket, ObjectMetrics};
    use prometheus::Registry;
    use serde_json::json;

    use super::*;

    fn keys() -> StateKeys {
        StateKeys::parse(&"0123456789abcdef".repeat(4)).unwrap()
    }

    fn state(keys: &StateKeys) -> SavedState {
        let document = |content: &str| json!({"versions": [{"version": 3, "at_ms": 7, "content": content}]});
        let documents = json!({"retention.yml": document("retention: []"), "prometheus.yml": document("hunter2")});
        let cluster = Cluster { id: "ab".repeat(16), name: String::new(), partitions: 4 };
        SavedState::of(&cluster, "", &serde_json::from_value(documents).unwrap(), &Silences::default(), keys).unwrap()
    }

    #[test]
    fn a_document_that_may_hold_secrets_is_encrypted_or_left_out() {
        let none = StateKeys::default();
        let encrypted = state(&keys());
        let left_out = state(&none);
        for state in [&encrypted, &left_out] {
            assert!(!String::from_utf8(state.encode()).unwrap().contains("hunter2"));
            assert_eq!(state.text("retention.yml", &none).unwrap(), "retention: []");
        }
        assert_eq!(
            (encrypted.undecryptable(&keys()), encrypted.undecryptable(&none)),
            (None, Some("prometheus.yml".into()))
        );
        assert_eq!((encrypted.left_out(), left_out.left_out()), (vec![], vec!["prometheus.yml".into()]));

        let awaited = |state: SavedState| state.awaiting_missing_documents(&keys()).text(AWAITED_DOCUMENT, &none);
        assert_eq!((awaited(encrypted), awaited(left_out)), (None, Some("prometheus.yml\n".to_owned())));
    }

    #[test]
    fn only_silences_that_are_missing_or_older_are_written() {
        let silence = |version: u64, keep_until_ms: i64| json!({"version": version, "keep_until_ms": keep_until_ms, "content": format!("v{version}")});
        let saved =
            json!({"new": silence(2, 9), "newer": silence(2, 9), "older": silence(2, 9), "over": silence(1, 4)});
        let state = SavedState { silences: serde_json::from_value(saved).unwrap(), ..SavedState::default() };
        let current = serde_json::from_value(json!({"newer": silence(1, 9), "older": silence(3, 9)})).unwrap();
        let writes = state.newer_silences(&current, 5);
        let writes: Vec<_> = writes.iter().map(|(id, write)| (id.as_str(), write.expected)).collect();
        assert_eq!(writes, [("new", 0), ("newer", 1)]);
    }

    #[tokio::test]
    async fn a_backup_of_format_1_is_read() {
        let url = format!("file://{}/../../storage/testdata/state-v1", env!("CARGO_MANIFEST_DIR"));
        let metrics = ObjectMetrics::register(&Registry::new()).unwrap();
        let bucket = Bucket::open(&url, [], Arc::new(Disk), metrics).unwrap();
        let state = SavedState::newest(&StateObjects::list(&bucket).await.unwrap()).await.unwrap().unwrap();
        assert_eq!((state.partitions, state.retention_flags.as_str()), (4, "--storage.tsdb.retention.time=1y"));
        assert_eq!(state.text("retention.yml", &keys()).unwrap(), "retention: [{tenant: team-a, keep: 5y}]\n");
        assert_eq!(state.text("prometheus.yml", &keys()).unwrap(), "global: {}\n");
        assert_eq!((state.left_out(), state.silences.len()), (vec!["alertmanager.yml".into()], 1));
    }
}
