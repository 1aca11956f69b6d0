//! The command line: selects the personality and the subcommand, and defines the exit codes.
//!
//! The exit codes are those of Prometheus:
//! - 0: success.
//! - 1: failure.
//! - 2: invalid usage, or a configuration that does not load.
//! - 3: flags that belong to another server mode, findings of `check config --lint-fatal`, or differences.

mod client;
mod client_file;
mod confirm;
mod features;
mod location;
mod output;
mod rehearsal;
mod spans;
mod time_flag;

mod amtool;
mod auth;
mod backup;
mod check;
mod cluster;
mod compare;
mod convert;
mod debug;
mod fields;
mod import;
mod inventory;
mod kubernetes;
mod pages;
mod printable;
mod query;
mod rules;
mod series;
mod server;
mod source;
mod sql;
mod store;
mod table;
mod tenant;
mod test;
mod usage;

use std::ffi::OsString;
use std::fmt::Display;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::bail;
use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
pub use pharos_http::Manual;
use pharos_model::redact;
use pharos_node::build_info;
pub use pharos_query::sql::MeteredAllocator;
use pharos_query::sql::{CHILD_ARGUMENT, run_child};
use pharos_template::local_zone;

/// Exit code for invalid flags and for a configuration that does not load at startup.
pub const EXIT_USAGE: u8 = 2;
/// Exit code for flags that belong to another mode of the server.
pub const EXIT_WRONG_MODE: u8 = 3;

/// Parses the arguments and runs the selected command.
pub fn run(args: impl IntoIterator<Item = OsString>, manual: &'static Manual) -> ExitCode {
    let args: Vec<OsString> = args.into_iter().collect();
    if args.get(1).is_some_and(|arg| arg == CHILD_ARGUMENT) {
        let Err(error) = run_child() else { return ExitCode::SUCCESS };
        eprint_line(format_args!("error: SQL process: {error}"));
        return ExitCode::FAILURE;
    }

    set_time_zone();
    if called(&args) == Some("amtool") {
        return amtool::run(args, amtool::AMTOOL);
    }
    if is_amtools(&args) {
        return amtool::run(args, amtool::PHAROS);
    }

    let program = called(&args).unwrap_or_default().to_owned();
    let args = with_personality(args);
    if let Some(flag) = leading_server_flag(&args) {
        eprint_line(format_args!("error: --{flag} is a flag of the server: run `pharos server` with these flags"));
        return ExitCode::from(EXIT_USAGE);
    }

    let matches = match command().try_get_matches_from(args) {
        Ok(matches) => matches,
        Err(error) => return report_usage(&error, &program, EXIT_USAGE),
    };

    match dispatch(&matches, &program, manual) {
        Ok(code) => code,
        Err(error) => {
            if let Some(usage) = error.downcast_ref::<clap::Error>() {
                return report_usage(usage, &program, EXIT_USAGE);
            }
            eprint_line(redact::urls_in(&format!("error: {error:#}")));
            ExitCode::FAILURE
        }
    }
}

/// Prints why the arguments lead to no command. clap also reports `--help` and `--version` as errors, but they are not
/// failures.
fn report_usage(error: &clap::Error, program: &str, usage_code: u8) -> ExitCode {
    let _ = match build_info::version_line(program).filter(|_| error.kind() == ErrorKind::DisplayVersion) {
        Some(line) => print_line(line),
        None => error.print(),
    };
    if error.use_stderr() { ExitCode::from(usage_code) } else { ExitCode::SUCCESS }
}

/// Sets the local time zone from the environment. As in Go, an unknown zone means UTC.
fn set_time_zone() {
    let variable = std::env::var("TZ").ok();
    local_zone::find(variable.as_deref()).into_iter().for_each(local_zone::set);
}

