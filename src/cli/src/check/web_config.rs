//! `pharos check web-config FILE…`.

use std::process::ExitCode;

use clap::{ArgMatches, Command};
use pharos_fs::Disk;
use pharos_http::web_config;

use super::super::{files, files_arg, print_line};

pub(crate) fn command() -> Command {
    Command::new("web-config")
        .about("Check files for --web.config.file and the certificates they reference")
        .arg(files_arg())
        .after_help("Example: pharos check web-config web.yml")
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let mut code = ExitCode::SUCCESS;
    for file in files(matches) {
        match web_config::check(file, &Disk) {
            Ok(warnings) => {
                for warning in warnings {
                    print_line(format_args!("{} WARNING: {warning}", file.display()))?;
                }
                print_line(format_args!("{} SUCCESS", file.display()))?;
            }
            Err(error) => {
                print_line(format_args!("{} FAILED: {error}", file.display()))?;
                code = ExitCode::FAILURE;
            }
        }
    }
    Ok(code)
}
