//! `pharos cluster grow`, `spread` and `unspread`, and the lines of the status that describe their effects.

use std::process::ExitCode;

use anyhow::Context;
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use pharos_cluster::meta::MemberState;
use pharos_cluster::placement::replication_factor;
use pharos_cluster::status::ClusterStatus;
use pharos_model::Era;

use super::super::client::Client;
use super::super::table::time;
use super::wait;
use super::wait_state::{WaitState, count};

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
        Arg::new("start").long("start").value_name("TIME").help(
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
    .map(|command| command.args(common.clone()))
}

pub(super) async fn run(client: &Client, command: &str, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let mut form = vec![("force", matches.get_flag("force").to_string())];
    let texts: &[&str] = if command == "grow" { &["start"] } else { &["start", "job", "instance", "tenant"] };
    form.extend(texts.iter().filter_map(|name| Some((*name, matches.get_one::<String>(name)?.clone()))));
    if command == "grow" {
        form.extend(matches.get_one::<u16>("partitions").map(|partitions| ("partitions", partitions.to_string())));
    }
    let response = client.post(&format!("admin/cluster/{command}"), &form).await?;
    let number = |field: &str| response["data"][field].as_u64().context("cannot parse the response");
    let (era, revision) = (number("era")? as usize, number("revision")?);
    let after = "the change continues: pharos cluster status shows its progress".to_owned();
    wait(client, matches, revision, after, move |status| progress(status, era)).await
}

fn progress(status: &ClusterStatus, number: usize) -> WaitState {
    match number.checked_sub(1).map(|at| status.eras.get(at)) {
        None => WaitState::Done("nothing to change".to_owned()),
        Some(Some(era)) => WaitState::Done(describe(era)),
        Some(None) => WaitState::Waits { left: remaining_work(status), details: String::new() },
    }
}

/// Returns the lines about the newest era, the next one, and whether the cluster should grow.
pub(super) fn status_lines(status: &ClusterStatus) -> Vec<String> {
    let mut lines = Vec::from_iter(status.eras.last().map(describe));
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
    let wanted = replication_factor(status.nodes.iter().filter(|node| node.state == MemberState::Active).count());
    match status.partitions.iter().map(|it| wanted.saturating_sub(it.replicas.len())).sum() {
        0 => "waiting for all partitions and the state backup".to_owned(),
        missing => format!("{} to create", count(missing, "replica")),
    }
}

fn describe(era: &Era) -> String {
    let mut text = format!("samples from {} on use {}", time(era.from_ms), count(era.partitions.into(), "partition"));
    for (tenant, target) in era.spread.iter().flat_map(|(tenant, all)| all.iter().map(move |it| (tenant, it))) {
        let instance = target.instance.as_ref().map_or("all instances".to_owned(), |it| format!("instance {it:?}"));
        text.push_str(&format!("\n  spread: tenant {tenant}, job {:?}, {instance}", target.job));
    }
    text
}
