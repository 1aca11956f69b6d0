//! `pharos cluster …`: shows the status of a cluster, drains and removes nodes, adds partitions, and recovers from a
//! lost quorum.
//!
//! The cluster carries out every change by itself, except `recover`. A command only requests the change and then polls
//! until it is complete, so it can be interrupted at any time and run again.

mod cells;
mod config;
mod eras;
mod join_token;
mod progress;
mod recover;
mod removal;
mod restart;
mod retention;
mod safety;
mod table;
mod uptake;
mod wait_state;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::{Arg, ArgAction, ArgMatches, Command};
use pharos_cluster::status::{ClusterStatus, NodeName};
use pharos_node::config::Difference;
use serde_json::Value;

use super::client::{Client, connection_args};
use super::output::{self, Output};
use super::{confirm, duration, print_line};
use progress::Wait;

/// Timeout of one request. It is longer than the metadata group's own timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn command() -> Command {
    let node = || {
        let help = "The node's id, a prefix of the id (at least four digits), or its peer or HTTP address.";
        Arg::new("node").value_name("NODE").required(true).help(help)
    };
    let timeout = || {
        Arg::new("timeout")
            .long("timeout")
            .value_name("DURATION")
            .value_parser(duration)
            .help("Maximum time to wait, such as 30m; the cluster continues by itself. Default: no limit.")
    };

    Command::new("cluster")
        .about("Show the cluster status, remove nodes, add partitions, and manage the shared configuration")
        .subcommand_required(true)
        .args(connection_args())
        .arg(output::arg())
        .subcommand(
            Command::new("status")
                .about("Show nodes, partitions and moves in progress")
                .arg(
                    Arg::new("check")
                        .long("check")
                        .action(ArgAction::SetTrue)
                        .help("Exit with 1 if the status lists a problem, including a move that has not finished."),
                )
                .arg(
                    Arg::new("partitions")
                        .long("partitions")
                        .action(ArgAction::SetTrue)
                        .help("Show all partitions, not only those with a problem or a move."),
                ),
        )
        .subcommand(
            Command::new("drain")
                .about("Move all leaders and replicas off a node, and wait until it has none")
                .arg(node())
                .arg(timeout())
                .after_help("The node keeps working during the drain. Afterwards it can be stopped and removed. `undrain` reverts the drain."),
        )
        .subcommand(Command::new("undrain").about("Revert a drain: the node gets replicas again").arg(node()))
        .subcommand(
            Command::new("remove")
                .about("Remove a node permanently, and wait until its replicas are rebuilt elsewhere")
                .arg(node())
                .arg(
                    Arg::new("force")
                        .long("force")
                        .action(ArgAction::SetTrue)
                        .help("Remove the node even if partitions lose their quorum. THEY STOP UNTIL `restart-partitions`, AND MAY LOSE SAMPLES THAT ARE NOT YET IN THE OBJECT STORE."),
                )
                .args(confirm::args())
                .arg(timeout())
                .after_help("The node's id is never admitted again. To reuse the machine, start it with a new, empty --storage.path, and it joins as a new node."),
        )
        .subcommand(
            Command::new("rebalance")
                .about("Wait until replicas and leaders are balanced")
                .arg(timeout())
                .after_help(
                    "A cluster balances itself when a node joins, is drained or is removed, so this command starts nothing. It shows the remaining work and exits when that is done.",
                ),
        )
        .subcommand(
            Command::new("can-stop")
                .about("Wait until the node at --url can stop without costing a quorum")
                .arg(
                    Arg::new("lease")
                        .long("lease")
                        .value_name("DURATION")
                        .value_parser(duration)
                        .help("Also take the permission to stop, for 1s to 1h. The node counts as down for the others until it has restarted and caught up, or until this time has passed."),
                )
                .arg(
                    Arg::new("skip-start-check")
                        .long("skip-start-check")
                        .action(ArgAction::SetTrue)
                        .help("Do not check whether the node could start again, because it will start with other files or credentials. PHAROS_SKIP_START_CHECK=1 does the same."),
                )
                .arg(timeout())
                .after_help(
                    "Run it with --lease before you stop each node in a rolling restart. Without that flag it only \
                     asks, so several nodes can be told yes. A node that serves no requests can always stop, \
                     so that a broken node does not block its own repair.",
                ),
        )
        .subcommand(
            Command::new("can-shrink").about("Fail if more than this number of nodes hold replicas").arg(
                Arg::new("nodes")
                    .value_name("NODES")
                    .required(true)
                    .value_parser(clap::value_parser!(usize))
                    .help("The number of nodes that will keep running."),
            ).arg(timeout()),
        )
        .subcommands(eras::commands().map(|command| command.arg(timeout())))
        .subcommand(eras::cancel_command().arg(timeout()))
        .subcommand(cells::command().arg(timeout()))
        .subcommand(restart::command().arg(timeout()))
        .subcommand(join_token::command())
        .subcommand(recover::command())
        .subcommand(retention::command())
        .subcommand(config::command())
        .after_help(
            "Exit codes: 0 success; 1 rejected, failed, not finished within --timeout, or unhealthy with --check; 2 invalid usage.\n\n\
             Examples:\n  \
             pharos cluster status --url http://node-1:9090\n  \
             pharos cluster drain 4f2a\n  \
             pharos cluster remove node-3:9090\n  \
             pharos cluster config push prometheus.yml ./prometheus.yml",
        )
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let (command, matches) = matches.subcommand().expect("clap requires the subcommand");
    let client = Client::new(matches)?.with_timeout(REQUEST_TIMEOUT);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;

    runtime.block_on(async {
        match command {
            "status" => status(&client, matches).await,
            "drain" => drain(&client, matches).await,
            "undrain" => undrain(&client, matches).await,
            "remove" => remove(&client, matches).await,
            "can-stop" => safety::can_stop(&client, matches).await,
            "can-shrink" => safety::can_shrink(&client, matches).await,
            "grow" | "spread" | "unspread" => eras::run(&client, command, matches).await,
            "cancel-change" => eras::cancel(&client, matches).await,
            "use-cells" => cells::run(&client, matches).await,
            "restart-partitions" => restart::run(&client, matches).await,
            "join-token" => join_token::run(&client, matches).await,
            "recover" => recover::run(matches).await,
            "retention" => retention::run(&client, matches).await,
            "config" => config::run(&client, matches).await,
            _ => rebalance(&client, matches).await,
        }
    })
}

