//! `pharos backup …`: copies an object store, rehearses a restore from one, and gives one back. No node has to be
//! running.

mod copy;
mod give_back;
mod verify;

use std::process::ExitCode;

use clap::{ArgMatches, Command};

use super::output;

pub(crate) fn command() -> Command {
    Command::new("backup")
        .about("Copy an object store, and prove that it can be restored")
        .subcommand_required(true)
        .arg(output::arg())
        .subcommands([copy::command(), verify::command(), give_back::command()])
        .after_help(
            "A bucket's credentials and endpoint come from the same environment variables that a node uses.\n\n\
             Examples:\n  \
             pharos backup copy s3://metrics/prod /srv/backup\n  \
             pharos backup verify /srv/backup",
        )
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    match matches.subcommand().expect("clap requires the subcommand") {
        ("copy", matches) => runtime.block_on(copy::run(matches)),
        ("verify", matches) => runtime.block_on(verify::run(matches)),
        (_, matches) => runtime.block_on(give_back::run(matches)),
    }
}
