//! Repairs one data file after a failed check: rebuilds its index, or removes a lost file from the manifest.

use bytes::Bytes;
use pharos_model::{TenantId, TimestampMs};
use serde::{Deserialize, Serialize};
use tracing::{info, warn};

use super::{CheckDepth, FindingKind, check_file};
use crate::datafile::{FileCache, FileIdentity, rebuild_index};
use crate::manifest::{Catalog, CommitError, Edit, FileEntry, WriterTerm};
use crate::object::ObjectError;
use crate::read::{ReadError, run_blocking};

/// The outcome of a repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Repaired {
    /// The file is intact or no longer in the manifest.
    Nothing,
    IndexRebuilt,
    /// The file was removed from the manifest. Queries over its time range report that samples are lost.
    DataTakenOut,
}

/// The reason why a repair failed. It can be retried.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error(transparent)]
    Commit(#[from] CommitError),
}

/// Verifies the whole file again and repairs it. Only the partition's leader may call this.
pub async fn repair_file(
    catalog: &Catalog,
    cache: &FileCache,
    tenant: &TenantId,
    key: &str,
    owner: WriterTerm,
    now_ms: TimestampMs,
) -> Result<Repaired, RepairError> {
    // If the whole store is missing, for example because a directory is not mounted, the file must not be declared
    // lost.
    catalog.bucket().check_claim().await?;

    let manifest = catalog.current(tenant).await?;
    let Some(file) = manifest.all_files().find(|file| file.key == key || file.index_key() == key) else {
        return Ok(Repaired::Nothing);
    };
    let Some(finding) = check_file(catalog.bucket(), file, CheckDepth::Data).await? else {
        return Ok(Repaired::Nothing);
    };

    match finding.kind {
        FindingKind::IndexMissing | FindingKind::IndexDamaged => {
            write_index(catalog, file).await?;
            info!(key = finding.key, "rebuilt the index of a data file");
            Ok(Repaired::IndexRebuilt)
        }
        FindingKind::DataMissing | FindingKind::DataDamaged => {
            let change = catalog.begin_change(tenant).await;
            change.fence_older_leaders(owner, now_ms).await?;
            change.commit(&Edit::TakeOut(vec![file.key.clone()]), owner, now_ms).await?;
            cache.evict(std::slice::from_ref(&file.key));
            let samples = finding.samples;
            let reason = finding.reason;
            warn!(key = finding.key, reason, samples, "removed a lost data file from the manifest");
            Ok(Repaired::DataTakenOut)
        }
    }
}

async fn write_index(catalog: &Catalog, file: &FileEntry) -> Result<(), RepairError> {
    let index = rebuild_index(catalog.bucket(), &FileIdentity::from(file)).await?;
    let bytes = run_blocking(move || Ok(Bytes::from(index.encode()))).await?;
    Ok(catalog.bucket().put(&file.index_key(), bytes).await?)
}
