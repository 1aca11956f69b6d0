//! A Pharos beside the cluster that no fault strikes. It scrapes the nodes and evaluates the alerts that are shipped for them.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::TcpListener;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, anyhow};
use tokio::process::{Child, Command};

use crate::client::Client;
use crate::env::Endpoint;

/// Ends with its handle.
#[derive(Debug)]
pub(crate) struct Observer {
    api: String,
    _process: Child,
}

impl Observer {
    pub(crate) fn start(pharos: &Path, rules: &Path, folder: &Path, nodes: &[Endpoint]) -> Result<Self> {
        fs::create_dir_all(folder)?;
        let rules = fs::read_to_string(rules).with_context(|| rules.display().to_string())?;
        fs::write(folder.join("rules.yml"), without_waiting(&rules))?;
        let targets: Vec<_> = nodes.iter().map(|node| &node.api).collect();
        let config = format!(
            "global: {{scrape_interval: 1s, evaluation_interval: 1s}}\nrule_files: [rules.yml]\n\
             scrape_configs: [{{job_name: pharos, static_configs: [{{targets: {targets:?}}}]}}]\n"
        );
        fs::write(folder.join("prometheus.yml"), config)?;
        let api = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
        let mut command = Command::new(fs::canonicalize(pharos)?);
        command.args(["server", "--cluster.partitions=1", &format!("--web.listen-address={api}")]).current_dir(folder);
        command.stdout(Stdio::null()).stderr(File::create(folder.join("log"))?).kill_on_drop(true);
        Ok(Self { api, _process: command.spawn()? })
    }

    /// Names of the alerts that have fired so far.
    pub(crate) async fn fired(&self, client: &Client) -> Result<BTreeSet<String>> {
        client.label_values(&self.api, "alertname").await.map_err(|error| anyhow!("the observer: {error}"))
    }
}

/// Faults last for seconds, and alerts wait for minutes. How long each waits is tested by `pharos test rules`.
fn without_waiting(rules: &str) -> String {
    rules.lines().filter(|line| !line.trim_start().starts_with("for:")).flat_map(|line| [line, "\n"]).collect()
}
