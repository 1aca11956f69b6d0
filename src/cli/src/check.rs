//! `pharos check config FILE…`, with the output, flags and exit codes of `promtool check config`. The other checks are
//! in [`documents`], [`rules`], [`server`], [`service_discovery`] and [`web_config`].

mod documents;
pub(crate) mod rules;
mod server;
pub(crate) mod service_discovery;
pub(crate) mod web_config;

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use clap::builder::PossibleValuesParser;
use clap::{Arg, ArgAction, ArgMatches, Command};
use pharos_config::{Loaded, PromDuration, load};
use pharos_fs::{ConfigFiles, Disk};
use pharos_http_client::check_clients_and_credentials;
use pharos_ingest::scrape::check::check_files;
use pharos_model::TimestampMs;
use pharos_model::clock::SystemClock;

use rules::{Checks, Outcome};

use super::{amtool, features, files, files_arg, print_line};

/// Exit code when the only problems are lint findings and `--lint-fatal` is set.
const EXIT_LINT: u8 = 3;
/// The default lookback delta of queries. A series that is scraped less often has gaps.
const LOOKBACK: PromDuration = PromDuration::from_secs(5 * 60);

pub(crate) fn command() -> Command {
    Command::new("check")
        .about("Validate files, or check the health of a server")
        .subcommand_required(true)
        .subcommand(rules::command())
        .subcommand(service_discovery::command())
        .subcommand(web_config::command())
        .subcommand(amtool::check::command_of_pharos())
        .subcommands(documents::commands())
        .subcommands(server::commands())
        .subcommand(
            Command::new("config")
                .about("Check configuration files and the files they reference")
                .arg(files_arg())
                .arg(flag("syntax-only", "Do not check the files that the configuration references"))
                .arg(
                    Arg::new("lint")
                        .long("lint")
                        .value_delimiter(',')
                        .value_parser(PossibleValuesParser::new([
                            "all",
                            "duplicate-rules",
                            "none",
                            "too-long-scrape-interval",
                        ]))
                        .default_value("duplicate-rules")
                        .help("Lint checks to run, separated by commas"),
                )
                .arg(flag("lint-fatal", "Exit with code 3 if --lint finds a problem"))
                .arg(rules::ignore_unknown_fields())
                .arg(features::argument())
                .after_help("Example: pharos check config prometheus.yml"),
        )
}

pub(crate) fn flag(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    match matches.subcommand() {
        Some(("config", matches)) => check_configs(matches),
        Some(("rules", matches)) => rules::run(matches),
        Some(("service-discovery", matches)) => service_discovery::run(matches),
        Some(("web-config", matches)) => web_config::run(matches),
        Some(("alertmanager", matches)) => amtool::check::run(matches),
        Some(("retention", matches)) => documents::run_retention(matches),
        Some(("drop", matches)) => documents::run_drop(matches),
        Some(("views", matches)) => documents::run_views(matches),
        Some(("auth", matches)) => documents::run_auth(matches),
        Some(("limits", matches)) => documents::run_limits(matches),
        Some((name @ ("healthy" | "ready"), matches)) => server::run(name, matches),
        other => unreachable!("clap requires one of the subcommands, got {other:?}"),
    }
}

fn check_configs(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    super::server::install_crypto();

    let lints: Vec<&str> = matches.get_many::<String>("lint").into_iter().flatten().map(String::as_str).collect();
    let has_lint = |wanted| !lints.contains(&"none") && lints.iter().any(|lint| *lint == "all" || *lint == wanted);
    let lints_intervals = has_lint("too-long-scrape-interval");
    let checks = Checks {
        lints_duplicates: has_lint("duplicate-rules"),
        unknown: rules::unknown_keys(matches),
        parser: features::parser_options(matches)?,
    };

    let mut worst = Outcome::Holds;
    for file in files(matches) {
        print_line(format_args!("Checking {}", file.display()))?;
        match check(file, matches.get_flag("syntax-only")) {
            Ok(loaded) => {
                for warning in &loaded.warnings {
                    print_line(format_args!("  WARNING: {warning}"))?;
                }

                if !matches.get_flag("syntax-only") {
                    warn_of_empty_patterns(&loaded);
                }
                if !loaded.rule_files.is_empty() {
                    print_line(format_args!("  SUCCESS: {} rule files found", loaded.rule_files.len()))?;
                }
                print_line(format_args!(" SUCCESS: {} is valid prometheus config file syntax\n", file.display()))?;

                for job in loaded.scrape_configs.iter().filter(|job| lints_intervals && job.scrape_interval >= LOOKBACK)
                {
                    let name = &job.job_name;
                    let interval = job.scrape_interval;
                    let text = "too long scrape interval found, data point will be marked as stale";
                    print_line(format_args!("  FAILED: {text} - job: {name}, interval: {interval}"))?;
                    worst = worst.max(Outcome::Lint);
                }

                worst = worst.max(checks.files(&loaded.rule_files)?);
            }
            Err(error) => {
                print_line(format_args!("  FAILED: {error}\n"))?;
                worst = Outcome::Fails;
            }
        }
    }

    Ok(worst.exit_code(matches.get_flag("lint-fatal")))
}

/// Writes to standard error, because the standard output is that of promtool, which accepts such patterns silently.
fn warn_of_empty_patterns(loaded: &Loaded) {
    for pattern in &loaded.config.rule_files {
        if Disk.glob(pattern).is_ok_and(|files| files.is_empty()) {
            super::eprint_line(format_args!("  WARNING: the pattern {pattern:?} of rule_files matches no file"));
        }
    }
}

/// Loads a configuration file and the files that it references, including certificates and credentials. With `alone`,
/// loads only the file itself.
fn check(file: &Path, alone: bool) -> anyhow::Result<Loaded> {
    let environment = |name: &str| std::env::var(name).ok();
    if alone {
        return Ok(load(file, &DiskWithoutGlobs, &environment)?);
    }
    let mut loaded = load(file, &Disk, &environment)?;
    loaded.warnings.extend(check_files(&loaded, &Disk)?);
    let context = pharos_node::client_context(Arc::new(SystemClock::default()));
    check_clients_and_credentials(&loaded, &context)?;
    Ok(loaded)
}

/// A disk on which glob patterns match nothing, so that the files a configuration references are not read.
#[derive(Debug)]
struct DiskWithoutGlobs;

impl ConfigFiles for DiskWithoutGlobs {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        Disk.read(path)
    }

    fn modified(&self, path: &Path) -> io::Result<TimestampMs> {
        Disk.modified(path)
    }

    fn glob(&self, _: &str) -> io::Result<Vec<PathBuf>> {
        Ok(Vec::new())
    }

    fn append(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        Disk.append(path, bytes)
    }
}
