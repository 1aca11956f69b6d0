//! A kubeconfig's user whose token a program prints, as those of EKS, GKE and AKS do.

use std::path::Path;
use std::sync::Arc;

use chrono::DateTime;
use http::HeaderValue;
use pharos_http_client::credential_program;
use pharos_model::{Clock, TimestampMs};
use serde::Deserialize;
use serde_json::json;
use tokio::process::Command;
use tokio::sync::Mutex;

/// A token is replaced so long before its end.
const EARLY_MS: i64 = 10_000;

/// The key `exec` of a user.
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ExecConfig {
    api_version: String,
    command: String,
    args: Option<Vec<String>>,
    env: Option<Vec<Variable>>,
}

#[derive(Clone, Deserialize)]
struct Variable {
    name: String,
    value: String,
}

/// Arguments and variables may be secrets.
impl std::fmt::Debug for ExecConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.command)
    }
}

impl ExecConfig {
    /// A command with a slash is relative to the folder of the file, another one is looked for on the path.
    pub(super) fn in_folder(self, folder: &Path) -> Self {
        let is_path = self.command.contains('/');
        Self { command: if is_path { folder.join(&self.command).display().to_string() } else { self.command }, ..self }
    }
}

#[derive(Deserialize)]
struct ExecCredential {
    status: Token,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Token {
    token: String,
    expiration_timestamp: Option<String>,
}

/// Runs the program when there is no token, or it has ended, or the server has refused it.
#[derive(Debug)]
pub(super) struct ExecTokens {
    config: ExecConfig,
    clock: Arc<dyn Clock>,
    /// With the time until which it is used. Locked while the program runs, so that it runs once for all watches.
    current: Mutex<Option<(HeaderValue, TimestampMs)>>,
}

impl ExecTokens {
    pub(super) fn new(config: ExecConfig, clock: Arc<dyn Clock>) -> Self {
        Self { config, clock, current: Mutex::default() }
    }

    /// The header `Authorization`.
    pub(super) async fn header(&self) -> Result<HeaderValue, String> {
        let mut current = self.current.lock().await;
        if let Some((header, _)) = current.as_ref().filter(|(_, until_ms)| self.clock.now_ms() < *until_ms) {
            return Ok(header.clone());
        }
        let fresh =
            self.run().await.map_err(|problem| format!("the kubeconfig's program {:?} {problem}", self.config))?;
        Ok(current.insert(fresh).0.clone())
    }

    pub(super) async fn forget(&self) {
        *self.current.lock().await = None;
    }

    async fn run(&self) -> Result<(HeaderValue, TimestampMs), String> {
        let ExecConfig { api_version, command, args, env } = &self.config;
        let info = json!({"apiVersion": api_version, "kind": "ExecCredential", "spec": {"interactive": false}});
        let mut program = Command::new(command);
        program.args(args.iter().flatten()).env("KUBERNETES_EXEC_INFO", info.to_string());
        program.envs(env.iter().flatten().map(|variable| (&variable.name, &variable.value)));
        let printed = credential_program::output_of(program).await?;
        read_token(&printed)
            .ok_or_else(|| "prints no ExecCredential with a token; certificates are not supported".to_owned())
    }
}

fn read_token(printed: &[u8]) -> Option<(HeaderValue, TimestampMs)> {
    let ExecCredential { status } = serde_json::from_slice(printed).ok()?;
    let until_ms = match status.expiration_timestamp {
        Some(text) => DateTime::parse_from_rfc3339(&text).ok()?.timestamp_millis() - EARLY_MS,
        None => TimestampMs::MAX,
    };
    let mut header = HeaderValue::try_from(format!("Bearer {}", status.token)).ok()?;
    header.set_sensitive(true);
    Some((header, until_ms))
}

#[cfg(test)]
mod tests {
    use pharos_model::clock::ManualClock;

    use super::*;

    fn shell(script: &str, clock: Arc<ManualClock>) -> ExecTokens {
        let args = Some(vec!["-c".to_owned(), script.to_owned()]);
        ExecTokens::new(ExecConfig { command: "sh".into(), args, ..ExecConfig::default() }, clock)
    }

    #[tokio::test]
    async fn a_token_is_kept_until_shortly_before_its_end() {
        let script = r#"echo '{"status": {"token": "'$$'", "expirationTimestamp": "1970-01-01T00:01:00Z"}}'"#;
        for (now_ms, is_kept) in [(49_000, true), (51_000, false)] {
            let tokens = shell(script, Arc::new(ManualClock::at(now_ms)));
            assert_eq!(tokens.header().await.unwrap() == tokens.header().await.unwrap(), is_kept);
        }
    }

    #[tokio::test]
    async fn what_a_program_prints_is_in_no_error() {
        let error = async |script| shell(script, Arc::default()).header().await.unwrap_err();
        assert_eq!(error("echo secret; exit 3").await, "the kubeconfig's program sh fails: exit status: 3");
        assert!(
            error("echo secret")
                .await
                .ends_with("sh prints no ExecCredential with a token; certificates are not supported")
        );
    }
}
