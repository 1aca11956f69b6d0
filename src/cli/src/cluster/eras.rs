//! `pharos cluster grow`, `spread`, `unspread` and `cancel-change`, and the lines of the status that describe their
//! effects.

use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use pharos_cluster::meta::MemberState;
use pharos_cluster::placement::replication_factor;
use pharos_cluster::status::ClusterStatus;
use pharos_model::tenant::ANONYMOUS;
use pharos_model::{Era, Schedule, SpreadTarget};
use serde::Deserialize;

use super::super::client::Client;
use super::super::output::Output;
use super::super::table::time;
use super::wait_state::{WaitState, count};
use super::{confirm, fetch_status, wait};

pub(super) fn commands() -> [Command; 3] {
    let partitions = Arg::new("partitions")
        .long("partitions")
        .value_name("N")
        .required(true)
        .value_parser(value_parser!(u16))
        .help("The new number of partitions. A whole multiple of the current number is cheapest to query.");

    let target = [
        Arg::new("job").long("job").value_name("JOB").required(true).help("The job label of the target."),
        Arg::new("instance")
            .long("instance")
            .value_name("INSTANCE")
            .help("Its instance label. Default: all instances."),
        Arg::new("tenant").long("tenant").value_name("TENANT").help("Its tenant. Default: anonymous."),
    ];

    let common = [
        crate::time_flag::arg(
            "start",
            "The sample time at which the change takes effect, rounded up to a block boundary. Default: the first \
             boundary that is at least 20 minutes ahead.",
        ),
        Arg::new("force")
            .long("force")
            .action(ArgAction::SetTrue)
            .help("Go ahead even if the heads may lack memory. NEW AND MOVED SERIES MAY THEN BE REFUSED."),
    ];

    [
        Command::new("grow").about("Add partitions to a running cluster").arg(partitions).after_help(
            "No data is rewritten. Partitions cannot be removed, and --cluster.partitions keeps its value.",
        ),
        Command::new("spread").about("Spread the series of a huge target over all partitions").args(target.clone()),
        Command::new("unspread").about("Keep the series of a target in one partition again").args(target),
    ]
    .map(|command| command.args(common.clone()).args(confirm::args()))
}

pub(super) fn cancel_command() -> Command {
    Command::new("cancel-change")
        .about("Cancel the newest grow, spread or unspread, unless samples already use it")
        .args(confirm::args())
        .after_help("Partitions that were already added stay idle, until the cluster grows again.")
}

pub(super) async fn run(client: &Client, command: &str, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    if confirm::is_attended(matches) {
        Output::of(matches).note(preview(&fetch_status(client).await?, command, matches)?)?;
        if !confirm::proceed(matches)? {
            return Ok(ExitCode::SUCCESS);
        }
    }
    let mut form = vec![("force", matches.get_flag("force").to_string())];
    let texts: &[&str] = if command == "grow" { &["start"] } else { &["start", "job", "instance", "tenant"] };
    form.extend(texts.iter().filter_map(|name| Some((*name, matches.get_one::<String>(name)?.clone()))));
    if command == "grow" {
        form.extend(matches.get_one::<u16>("partitions").map(|partitions| ("partitions", partitions.to_string())));
    }
    let response = client.post(&format!("admin/cluster/{command}"), &form).await?;
    let number = |field: &str| response["data"][field].as_u64().context("cannot parse the response");
    let era = number("era")? as usize;
    let revision = number("revision")?;
    let after = "the change continues: pharos cluster status shows its progress".to_owned();
    wait(client, matches, revision, after, move |status| progress(status, era)).await
}

/// The preview is made here, because a server of an earlier release would ignore a request for one and act.
fn preview(status: &ClusterStatus, command: &str, matches: &ArgMatches) -> anyhow::Result<String> {
    let schedule = schedule(status);
    let text = |name| matches.get_one::<String>(name).map(String::as_str).filter(|value| !value.is_empty());
    let newest = status.next_era.as_ref().map_or_else(|| schedule.era(schedule.newest_era()), |it| it.era.clone());
    let now = newest.partitions;

    let change = if command == "grow" {
        let wanted = *matches.get_one::<u16>("partitions").expect("clap requires it");
        if wanted < now {
            bail!("the cluster has {now} partitions, and partitions cannot be removed");
        }
        format!("The cluster grows from {now} to {wanted} partitions, on {}.", count(status.nodes.len(), "node"))
    } else {
        let tenant = text("tenant").unwrap_or(ANONYMOUS);
        let job = text("job").unwrap_or_default();
        let instance = text("instance");
        let target = describe_target(tenant, job, instance);
        let overlaps = |it: &SpreadTarget| {
            it.job == job && (instance.is_none() || it.instance.is_none() || it.instance.as_deref() == instance)
        };
        if command == "unspread" && !newest.spread.get(tenant).is_some_and(|all| all.iter().any(overlaps)) {
            bail!("the series of {target} are not spread: `pharos cluster status` lists those that are");
        }
        let place =
            if command == "spread" { format!("all {now} partitions") } else { "one partition per instance".to_owned() };
        format!("The series of {target} move to {place}.")
    };

    let start = text("start").map_or("at least 20 minutes ahead".to_owned(), |start| format!("from {start} on"));
    Ok(format!(
        "{change}\nThis applies from the first block boundary {start}. Series that move are in memory twice for over an \
         hour,\nand `pharos cluster cancel-change` works only until then."
    ))
}

