//! `pharos rules backtest|backfill`: evaluates a rule file over the history that a cluster stores.

mod backfill;
mod backtest;
mod difference;
mod report;
mod request;

use std::process::ExitCode;

use clap::{ArgMatches, Command};

use super::client::{Client, connection_args};
use super::output;

pub(crate) fn command() -> Command {
    Command::new("rules")
        .about("Evaluate a rule file over stored samples")
        .subcommand_required(true)
        .args(connection_args())
        .arg(output::arg())
        .subcommand(backtest::command())
        .subcommand(backfill::command())
        .after_help(
            "Examples:\n  \
             pharos rules backtest alerts.yml --since=30d\n  \
             pharos rules backtest old/alerts.yml alerts.yml --since=30d\n  \
             pharos rules backfill recording.yml --since=90d",
        )
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let (name, matches) = matches.subcommand().expect("clap requires the subcommand");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let client = Client::new(matches)?.with_tenant(matches.get_one::<String>("tenant").cloned())?;
        if name == "backtest" { backtest::run(client, matches).await } else { backfill::run(client, matches).await }
    })
}
