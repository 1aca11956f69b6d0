//! `pharos compare OLD`: names the differences between a cluster and the system that it is to replace.
//!
//! The command only reads public APIs, one request at a time, because the old system is in production.
//! Invariant: what a side cannot answer is never reported as equal.

mod alerts;
mod configuration;
mod expressions;
mod history;
mod receivers;
mod recorded;
mod refusal;
mod relabeling;
mod replicas;
mod report;
mod results;
mod routing;
mod scope;
mod series_counts;
mod settings;
mod shape;
mod side;
mod stores;
mod windows;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use pharos_model::TimestampMs;
use pharos_model::labels::METRIC_NAME;
use pharos_model::matcher::{MatchOp, Matcher};
use pharos_model::tenant::ANONYMOUS;

use super::client::{self, Client, Transport, connection_args};
use super::output::{self, Output};
use super::spans::Spans;
use super::{duration, time_flag};
use expressions::Expressions;
use report::{Check, Findings};
use scope::{RANGE_MAX_MS, Scope};
use side::{Side, Sides};

const OLD_TOKEN_FILE: &str = "old.token-file";
const OLD_CONFIG_FILE: &str = "old.http.config.file";
const OLD_TENANT: &str = "old.tenant";
const ALERTMANAGER_URL: &str = "alertmanager.url";
const ALERTMANAGER_CONFIG_FILE: &str = "alertmanager.http.config.file";
const IGNORE_METRICS: &str = "ignore-metrics";

pub(crate) fn command() -> Command {
    let flag = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let file = |name, help| flag(name, "FILE", help).value_parser(value_parser!(PathBuf));
    let limit = |name, help| flag(name, "N", help).value_parser(value_parser!(u32).range(1..));
    let metrics = |pattern: &str| Matcher::new(MatchOp::Regex, METRIC_NAME, pattern).map_err(|error| error.to_string());
    Command::new("compare")
        .about("Compare a cluster with the Prometheus, Thanos or Mimir that it is to replace")
        .arg(Arg::new("old").value_name("OLD").required(true).help("URL of the old system's query API."))
        .arg(time_flag::since_arg("Start of the compared history. Default: that of the old system."))
        .arg(time_flag::arg("until", "Its end, which must be before the lag of remote write.").default_value("-1m"))
        .arg(file("query-log", "Also compare the queries in this query log of Prometheus, or one expression per line."))
        .arg(limit("max-queries", "Compare only this many of the most frequent logged queries.").default_value("200"))
        .arg(limit("max-series", "Do not check a result with more series. It also sets how much of the history one query reads.").default_value("10000"))
        .arg(flag("timeout", "DURATION", "Time limit of each request.").value_parser(duration).default_value("30s"))
        .arg(flag("skip", "CHECK", "Checks to leave out.").value_parser(Check::ALL.map(Check::name)).value_delimiter(',').action(ArgAction::Append))
        .arg(flag(IGNORE_METRICS, "REGEX", "Metrics whose series are not counted and whose recorded values are not compared.").value_parser(metrics))
        .arg(flag("tenant", "ID", "The tenant to compare."))
        .arg(flag(OLD_TENANT, "ID", "The tenant in the old system. Default: that of --tenant."))
        .arg(file(OLD_TOKEN_FILE, "Like --token-file, for the old system, which is sent no other credentials."))
        .arg(file(OLD_CONFIG_FILE, "Like --http.config.file, for the old system."))
        .arg(flag(ALERTMANAGER_URL, "URL", "The old Alertmanager. Default: the first one that the old system lists."))
        .arg(file(ALERTMANAGER_CONFIG_FILE, "Like --http.config.file, for the old Alertmanager."))
        .args(connection_args())
        .arg(output::arg())
        .after_help(
            "Exit codes: 0 no difference; 1 a server failed, or nothing could be compared; 2 invalid usage; 3 there are differences.\n\n\
             Example: pharos compare http://old:9090 --url=http://new:9090 --query-log=queries.log",
        )
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(Box::pin(compare(matches)))
}

