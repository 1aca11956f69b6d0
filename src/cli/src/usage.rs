//! `pharos usage`: shows what dropping metrics would save.

pub(crate) mod preview;

use std::process::ExitCode;
use std::time::Duration;

use clap::{ArgMatches, Command};

use super::client::{Client, connection_args};
use super::output;

/// Timeout of a request. It is long because the node makes many lookups.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) fn command() -> Command {
    Command::new("usage")
        .about("Show what dropping metrics would save")
        .subcommand_required(true)
        .args(connection_args())
        .arg(output::arg())
        .subcommand(preview::command())
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(dispatch(matches))?;
    Ok(ExitCode::SUCCESS)
}

async fn dispatch(matches: &ArgMatches) -> anyhow::Result<()> {
    let (_, matches) = matches.subcommand().expect("clap requires the subcommand");
    preview::run(&Client::new(matches)?.with_timeout(REQUEST_TIMEOUT), matches).await
}
