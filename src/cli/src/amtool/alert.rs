//! `amtool alert`: lists and adds alerts.

use std::process::ExitCode;

use clap::{Arg, ArgAction, ArgMatches, Command};

use super::super::print_text;
use super::model::PostableAlert;
use super::{Session, values};

/// The alert states that `query` can filter by, each with its short flag. The name is both the long flag and the API
/// parameter.
const STATES: [(&str, char); 4] = [("inhibited", 'i'), ("silenced", 's'), ("active", 'a'), ("unprocessed", 'u')];

pub(super) fn command() -> Command {
    let repeated = |name| Arg::new(name).long(name).value_name("NAME=VALUE").action(ArgAction::Append);
    let time = |name, help| Arg::new(name).long(name).value_name("TIME").help(help);

    Command::new("alert")
        .about("Show alerts, or add one")
        .subcommand_required(true)
        .subcommand(
            Command::new("query")
                .about("Show alerts. This is the default subcommand of `alert`")
                .args(STATES.map(|(state, short)| {
                    let help = format!("Show {state} alerts; if no state flag is given, active alerts are shown");
                    Arg::new(state).long(state).short(short).action(ArgAction::SetTrue).help(help)
                }))
                .arg(
                    Arg::new("receiver")
                        .long("receiver")
                        .short('r')
                        .value_name("REGEX")
                        .help("Show only alerts whose receiver matches this regular expression"),
                )
                .arg(matchers())
                .after_help(
                    "Examples:\n  amtool alert query HighLatency 'instance=~db.*'\n  amtool alert -s -o extended",
                ),
        )
        .subcommand(
            Command::new("add")
                .about("Add an alert")
                .arg(
                    Arg::new("generator-url")
                        .long("generator-url")
                        .value_name("URL")
                        .help("URL of the source that generated the alert"),
                )
                .arg(time("start", "Start time, in RFC 3339. Default: now"))
                .arg(time("end", "End time, in RFC 3339. Default: after the configured resolve_timeout"))
                .arg(repeated("annotation").help("An annotation. Repeatable"))
                .arg(
                    Arg::new("labels")
                        .value_name("NAME=VALUE")
                        .action(ArgAction::Append)
                        .help("Labels of the alert; a first argument without `=` is the alertname"),
                )
                .after_help("Example: amtool alert add HighLatency instance=db-1 --annotation=summary='a test'"),
        )
}

/// Returns the positional argument for the matchers that select alerts or silences.
pub(super) fn matchers() -> Arg {
    Arg::new("matchers")
        .value_name("MATCHER")
        .action(ArgAction::Append)
        .help("Matchers such as node=a, node!=a, node=~a.* or node!~a.*; a first argument that is not a matcher is the alertname")
}

pub(super) async fn run(session: &Session, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    match matches.subcommand() {
        Some(("add", matches)) => add(session, matches).await,
        Some((_, matches)) => query(session, matches).await,
        None => unreachable!("clap requires one of the subcommands"),
    }
}

async fn query(session: &Session, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let filter = values::matcher_texts(matches, "matchers", session.grammar);
    let selects_no_state = !STATES.iter().any(|(state, _)| matches.get_flag(state));
    let is_shown = |state: &str| matches.get_flag(state) || (selects_no_state && state == "active");
    let mut query: Vec<(&str, &str)> =
        STATES.iter().map(|(state, _)| (*state, if is_shown(state) { "true" } else { "false" })).collect();
    query.extend(values::one(matches, "receiver").map(|receiver| ("receiver", receiver)));
    query.extend(filter.iter().map(|matcher| ("filter", matcher.as_str())));
    let mut alerts = session.api.alerts(&query).await?;
    print_text(session.show.alerts(&mut alerts))?;
    Ok(ExitCode::SUCCESS)
}

async fn add(session: &Session, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let labels = values::matcher_texts(matches, "labels", session.grammar);
    let alert = PostableAlert {
        annotations: values::labels("annotations", &values::all(matches, "annotation"), session.grammar)?,
        ends_at: values::time(matches, "end")?,
        starts_at: values::time(matches, "start")?,
        generator_url: values::one(matches, "generator-url").unwrap_or_default().to_owned(),
        labels: values::labels("labels", &labels, session.grammar)?,
    };
    session.api.post_alert(&alert).await?;
    Ok(ExitCode::SUCCESS)
}
