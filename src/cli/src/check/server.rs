//! `pharos check healthy` and `pharos check ready`, with promtool's flags and exit codes. They can serve as probes in a
//! container that has no shell.

use std::process::ExitCode;
use std::time::Duration;

use bytes::Bytes;
use clap::{Arg, ArgMatches, Command};
use http::{HeaderMap, Method, StatusCode};

use super::super::client::{NoAnswer, Transport, base, config_file_arg};
use super::super::eprint_line;

/// Timeout of the request.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn commands() -> [Command; 2] {
    [("healthy", "Check whether a server is alive"), ("ready", "Check whether a server is ready to serve requests")]
        .map(|(name, about)| {
            let url = Arg::new("url").long("url").value_name("URL").default_value("http://localhost:9090");
            Command::new(name).about(about).arg(url.help("URL of the server")).arg(config_file_arg())
        })
}

/// Requests `/-/healthy` or `/-/ready`, depending on the name of the command.
pub(super) fn run(name: &str, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let url = format!("{}/-/{name}", base(matches.get_one::<String>("url").map_or("", String::as_str)));
    let http = Transport::new(matches)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let answer = runtime.block_on(async {
        let answer = http.exchange(Method::GET, &url, HeaderMap::new(), Bytes::new());
        tokio::time::timeout(TIMEOUT, answer).await.unwrap_or(Err(NoAnswer::Late(TIMEOUT)))
    });
    let (outcome, text) = match answer {
        Ok((StatusCode::OK, text)) => (ExitCode::SUCCESS, format!("SUCCESS: {}", text.trim_end())),
        Ok((status, text)) => (ExitCode::FAILURE, format!("FAILED: {url} returned {status}: {}", text.trim_end())),
        Err(error) => (ExitCode::FAILURE, format!("FAILED: {url}: {:#}", anyhow::Error::new(error))),
    };
    eprint_line(format_args!("  {text}"));
    Ok(outcome)
}
