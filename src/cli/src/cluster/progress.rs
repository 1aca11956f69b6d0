//! Polls the cluster status and prints the progress. A terminal gets one line that is rewritten in place, and any other
//! output gets one line per change.

use std::io::{self, IsTerminal, Write as _};
use std::process::ExitCode;
use std::time::Duration;

use comfy_table::Table;
use pharos_model::causes::with_causes;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::super::client::{Client, ClientError};
use super::super::output::Output;
use super::super::print_line;
use super::read;
use super::wait_state::WaitState;
use pharos_cluster::status::ClusterStatus;

/// Interval between polls.
const LOOK_PAUSE: Duration = Duration::from_secs(1);
/// The width, in columns, of a terminal that reports no width or a width of zero.
const WIDTH_DEFAULT: usize = 80;

/// The parameters of a wait for a cluster change.
pub(super) struct Wait<'a> {
    pub client: &'a Client,
    pub output: Output,
    pub timeout: Option<Duration>,
    /// The first status revision that includes the change.
    pub revision: u64,
    /// The text that describes the state of the change if the wait is interrupted or times out.
    pub after: String,
}

impl Wait<'_> {
    /// Polls until `look` reports success or failure, the user presses Ctrl-C, or the timeout expires. `look` receives
    /// the status both parsed and as raw JSON.
    pub(super) async fn until_done(
        self,
        look: impl Fn(&ClusterStatus, &Value) -> WaitState,
    ) -> anyhow::Result<ExitCode> {
        let client = self.client;
        let revision = self.revision;
        self.until(async || {
            let status_json = client.get("status/cluster").await?["data"].take();
            let status = read(status_json.clone())?;
            Ok((status.revision >= revision).then(|| look(&status, &status_json)))
        })
        .await
    }

    /// Like [`Self::until_done`], but `poll` makes the request. It returns `None` if there is nothing to show yet.
    pub(super) async fn until(
        self,
        poll: impl AsyncFn() -> anyhow::Result<Option<WaitState>>,
    ) -> anyhow::Result<ExitCode> {
        let mut line = Line { output: self.output, last: String::new(), is_open: false };
        let interrupted = tokio::signal::ctrl_c();
        let given_up = async {
            match self.timeout {
                Some(timeout) => sleep(timeout).await,
                None => std::future::pending().await,
            }
        };

        let ended = tokio::select! {
            ended = repeat(&mut line, poll) => ended?,
            _ = interrupted => Err(format!("interrupted; {}", self.after)),
            () = given_up => Err(format!("timed out; {}", self.after)),
        };
        line.end()?;

        match ended {
            Ok(text) => {
                self.output.success(text)?;
                Ok(ExitCode::SUCCESS)
            }
            Err(text) => {
                self.output.failure(text)?;
                Ok(ExitCode::FAILURE)
            }
        }
    }
}

async fn repeat(
    line: &mut Line,
    poll: impl AsyncFn() -> anyhow::Result<Option<WaitState>>,
) -> anyhow::Result<Result<String, String>> {
    let began = Instant::now();
    loop {
        match poll().await {
            Ok(None) => {}
            Ok(Some(WaitState::Done(text))) => return Ok(Ok(text)),
            Ok(Some(WaitState::Failed(text))) => return Ok(Err(text)),
            Ok(Some(WaitState::Waits { left, details })) => line.show(&left, &details, began.elapsed())?,
            Err(error) => match error.downcast_ref::<ClientError>().filter(|error| error.is_transient()) {
                Some(error) => line.show(&passing(error), "", began.elapsed())?,
                None => return Err(error),
            },
        }
        sleep(LOOK_PAUSE).await;
    }
}

fn passing(error: &ClientError) -> String {
    format!("the server does not answer, retrying: {}", with_causes(error))
}

/// The progress line.
struct Line {
    output: Output,
    last: String,
    is_open: bool,
}

impl Line {
    fn show(&mut self, left: &str, details: &str, elapsed: Duration) -> io::Result<()> {
        if !self.output.is_json() && io::stdout().is_terminal() {
            let details = if details.is_empty() { String::new() } else { format!("; {details}") };
            let text = fit(&format!("{}s  {left}{details}", elapsed.as_secs()), terminal_width());
            let mut out = io::stdout().lock();
            write!(out, "\r\x1b[2K{text}")?;
            self.is_open = true;
            return out.flush();
        }
        if self.last != left {
            left.clone_into(&mut self.last);
            self.output.note(left)?;
        }
        Ok(())
    }

    fn end(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.is_open) { print_line("") } else { Ok(()) }
    }
}

fn terminal_width() -> usize {
    Table::new().width().map(usize::from).filter(|width| *width > 0).unwrap_or(WIDTH_DEFAULT)
}

/// Truncates `text` to the terminal width, because a line that wraps cannot be rewritten in place.
fn fit(text: &str, width: usize) -> String {
    if text.chars().count() < width {
        return text.to_owned();
    }
    let kept: String = text.chars().take(width.saturating_sub(2)).collect();
    format!("{kept}…")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_never_breaks() {
        assert_eq!(fit("abc", 10), "abc");
        assert_eq!(fit("abcdefghij", 6), "abcd…");
        assert_eq!(fit("äöüäöüäöü", 5), "äöü…");
    }
}