fn dispatch(matches: &ArgMatches, program: &str, manual: &'static Manual) -> anyhow::Result<ExitCode> {
    match matches.subcommand() {
        Some(("server", matches)) => server::run(matches, program, manual, import::in_place::for_server),
        Some(("alertmanager", matches)) => server::run_alertmanager(matches, manual, import::in_place::for_server),
        Some(("auth", _)) => auth::run(),
        Some(("backup", matches)) => backup::run(matches),
        Some(("check", matches)) => check::run(matches),
        Some(("query", matches)) => query::run(matches),
        Some(("sql", matches)) => sql::run(matches),
        Some(("rules", matches)) => rules::run(matches),
        Some(("cluster", matches)) => cluster::run(matches),
        Some(("compare", matches)) => compare::run(matches),
        Some(("convert", matches)) => convert::run(matches),
        Some(("debug", matches)) => debug::run(matches),
        Some(("import", matches)) => import::run(matches),
        Some(("kubernetes", matches)) => kubernetes::run(matches),
        Some(("series", matches)) => series::run(matches),
        Some(("source", matches)) => source::run(matches),
        Some(("store", matches)) => store::run(matches),
        Some(("tenant", matches)) => tenant::run(matches),
        Some(("test", matches)) => test::run(matches),
        Some(("usage", matches)) => usage::run(matches),
        Some(("completion", matches)) => pages::complete(matches, command()),
        Some(("man", matches)) => pages::write_man(matches, command()),
        other => unreachable!("clap requires one of the subcommands, got {other:?}"),
    }
}

/// Writes a line to standard output. A broken pipe, as with `| head`, is not an error.
fn print_line(line: impl Display) -> io::Result<()> {
    print_text(format_args!("{line}\n"))
}

/// Writes text to standard output without a trailing newline, and with its control characters escaped.
fn print_text(text: impl Display) -> io::Result<()> {
    print_verbatim(printable::printable(&text.to_string()))
}

/// Writes the content of a file to standard output unchanged. A broken pipe is not an error.
fn print_verbatim(text: impl Display) -> io::Result<()> {
    match write!(io::stdout().lock(), "{text}") {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written,
    }
}

/// Writes a line to standard error, with its control characters escaped.
fn eprint_line(line: impl Display) {
    eprint_verbatim(printable::printable(&line.to_string()));
}

/// Writes a line to standard error unchanged, and ignores write errors.
fn eprint_verbatim(line: impl Display) {
    let _ = writeln!(io::stderr().lock(), "{line}");
}

/// Returns the positional argument that takes one or more files.
fn files_arg() -> Arg {
    Arg::new("file").value_name("FILE").required(true).action(ArgAction::Append).value_parser(value_parser!(PathBuf))
}

/// Parses the value of a flag as a duration.
fn duration(text: &str) -> Result<Duration, String> {
    match pharos_model::duration::parse_ms(text) {
        Ok(ms) => Ok(Duration::from_millis(ms.unsigned_abs())),
        Err(_) => Err(format!("{text:?} is not a valid duration, use a value such as 90s, 30m or 2h")),
    }
}

/// Returns the files that were passed as [`files_arg`].
fn files(matches: &ArgMatches) -> impl Iterator<Item = &PathBuf> {
    matches.get_many("file").into_iter().flatten()
}

/// Fails if a path is missing or is a directory. This runs before any check, because the likely cause is a mistyped
/// command line.
fn want_files(files: &[PathBuf]) -> anyhow::Result<()> {
    for file in files {
        match file.metadata() {
            Ok(found) if found.is_dir() => bail!("'{}' is a directory", file.display()),
            Ok(_) => {}
            Err(_) => bail!("path '{}' does not exist", file.display()),
        }
    }
    Ok(())
}

/// Returns the name under which the binary was invoked.
fn called(args: &[OsString]) -> Option<&str> {
    args.first().and_then(|arg| Path::new(arg).file_name()).and_then(|name| name.to_str())
}

/// Returns whether the subcommand is one that amtool has under the same name.
fn is_amtools(args: &[OsString]) -> bool {
    amtool::COMMANDS_OF_PHAROS.iter().any(|command| args.get(1).is_some_and(|arg| arg == command().get_name()))
}

