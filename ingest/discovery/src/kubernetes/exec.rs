//! Exec credential plugins: kubeconfig users whose token is printed by a program, as on EKS, GKE and AKS.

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

/// How long before its expiry a token is refreshed.
const EARLY_MS: i64 = 10_000;

/// The `exec` section of a kubeconfig user.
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

/// Prints only the command, because arguments and environment variables may contain secrets.
impl std::fmt::Debug for ExecConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.command)
    }
}

impl ExecConfig {
    /// Resolves a command that contains a slash relative to the kubeconfig's directory. Other commands are looked up in
    /// `PATH`.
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

/// Caches the plugin's token. The plugin is run when there is no token, the token has expired, or the server has
/// rejected it.
#[derive(Debug)]
pub(super) struct ExecTokens {
    config: ExecConfig,
    clock: Arc<dyn Clock>,
    /// The cached header and the time until which it is used. The lock is held while the plugin runs, so that one run
    /// serves all watches.
    current: Mutex<Option<(HeaderValue, TimestampMs)>>,
}

impl ExecTokens {
    pub(super) fn new(config: ExecConfig, clock: Arc<dyn Clock>) -> Self {
        Self { config, clock, current: Mutex::default() }
    }

    /// Returns the value of the `Authorization` header.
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
    async fn errors_omit_the_output_of_the_program() {
        let error = async |script| shell(script, Arc::default()).header().await.unwrap_err();
        assert_eq!(error("echo secret; exit 3").await, "the kubeconfig's program sh fails: exit status: 3");
        assert!(
            error("echo secret")
                .await
                .ends_with("sh prints no ExecCredential with a token; certificates are not supported")
        );
    }
}
