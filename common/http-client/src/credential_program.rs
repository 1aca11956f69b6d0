//! Runs a program that prints credentials.

use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::Command;

/// The timeout for the program. A program that waits for an interactive login would otherwise never exit.
const RUN_TIME_MAX: Duration = Duration::from_secs(60);

/// Runs the program and returns its standard output, which is a secret. The error is a phrase to append to the
/// program's name, such as "fails: …". On timeout or cancellation, the program and all processes that it started are
/// killed.
pub async fn output_of(mut program: Command) -> Result<Vec<u8>, String> {
    program.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = program.process_group(0).spawn().map_err(|error| format!("does not start: {error}"))?;
    let mut group = ProcessGroup(child.id().and_then(|id| Pid::from_raw(id.cast_signed())));
    let output = tokio::time::timeout(RUN_TIME_MAX, child.wait_with_output()).await;
    let output = output.map_err(|_| format!("does not exit within {} s", RUN_TIME_MAX.as_secs()))?;
    let output = output.map_err(|error| format!("cannot be read: {error}"))?;
    // The program has exited, so any process that it left running, such as an agent, is meant to stay.
    group.0 = None;
    let stderr = String::from_utf8_lossy(&output.stderr);
    match stderr.trim().lines().last() {
        _ if output.status.success() => Ok(output.stdout),
        Some(reason) => Err(format!("fails: {}: {reason}", output.status)),
        None => Err(format!("fails: {}", output.status)),
    }
}

/// The process group of a program and its descendants. It is killed on drop.
struct ProcessGroup(Option<Pid>);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // This fails if all processes have already exited.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_children_of_a_program_are_killed_at_its_timeout() {
        let folder = tempfile::tempdir().unwrap();
        let pipe = folder.path().join("pipe");
        assert!(Command::new("mkfifo").arg(&pipe).status().await.unwrap().success());
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"(sleep 50; echo survived) > "$0" & wait"#]).arg(&pipe);
        let running = tokio::spawn(output_of(shell));
        // The pipe opens once the program's child is running, and closes when the child exits.
        let pipe = tokio::task::spawn_blocking(|| std::fs::File::open(pipe)).await.unwrap().unwrap();
        tokio::time::pause();
        tokio::time::advance(RUN_TIME_MAX).await;
        assert_eq!(running.await.unwrap().unwrap_err(), "does not exit within 60 s");
        assert_eq!(std::io::read_to_string(pipe).unwrap(), "");
    }
}