pub(super) async fn cancel(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    if confirm::is_attended(matches) {
        let status = fetch_status(client).await?;
        let schedule = schedule(&status);
        let planned = match (status.next_era, schedule.newest_change()) {
            (Some(next), _) if schedule.cancellation().as_ref() != Some(&next.era) => next.era,
            (_, 0) => bail!("there is no change of the partitions to cancel"),
            (_, era) => schedule.era(era),
        };

        Output::of(matches).note(format_args!("This cancels the change by which {}", describe(&planned)))?;
        if !confirm::proceed(matches)? {
            return Ok(ExitCode::SUCCESS);
        }
    }

    let mut response = client.post("admin/cluster/cancel_change", &[]).await?;
    let Cancellation { era, layout, revision } =
        serde_json::from_value(response["data"].take()).context("cannot parse the response")?;

    let after = "the cancellation continues: pharos cluster status shows its progress".to_owned();
    let progress = move |status: &ClusterStatus| match status.eras.get(era.saturating_sub(1)) {
        None => WaitState::Waits { left: remaining_work(status), details: String::new() },
        Some(era) if era.has_layout_of(&layout) => {
            WaitState::Done(format!("the change is cancelled: {}", describe(era)))
        }
        Some(_) => WaitState::Failed("the change has taken effect, or was about to, and is not cancelled".to_owned()),
    };
    wait(client, matches, revision, after, progress).await
}

#[derive(Deserialize)]
struct Cancellation {
    era: usize,
    layout: Era,
    revision: u64,
}

fn schedule(status: &ClusterStatus) -> Schedule {
    Schedule::new(status.cluster.as_ref().map_or(0, |cluster| cluster.partitions), status.eras.as_slice().into())
}

fn progress(status: &ClusterStatus, number: usize) -> WaitState {
    match number.checked_sub(1).map(|at| status.eras.get(at)) {
        None => WaitState::Done("nothing to change".to_owned()),
        Some(Some(era)) if era.has_layout_of(&schedule(status).era(number - 1)) => {
            WaitState::Failed("the change was cancelled".to_owned())
        }
        Some(Some(era)) => WaitState::Done(describe(era)),
        Some(None) => WaitState::Waits { left: remaining_work(status), details: String::new() },
    }
}

/// Returns the lines about the newest era, the next one, and whether the cluster should grow.
pub(super) fn status_lines(status: &ClusterStatus) -> Vec<String> {
    let schedule = schedule(status);
    let newest = Some(schedule.newest_change()).filter(|era| *era > 0);
    let mut lines = Vec::from_iter(newest.map(|era| describe(&schedule.era(era))));
    if let Some(next) = &status.next_era {
        lines.push(format!("being prepared ({}):\n{}", remaining_work(status), describe(&next.era)));
    } else if let Some(partitions) = status.recommended_partitions {
        lines.push(format!(
            "There are too few partitions to balance the nodes. To add more, run\n\
             `pharos cluster grow --partitions={partitions}`."
        ));
    }
    lines
}

fn remaining_work(status: &ClusterStatus) -> String {
    if let Some(obstacle) = status.era_obstacle() {
        return obstacle.to_owned();
    }
    let wanted = replication_factor(status.nodes.iter().filter(|node| node.state == MemberState::Active).count());
    match status.partitions.iter().map(|it| wanted.saturating_sub(it.replicas.len())).sum() {
        0 => "waiting for all partitions and the state backup".to_owned(),
        missing => format!("{} to create", count(missing, "replica")),
    }
}

fn describe(era: &Era) -> String {
    let mut text = format!("samples from {} on use {}", time(era.from_ms), count(era.partitions.into(), "partition"));
    for (tenant, target) in era.spread.iter().flat_map(|(tenant, all)| all.iter().map(move |it| (tenant, it))) {
        text.push_str(&format!("\n  spread: {}", describe_target(tenant, &target.job, target.instance.as_deref())));
    }
    text
}

fn describe_target(tenant: &str, job: &str, instance: Option<&str>) -> String {
    let instance = instance.map_or("all instances".to_owned(), |instance| format!("instance {instance:?}"));
    format!("tenant {tenant}, job {job:?}, {instance}")
}
