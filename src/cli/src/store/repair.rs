//! `pharos store repair`: has a running cluster repair the problems that a check finds. The cluster must do this,
//! because only a partition's leader changes its manifest.

use std::io::{BufRead as _, IsTerminal as _};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::{Arg, ArgAction, ArgMatches, Command};
use pharos_storage::inspect::{Finding, Repaired};
use serde::Deserialize;
use serde_json::Value;

use super::super::client::{Client, config_file_arg};
use super::super::{eprint_line, print_line, print_text};
use super::check::{Problem, table};

/// Timeout of one request. It is long because the node may have to read all data.
const ANSWER_MAX: Duration = Duration::from_secs(24 * 3600);

pub(super) fn command() -> Command {
    Command::new("repair")
        .about("Rebuild corrupt indexes and remove lost data files from the manifests of a running cluster")
        .arg(
            Arg::new("url")
                .long("url")
                .value_name("URL")
                .default_value("http://localhost:9090")
                .help("URL of any node of the cluster that runs with --web.enable-admin-api."),
        )
        .arg(
            Arg::new("deep")
                .long("deep")
                .action(ArgAction::SetTrue)
                .help("Read all data and verify its checksums."),
        )
        .arg(Arg::new("yes").long("yes").action(ArgAction::SetTrue).help("Repair without asking for confirmation."))
        .arg(config_file_arg())
        .after_help(
            "The command lists the problems first. An index is rebuilt from its data file. A missing or corrupt data file is removed from the manifest, after which queries work again and warn that samples in its time range are lost. A removed file cannot be added back, so look for a backup first.\n\n\
             Exit codes: 0 no problems remain; 1 some problems remain; 2 invalid usage.",
        )
}

#[derive(Deserialize)]
struct Checked {
    files: usize,
    problems: Vec<Problem>,
}

pub(super) async fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let url = matches.get_one::<String>("url").expect("it has a default");
    let client = Client::new(url, matches)?.with_timeout(ANSWER_MAX);
    let deep = matches.get_flag("deep");
    let answer = client.get(&format!("admin/store/check?deep={deep}")).await?["data"].take();
    let Checked { files, problems } = serde_json::from_value(answer).context("parse the response")?;
    if problems.is_empty() {
        print_line(format_args!("{files} data files, nothing to repair"))?;
        return Ok(ExitCode::SUCCESS);
    }
    print_line(table(&problems))?;
    let lost: Vec<&Finding> =
        problems.iter().map(|problem| &problem.finding).filter(|one| one.kind.is_loss()).collect();
    let samples: u64 = lost.iter().map(|finding| finding.samples).sum();
    print_line(format_args!(
        "{} indexes will be made anew; {} data files with {samples} samples will be taken out of the list for good",
        problems.len() - lost.len(),
        lost.len()
    ))?;
    if !matches.get_flag("yes") && !confirmed()? {
        eprint_line("nothing was changed");
        return Ok(ExitCode::FAILURE);
    }
    let mut left = 0;
    for Problem { tenant, partition, finding } in problems {
        let form = [("tenant", tenant), ("partition", partition.to_string()), ("key", finding.key.clone())];
        let done = match client.post("admin/store/repair", &form).await {
            Ok(answer) => text(&answer["data"]["done"]),
            Err(error) => {
                left += 1;
                format!("not repaired: {error}")
            }
        };
        print_line(format_args!("{}: {done}", finding.key))?;
    }
    Ok(ExitCode::from(u8::from(left > 0)))
}

fn text(done: &Value) -> String {
    match serde_json::from_value(done.clone()) {
        Ok(Repaired::Nothing) => "it is whole now".to_owned(),
        Ok(Repaired::IndexRebuilt) => "made anew".to_owned(),
        Ok(Repaired::DataTakenOut) => "taken out of the list".to_owned(),
        // The result comes from a newer release.
        Err(_) => done.to_string(),
    }
}

fn confirmed() -> anyhow::Result<bool> {
    if !std::io::stdin().is_terminal() {
        bail!("cannot ask for confirmation because standard input is not a terminal: pass --yes to proceed");
    }
    print_text("Go on? [y/N] ")?;
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    Ok(["y", "yes"].contains(&answer.trim().to_lowercase().as_str()))
}