/// Inserts the server subcommand if the binary was invoked as `prometheus` or `alertmanager`, which take flags without
/// a subcommand.
fn with_personality(mut args: Vec<OsString>) -> Vec<OsString> {
    match called(&args) {
        Some("prometheus") => args.insert(1, "server".into()),
        Some("alertmanager") => args.insert(1, "alertmanager".into()),
        _ => {}
    }
    args
}

/// Returns the name of a flag of the server that stands in place of the subcommand.
fn leading_server_flag(args: &[OsString]) -> Option<&str> {
    let name = args.get(1)?.to_str()?.strip_prefix("--")?.split('=').next()?;
    let is_of_server = pharos_node::flags::command().get_arguments().any(|arg| arg.get_long() == Some(name));
    (is_of_server && !["help", "version"].contains(&name)).then_some(name)
}

fn command() -> Command {
    Command::new("pharos")
        .about("A horizontally scalable, clustered Prometheus with long-term storage")
        .version(build_info::long_version())
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(pharos_node::flags::command().version(build_info::long_version()))
        .subcommand(pharos_node::flags::alertmanager_command().version(build_info::long_version()))
        .subcommand(auth::command())
        .subcommand(check::command())
        .subcommand(query::command())
        .subcommand(sql::command())
        .subcommand(rules::command())
        .subcommand(cluster::command())
        .subcommand(convert::command())
        .subcommand(kubernetes::command())
        .subcommand(import::command())
        .subcommand(compare::command())
        .subcommand(series::command())
        .subcommand(source::command())
        .subcommand(store::command())
        .subcommand(backup::command())
        .subcommand(tenant::command())
        .subcommand(usage::command())
        .subcommand(debug::command())
        .subcommands(amtool::COMMANDS_OF_PHAROS.map(|command| command()))
        .subcommand(test::command())
        .subcommands(pages::commands())
        .after_help(
            "Examples:\n  \
             pharos server --config.file=prometheus.yml --storage.path=./data\n  \
             pharos check config prometheus.yml\n  \
             pharos check rules rules/*.yml\n  \
             pharos check alertmanager alertmanager.yml\n  \
             pharos check retention retention.yml\n  \
             pharos query instant --url=http://localhost:9090 'up == 0'\n  \
             pharos rules backtest alerts.yml --since=30d\n  \
             pharos cluster status\n  \
             pharos import /var/lib/prometheus --dry-run\n  \
             pharos store usage ./data\n  \
             pharos backup verify s3://bucket/pharos\n  \
             pharos alert --url=http://localhost:9093\n  \
             pharos test promql my.test",
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_servers_mean_them() {
        let args = |list: &[&str]| list.iter().map(OsString::from).collect::<Vec<_>>();
        assert_eq!(
            with_personality(args(&["/usr/bin/prometheus", "--x"])),
            args(&["/usr/bin/prometheus", "server", "--x"])
        );
        assert_eq!(with_personality(args(&["alertmanager", "--x"])), args(&["alertmanager", "alertmanager", "--x"]));
        assert_eq!(with_personality(args(&["pharos", "check"])), args(&["pharos", "check"]));
    }

    #[test]
    fn every_command_that_contacts_a_server_has_the_same_flags() {
        fn check(command: &Command) -> usize {
            let has = |long| command.get_arguments().any(|arg| arg.get_long() == Some(long));
            if command.has_subcommands() {
                return command.get_subcommands().map(check).sum();
            }
            let flags = ["url", "token-file", "http.config.file"].map(has);
            let is_client = flags.contains(&true);
            assert!(!is_client || (flags == [true; 3] && has("output")), "{}", command.get_name());
            usize::from(is_client)
        }
        let mut command = command();
        command.build();
        assert!(check(&command) >= 30);
    }

    #[test]
    fn the_definition_is_consistent() {
        command().debug_assert();
    }
}
