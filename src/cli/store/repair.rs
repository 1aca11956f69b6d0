//! `pharos store repair`: has a running cluster mend what a check finds, for only the leader of a partition changes its list of files.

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

/// All data may have to be read.
const ANSWER_MAX: Duration = Duration::from_secs(24 * 3600);

pub fn command() -> Command {
    Command::new("repair")
        .about("Make damaged indexes anew, and take lost data files out of the list, in a running cluster")
        .arg(
            Arg::new("url")
                .long("url")
                .value_name("URL")
                .default_value("http://localhost:9090")
                .help("Any node of the cluster, with --web.enable-admin-api."),
        )
        .arg(
            Arg::new("deep")
                .long("deep")
                .action(ArgAction::SetTrue)
                .help("Read all data, and compare it with its checksums."),
        )
        .arg(Arg::new("yes").long("yes").action(ArgAction::SetTrue).help("Do it without asking."))
        .arg(config_file_arg())
        .after_help(
            "Shows first what is wrong. An index is made of its data file. A data file that is missing or damaged is taken out of the list: \
             queries work again, and warn that samples of its time are lost. It cannot be taken in again, so look for a backup before.\n\n\
             Exit codes: 0 nothing is wrong any more, 1 something is left, 2 wrong use.",
        )
}

#[derive(Deserialize)]
struct Checked {
    files: usize,
    problems: Vec<Problem>,
}

pub async fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let url = matches.get_one::<String>("url").expect("it has a default");
    let client = Client::new(url, matches)?.with_timeout(ANSWER_MAX);
    let deep = matches.get_flag("deep");
    let answer = client.get(&format!("admin/store/check?deep={deep}")).await?["data"].take();
    let Checked { files, problems } = serde_json::from_value(answer).context("read the answer")?;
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
        // Of a later release.
        Err(_) => done.to_string(),
    }
}

fn confirmed() -> anyhow::Result<bool> {
    if !std::io::stdin().is_terminal() {
        bail!("nobody can be asked here: --yes does it without asking");
    }
    print_text("Go on? [y/N] ")?;
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    Ok(["y", "yes"].contains(&answer.trim().to_lowercase().as_str()))
}
