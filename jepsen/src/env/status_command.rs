//! Reads the verdict of `pharos cluster status`. It uses the command and not the API, because the command's summary is
//! what operators read, and every release has it.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use tokio::time::sleep;

use super::{Environment, command};

/// The longest wait for a repaired cluster to report that it is healthy.
const ALL_WELL_TIMEOUT: Duration = Duration::from_secs(180);
const POLL: Duration = Duration::from_secs(1);

/// Returns whether the node at `api` reports "all well".
pub async fn says_all_well(program: &Path, api: &str) -> Result<bool> {
    Ok(status(program, api).await?.contains("all well"))
}

async fn status(program: &Path, api: &str) -> Result<String> {
    let program = program.to_str().context("the path of the binary is not valid UTF-8")?;
    command::run(program, &["cluster", "status", &format!("--url=http://{api}")]).await
}

impl Environment {
    /// Waits until every node has reported "all well".
    pub async fn wait_until_all_well(&self) -> Result<()> {
        let deadline = Instant::now() + ALL_WELL_TIMEOUT;
        let program = &self.options.node.program;
        for node in &self.nodes {
            let api = node.address.api.to_string();
            while !says_all_well(program, &api).await.unwrap_or(false) {
                if Instant::now() > deadline {
                    let last = status(program, &api).await.unwrap_or_else(|error| format!("{error:#}"));
                    bail!("{} is not all well {ALL_WELL_TIMEOUT:?} after the repair: {last}", node.name);
                }
                sleep(POLL).await;
            }
        }
        Ok(())
    }
}
