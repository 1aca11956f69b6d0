//! `pharos rules backfill`: starts, follows, lists and cancels backfill jobs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Command, value_parser};
use serde::Deserialize;
use serde_json::Value;

use super::report::{section, time};
use super::request;
use crate::client::Client;
use crate::output::Output;
use crate::{confirm, eprint_line, print_line};

const REPLACE_PATH: &str = "rules/backfills/replace";
/// The flags with which a job computes times that it would skip, and their parameters.
const IGNORE_FLAGS: [(&str, &str); 3] =
    [("ignore-expired", "ignore_expired"), ("ignore-deleted", "ignore_deleted"), ("ignore-outages", "ignore_outages")];
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the node may fail to respond before the command gives up. The job continues regardless.
const OUTAGE_MAX: Duration = Duration::from_secs(120);

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Job {
    id: String,
    file: String,
    state: String,
    start: f64,
    end: f64,
    filled_until: f64,
    progress: f64,
    samples: u64,
    failed_evaluations: u64,
    rule_error: String,
    error: String,
    skipped_evaluations: u64,
    skipped: Vec<SkippedPeriod>,
    mode: String,
    changes: Vec<RuleChanges>,
    /// Release 0.3.0 omits this.
    #[serde(default)]
    removed_series: BTreeMap<String, u64>,
}

#[derive(Debug, Deserialize)]
struct RuleChanges {
    rule: String,
    file: String,
    added: u64,
    replaced: u64,
    removed: u64,
    example: String,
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
        .about("Fill in or replace the history of recording rules")
        .arg(file.requires("range").help("A rule file. Its alerting rules are ignored."))
        .args(request::args())
        .arg(switch("replace").requires("file").help("Also replace the stored samples that differ, after a preview."))
        .arg(
            Arg::new("keep")
                .long("keep")
                .value_name("SELECTOR")
                .action(ArgAction::Append)
                .requires("replace")
                .help("Leave the matching series as they are, such as those that another server has recorded."),
        )
        .args(confirm::args().map(|arg| arg.requires("replace")))
        .arg(switch("ignore-expired").requires("file").help(
            "Trust times whose samples were imported again after they expired, or that an earlier release stored.",
        ))
        .arg(switch("ignore-deleted").requires("file").help("Compute results without the samples that were deleted."))
        .arg(
            switch("ignore-outages")
                .requires("file")
                .help("Compute results without the samples that outages have cost."),
        )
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
        run_file(&client, file, matches).await?;
    } else if let Some(id) = matches.get_one::<String>("wait") {
        follow(&client, id, matches).await?.check()?;
    } else if let Some(id) = matches.get_one::<String>("cancel") {
        print_jobs(&client.delete(&format!("rules/backfills/{id}")).await?["data"], matches)?;
    } else {
        print_jobs(&client.get("rules/backfills").await?["data"], matches)?;
    }

    Ok(ExitCode::SUCCESS)
}

async fn run_file(client: &Client, file: &Path, matches: &ArgMatches) -> anyhow::Result<()> {
    let mut form = request::file_form(matches, file, file)?;
    form.extend(request::options(matches, &["since", "start", "end"]));
    form.extend(matches.get_many::<String>("keep").into_iter().flatten().map(|selector| ("keep", selector.clone())));
    for (flag, parameter) in IGNORE_FLAGS {
        form.extend(matches.get_flag(flag).then(|| (parameter, "true".to_owned())));
    }

    let mut path = "rules/backfills";
    if matches.get_flag("replace") {
        path = REPLACE_PATH;
        if !matches.get_flag("yes") {
            let preview = preview(client, file, &form, matches).await?;
            // The job is the whole JSON output of a dry run.
            if Output::of(matches).is_json() && matches.get_flag("dry-run") || !confirm::proceed(matches)? {
                return Ok(());
            }
            // A range that is relative to the present has moved since.
            form.retain(|(name, _)| !["since", "start", "end"].contains(name));
            form.extend([("start", preview.start.to_string()), ("end", preview.end.to_string())]);
        }
    }

    let response = client.post(path, &form).await.with_context(|| file.display().to_string())?;
    request::print_warnings(&response);
    let id = Job::deserialize(&response["data"])?.id;
    if matches.get_flag("detach") {
        return Ok(print_line(if Output::of(matches).is_json() { format!("{:#}", response["data"]) } else { id })?);
    }
    eprint_line(format_args!("Started backfill {id}. It continues if this command is interrupted."));
    follow(client, &id, matches).await?.check()
}

