//! `pharos rules backtest [OLD] FILE`: shows what a rule file would have done, or how two versions of it differ.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Arg, ArgMatches, Command, value_parser};
use serde::Deserialize;
use serde_json::{Value, json};

use super::difference::difference;
use super::report::Report;
use super::request;
use crate::client::Client;
use crate::output::Output;
use crate::{eprint_line, print_line};

const EXIT_DIFFERENT: u8 = 3;

pub(super) fn command() -> Command {
    Command::new("backtest")
        .about("Show when alerts would have fired, and which receivers would have been notified")
        .arg(
            Arg::new("file")
                .value_name("FILE")
                .required(true)
                .num_args(1..=2)
                .value_parser(value_parser!(PathBuf))
                .help("A rule file, or an old and a new version of one."),
        )
        .args(request::args())
        .arg(
            Arg::new("rows")
                .long("rows")
                .value_name("COUNT")
                .default_value("50")
                .value_parser(value_parser!(usize))
                .help("Maximum number of alerts in the table."),
        )
        .after_help(
            "The default range is one day. The exit code is 1 if an evaluation fails, and 3 if two versions differ.",
        )
}

pub(super) async fn run(client: Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let files: Vec<&PathBuf> = crate::files(matches).collect();
    let file = files[files.len() - 1];
    let rows = *matches.get_one::<usize>("rows").expect("it has a default");
    let range = request::options(matches, &["since", "start", "end"]);
    let mut data = backtest(&client, file, [request::file_form(matches, file, file)?, range].concat()).await?;
    request::print_warnings(&data);
    let report = Report::deserialize(&data)?;
    let mut text = report.tables(rows);
    let mut code = ExitCode::SUCCESS;
    if let [old_file, _] = files[..] {
        // Both versions need the same name and range, so that they have the same slots.
        let range = vec![("start", data["start"].to_string()), ("end", data["end"].to_string())];
        let old = backtest(&client, old_file, [request::file_form(matches, old_file, file)?, range].concat()).await?;
        let changes = difference(&Report::deserialize(&old)?, &report, rows);
        if changes.is_some() {
            code = ExitCode::from(EXIT_DIFFERENT);
        }
        data = json!({"differs": changes.is_some(), "old": old, "new": data});
        text = changes.unwrap_or_else(|| "Both versions have the same alerts and notifications.".to_owned());
    }
    if Output::of(matches).is_json() {
        print_line(format_args!("{data:#}"))?;
    } else {
        print_line(format_args!("{}\n\n{text}", report.heading()))?;
    }
    for rule in report.rules.iter().filter(|rule| rule.failures > 0) {
        eprint_line(format_args!("error: {} evaluations of {} failed: {}", rule.failures, rule.name, rule.last_error));
        code = ExitCode::FAILURE;
    }
    Ok(code)
}

async fn backtest(client: &Client, file: &Path, form: Vec<(&str, String)>) -> anyhow::Result<Value> {
    let mut response =
        client.post("rules/backtest?limit=0", &form).await.with_context(|| file.display().to_string())?;
    Ok(response["data"].take())
}
