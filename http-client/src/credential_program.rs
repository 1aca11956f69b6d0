//! Runs a program that prints credentials.

use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

/// One that waits for somebody to log in never ends by itself.
const RUN_TIME_MAX: Duration = Duration::from_secs(60);

/// What it prints, which is a secret. An error goes on from the program's name: "fails: …".
pub async fn output_of(mut program: Command) -> Result<Vec<u8>, String> {
    let output = tokio::time::timeout(RUN_TIME_MAX, program.stdin(Stdio::null()).kill_on_drop(true).output()).await;
    let output = output.map_err(|_| format!("does not end within {} s", RUN_TIME_MAX.as_secs()))?;
    let output = output.map_err(|error| format!("does not start: {error}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    match said.trim().lines().last() {
        _ if output.status.success() => Ok(output.stdout),
        Some(reason) => Err(format!("fails: {}: {reason}", output.status)),
        None => Err(format!("fails: {}", output.status)),
    }
}
