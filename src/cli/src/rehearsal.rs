//! Rehearses a restore on this machine, for `backup verify` and `store check`.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use pharos_fs::Disk;
use pharos_maintenance::backup::{Rehearsal, Report};
use pharos_maintenance::state_backup::KeyFiles;
use pharos_storage::backup::Hole;
use pharos_storage::object::Bucket;

use super::table::{plain, shown, time};

/// Rebuilds the shipped heads below the temporary directory.
pub(crate) async fn rehearse(bucket: &Bucket, is_deep: bool, key_files: KeyFiles<'_>) -> anyhow::Result<Report> {
    let scratch = std::env::temp_dir().join(format!("pharos-verify-{:016x}", RandomState::new().hash_one(())));
    Ok(Rehearsal { bucket, is_deep, key_files, files: Arc::new(Disk), scratch: &scratch }.run().await?)
}

pub(crate) fn table_of_holes(holes: &[Hole]) -> String {
    let mut table = plain(&["problem", "tenant", "partition", "from", "to", "reason"]);
    let or_any = |text: Option<String>| text.unwrap_or_else(|| "any".to_owned());
    for hole in holes {
        table.add_row([
            "MISSING".to_owned(),
            or_any(hole.tenant.clone()),
            or_any(hole.partition.map(|partition| partition.to_string())),
            or_any(hole.min_time_ms.map(time)),
            or_any(hole.max_time_ms.map(time)),
            hole.reason.clone(),
        ]);
    }
    shown(&table)
}
