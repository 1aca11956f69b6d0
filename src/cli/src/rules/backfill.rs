//! `pharos rules backfill`: starts, follows, lists and cancels backfill jobs.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Command, value_parser};
use serde::Deserialize;
use serde_json::Value;

use super::report::{section, time};
use super::request;
use crate::client::Client;
use crate::output::Output;
use crate::{eprint_line, print_line};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the node may fail to respond before the command gives up. The job continues regardless.
const OUTAGE_MAX: Duration = Duration::from_secs(120);

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Job {
    id: String,
    file: String,
    state: String,
    filled_until: f64,
    progress: f64,
    samples: u64,
    failed_evaluations: u64,
    rule_error: String,
    error: String,
    /// Nodes of older releases send neither of these fields.
    #[serde(default)]
    skipped_evaluations: u64,
    #[serde(default)]
    skipped: Vec<SkippedPeriod>,
}

#[derive(Debug, Deserialize)]
struct SkippedPeriod {
    rule: String,
    start: f64,
    end: f64,
    reason: String,
}

pub(super) fn command() -> Command {
    let switch = |name: &'static str| Arg::new(name).long(name).action(ArgAction::SetTrue);
    let file = Arg::new("file").value_name("FILE").value_parser(value_parser!(PathBuf));
    Command::new("backfill")
        .about("Fill in the history of recording rules")
        .arg(file.requires("range").help("A rule file. Its alerting rules are ignored."))
        .args(request::args())
        .arg(switch("detach").help("Print the job's id, and do not wait for the job."))
        .arg(switch("list").help("List the tenant's jobs."))
        .arg(Arg::new("wait").long("wait").value_name("ID").help("Show the progress of a job until it ends."))
        .arg(Arg::new("cancel").long("cancel").value_name("ID").help("Cancel a job. Its samples are kept."))
        .group(ArgGroup::new("range").args(["since", "start"]))
        .group(ArgGroup::new("action").args(["file", "list", "wait", "cancel"]).required(true))
}

pub(super) async fn run(client: Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let client = client.with_timeout(OUTAGE_MAX);

    if let Some(file) = matches.get_one::<PathBuf>("file") {
        let form = [request::file_form(matches, file, file)?, request::options(matches, &["since", "start", "end"])];
        let response =
            client.post("rules/backfills", &form.concat()).await.with_context(|| file.display().to_string())?;
        request::print_warnings(&response);
        let id = Job::deserialize(&response["data"])?.id;

        if matches.get_flag("detach") {
            print_line(if Output::of(matches).is_json() { format!("{:#}", response["data"]) } else { id })?;
        } else {
            eprint_line(format_args!("Started backfill {id}. It continues if this command is interrupted."));
            follow(&client, &id, matches).await?;
        }
    } else if let Some(id) = matches.get_one::<String>("wait") {
        follow(&client, id, matches).await?;
    } else if let Some(id) = matches.get_one::<String>("cancel") {
        print_jobs(&client.delete(&format!("rules/backfills/{id}")).await?["data"], matches)?;
    } else {
        print_jobs(&client.get("rules/backfills").await?["data"], matches)?;
    }

    Ok(ExitCode::SUCCESS)
}

/// Shows a job's progress until it ends. Fails if any evaluation has failed or was skipped.
async fn follow(client: &Client, id: &str, matches: &ArgMatches) -> anyhow::Result<()> {
    let mut shown = String::new();
    let job = loop {
        let data = status(client, id).await?;
        let job = Job::deserialize(&data)?;
        if !matches!(job.state.as_str(), "running" | "queued") {
            print_jobs(&data, matches)?;
            break job;
        }

        let retry = if job.error.is_empty() { String::new() } else { format!(", retrying after: {}", job.error) };
        let line = format!("{}: {}, {} samples{retry}", job.state, job.percent(), job.samples);
        if line != shown {
            eprint_line(&line);
            shown = line;
        }

        tokio::time::sleep(POLL_INTERVAL).await;
    };

    for SkippedPeriod { rule, start, end, reason } in &job.skipped {
        let subject = if rule.is_empty() { "other rules at times" } else { rule.as_str() };
        eprint_line(format_args!("skipped {subject} from {} to {}: {reason}", time(*start), time(*end)));
    }

    match job.state.as_str() {
        "done" if job.failed_evaluations == 0 => {
            if !job.rule_error.is_empty() {
                eprintln!("{}", job.rule_error);
            }
            Ok(())
        }
        "done" if job.failed_evaluations == job.skipped_evaluations => {
            bail!("{} evaluations were skipped and have no new samples; all others are stored", job.skipped_evaluations)
        }
        "done" => {
            let failures = job.failed_evaluations.saturating_sub(job.skipped_evaluations);
            bail!("{failures} evaluations failed and have no samples: {}", job.rule_error)
        }
        "canceled" => bail!("the backfill was canceled"),
        _ => bail!("the backfill has failed: {}", job.error),
    }
}

async fn status(client: &Client, id: &str) -> anyhow::Result<Value> {
    let begun = Instant::now();
    loop {
        match client.get(&format!("rules/backfills/{id}")).await {
            Ok(mut response) => return Ok(response["data"].take()),
            Err(error) if error.is_transient() && begun.elapsed() < OUTAGE_MAX => {
                tokio::time::sleep(POLL_INTERVAL).await
            }
            Err(error) => return Err(error).with_context(|| format!("cannot get the status of backfill {id}")),
        }
    }
}

/// Prints one job or a list of jobs.
fn print_jobs(data: &Value, matches: &ArgMatches) -> anyhow::Result<()> {
    if Output::of(matches).is_json() {
        return Ok(print_line(format_args!("{data:#}"))?);
    }
    let jobs = if data.is_array() { Vec::<Job>::deserialize(data)? } else { vec![Job::deserialize(data)?] };
    let row = |job: Job| {
        let percent = job.percent();
        let error = if job.error.is_empty() { job.rule_error } else { job.error };
        [job.id, job.file, job.state, percent, time(job.filled_until), job.samples.to_string(), error]
    };
    let table =
        section(["ID", "FILE", "STATE", "PROGRESS", "FILLED UNTIL", "SAMPLES", "ERROR"], jobs.into_iter().map(row));
    Ok(print_line(table.as_deref().unwrap_or("There are no backfills."))?)
}

impl Job {
    fn percent(&self) -> String {
        format!("{}%", (self.progress * 100.0).floor())
    }
}
