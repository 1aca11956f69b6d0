//! `pharos store repair`: has a running cluster repair the problems that a check finds. The cluster must do this,
//! because only a partition's leader changes its manifest.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::{Arg, ArgAction, ArgMatches, Command};
use pharos_storage::inspect::{Finding, Repaired};
use serde::Deserialize;
use serde_json::{Value, json};

use super::super::client::{Client, connection_args};
use super::super::output::Output;
use super::super::{confirm, print_line};
use super::check::{Problem, table};

/// Timeout of one request. It is long because the node may have to read all data.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

pub(super) fn command() -> Command {
    Command::new("repair")
        .about("Rebuild corrupt indexes and remove lost data files from the manifests of a running cluster")
        .arg(
            Arg::new("deep")
                .long("deep")
                .action(ArgAction::SetTrue)
                .help("Read all data and verify its checksums."),
        )
        .args(confirm::args())
        .args(connection_args())
        .after_help(
            "The node must run with --web.enable-admin-api. The command lists the problems first. An index is rebuilt from its data file. A missing or corrupt data file is removed from the manifest, after which queries work again and warn that samples in its time range are lost. A removed file cannot be added back, so look for a backup first.\n\n\
             Exit codes: 0 no problems remain; 1 some problems remain; 2 invalid usage.",
        )
}

#[derive(Deserialize)]
struct Checked {
    files: usize,
    problems: Vec<Problem>,
}

pub(super) async fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let client = Client::new(matches)?.with_timeout(REQUEST_TIMEOUT);
    let output = Output::of(matches);

    let deep = matches.get_flag("deep");
    let response = client.get(&format!("admin/store/check?deep={deep}")).await?["data"].take();
    let Checked { files, problems } = serde_json::from_value(response).context("parse the response")?;
    if problems.is_empty() {
        output
            .result(&json!({"files": files, "problems": []}), format_args!("{files} data files, nothing to repair"))?;
        return Ok(ExitCode::SUCCESS);
    }

    output.note(table(&problems))?;
    let lost: Vec<&Finding> =
        problems.iter().map(|problem| &problem.finding).filter(|one| one.kind.is_loss()).collect();
    let samples: u64 = lost.iter().map(|finding| finding.samples).sum();
    output.note(format_args!(
        "{} indexes will be made anew; {} data files with {samples} samples will be taken out of the list for good",
        problems.len() - lost.len(),
        lost.len()
    ))?;

    if !matches.get_flag("yes") && !confirm::is_attended(matches) {
        bail!("cannot ask for confirmation because standard input is not a terminal: pass --yes to proceed");
    }
    if !confirm::proceed(matches)? {
        return Ok(ExitCode::FAILURE);
    }

    let mut left = 0;
    let mut results = Vec::new();
    for problem in problems {
        let mut result = json!(problem);
        let Problem { tenant, partition, finding } = problem;
        let form = [("tenant", tenant), ("partition", partition.to_string()), ("key", finding.key.clone())];
        let repaired = client.post("admin/store/repair", &form).await;

        result["repaired"] = repaired.is_ok().into();
        let done = match repaired {
            Ok(response) => text(&response["data"]["done"]),
            Err(error) => {
                left += 1;
                format!("not repaired: {error}")
            }
        };
        output.note(format_args!("{}: {done}", finding.key))?;
        result["message"] = done.into();
        results.push(result);
    }

    if output.is_json() {
        print_line(format_args!("{:#}", json!({"files": files, "problems": results})))?;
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
