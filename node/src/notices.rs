//! What a user who comes from Prometheus must be told, in the log and on every page of the web UI.

use std::net::IpAddr;
use std::path::Path;

use pharos_config::Config;
use pharos_ingest::scrape::target::ExternalAddress;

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

/// Returns the URL for a command on this machine. The host name does not lead to a node that listens on one address.
pub(crate) fn own_url(flags: &ServerFlags, external: &ExternalAddress) -> String {
    let is_any = |host: &str| {
        host.is_empty() || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
    };
    // A certificate usually covers only the host name.
    let is_plain = flags.web_external_url.is_empty() && external.scheme == "http";
    let host = match flags.listen_addresses.first().and_then(|address| address.rsplit_once(':')) {
        Some((host, _)) if is_plain && !is_any(host) => {
            format!("{host}:{}", external.listen_port)
        }
        _ => external.host.clone(),
    };
    format!("{}://{host}{}", external.scheme, flags.web_external_prefix)
}

/// Returns how to import the data of a Prometheus, if the storage path has any. `url` is that of this node.
pub(crate) fn prometheus_data(storage_path: &Path, url: &str) -> Option<String> {
    let is_block = |path: &Path| path.join("meta.json").is_file() && path.join("chunks").is_dir();
    let has_blocks = std::fs::read_dir(storage_path).ok()?.flatten().any(|entry| is_block(&entry.path()));
    let absolute = std::path::absolute(storage_path).ok()?;
    let path = absolute.display();
    let argument = shell_word(&path.to_string());
    let of_blocks = has_blocks.then(|| {
        format!("Queries do not see the Prometheus blocks in {path} until you run `pharos import {argument} --url={url}`. Then move them away, and this notice ends at the next start.")
    });
    let of_head = storage_path.join("chunks_head").is_dir().then(|| {
        format!("The newest samples of Prometheus are only in {path}/wal and chunks_head. To keep them, take a snapshot with Prometheus and pass it to `pharos import`.")
    });
    of_blocks.into_iter().chain(of_head).reduce(|first, second| format!("{first} {second}"))
}

fn shell_word(text: &str) -> String {
    let is_plain = text.chars().all(|it| it.is_alphanumeric() || "/._-".contains(it));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}
