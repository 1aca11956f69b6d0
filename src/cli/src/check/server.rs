//! `pharos check healthy` and `pharos check ready`, with promtool's flags and exit codes. They can serve as probes in a
//! container that has no shell.

use std::process::ExitCode;
use std::time::Duration;

use bytes::Bytes;
use clap::{ArgMatches, Command};
use http::{HeaderMap, Method, StatusCode};
use pharos_model::redact;

use super::super::client::{NoResponse, Transport, base, connection_args, url};
use super::super::eprint_line;
use super::super::output::{self, Output};

/// Timeout of the request.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn commands() -> [Command; 2] {
    [("healthy", "Check whether a server is alive"), ("ready", "Check whether a server is ready to serve requests")]
        .map(|(name, about)| Command::new(name).about(about).args(connection_args()).arg(output::arg()))
}

/// Requests `/-/healthy` or `/-/ready`, depending on the name of the command.
pub(super) fn run(name: &str, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let url = format!("{}/-/{name}", base(url(matches)));
    let http = Transport::new(matches)?;

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let response = runtime.block_on(async {
        let response = http.exchange(Method::GET, &url, HeaderMap::new(), Bytes::new());
        tokio::time::timeout(TIMEOUT, response).await.unwrap_or(Err(NoResponse::Late(TIMEOUT)))
    });

    let outcome = match response {
        Ok((StatusCode::OK, text)) => Ok(text.trim_end().to_owned()),
        Ok((status, text)) => Err(format!("{url} returned {status}: {}", text.trim_end())),
        Err(error) => Err(format!("{url}: {:#}", anyhow::Error::new(error))),
    };
    let outcome = outcome.map_err(|problem| redact::urls_in(&problem).into_owned());

    match (&outcome, Output::of(matches)) {
        (Ok(text), Output::Json) => Output::Json.success(text)?,
        (Err(text), Output::Json) => Output::Json.failure(text)?,
        (Ok(text), Output::Table) => eprint_line(format_args!("  SUCCESS: {text}")),
        (Err(text), Output::Table) => eprint_line(format_args!("  FAILED: {text}")),
    }
    Ok(ExitCode::from(u8::from(outcome.is_err())))
}
