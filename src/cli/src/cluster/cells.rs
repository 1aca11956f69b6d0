//! `pharos cluster use-cells`, and the lines of the status about cells.

use std::process::ExitCode;

use anyhow::Context;
use clap::{ArgMatches, Command};
use pharos_cluster::meta::MemberState;
use pharos_cluster::placement::{CellPreview, REPLICATION_FACTOR_MAX};
use pharos_cluster::status::{ClusterStatus, NodeName};
use serde::Deserialize;

use super::super::client::Client;
use super::super::output::Output;
use super::wait_state::{self, count};
use super::{confirm, wait};

pub(super) fn command() -> Command {
    Command::new("use-cells")
        .about("Move the replicas into cells of three nodes, so that fewer double failures cost a quorum")
        .args(confirm::args())
        .after_help("Clusters that were created by release 0.3.0 or later have cells already.")
}

#[derive(Deserialize)]
struct Outcome {
    preview: CellPreview,
    was_in_use: bool,
    revision: u64,
}

pub(super) async fn run(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let output = Output::of(matches);
    let mut outcome = request(client, &[("dry_run", "true".to_owned())]).await?;
    if outcome.was_in_use && outcome.preview.replicas_to_move == 0 {
        output.success("the cluster uses cells already")?;
        return Ok(ExitCode::SUCCESS);
    }

    output.note(describe(&outcome.preview))?;
    // A command that was interrupted only resumes its wait.
    if !outcome.was_in_use || matches.get_flag("dry-run") {
        if !confirm::proceed(matches)? {
            return Ok(ExitCode::SUCCESS);
        }
        outcome = request(client, &[]).await?;
    }

    let after = "the replicas continue to move: pharos cluster status shows the progress".to_owned();
    wait(client, matches, outcome.revision, after, wait_state::rebalance).await
}

async fn request(client: &Client, form: &[(&str, String)]) -> anyhow::Result<Outcome> {
    let mut response = client.post("admin/cluster/use_cells", form).await?;
    serde_json::from_value(response["data"].take()).context("cannot parse the response")
}

fn describe(preview: &CellPreview) -> String {
    let share = |pairs: usize| format!("{pairs} ({:.0}%)", 100.0 * pairs as f64 / preview.node_pairs.max(1) as f64);
    format!(
        "The cluster gets {} on {}, and {} of {} replicas move.\n\
         Of {} of nodes, {} cost a quorum if both fail, and {} will afterwards.",
        count(preview.cells, "cell"),
        count(preview.nodes, "node"),
        preview.replicas_to_move,
        preview.replicas,
        count(preview.node_pairs, "pair"),
        share(preview.fatal_pairs_before),
        share(preview.fatal_pairs_after),
    )
}

/// Lists the cells if there are several, or recommends them if there could be.
pub(super) fn status_lines(status: &ClusterStatus) -> Option<String> {
    let Some(cells) = &status.cells else {
        let active = status.nodes.iter().filter(|node| node.state == MemberState::Active).count();
        let advice = "With cells, fewer double failures would cost a quorum. For a preview, run\n\
                      `pharos cluster use-cells --dry-run`.";
        return (active >= 2 * REPLICATION_FACTOR_MAX).then(|| advice.to_owned());
    };

    let line = |nodes: &Vec<NodeName>| {
        let names = nodes.iter().map(|node| node.short(status.nodes.iter().map(|node| &node.id)));
        format!("cell {}", Vec::from_iter(names).join(" "))
    };
    (cells.len() > 1).then(|| Vec::from_iter(cells.iter().map(line)).join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_preview_has_the_moves_and_the_shares_of_fatal_pairs() {
        let preview = CellPreview {
            nodes: 9,
            cells: 3,
            replicas: 216,
            replicas_to_move: 96,
            node_pairs: 36,
            fatal_pairs_before: 27,
            fatal_pairs_after: 9,
        };
        let expected = "The cluster gets 3 cells on 9 nodes, and 96 of 216 replicas move.\n\
                        Of 36 pairs of nodes, 27 (75%) cost a quorum if both fail, and 9 (25%) will afterwards.";
        assert_eq!(describe(&preview), expected);
    }
}
