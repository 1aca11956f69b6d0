//! Throttles the disk writes of a process with a control group (blkio, version 1).

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

pub(super) const CONTROLLER: &str = "/sys/fs/cgroup/blkio";

/// Limits the writes of `process` to `device` (`major:minor`). `None` removes the limit. The limit applies to synced
/// writes.
pub(super) fn set(node: &str, process: u32, device: &str, bytes_per_second: Option<u64>) -> Result<()> {
    let group = group_of(node);
    fs::create_dir_all(&group)?;
    write(&group.join("cgroup.procs"), &process.to_string())?;
    write(&group.join("blkio.throttle.write_bps_device"), &format!("{device} {}", bytes_per_second.unwrap_or(0)))
}

/// Removes the node's control group. Its process must have exited.
pub(super) fn remove(node: &str) {
    // The group exists only if the node was throttled.
    drop(fs::remove_dir(group_of(node)));
}

/// Returns the path of a node's control group. Control groups are machine-wide, so the name includes the harness's
/// process id to keep runs apart. It also includes the PID namespace, because every isolated run is process 1.
fn group_of(node: &str) -> PathBuf {
    let namespace = fs::metadata("/proc/self/ns/pid").map_or(0, |namespace| namespace.ino());
    Path::new(CONTROLLER).join(format!("pharos-jepsen-{namespace}-{}-{node}", std::process::id()))
}

fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).with_context(|| format!("{text} > {}", path.display()))
}
