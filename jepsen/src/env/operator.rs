//! Runs the commands of `pharos cluster` as an operator would.

use anyhow::{Context, Result};

use super::{Environment, command};

impl Environment {
    /// Runs `pharos cluster` with `arguments` against a running node.
    pub async fn cluster_command(&self, at: usize, arguments: &[&str]) -> Result<String> {
        let url = format!("--url=http://{}", self.nodes[at].address.api);
        command::run(self.program()?, &[&["cluster"], arguments, &[&url]].concat()).await
    }

    /// Returns whether `pharos cluster can-stop` lets a node stop within `timeout`.
    pub async fn can_stop(&self, at: usize, timeout: &str) -> Result<bool> {
        match self.cluster_command(at, &["can-stop", "--lease=1m", &format!("--timeout={timeout}")]).await {
            Ok(_) => Ok(true),
            Err(error) if error.to_string().contains("would cost a quorum") => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Runs `pharos cluster recover` on the disk of a stopped node.
    pub async fn recover(&self, at: usize) -> Result<()> {
        let node = &self.nodes[at];
        let program = self.program()?;
        let store = self.store_access();
        let mut arguments: Vec<_> = store.variables.iter().map(|(name, value)| format!("{name}={value}")).collect();
        arguments.extend([program, "cluster", "recover", "--yes"].map(str::to_owned));
        arguments
            .extend([format!("--storage.path={}", node.data().display()), format!("--object-store={}", store.url)]);
        command::run("env", &arguments.iter().map(String::as_str).collect::<Vec<_>>()).await?;
        Ok(())
    }

    fn program(&self) -> Result<&str> {
        self.options.node.program.to_str().context("the path of the binary is not valid UTF-8")
    }
}
