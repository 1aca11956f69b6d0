//! `pharos usage`: shows which metrics are read, and which could be dropped.

pub(crate) mod preview;
mod suggest;

use std::process::ExitCode;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use pharos_model::duration::format_ms;
use serde_json::Value;

use super::client::{Client, connection_args};
use super::fields::{items, text};
use super::output::{self, Output};
use super::table::{bytes, plain, right, shown, time};
use super::{duration, eprint_line};

/// Timeout of a request. It is long because the node makes many lookups.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);
/// The number of selectors without a metric name that are shown.
const SELECTORS_MAX: usize = 5;

pub(crate) fn command() -> Command {
    let by = Arg::new("by").long("by").value_name("LABEL");

    Command::new("usage")
        .about("Show which metrics are read, and find those that could be dropped")
        .args(connection_args())
        .arg(output::arg())
        .args(report_args())
        .arg(by.help("Show the used and unused series for each value of this label, such as namespace."))
        .arg(limit_arg("50", "The number of rows, largest first."))
        .subcommand(suggest::command().arg(limit_arg("1000", "The number of metrics to add, largest first.")))
        .subcommand(preview::command())
        .after_help(
            "All nodes must run with --query.record-usage.\n\n\
             Examples:\n  \
             pharos usage --since=7d\n  \
             pharos usage --by=namespace\n  \
             pharos usage suggest --dashboards=./grafana > drop.yml\n  \
             pharos cluster config push drop.yml drop.yml",
        )
}

fn report_args() -> [Arg; 3] {
    let arg = |name: &'static str, value: &'static str| Arg::new(name).long(name).value_name(value).global(true);
    [
        arg("since", "DURATION").value_parser(duration).default_value("30d").help("How far back reads count."),
        arg("tenant", "ID").help("The tenant of the metrics."),
        arg("ignore", "SELECTOR")
            .action(ArgAction::Append)
            .help("Do not count the reads of a broad selector, written as the report shows it."),
    ]
}

fn limit_arg(default: &'static str, help: &'static str) -> Arg {
    Arg::new("limit").long("limit").value_name("N").value_parser(value_parser!(usize)).default_value(default).help(help)
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(dispatch(matches))?;
    Ok(ExitCode::SUCCESS)
}

async fn dispatch(all: &ArgMatches) -> anyhow::Result<()> {
    let (command, matches) = all.subcommand().unwrap_or(("", all));
    let tenant = matches.get_one::<String>("tenant").cloned();
    let client = Client::new(matches)?.with_timeout(REQUEST_TIMEOUT).with_tenant(tenant)?;
    if command == "preview" {
        return preview::run(&client, matches).await;
    }

    let since = matches.get_one::<Duration>("since").expect("it has a default");
    let mut form = vec![("since", format!("{}ms", since.as_millis()))];
    form.extend(matches.get_many::<String>("ignore").into_iter().flatten().map(|it| ("ignore[]", it.clone())));
    let by = all.get_one::<String>("by");
    form.extend(by.map(|label| ("by", label.clone())));
    let response = client.post("status/usage", &form).await?;

    let report = &response["data"];
    let limit = *matches.get_one::<usize>("limit").expect("it has a default");
    let summary = summary(report);
    let problems = problems(report);
    problems.iter().for_each(|problem| eprint_line(format_args!("warning: {problem}")));
    if command == "suggest" {
        return suggest::run(&client, matches, report, limit, &[summary, problems].concat()).await;
    }

    let table = by.map_or_else(|| metrics_table(report, limit), |label| values_table(report, label, limit));
    Ok(Output::of(matches).result(report, format_args!("{table}\n{}", summary.join("\n")))?)
}

/// Describes the observed period, the total, and the broad selectors that keep metrics from being unused.
fn summary(report: &Value) -> Vec<String> {
    let mut lines = vec![format!("{} of {} active series are unused.", report["unusedSeries"], report["series"])];
    if let Some((from_ms, to_ms)) = report["fromMs"].as_i64().zip(report["toMs"].as_i64()) {
        let length = format_ms((to_ms - from_ms) / 1000 * 1000);
        lines.push(format!("Reads were observed for {length}, from {} to {}.", time(from_ms), time(to_ms)));
    }
    for it in items(&report["selectors"]).iter().take(SELECTORS_MAX) {
        let selector = text(&it["selector"]);
        let metrics = &it["metrics"];
        lines.push(format!(
            "The selector {selector} counts as a read of {metrics} metrics, unless you pass it to --ignore."
        ));
    }
    lines
}

fn problems(report: &Value) -> Vec<String> {
    items(&report["problems"]).iter().map(|it| format!("the report is incomplete: {}", text(it))).collect()
}

fn metrics_table(report: &Value, limit: usize) -> String {
    let mut table = plain(&["metric", "series", "memory", "stored in 24h", "state", "last read", "readers"]);
    for metric in items(&report["metrics"]).iter().take(limit) {
        table.add_row([
            text(&metric["name"]).to_owned(),
            metric["series"].to_string(),
            metric["memoryBytes"].as_u64().map_or_else(|| "-".to_owned(), bytes),
            metric["storedBytes"].as_u64().map_or_else(|| "-".to_owned(), bytes),
            text(&metric["state"]).to_owned(),
            metric["lastReadMs"].as_i64().map_or_else(|| "-".to_owned(), time),
            items(&metric["readers"]).iter().map(text).collect::<Vec<_>>().join(", "),
        ]);
    }
    right(&mut table, &[1, 2, 3]);
    shown(&table)
}

fn values_table(report: &Value, label: &str, limit: usize) -> String {
    let mut table = plain(&[label, "series", "unused"]);
    for row in items(&report["values"]).iter().take(limit) {
        let value = Some(text(&row["value"])).filter(|value| !value.is_empty()).unwrap_or("-");
        table.add_row([value.to_owned(), row["series"].to_string(), row["unusedSeries"].to_string()]);
    }
    right(&mut table, &[1, 2]);
    shown(&table)
}