/// Runs a job that changes nothing, and shows what a replacement would change.
async fn preview(
    client: &Client,
    file: &Path,
    form: &[(&'static str, String)],
    matches: &ArgMatches,
) -> anyhow::Result<Job> {
    let form = [form, &[("dry_run", "true".to_owned())]].concat();
    let response = client.post(REPLACE_PATH, &form).await.with_context(|| file.display().to_string())?;
    request::print_warnings(&response);
    let id = Job::deserialize(&response["data"])?.id;
    eprint_line(format_args!("Started the preview {id}, which changes nothing."));

    let job = follow(client, &id, matches).await?;
    job.check_state()?;
    if !job.rule_error.is_empty() {
        eprint_line(&job.rule_error);
    }

    let removed: u64 = job.changes.iter().map(|changes| changes.removed).sum();
    let unnamed = removed.saturating_sub(job.removed_series.values().sum());
    ensure!(
        unnamed == 0,
        "{unnamed} samples would be removed from series that the preview could not name. Nothing was changed. Use a \
         shorter range or fewer rules, or pass --yes to remove them unseen"
    );
    Ok(job)
}

/// Shows a job's progress until it ends, and then what it has changed and skipped.
async fn follow(client: &Client, id: &str, matches: &ArgMatches) -> anyhow::Result<Job> {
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

    if !job.skipped.is_empty() {
        eprint_line("To compute such times anyway, see the options in `pharos rules backfill --help`.");
    }

    if job.mode != "fill" && !Output::of(matches).is_json() {
        print_changes(&job)?;
    }
    Ok(job)
}

fn print_changes(job: &Job) -> anyhow::Result<()> {
    let row = |RuleChanges { rule, file, added, replaced, removed, example }: &RuleChanges| {
        let rule = if rule.is_empty() { "(other rules)" } else { rule.as_str() };
        [rule.to_owned(), file.clone(), added.to_string(), replaced.to_string(), removed.to_string(), example.clone()]
    };
    let table = section(["RULE", "FILE", "ADDED", "REPLACED", "REMOVED", "EXAMPLE"], job.changes.iter().map(row));
    print_line(format_args!("\n{}", table.as_deref().unwrap_or("No sample was found to differ.")))?;

    let rows = job.removed_series.iter().map(|(series, samples)| [samples.to_string(), series.clone()]);
    if let Some(table) = section(["REMOVED", "SERIES"], rows) {
        let hint = "If another server has recorded some of these series, pass --keep with a selector for them.";
        print_line(format_args!("\n{table}\n\n{hint}"))?;
    }
    Ok(())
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
        let file =
            if job.mode == "fill" { job.file } else { format!("{} ({})", job.file, job.mode).trim_start().to_owned() };
        [job.id, file, job.state, percent, time(job.filled_until), job.samples.to_string(), error]
    };
    let table =
        section(["ID", "FILE", "STATE", "PROGRESS", "FILLED UNTIL", "SAMPLES", "ERROR"], jobs.into_iter().map(row));
    Ok(print_line(table.as_deref().unwrap_or("There are no backfills."))?)
}

impl Job {
    /// Fails if the job has not reached its end.
    fn check_state(&self) -> anyhow::Result<()> {
        match self.state.as_str() {
            "done" => Ok(()),
            "canceled" => bail!("the backfill was canceled"),
            _ => bail!("the backfill has failed: {}", self.error),
        }
    }

    /// Also fails if any evaluation has failed or was skipped, and otherwise prints the job's warning.
    fn check(&self) -> anyhow::Result<()> {
        self.check_state()?;
        let failures = self.failed_evaluations.saturating_sub(self.skipped_evaluations);
        if failures > 0 {
            bail!("{failures} evaluations failed and have no samples: {}", self.rule_error);
        }
        if self.skipped_evaluations > 0 {
            bail!(
                "{} evaluations were skipped and have no new samples; all others are stored",
                self.skipped_evaluations
            );
        }

        if !self.rule_error.is_empty() {
            eprint_line(&self.rule_error);
        }
        Ok(())
    }

    fn percent(&self) -> String {
        format!("{}%", (self.progress * 100.0).floor())
    }
}
