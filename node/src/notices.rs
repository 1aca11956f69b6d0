//! What a user who comes from Prometheus must be told, in the log and on every page of the web UI.

use std::path::Path;

use pharos_config::Config;

use crate::flags::ServerFlags;

pub const DRY_RUN: &str =
    "This node runs with --alerts.dry-run, so it sends nothing to receivers or external Alertmanagers.";

/// Returns a warning if a dry run still has an effect on other systems.
pub fn remote_write_in_dry_run(flags: &ServerFlags, config: &Config) -> Option<&'static str> {
    (flags.alertmanager.is_dry_run && !config.remote_write.is_empty()).then_some(
        "--alerts.dry-run does not stop remote_write. While Prometheus runs with the same section, its destinations get every series a second time: remove the section here until you switch over.",
    )
}

/// Returns a warning if the storage path is on NFS.
pub(crate) fn storage_on_nfs(storage_path: &Path) -> Option<String> {
    let is_nfs = rustix::fs::statfs(storage_path).is_ok_and(|found| found.f_type == rustix::fs::NFS_SUPER_MAGIC);
    is_nfs.then(|| {
        "The storage path is on NFS, whose locks and failures can corrupt the WAL. Move it to a local disk. Only --object-store may be on NFS.".to_owned()
    })
}
