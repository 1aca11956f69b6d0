//! Limits the CPU time of a process as a container runtime does, with a cgroup of its own. That needs root.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

const ROOT: &str = "/sys/fs/cgroup";
/// The kernel's default, which Kubernetes keeps.
const PERIOD_US: u32 = 100_000;

/// The cgroup is removed when this is dropped, if its process has ended.
#[derive(Debug)]
pub(super) struct Quota(PathBuf);

impl Quota {
    pub(super) fn new(process_id: u32, millicores: u32) -> Result<Self> {
        let is_version_2 = Path::new(ROOT).join("cgroup.controllers").exists();
        let (parent, file) = if is_version_2 { ("", "cpu.max") } else { ("cpu", "cpu.cfs_quota_us") };
        let quota = Self(Path::new(ROOT).join(parent).join(format!("versus-{process_id}")));
        fs::create_dir(&quota.0).with_context(|| format!("create the cgroup {}", quota.0.display()))?;
        fs::write(quota.0.join(file), (millicores * (PERIOD_US / 1000)).to_string())?;
        fs::write(quota.0.join("cgroup.procs"), process_id.to_string())?;
        Ok(quota)
    }
}

impl Drop for Quota {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}
