//! `pharos usage preview`: shows the effect of a `drop.yml` before it is pushed.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Arg, ArgMatches, Command, value_parser};
use http::StatusCode;
use pharos_fs::{Disk, read_text};
use serde_json::Value;

use super::super::client::{Client, ClientError};
use super::super::eprint_line;
use super::super::fields::{items, text};
use super::super::output::Output;
use super::super::table::{plain, right, shown};

/// How long a push waits for the preview.
const REPORT_MAX: Duration = Duration::from_secs(20);

pub(super) fn command() -> Command {
    let file = Arg::new("file").value_name("FILE").required(true).value_parser(value_parser!(PathBuf));
    Command::new("preview")
        .about("Show what a drop.yml would save, and the rules that read what it drops")
        .arg(file.help("The drop.yml to compare with the one in effect."))
        .after_help("The node must run with --web.enable-admin-api.")
}

pub(super) async fn run(client: &Client, matches: &ArgMatches) -> anyhow::Result<()> {
    let file = matches.get_one::<PathBuf>("file").expect("clap requires it");
    let rules = read_text(&Disk, file).with_context(|| format!("read {}", file.display()))?;
    let response = client.post("status/drop", &[("rules", rules)]).await?;
    let data = &response["data"];
    let conflicts = items(&data["tenants"]).iter().flat_map(|tenant| items(&tenant["conflicts"]));
    let conflicts = conflicts.map(|it| format!("conflict: {}", text(it)));
    let lines: Vec<String> = [table(data)].into_iter().chain(conflicts).collect();
    Ok(Output::of(matches).result(data, lines.join("\n"))?)
}

/// Prints to standard error what the rules in `document` would save. A push must also work while lookups fail, for example
/// because of the series that it drops, so a failure is only a warning.
pub(crate) async fn report_saving(client: &Client, document: &str) {
    let form = [("rules", document.to_owned())];
    let problem = match tokio::time::timeout(REPORT_MAX, client.post("status/drop", &form)).await {
        Ok(Ok(response)) => return eprint_line(table(&response["data"])),
        // The write that follows is rejected too, and reports the reason.
        Ok(Err(ClientError::Refused { status: StatusCode::BAD_REQUEST, .. })) => return,
        Ok(Err(error)) => format!("{:#}", anyhow::Error::new(error)),
        Err(_) => format!("no response within {REPORT_MAX:?}"),
    };
    eprint_line(format_args!("warning: cannot show what these rules drop: {problem}"));
}

fn table(data: &Value) -> String {
    let tenants = items(&data["tenants"]);
    if tenants.is_empty() {
        return "these rules are in effect already".to_owned();
    }
    let mut table = plain(&["tenant", "rules added", "rules removed", "active series", "to drop"]);
    for tenant in tenants {
        let counts = ["addedRules", "removedRules", "series", "droppedSeries"].map(|key| tenant[key].to_string());
        let name = text(&tenant["tenant"]).to_owned();
        table.add_row([name].into_iter().chain(counts).collect::<Vec<String>>());
    }
    right(&mut table, &[1, 2, 3, 4]);
    shown(&table)
}
