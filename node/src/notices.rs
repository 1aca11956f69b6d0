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

/// Returns how to import the data of a Prometheus, if the storage path has any. `url` is that of this node.
pub(crate) fn prometheus_data(storage_path: &Path, url: &str) -> Option<String> {
    let is_block = |path: &Path| path.join("meta.json").is_file() && path.join("chunks").is_dir();
    let has_blocks = std::fs::read_dir(storage_path).ok()?.flatten().any(|entry| is_block(&entry.path()));
    let absolute = std::path::absolute(storage_path).ok()?;
    let path = absolute.display();
    let of_blocks = has_blocks.then(|| {
        format!("Queries do not see the Prometheus blocks in {path} until you run `pharos import {path} --url={url}`. Then move them away, and this notice ends at the next start.")
    });
    let of_head = storage_path.join("chunks_head").is_dir().then(|| {
        format!("The newest samples of Prometheus are only in {path}/wal and chunks_head. To keep them, take a snapshot with Prometheus and pass it to `pharos import`.")
    });
    of_blocks.into_iter().chain(of_head).reduce(|first, second| format!("{first} {second}"))
}
