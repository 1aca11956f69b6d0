//! `pharos check rules [FILE…]`: validates rule files, with the output and exit codes of `promtool`.

use std::fmt::Display;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Arg, ArgMatches, Command};
use pharos_fs::{Disk, read_text};
use pharos_model::labels::quote;
use pharos_model::text;
use pharos_promql::ParserOptions;
use pharos_rules::check::{Checked, UnknownKeys, duplicates, read_groups};

use super::super::{eprint_line, features, files, files_arg, print_line, want_files};
use super::{EXIT_LINT, flag};

pub(crate) fn command() -> Command {
    Command::new("rules")
        .about("Check rule files")
        .arg(files_arg().required(false).help("Rule files. Default: standard input"))
        .arg(
            Arg::new("lint")
                .long("lint")
                .value_name("CHECKS")
                .default_value("duplicate-rules")
                .help("Lint checks to run, separated by commas: all, duplicate-rules, none"),
        )
        .arg(flag("lint-fatal", "Exit with code 3 if --lint finds a problem"))
        .arg(ignore_unknown_fields())
        .arg(features::argument())
        .after_help("Example: pharos check rules rules/*.yml")
}

pub(crate) fn ignore_unknown_fields() -> Arg {
    flag("ignore-unknown-fields", "Ignore unknown keys in rule files; a server rejects them")
}

pub(crate) fn unknown_keys(matches: &ArgMatches) -> UnknownKeys {
    if matches.get_flag("ignore-unknown-fields") { UnknownKeys::Ignored } else { UnknownKeys::Rejected }
}

/// The result of a check, ordered from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    #[default]
    Holds,
    /// The file has lint findings, but a server would accept it.
    Lint,
    Fails,
}

impl Outcome {
    pub(crate) fn exit_code(self, is_lint_fatal: bool) -> ExitCode {
        match self {
            Self::Fails => ExitCode::FAILURE,
            Self::Lint if is_lint_fatal => ExitCode::from(EXIT_LINT),
            Self::Lint | Self::Holds => ExitCode::SUCCESS,
        }
    }
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let mut lints_duplicates = false;
    for lint in matches.get_one::<String>("lint").into_iter().flat_map(|lints| lints.split(',')) {
        match lint {
            "all" | "duplicate-rules" => lints_duplicates = true,
            "none" | "" => {}
            unknown => print_line(format_args!("WARNING: unknown lint option: {}", quote(unknown)))?,
        }
    }
    let checks =
        Checks { lints_duplicates, unknown: unknown_keys(matches), parser: features::parser_options(matches)? };
    let files: Vec<PathBuf> = files(matches).cloned().collect();
    want_files(&files)?;
    let outcome = if files.is_empty() { checks.standard_input()? } else { checks.files(&files)? };
    Ok(outcome.exit_code(matches.get_flag("lint-fatal")))
}

/// Options for checking rule files.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Checks {
    pub lints_duplicates: bool,
    pub unknown: UnknownKeys,
    pub parser: ParserOptions,
}

impl Checks {
    /// Checks the files, prints the result for each, and returns the worst outcome.
    pub(crate) fn files(&self, files: &[PathBuf]) -> io::Result<Outcome> {
        let mut worst = Outcome::Holds;
        for file in files {
            print_line(format_args!("Checking {}", file.display()))?;
            worst = worst.max(self.text(read_text(&Disk, file), Some(file))?);
        }
        Ok(worst)
    }

    fn standard_input(&self) -> io::Result<Outcome> {
        print_line("Checking standard input")?;
        let mut bytes = Vec::new();
        io::stdin().lock().read_to_end(&mut bytes)?;
        self.text(text::decode(bytes), None)
    }

    fn text(&self, text: Result<String, impl Display>, file: Option<&Path>) -> io::Result<Outcome> {
        let read = text.map_err(|error| vec![error.to_string()]);
        let checked = match read.and_then(|text| read_groups(&text, self.unknown, &self.parser)) {
            Ok(checked) => checked,
            Err(errors) => {
                eprint_line("  FAILED:");
                let file = file.map_or(String::new(), |file| format!("{}: ", file.display()));
                errors.iter().for_each(|error| eprint_line(format_args!("{file}{error}")));
                return Ok(Outcome::Fails);
            }
        };

        if checked.has_more_documents {
            eprint_line("  WARNING: the file has more than one YAML document: only the first is read");
        }

        let outcome = match found_twice(&checked).filter(|_| self.lints_duplicates) {
            Some(found) => {
                eprint_line(format_args!("  FAILED:\nlint error {found}"));
                Outcome::Lint
            }
            None => {
                let rules: usize = checked.groups.iter().map(|group| group.rules.len()).sum();
                print_line(format_args!("  SUCCESS: {rules} rules found"))?;
                Outcome::Holds
            }
        };

        print_line("")?;
        Ok(outcome)
    }
}

fn found_twice(checked: &Checked) -> Option<String> {
    let twice = duplicates(&checked.groups);
    if twice.is_empty() {
        return None;
    }
    let mut text = format!("{} duplicate rule(s) found.\n", twice.len());
    for (metric, labels) in twice {
        text += &format!("Metric: {metric}\nLabel(s):\n");
        labels.iter().for_each(|(name, value)| text += &format!("\t{name}: {value}\n"));
    }
    Some(text + "Might cause inconsistency while recording expressions")
}
