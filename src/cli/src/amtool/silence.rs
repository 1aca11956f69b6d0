//! `amtool silence`: lists, adds, updates, expires and imports silences.

mod author;
mod change;
mod import;
mod query;

use std::process::ExitCode;

use clap::{Arg, ArgAction, ArgMatches, Command};

use super::Session;
use super::alert::matchers;

const REQUIRE_COMMENT: &str = "require-comment";

pub(super) fn command() -> Command {
    let text = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let quiet = || Arg::new("quiet").long("quiet").short('q').action(ArgAction::SetTrue).help("Print only the ids");
    let span = || {
        [
            text("duration", "DURATION", "Duration of the silence, such as 2h or 1d").short('d'),
            text("start", "TIME", "Start time, in RFC 3339"),
            text("end", "TIME", "End time, in RFC 3339; overrides --duration"),
            text("comment", "TEXT", "Reason for the silence").short('c'),
        ]
    };
    let ids = || Arg::new("ids").value_name("ID").action(ArgAction::Append);

    Command::new("silence")
        .about("Show, add, update or expire silences")
        .subcommand_required(true)
        .subcommand(
            Command::new("query")
                .about("Show silences. This is the default subcommand of `silence`")
                .arg(
                    Arg::new("expired")
                        .long("expired")
                        .action(ArgAction::SetTrue)
                        .help("Show expired silences instead of active and pending ones"),
                )
                .arg(quiet())
                .arg(text("created-by", "NAME", "Show only silences by this author"))
                .arg(text("id", "ID", "Show only the silence with this id"))
                .arg(text("within", "DURATION", "Show only silences that end within this duration, or with --expired that ended within it"))
                .arg(matchers()),
        )
        .subcommand(
            Command::new("add")
                .about("Silence alerts, and print the silence's id")
                .arg(text("author", "NAME", "Author of the silence. Default: the current user").short('a'))
                .arg(
                    // Enabled unless a configuration file or `--no-require-comment` disables it.
                    text(REQUIRE_COMMENT, "", "")
                        .hide(true)
                        .num_args(0..=1)
                        .require_equals(true)
                        .default_missing_value("true"),
                )
                .arg(
                    Arg::new("no-require-comment")
                        .long("no-require-comment")
                        .action(ArgAction::SetTrue)
                        .help("Allow a silence without --comment"),
                )
                .args(span())
                .arg(text("annotation", "NAME=VALUE", "An annotation. Repeatable").action(ArgAction::Append))
                .arg(matchers())
                .after_help("Example: amtool silence add -c 'new disks' -d 2h alertname=~'Disk.*' instance=db-1"),
        )
        .subcommand(Command::new("update").about("Update silences and print the result").arg(quiet()).args(span()).arg(ids()))
        .subcommand(Command::new("expire").about("Expire silences").arg(ids()))
        .subcommand(
            Command::new("import")
                .about("Import silences from the output of `silence query -o json` and print their ids, or import them from an Alertmanager's storage path, preserving ids and times")
                .arg(
                    Arg::new("force")
                        .long("force")
                        .short('f')
                        .action(ArgAction::SetTrue)
                        .help("Add the silences as new ones even if the Alertmanager already has them"),
                )
                .arg(text("worker", "N", "Maximum number of concurrent requests. Default: 8").short('w'))
                .arg(Arg::new("file").value_name("FILE").help("A JSON file, or the storage path of an Alertmanager. Default: standard input")),
        )
}

pub(super) async fn run(session: &Session, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    match matches.subcommand() {
        Some(("add", matches)) => change::add(session, matches).await?,
        Some(("update", matches)) => change::update(session, matches).await?,
        Some(("expire", matches)) => change::expire(session, matches).await?,
        Some(("import", matches)) => import::run(session, matches).await?,
        Some((_, matches)) => query::run(session, matches).await?,
        None => unreachable!("clap requires one of the subcommands"),
    }
    Ok(ExitCode::SUCCESS)
}
