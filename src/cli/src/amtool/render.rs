//! `amtool template render`: renders a notification template.

use std::path::Path;
use std::process::ExitCode;

use anyhow::Context as _;
use chrono::{DateTime, TimeDelta, Utc};
use clap::{Arg, ArgAction, ArgMatches, Command};
use pharos_alertmanager::template::Templates;
use pharos_fs::{Disk, read_text};
use serde_json::Value;

use super::super::print_verbatim;
use super::values;

const GLOB: &str = "template.glob";
const TEXT: &str = "template.text";
const TYPE: &str = "template.type";
const DATA: &str = "template.data";

pub(super) fn command() -> Command {
    let arg = |name, value| Arg::new(name).long(name).value_name(value);
    Command::new("template").about("Test notification templates").subcommand_required(true).subcommand(
        Command::new("render")
            .about("Render a template for a set of alerts")
            .arg(
                arg(GLOB, "PATTERN")
                    .required(true)
                    .action(ArgAction::Append)
                    .help("Template files to load in addition to the default templates. Repeatable"),
            )
            .arg(
                arg(TEXT, "TEMPLATE")
                    .required(true)
                    .help("The template to render, such as '{{ template \"mine\" . }}'"),
            )
            .arg(arg(TYPE, "TYPE").value_parser(["text", "html"]).help("text (default) or html, which escapes values"))
            .arg(
                arg(DATA, "FILE")
                    .help("JSON file with the alerts, in the webhook payload format. Default: two example alerts"),
            ),
    )
}

pub(super) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let (_, matches) = matches.subcommand().expect("clap requires the subcommand");
    let now = Utc::now();
    let data = match values::one(matches, DATA) {
        Some(file) => {
            serde_json::from_str(&read_text(&Disk, Path::new(file)).with_context(|| format!("open {file}"))?)?
        }
        None => example(now),
    };
    let templates = Templates::read(&Disk, &values::all(matches, GLOB)).map_err(anyhow::Error::msg)?;
    let template = matches.get_one::<String>(TEXT).expect("clap requires it");
    let is_html = values::one(matches, TYPE) == Some("html");
    print_verbatim(templates.render(template, &data, now.timestamp_millis(), is_html).map_err(anyhow::Error::msg)?)?;
    Ok(ExitCode::SUCCESS)
}

/// Returns amtool's example alerts, which started 5 and 10 minutes ago and end at `now`.
fn example(now: DateTime<Utc>) -> Value {
    let mut data: Value = serde_json::from_str(include_str!("example.json")).expect("the file is JSON");
    let ago = |minutes| (now - TimeDelta::minutes(minutes)).to_rfc3339().into();
    for (i, minutes) in [5, 10].into_iter().enumerate() {
        data["alerts"][i]["startsAt"] = ago(minutes);
        data["alerts"][i]["endsAt"] = ago(0);
    }
    data
}
