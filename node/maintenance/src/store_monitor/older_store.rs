//! Finds the manifests that the metadata has committed and the store lacks, as an outdated copy of the store does.
//!
//! Invariant: while any samples are missing, nothing is written unless the operator has accepted their loss.
//! `pharos backup copy` can therefore still complete the store.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt, stream};
use pharos_cluster::meta::ManifestRow;
use pharos_model::time::rfc3339;
use pharos_model::{PartitionId, TenantId};
use pharos_replica::catalogs::Catalogs;
use pharos_replica::manifest_pointers;
use pharos_storage::backup::{BackupError, Inventory};
use pharos_storage::manifest::{Catalog, ManifestPointer, MissingManifest};
use pharos_storage::object::ObjectError;
use tokio::time::sleep;
use tracing::warn;

use super::{QUORUM_PAUSE, StoreMonitor};
use crate::restore_error::RestoreError;

/// The number of comparisons for which an accepted loss waits for a starting peer that has the manifest on its disk.
const PEER_ROUNDS_MAX: u32 = 5;
const ADVICE: &str = "Complete it with `pharos backup copy` from the previous store, or put the objects back. If they \
                      are lost for good, restart one node with --object-store.restore-accept-loss";

type Pointers = BTreeMap<(TenantId, PartitionId), ManifestPointer>;

impl StoreMonitor {
    /// Waits for a quorum, because a replica that lags may be just as old as the store.
    pub(super) async fn committed_manifests(&self) -> Pointers {
        let meta = self.cluster.meta();
        let rows = loop {
            match meta.manifests().await {
                Ok(rows) => break rows,
                Err(_) => sleep(QUORUM_PAUSE).await,
            }
        };
        let deletions = meta.deletions();
        let parse = |ManifestRow { partition, tenant, pointer }| {
            let subject = (TenantId::new(&tenant).ok()?, PartitionId(partition));
            Some((subject, manifest_pointers::read(pointer.version, &pointer.object).ok()?))
        };
        rows.into_iter()
            .filter(|row| row.pointer.version > deletions.version_floor(&row.tenant))
            .filter_map(parse)
            .collect()
    }

    /// Returns those of the manifests that the store lacks although they are still current.
    pub(super) async fn find_missing(&self, mut suspects: Pointers) -> Result<Pointers, RestoreError> {
        let check = |(subject, pointer): ((TenantId, PartitionId), ManifestPointer)| async move {
            let is_stored = pointer.is_stored(self.bucket()).await?;
            Ok::<_, ObjectError>((!is_stored).then_some((subject, pointer)))
        };

        loop {
            let checked: Vec<_> =
                stream::iter(suspects).map(check).buffered(Catalog::TENANTS_AT_ONCE).try_collect().await?;
            let mut missing: Pointers = checked.into_iter().flatten().collect();
            if missing.is_empty() {
                return Ok(missing);
            }

            // A manifest may have been replaced and deleted meanwhile. Its successor is checked then.
            suspects = self.committed_manifests().await;
            suspects.retain(|subject, _| missing.contains_key(subject));
            missing.retain(|subject, pointer| suspects.get(subject) == Some(&*pointer));
            if missing.len() == suspects.len() {
                return Ok(missing);
            }
        }
    }

    /// Returns the inventory if the store is still a copy.
    pub(super) async fn inventory(&self) -> Result<Option<Inventory>, RestoreError> {
        match Inventory::read(self.bucket()).await {
            Err(BackupError::Unreadable { .. }) => Ok(Some(Inventory::default())),
            read => Ok(read?),
        }
    }

    /// Replaces the missing manifests if that loses nothing, or if the operator accepts the loss. Otherwise returns the
    /// advice for the operator.
    pub(super) async fn complete_store(
        &self,
        missing: Pointers,
        catalogs: &Catalogs,
    ) -> Result<Option<String>, RestoreError> {
        // A flag that was left in place must not accept a loss that happens while the node runs.
        let accepts_loss = self.adopter.accepts_loss && !self.state.lock().has_matched;
        let inventory = self.inventory().await?;
        if missing.is_empty() {
            let is_unfinished = inventory.is_some_and(|inventory| inventory.is_updating) && !accepts_loss;
            return Ok(is_unfinished.then(|| format!("the last copy to the object store has not ended. {ADVICE}")));
        }

        let examine = |((tenant, partition), pointer)| catalogs.get(partition).examine_missing(tenant, pointer);
        let examinations: Vec<_> = missing.into_iter().map(examine).collect();
        let missing: Vec<_> = stream::iter(examinations).buffered(Catalog::TENANTS_AT_ONCE).try_collect().await?;
        let rounds = self.update(|state| {
            state.incomplete_rounds = state.incomplete_rounds.saturating_add(1);
            state.incomplete_rounds
        });

        // An outdated copy may also lack the records of deletions, which another run brings along.
        let is_harmless = inventory.is_none() && missing.iter().all(MissingManifest::has_all_files);
        let is_accepted = accepts_loss && (rounds > PEER_ROUNDS_MAX || missing.iter().all(MissingManifest::is_cached));
        if !is_harmless && !is_accepted {
            return Ok(advice(&missing));
        }

        Inventory::remove(&self.adopter.bucket).await?;
        for manifest in missing {
            self.replace(manifest).await?;
        }
        Ok(None)
    }

    async fn replace(&self, manifest: MissingManifest) -> Result<(), BackupError> {
        let missing = describe(&manifest);
        let has_all_files = manifest.has_all_files();
        let catalog = self.adopter.catalog(manifest.partition);
        let change = catalog.begin_change(&manifest.tenant).await;
        Box::pin(change.replace_missing(manifest, self.cluster.node_id().0, self.adopter.clock.now_ms())).await?;
        if has_all_files {
            warn!(missing, "put a manifest back into the object store, which has all of its data files");
        } else {
            warn!(missing, "recorded the accepted loss: repeat recent deletions, because their series may reappear");
        }
        Ok(())
    }
}

fn advice(missing: &[MissingManifest]) -> Option<String> {
    let example = describe(missing.iter().min_by_key(|manifest| manifest.has_all_files())?);
    let others = match missing.len() - 1 {
        0 => String::new(),
        1 => ", and one other manifest".to_owned(),
        many => format!(", and {many} other manifests"),
    };
    Some(format!("the object store is older than the disks, or has lost objects: it lacks {example}{others}. {ADVICE}"))
}

fn describe(manifest: &MissingManifest) -> String {
    let MissingManifest { tenant, partition, pointer, .. } = manifest;
    let samples = manifest.missing_range().map_or_else(String::new, |range| {
        format!(" with samples from {} to {}", rfc3339(range.start_ms), rfc3339(range.end_ms))
    });
    format!("manifest version {} of tenant {tenant} in partition {partition}{samples}", pointer.version)
}
