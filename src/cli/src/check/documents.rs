//! `pharos check retention`, `limits`, `drop`, `views` and `auth`. They validate these documents as a node does
//! when they are pushed, but need no cluster.

use std::process::ExitCode;

use clap::{ArgMatches, Command};
use pharos_auth::Policy;
use pharos_fs::{Disk, read_text};
use pharos_maintenance::retention::RetentionRules;
use pharos_node::config::check_unambiguous;
use pharos_node::dropping::DropDocument;
use pharos_write::tenant_limits::Limits;

use super::super::{features, files, files_arg, print_line};

pub(super) fn commands() -> [Command; 5] {
    let command = |name: &'static str| {
        Command::new(name)
            .about(format!("Check files for the cluster's document {name}.yml"))
            .arg(files_arg())
            .after_help(format!("Example: pharos check {name} {name}.yml"))
    };
    [
        command("retention").arg(features::argument()),
        command("limits"),
        command("drop"),
        command("views"),
        command("auth"),
    ]
}

pub(super) fn run_retention(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let options = features::parser_options(matches)?;
    check_files(matches, |text| RetentionRules::read_new(text, &options).map(drop))
}

pub(super) fn run_limits(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    check_files(matches, |text| Limits::read(text, None).map(drop))
}

pub(super) fn run_drop(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    check_files(matches, |text| DropDocument::read(text).map(drop))
}

pub(super) fn run_views(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    check_files(matches, pharos_node::views::check_text)
}

pub(super) fn run_auth(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    check_files(matches, |text| Policy::read(text).map(drop))
}

fn check_files(matches: &ArgMatches, check: impl Fn(&str) -> Result<(), String>) -> anyhow::Result<ExitCode> {
    let check = |text: &str| check_unambiguous(text).and_then(|()| check(text));
    let mut code = ExitCode::SUCCESS;
    for file in files(matches) {
        match read_text(&Disk, file).map_err(|error| error.to_string()).and_then(|text| check(&text)) {
            Ok(()) => print_line(format_args!("{} SUCCESS", file.display()))?,
            Err(error) => {
                print_line(format_args!("{} FAILED: {error}", file.display()))?;
                code = ExitCode::FAILURE;
            }
        }
    }
    Ok(code)
}