async fn status(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let data = client.get("status/cluster?growth=true").await?["data"].take();
    if Output::of(matches).is_json() {
        print_line(format_args!("{data:#}"))?;
    } else {
        let all = matches.get_flag("partitions");
        let differences: Vec<Difference> =
            serde_json::from_value(data["config_differences"].clone()).context("cannot parse the response")?;
        print_line(table::show(&read(data.clone())?, &differences, all))?;
        retention::describe_growth(&data["retention"]).into_iter().try_for_each(print_line)?;
    }
    let has_failed = matches.get_flag("check") && !read(data)?.problems().is_empty();
    Ok(ExitCode::from(u8::from(has_failed)))
}

async fn drain(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let changed = change(client, "drain", matches).await?;
    let node = changed.node.clone();
    let after = format!(
        "the drain continues: pharos cluster status shows its progress, pharos cluster undrain {} reverts it",
        node.as_str()
    );
    wait(client, matches, changed.revision, after, move |status| wait_state::drain(status, &node)).await
}

async fn undrain(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let changed = change(client, "undrain", matches).await?;
    Output::of(matches).success(format_args!(
        "node {} may hold replicas again; pharos cluster rebalance waits until it has its share",
        changed.node.as_str()
    ))?;
    Ok(ExitCode::SUCCESS)
}

async fn remove(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let is_forced = matches.get_flag("force");
    // Without force, the cluster refuses a removal that would cost anything.
    if confirm::is_attended(matches) && (is_forced || matches.get_flag("dry-run")) {
        let name = matches.get_one::<String>("node").expect("clap requires it");
        Output::of(matches).note(removal::preview(&fetch_status(client).await?, name))?;
        if !confirm::proceed(matches)? {
            return Ok(ExitCode::SUCCESS);
        }
    }

    let changed = change(client, "remove", matches).await?;
    let node = changed.node.clone();

    let after = format!(
        "node {} is removed, and its replicas are still being rebuilt: pharos cluster status shows the progress",
        node.as_str()
    );
    let progress = move |status: &ClusterStatus| {
        let blocked = removal::blocked(status, &node).filter(|_| is_forced);
        blocked.map_or_else(|| wait_state::removal(status, &node), wait_state::WaitState::Failed)
    };
    wait(client, matches, changed.revision, after, progress).await
}

async fn rebalance(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let after = "the cluster continues by itself: pharos cluster status shows the progress".to_owned();
    wait(client, matches, 0, after, wait_state::rebalance).await
}

/// The node that was changed, and the first status revision that includes the change.
struct Changed {
    node: NodeName,
    revision: u64,
}

async fn change(client: &Client, what: &str, matches: &ArgMatches) -> anyhow::Result<Changed> {
    let mut form = vec![("node", matches.get_one::<String>("node").cloned().unwrap_or_default())];
    if what == "remove" {
        form.push(("force", matches.get_flag("force").to_string()));
    }
    let response = client.post(&format!("admin/cluster/{what}"), &form).await?;
    let node =
        serde_json::from_value(response["data"]["node"].clone()).context("the response does not name the node")?;
    Ok(Changed { node, revision: response["data"]["revision"].as_u64().unwrap_or_default() })
}

async fn wait(
    client: &Client,
    matches: &ArgMatches,
    revision: u64,
    after: String,
    look: impl Fn(&ClusterStatus) -> wait_state::WaitState,
) -> anyhow::Result<ExitCode> {
    let timeout = matches.get_one::<Duration>("timeout").copied();
    Wait { client, output: Output::of(matches), timeout, revision, after }.until_done(|status, _| look(status)).await
}

async fn fetch_status(client: &Client) -> anyhow::Result<ClusterStatus> {
    read(client.get("status/cluster").await?["data"].take())
}

fn read(data: Value) -> anyhow::Result<ClusterStatus> {
    serde_json::from_value(data).context("cannot parse the status, the server runs a different version of Pharos")
}
