//! `amtool check-config [FILE…]`, which is also available as `pharos check alertmanager`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::bail;
use clap::{ArgMatches, Command};
use pharos_alertmanager::matcher::Grammar;
use pharos_alertmanager::template::Templates;
use pharos_fs::Disk;

use super::super::{eprint_line, files, files_arg, print_line, print_text, want_files};
use super::{features, grammar, load};

/// The path that is read if no file is given.
const STANDARD_INPUT: &str = "/dev/stdin";

pub(crate) fn command(name: &'static str) -> Command {
    Command::new(name)
        .about("Check alertmanager.yml files and the templates they reference")
        .arg(files_arg().required(false).help("Files to check. Default: standard input"))
}

/// Returns the command as a subcommand of `pharos check`.
pub(crate) fn command_of_pharos() -> Command {
    command("alertmanager").arg(features()).after_help("Example: pharos check alertmanager alertmanager.yml")
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let grammar = grammar(matches)?;
    let mut files: Vec<PathBuf> = files(matches).cloned().collect();
    want_files(&files)?;
    if files.is_empty() {
        files.push(STANDARD_INPUT.into());
    }
    let mut failed = 0;
    for file in &files {
        failed += usize::from(!check(file, grammar)?);
    }
    match failed {
        0 => Ok(ExitCode::SUCCESS),
        _ => bail!("failed to validate {failed} file(s)"),
    }
}

/// Checks a configuration file and its templates, prints the result, and returns whether both are valid.
fn check(file: &Path, grammar: Grammar) -> anyhow::Result<bool> {
    print_text(format_args!("Checking '{}'", file.display()))?;
    let config = match load(file, grammar) {
        Ok(config) => config,
        Err(error) => {
            print_line(format_args!("  FAILED: {error:#}\n"))?;
            return Ok(false);
        }
    };

    print_line("  SUCCESS\nFound:\n - global config\n - route")?;
    print_line(format_args!(" - {} inhibit rules", config.inhibit_rules.len()))?;
    print_line(format_args!(" - {} receivers", config.receivers.len()))?;
    print_line(format_args!(" - {} templates", config.templates.len()))?;

    let templates = Templates::read(&Disk, &config.templates);
    if !config.templates.is_empty() {
        match &templates {
            Ok(_) => print_line("  SUCCESS")?,
            Err(error) => print_line(format_args!("  FAILED: {error}"))?,
        }
    }

    print_line("")?;
    for warning in config.warnings.iter().chain(&config.retired_services()) {
        eprint_line(format_args!("{}: WARNING: {warning}", file.display()));
    }
    Ok(templates.is_ok())
}
