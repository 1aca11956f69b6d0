//! `pharos cluster retention …`: shows the retention of the cluster, and confirms or cancels a change that deletes data.

use std::process::ExitCode;

use anyhow::Context;
use clap::{ArgMatches, Command};
use serde_json::Value;

use super::super::client::Client;
use super::super::confirm;
use super::super::output::Output;
use super::super::table::bytes;

pub(super) fn command() -> Command {
    Command::new("retention")
        .about("Show the retention of the cluster, and confirm or cancel a change that deletes data")
        .subcommand_required(true)
        .subcommand(
            Command::new("status").about("Show the retention in force, that of each node, and an announced change"),
        )
        .subcommand(
            Command::new("confirm")
                .about("Apply the announced change now. IT DELETES DATA PERMANENTLY.")
                .args(confirm::args()),
        )
        .subcommand(Command::new("cancel").about("Keep the data that the announced change would delete"))
        .after_help(
            "A change that deletes data is announced for 24 hours. A cancelled change stays a problem in the status \
             until you correct the settings or confirm it. `confirm` and `cancel` work on the node's own machine, \
             and from elsewhere if it has --web.enable-admin-api.",
        )
}

pub(super) async fn run(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let (command, matches) = matches.subcommand().expect("clap requires the subcommand");
    let output = Output::of(matches);
    let report = client.get("status/cluster?growth=true").await?["data"]["retention"].take();
    if command == "status" {
        output.result(&report, describe(&report))?;
        return Ok(ExitCode::SUCCESS);
    }

    let id = report["change"]["id"].as_i64().context("no change of the retention is announced")?;
    output.note(report["change"]["description"].as_str().unwrap_or_default())?;
    if command == "confirm" && confirm::is_attended(matches) && !confirm::proceed(matches)? {
        return Ok(ExitCode::SUCCESS);
    }

    client.post(&format!("admin/retention/{command}"), &[("id", id.to_string())]).await?;
    output.success(match command {
        "confirm" => "the change is confirmed, and the data will be deleted",
        _ => "the change is cancelled, and the data is kept: now correct the settings",
    })?;
    Ok(ExitCode::SUCCESS)
}

fn describe(report: &Value) -> String {
    let mut lines = vec![format!("in force: {}", report["in_force"].as_str().unwrap_or("nothing is deleted yet"))];
    lines.extend(describe_growth(report));
    for (limits, nodes) in report["requested"].as_object().into_iter().flatten() {
        lines.push(format!("{limits} is set on {}", names(nodes)));
    }
    let unreported = names(&report["unreported"]);
    if !unreported.is_empty() {
        lines.push(format!("not reported yet by {unreported}"));
    }
    lines.push(report["change"]["summary"].as_str().unwrap_or("no change is announced").to_owned());
    lines.join("\n")
}

/// Returns the lines about a store that keeps everything, and none for any other.
pub(super) fn describe_growth(report: &Value) -> Vec<String> {
    // A node that runs only the Alertmanager has no samples, and reports no growth.
    let Some(growth) = report.get("growth").filter(|_| report["keeps_everything"] == true) else { return Vec::new() };
    let mut lines = vec!["the store keeps everything until you set --storage.tsdb.retention.time or .size".to_owned()];
    if let (Some(total), Some(daily)) = (growth["bytes"].as_u64(), growth["bytes_per_day"].as_u64()) {
        lines.push(format!("it has {} of data files, and grows by {} a day", bytes(total), bytes(daily)));
    }
    lines
}

fn names(nodes: &Value) -> String {
    Vec::from_iter(nodes.as_array().into_iter().flatten().filter_map(Value::as_str)).join(", ")
}
