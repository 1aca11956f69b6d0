//! Starts a separate Pharos beside the nodes under test. No fault affects it.

use std::fs::{self, File};
use std::net::{IpAddr, TcpListener};
use std::path::Path;
use std::process::Stdio;

use anyhow::Result;
use tokio::process::{Child, Command};

/// Runs the server in `folder`, which has its configuration. Returns its API address, and the process, which is killed
/// when it is dropped.
pub fn spawn(pharos: &Path, folder: &Path, host: IpAddr) -> Result<(String, Child)> {
    let api = TcpListener::bind((host, 0))?.local_addr()?.to_string();
    let mut command = Command::new(fs::canonicalize(pharos)?);
    command.args(["server", "--cluster.partitions=1", &format!("--web.listen-address={api}")]).current_dir(folder);
    command.arg("--web.enable-remote-write-receiver");
    command.stdout(Stdio::null()).stderr(File::create(folder.join("log"))?).kill_on_drop(true);
    Ok((api, command.spawn()?))
}
