//! `pharos store …`: inspects the data files of a cluster directly in their bucket or directory. No node has to be
//! running, except for `repair` and `retention`.

mod check;
mod export;
mod ls;
mod opened;
mod repair;
pub(super) mod retention;
mod sql;
mod usage;

use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Arg, ArgAction, ArgMatches, Command};
use pharos_model::{TimeRange, TimestampMs};

use super::{output, time_flag};
use opened::OpenedStore;

pub(crate) fn command() -> Command {
    let store = || {
        Arg::new("store").value_name("STORE").required(true).help(
            "The object store: s3://BUCKET/PREFIX as in --object-store, the store's directory, or the --storage.path of a node.",
        )
    };
    let tenant = || Arg::new("tenant").long("tenant").value_name("ID").help("Only this tenant.");
    let chosen = |name: &'static str, what: &'static str| {
        Command::new(name)
            .arg(store())
            .arg(tenant())
            .arg(time_flag::arg("start", &format!("Only {what} at or after this time.")))
            .arg(time_flag::arg("end", &format!("Only {what} at or before this time.")))
    };
    let of_store = |name: &'static str| chosen(name, "files with samples").arg(output::json_switch());

    Command::new("store")
        .about("Show, check, measure and export the data files of a cluster")
        .subcommand_required(true)
        .arg(output::arg())
        .subcommand(
            of_store("ls")
                .about("List data files by tenant and time")
                .arg(
                    Arg::new("files")
                        .long("files")
                        .action(ArgAction::SetTrue)
                        .help("Print one line per file, with its name. Default: one line per time range, summed over all partitions."),
                )
                .arg(
                    Arg::new("sql")
                        .long("sql")
                        .action(ArgAction::SetTrue)
                        .conflicts_with_all(["files", "json"])
                        .help("Print a DuckDB statement that reads the samples of these files."),
                )
                .arg(
                    Arg::new("paths")
                        .long("paths")
                        .action(ArgAction::SetTrue)
                        .conflicts_with_all(["files", "json", "sql"])
                        .help("Print the paths of the raw data files, one per line, for tools such as pandas and Spark."),
                ),
        )
        .subcommand(
            of_store("check")
                .about("Check that all data files and indexes exist and are intact, and that the shipped WAL continues them")
                .arg(
                    Arg::new("deep")
                        .long("deep")
                        .action(ArgAction::SetTrue)
                        .help("Read all data and verify its checksums."),
                )
                .after_help("Exit codes: 0 everything is intact; 1 something is missing, corrupt or unreadable; 2 invalid usage."),
        )
        .subcommand(
            of_store("usage")
                .about("Show storage usage in bytes, by tenant and by metric name")
                .arg(
                    Arg::new("by")
                        .long("by")
                        .value_name("LABEL")
                        .default_value("__name__")
                        .help("Group the usage by the values of this label."),
                )
                .arg(
                    Arg::new("limit")
                        .long("limit")
                        .value_name("N")
                        .value_parser(clap::value_parser!(usize))
                        .default_value("20")
                        .help("Show only the N largest values; 0 shows all."),
                ),
        )
        .subcommand(export::command(chosen("export", "samples")))
        .subcommand(repair::command())
        .subcommand(retention::command())
        .after_help(
            "A bucket's credentials and endpoint come from the same environment variables that a node uses.\n\n\
             Examples:\n  \
             pharos store ls ./data\n  \
             pharos store ls s3://bucket/pharos --tenant=team-a --sql | duckdb\n  \
             pharos store check s3://bucket/pharos --deep\n  \
             pharos store usage ./data --by=job\n  \
             pharos store export ./data ./blocks --start=2026-01-01T00:00:00Z\n  \
             pharos store retention retention.yml --dry-run",
        )
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let (command, matches) = matches.subcommand().expect("clap requires the subcommand");
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    match command {
        "repair" => return runtime.block_on(repair::run(matches)),
        "retention" => return runtime.block_on(retention::run(matches)),
        _ => {}
    }

    let given = |name: &str| time_flag::absolute_ms(matches.get_one::<String>(name)?);
    let range = TimeRange::new(given("start").unwrap_or(TimestampMs::MIN), given("end").unwrap_or(TimestampMs::MAX));
    let tenant = matches.get_one::<String>("tenant").map(String::as_str);

    runtime.block_on(async {
        let location = matches.get_one::<String>("store").expect("clap requires the store");
        let opened = OpenedStore::open(location, tenant, range).await.with_context(|| format!("open {location}"))?;
        match command {
            "ls" => ls::run(&opened, matches),
            "check" => check::run(&opened, matches).await,
            "export" => export::run(opened, matches).await,
            _ => usage::run(&opened, matches).await,
        }
    })
}
