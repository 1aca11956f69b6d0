//! `pharos cluster restart-partitions`: restarts the partitions that have lost their quorum.

use std::process::ExitCode;

use anyhow::Context;
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use pharos_cluster::node::RestartSource;
use pharos_cluster::status::{ClusterStatus, NodeName};
use serde::Deserialize;

use super::super::client::Client;
use super::super::output::Output;
use super::wait_state::{WaitState, count};
use super::{confirm, wait};

pub(super) fn command() -> Command {
    Command::new("restart-partitions")
        .about("Restart lost partitions from a surviving replica, or else from the object store")
        .arg(
            Arg::new("partition")
                .value_name("PARTITION")
                .action(ArgAction::Append)
                .value_parser(value_parser!(u16))
                .help("The partitions to restart. Default: all that are lost."),
        )
        .args(confirm::args())
        .after_help(
            "A partition is lost once `remove --force` has removed a quorum of its replicas. If the metadata group has \
             no quorum either, use `recover`.",
        )
}

#[derive(Deserialize)]
struct Restarts {
    partitions: Vec<Restart>,
    revision: u64,
}

#[derive(Deserialize, PartialEq)]
struct Restart {
    partition: u16,
    node: NodeName,
    source: RestartSource,
}

pub(super) async fn run(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let output = Output::of(matches);
    let requested: Vec<u16> = matches.get_many("partition").into_iter().flatten().copied().collect();
    let planned = request(client, &requested, Some(("dry_run", "true".to_owned()))).await?.partitions;
    if planned.is_empty() {
        output.success("no partition is lost")?;
        return Ok(ExitCode::SUCCESS);
    }

    planned.iter().map(describe).try_for_each(|line| output.note(line))?;
    if !confirm::proceed(matches)? {
        return Ok(ExitCode::SUCCESS);
    }

    let partitions: Vec<u16> = planned.iter().map(|restart| restart.partition).collect();
    let committed = request(client, &partitions, None).await?;
    // The cluster may have changed while the user read the plan.
    committed
        .partitions
        .iter()
        .filter(|restart| !planned.contains(restart))
        .map(describe)
        .try_for_each(|line| output.note(line))?;

    let after = "the restart continues: pharos cluster status shows its progress".to_owned();
    wait(client, matches, committed.revision, after, move |status| progress(status, &partitions)).await
}

async fn request(client: &Client, partitions: &[u16], option: Option<(&str, String)>) -> anyhow::Result<Restarts> {
    let form: Vec<_> = partitions.iter().map(|partition| ("partition", partition.to_string())).chain(option).collect();
    let mut response = client.post("admin/cluster/restart_partitions", &form).await?;
    serde_json::from_value(response["data"].take()).context("cannot parse the response")
}

fn describe(Restart { partition, node, source }: &Restart) -> String {
    let node = node.as_str();
    match source {
        RestartSource::Replica => format!(
            "partition {partition} continues from its replica on node {node}.\n  \
             Writes that never reached this replica are lost, unless they are in the object store."
        ),
        RestartSource::ObjectStore => format!(
            "partition {partition} has no replica left, and continues from the object store on node {node}.\n  \
             ITS SAMPLES THAT ARE NOT IN THE OBJECT STORE ARE LOST, and so is the state of its alerts."
        ),
    }
}

fn progress(status: &ClusterStatus, partitions: &[u16]) -> WaitState {
    let restarted = status.partitions.iter().filter(|partition| partitions.contains(&partition.partition));
    match restarted.filter(|partition| partition.leader.is_none()).count() {
        0 => WaitState::Done(format!(
            "{} restarted; pharos cluster rebalance waits until all replicas are rebuilt",
            count(partitions.len(), "partition")
        )),
        left => WaitState::Waits { left: format!("{} to restart", count(left, "partition")), details: String::new() },
    }
}
