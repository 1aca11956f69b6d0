//! `pharos store …`: looks at the data files of a cluster where they lie, in a bucket or a folder. No node has to run.

mod check;
mod export;
mod ls;
mod opened;
mod repair;
mod retention;
mod sql;
mod usage;

use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Arg, ArgAction, ArgMatches, Command};
use pharos_model::{TimeRange, TimestampMs};

use opened::OpenedStore;

pub fn command() -> Command {
    let store = || {
        Arg::new("store").value_name("STORE").required(true).help(
            "s3://BUCKET/PREFIX, as --object-store has it, or a folder: the store's own, or the --storage.path of a node.",
        )
    };
    let json = || Arg::new("json").long("json").action(ArgAction::SetTrue).help("Print JSON.");
    let tenant = || Arg::new("tenant").long("tenant").value_name("ID").help("Only this tenant.");
    let time = |name: &'static str, help: String| {
        Arg::new(name).long(name).value_name("TIME").value_parser(time).allow_hyphen_values(true).help(help)
    };
    let chosen = |name: &'static str, what: &'static str| {
        Command::new(name)
            .arg(store())
            .arg(tenant())
            .arg(time("start", format!("Only {what} at or after this time: RFC 3339 or Unix seconds.")))
            .arg(time("end", format!("Only {what} at or before this time.")))
    };
    let of_store = |name: &'static str| chosen(name, "files with samples").arg(json());
    Command::new("store")
        .about("Show, check, measure and export the data files of a cluster")
        .subcommand_required(true)
        .subcommand(
            of_store("ls")
                .about("List data files by tenant and time")
                .arg(
                    Arg::new("files")
                        .long("files")
                        .action(ArgAction::SetTrue)
                        .help("A line for each file, with its name. Default: one for the files of all partitions that cover the same time."),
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
                        .help("Print where the files with all samples are, a line each: for pandas and Spark."),
                ),
        )
        .subcommand(
            of_store("check")
                .about("Check that all data files and indexes are there and as they were written")
                .arg(
                    Arg::new("deep")
                        .long("deep")
                        .action(ArgAction::SetTrue)
                        .help("Read all data, and compare it with its checksums."),
                )
                .after_help("Exit codes: 0 all is whole, 1 something is missing, damaged or could not be read, 2 wrong use."),
        )
        .subcommand(
            of_store("usage")
                .about("Show what takes the room: bytes by tenant and by metric name")
                .arg(
                    Arg::new("by")
                        .long("by")
                        .value_name("LABEL")
                        .default_value("__name__")
                        .help("Bytes by the values of this label."),
                )
                .arg(
                    Arg::new("limit")
                        .long("limit")
                        .value_name("N")
                        .value_parser(clap::value_parser!(usize))
                        .default_value("20")
                        .help("Show so many of the largest; 0 shows all."),
                ),
        )
        .subcommand(export::command(chosen("export", "samples")))
        .subcommand(repair::command())
        .subcommand(retention::command())
        .after_help(
            "A bucket's credentials and endpoint come from the same variables as those of a node.\n\n\
             Examples:\n  \
             pharos store ls ./data\n  \
             pharos store ls s3://bucket/pharos --tenant=team-a --sql | duckdb\n  \
             pharos store check s3://bucket/pharos --deep\n  \
             pharos store usage ./data --by=job\n  \
             pharos store export ./data ./blocks --start=2026-01-01T00:00:00Z\n  \
             pharos store retention retention.yml --dry-run",
        )
}

/// A time as people give it.
fn time(text: &str) -> Result<TimestampMs, String> {
    if let Ok(seconds) = text.parse::<f64>() {
        return Ok((seconds * 1000.0) as TimestampMs);
    }
    let time = chrono::DateTime::parse_from_rfc3339(text);
    time.map(|time| time.timestamp_millis())
        .map_err(|_| "neither Unix seconds nor a time such as 2026-01-31T00:00:00Z".to_owned())
}

pub fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let (command, matches) = matches.subcommand().expect("clap requires the subcommand");
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    match command {
        "repair" => return runtime.block_on(repair::run(matches)),
        "retention" => return runtime.block_on(retention::run(matches)),
        _ => {}
    }
    let given = |name: &str| matches.get_one::<TimestampMs>(name).copied();
    let range = TimeRange::new(given("start").unwrap_or(TimestampMs::MIN), given("end").unwrap_or(TimestampMs::MAX));
    let tenant = matches.get_one::<String>("tenant").map(String::as_str);
    runtime.block_on(async {
        let location = matches.get_one::<String>("store").expect("clap requires the store");
        let opened = OpenedStore::open(location, tenant, range).await.with_context(|| format!("look at {location}"))?;
        match command {
            "ls" => ls::run(&opened, matches),
            "check" => check::run(&opened, matches).await,
            "export" => export::run(opened, matches).await,
            _ => usage::run(&opened, matches).await,
        }
    })
}
