//! Limits the CPU time of each node as a container runtime does, with a cgroup of its own. That needs root.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

const ROOT: &str = "/sys/fs/cgroup";
/// The kernel's default, which Kubernetes keeps.
const PERIOD_US: u32 = 100_000;

/// The cgroups of one cluster. They are removed when this is dropped, if their processes have ended.
#[derive(Debug)]
pub(super) struct Quota {
    pub(super) millicores: u32,
}

impl Quota {
    /// Writes a script that starts `program` in a new cgroup, because a node sizes its thread pools by the quota at its
    /// start. Until [`Self::enforce`], the quota is rounded up to a core, because the warm-up creates all series at once.
    pub(super) fn launcher(&self, folder: &Path, program: &Path) -> Result<PathBuf> {
        let cgroup = parent().join(prefix() + "$$");
        let quota_us = microseconds(self.millicores.max(1000));
        let file = cgroup.join(quota_file());
        let processes = cgroup.join("cgroup.procs");
        let script = folder.join("launch.sh");
        let enter = format!("mkdir -p {cgroup:?}\necho {quota_us} >{file:?}\necho $$ >{processes:?}");
        fs::write(&script, format!("#!/bin/sh -e\n{enter}\nexec {program:?} \"$@\"\n"))?;
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
        Ok(script)
    }

    pub(super) fn enforce(&self, process_id: u32) -> Result<()> {
        let file = parent().join(format!("{}{process_id}", prefix())).join(quota_file());
        fs::write(&file, microseconds(self.millicores).to_string()).with_context(|| format!("write {}", file.display()))
    }
}

impl Drop for Quota {
    fn drop(&mut self) {
        let cgroups = fs::read_dir(parent()).into_iter().flatten().flatten();
        for own in cgroups.filter(|cgroup| cgroup.file_name().to_string_lossy().starts_with(&prefix())) {
            let _ = fs::remove_dir(own.path());
        }
    }
}

fn is_version_2() -> bool {
    Path::new(ROOT).join("cgroup.controllers").exists()
}

fn parent() -> PathBuf {
    Path::new(ROOT).join(if is_version_2() { "" } else { "cpu" })
}

/// The name of a cgroup is this and the ID of its process.
fn prefix() -> String {
    format!("versus-{}-", std::process::id())
}

fn quota_file() -> &'static str {
    if is_version_2() { "cpu.max" } else { "cpu.cfs_quota_us" }
}

fn microseconds(millicores: u32) -> u32 {
    millicores * (PERIOD_US / 1000)
}
