//! `pharos backup give-back`.

use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Arg, ArgMatches, Command};
use pharos_maintenance::backup::{plan_give_back, preview_give_back};

use super::super::confirm;
use super::super::location::Location;
use super::super::output::Output;
use super::super::rehearsal::table_of_holes;
use super::super::table::time;

pub(super) fn command() -> Command {
    Command::new("give-back")
        .about("Return an object store to the cluster that a restore took it from by mistake")
        .arg(Arg::new("STORE").required(true).help("The object store: a URL as in --object-store, or a directory."))
        .args(confirm::args())
        .after_help(
            "Stop the restored cluster first. What it has written is discarded. The previous cluster must still have its disks, and continues by itself if it is running.",
        )
}

pub(super) async fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let store = matches.get_one::<String>("STORE").expect("clap requires the store");
    let bucket = Location::existing(store).and_then(|at| at.open()).with_context(|| format!("open {store}"))?;
    let is_dry_run = matches.get_flag("dry-run");
    let output = Output::of(matches);
    let plan = if is_dry_run {
        Box::pin(preview_give_back(&bucket)).await?
    } else {
        Box::pin(plan_give_back(&bucket)).await?
    };

    let previous = plan.takeover.previous.cluster.clone();
    let by = &plan.takeover.by;
    output.note(format_args!(
        "Cluster {by} took the store from cluster {previous} at {}.\n\
         Giving it back discards the samples, documents and silences that {by} has written since, and its changes to {} \
         manifests. That cluster can then no longer start.",
        time(plan.takeover.at_ms),
        plan.rolled_back()
    ))?;

    let holes = plan.holes();
    let next = if holes.is_empty() {
        "Its running nodes continue by themselves. Start the others with their usual flags.".to_owned()
    } else {
        output.note(format_args!(
            "Cluster {by} has already deleted data files of cluster {previous}, which gets the files that replaced them \
             and the unsealed samples of {by}. Stop its nodes before you go on.\n\n{}",
            table_of_holes(&holes)
        ))?;
        format!("Start all of its nodes once with --object-store.restore-from={previous}.")
    };

    if is_dry_run {
        output.note(format_args!(
            "A dry run cannot tell whether cluster {by} is still running, because that check writes to the store. \
             Without --dry-run, the command refuses if it is."
        ))?;
    }

    if confirm::proceed(matches)? {
        Box::pin(plan.run(&bucket)).await?;
        output.success(format_args!("The store belongs to cluster {previous} again. {next}"))?;
    }
    Ok(ExitCode::SUCCESS)
}
