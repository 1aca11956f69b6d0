//! Runs the harness in its own Linux namespaces, so that its processes, mounts, loop devices, bridges and firewall
//! rules disappear however it exits.

use std::convert::Infallible;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};

use super::command;

/// The environment variable that marks the process that was re-executed inside the namespaces.
const INSIDE: &str = "PHAROS_JEPSEN_INSIDE";
/// The directory in which `ip` stores the names of network namespaces.
const NAMES_DIR: &str = "/run/netns";

/// The arguments of `unshare` that create all namespaces of a run.
const NAMESPACES: [&str; 9] =
    ["--mount", "--propagation", "private", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "--"];

/// Returns whether this process can create namespaces. That needs root, and some containers forbid it.
pub fn is_possible() -> bool {
    let tried = Command::new("unshare").args(NAMESPACES).arg("true").stderr(Stdio::null()).status();
    tried.is_ok_and(|status| status.success())
}

/// Returns whether this process runs in its own namespaces.
pub fn is_inside() -> bool {
    std::env::var_os(INSIDE).is_some()
}

/// Re-executes this process in new namespaces.
pub fn enter() -> Result<Infallible> {
    let program = std::env::current_exe()?;
    let error =
        Command::new("unshare").args(NAMESPACES).arg(program).args(std::env::args_os().skip(1)).env(INSIDE, "1").exec();
    Err(error).context("unshare")
}

/// Sets up what new namespaces lack: the loopback device, and a private directory for the names of network namespaces.
pub async fn furnish() -> Result<()> {
    command::run("ip", &["link", "set", "lo", "up"]).await?;
    std::fs::create_dir_all(NAMES_DIR)?;
    command::run("mount", &["-t", "tmpfs", "tmpfs", NAMES_DIR]).await?;
    Ok(())
}