async fn compare(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let since = matches.get_one::<TimestampMs>("since").copied();
    let until = until(matches, since)?;
    let mut expressions = Expressions::default();
    if let Some(path) = matches.get_one::<PathBuf>("query-log") {
        expressions
            .read_log(path, limit(matches, "max-queries"))
            .with_context(|| format!("--query-log={}", path.display()))?;
    }
    let transport =
        Transport::from_files(matches.get_one(ALERTMANAGER_CONFIG_FILE), None).context("the old Alertmanager")?;
    let mut alertmanager = Some(alerts::OldAlertmanager { url: matches.get_one(ALERTMANAGER_URL).cloned(), transport });
    let sides = connect(matches, until).await?;
    expressions.read_rules(&sides).await;

    let output = Output::of(matches);
    let is_skipped =
        |check: Check| matches.get_many::<String>("skip").into_iter().flatten().any(|it| it == check.name());
    // The first check that uses the scope reports what stood in the way of finding it.
    let mut of_scope = Findings::default();
    let mut scope = None;
    if !is_skipped(Check::History) || !is_skipped(Check::Results) {
        let ignored = matches.get_one::<Matcher>(IGNORE_METRICS).cloned();
        let found = Box::pin(Scope::find(&sides, since, until, ignored, &mut of_scope)).await;
        let extent = if found.is_whole_history { ", the whole history of the old system" } else { "" };
        output.note(format_args!("range: {}{extent}", Spans::from(found.range)))?;
        scope = Some(found);
    }

    let mut all = Vec::new();
    for check in Check::ALL {
        let mut found = match check {
            _ if is_skipped(check) => Findings::skipped(),
            Check::History | Check::Results => std::mem::take(&mut of_scope),
            _ => Findings::default(),
        };
        let outcome = match (check, &mut scope) {
            _ if is_skipped(check) => Ok(()),
            (Check::Settings, _) => settings::compare(&sides, until, &mut found).await,
            (Check::Targets, _) => configuration::targets(&sides, &mut found).await,
            (Check::Rules, _) => configuration::rules(&sides, &mut found).await,
            (Check::History, Some(scope)) => {
                history::compare(&sides, scope, &expressions, &mut found).await;
                Ok(())
            }
            (Check::Results, Some(scope)) => results::compare(&sides, &expressions, scope, &mut found).await,
            (Check::History | Check::Results, None) => unreachable!("there is a scope unless both are skipped"),
            (Check::Selectors, _) => results::blind_selectors(&sides, &expressions, until, &mut found).await,
            (Check::Alerts, _) => alerts::states(&sides, &mut found).await,
            (Check::Notifications, _) => {
                alerts::notifications(&sides, alertmanager.take().expect("each check runs once"), &mut found).await
            }
        };
        found.record(check.name(), outcome);
        output.note(found.text(check))?;
        all.push((check, found));
    }
    Ok(report::conclude(&all, scope.map(|scope| scope.range), output)?)
}

fn limit(matches: &ArgMatches, name: &str) -> usize {
    *matches.get_one::<u32>(name).expect("it has a default") as usize
}

/// Returns the end of the range, and checks it against the start.
fn until(matches: &ArgMatches, since: Option<TimestampMs>) -> anyhow::Result<TimestampMs> {
    let end_ms = matches.get_one::<String>("until").and_then(|text| time_flag::absolute_ms(text));
    let end_ms = end_ms.expect("it has a default").min(chrono::Utc::now().timestamp_millis());
    ensure!(end_ms > 0, "--until must be after 1970");
    if let Some(start_ms) = since {
        ensure!(start_ms < end_ms, "--since must be before --until, whose default is one minute ago");
        ensure!(
            start_ms >= 0 && end_ms - start_ms <= RANGE_MAX_MS,
            "--since must be after 1970, and at most 20 years before --until"
        );
    }
    Ok(end_ms)
}

async fn connect(matches: &ArgMatches, at: TimestampMs) -> anyhow::Result<Sides> {
    let url = matches.get_one::<String>("old").expect("clap requires it");
    let timeout: Duration = *matches.get_one("timeout").expect("it has a default");
    let series_max = limit(matches, "max-series");
    let tenant = matches.get_one::<String>("tenant");
    let old_tenant = matches.get_one::<String>(OLD_TENANT).or(tenant);
    let transport = Transport::from_files(matches.get_one(OLD_CONFIG_FILE), matches.get_one(OLD_TOKEN_FILE));
    let old = Client::over(url, transport.context("the old system")?).with_tenant(old_tenant.cloned())?;
    let new = Client::new(matches)?.with_tenant(tenant.cloned())?;
    let side = |client: Client, is_old: bool| Side {
        client: client.with_timeout(timeout),
        is_old,
        has_tenant_alerting: !is_old && tenant.is_some_and(|id| id.as_str() != ANONYMOUS),
        is_strict: false,
        timeout,
        series_max,
    };
    let mut sides = Sides { old: side(old, true), new: side(new, false) };
    sides.old.detect_strictness(at).await;
    sides.instant("1", at).await?;
    let is_same = client::base(url) == client::base(client::url(matches)) || sides.are_one_server().await;
    ensure!(
        !is_same || old_tenant != tenant,
        "OLD and --url lead to the same server or cluster: pass that of Pharos as --url"
    );
    Ok(sides)
}
