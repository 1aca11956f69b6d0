//! Limits the CPU time of each node as a container runtime does, with a cgroup of its own. That needs root.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

const ROOT: &str = "/sys/fs/cgroup";
/// The kernel's default, which Kubernetes keeps.
const PERIOD_US: u32 = 100_000;

/// The cgroup of a process that [`launcher`] has started. It is removed when this is dropped, if the process has ended.
#[derive(Debug)]
pub(super) struct Quota {
    cgroup: PathBuf,
    millicores: u32,
}

/// Writes a script that starts `program` in a new cgroup, because a node sizes its thread pools by the quota at its start.
/// Until [`Quota::enforce`], the quota is rounded up to a core, because the warm-up creates all series at once.
pub(super) fn launcher(folder: &Path, program: &Path, millicores: u32) -> Result<PathBuf> {
    let (cgroup, quota_us) = (cgroup_of("$$"), microseconds(millicores.max(1000)));
    let (file, processes) = (cgroup.join(quota_file()), cgroup.join("cgroup.procs"));
    let script = folder.join("launch.sh");
    let enter = format!("mkdir -p {cgroup:?}\necho {quota_us} >{file:?}\necho $$ >{processes:?}");
    fs::write(&script, format!("#!/bin/sh -e\n{enter}\nexec {program:?} \"$@\"\n"))?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    Ok(script)
}

impl Quota {
    pub(super) fn of(process_id: u32, millicores: u32) -> Self {
        Self { cgroup: cgroup_of(&process_id.to_string()), millicores }
    }

    pub(super) fn enforce(&self) -> Result<()> {
        let file = self.cgroup.join(quota_file());
        fs::write(&file, microseconds(self.millicores).to_string()).with_context(|| format!("write {}", file.display()))
    }
}

impl Drop for Quota {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.cgroup);
    }
}

fn is_version_2() -> bool {
    Path::new(ROOT).join("cgroup.controllers").exists()
}

fn cgroup_of(process: &str) -> PathBuf {
    Path::new(ROOT).join(if is_version_2() { "" } else { "cpu" }).join(format!("versus-{process}"))
}

fn quota_file() -> &'static str {
    if is_version_2() { "cpu.max" } else { "cpu.cfs_quota_us" }
}

fn microseconds(millicores: u32) -> u32 {
    millicores * (PERIOD_US / 1000)
}
