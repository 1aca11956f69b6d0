//! `can-stop` and `can-shrink`, which wait until nodes can stop without costing a quorum.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::ArgMatches;
use http::StatusCode;
use pharos_cluster::status::{ClusterStatus, NodeName};
use pharos_model::causes::with_causes;
use pharos_model::duration::format_ms;

use super::super::client::{Client, ClientError};
use super::super::output::Output;
use super::progress::Wait;
use super::wait_state::{WaitState, count};
use super::{read, wait};

/// The Helm chart sets this instead of the flag, which the image of an older release would reject.
const SKIP_START_CHECK_VARIABLE: &str = "PHAROS_SKIP_START_CHECK";
/// Helm stores the new revision before it runs a hook, and leaves it pending if the hook fails.
const FREE_THE_RELEASE: &str = "If this has refused a `helm rollback`, first free the release with `helm rollback \
    --no-hooks RELEASE REVISION`, where REVISION is the one that `helm history RELEASE` lists as deployed";

pub(super) async fn can_stop(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let output = Output::of(matches);
    let data = match client.get("status/cluster").await {
        Ok(mut response) => response["data"].take(),
        Err(ClientError::NotJson { status: StatusCode::INTERNAL_SERVER_ERROR, .. }) => {
            output
                .failure("this node could not start again: status 500 means that its --web.config.file is invalid")?;
            return Ok(ExitCode::FAILURE);
        }
        Err(error) if error.is_transient() => {
            output.success(format_args!("the node is not serving, so it can stop: {}", with_causes(&error)))?;
            return Ok(ExitCode::SUCCESS);
        }
        Err(error) => return Err(error.into()),
    };

    let node: NodeName = serde_json::from_value(data["node"].clone()).context("cannot parse the response")?;
    let after = "stopping the node now would cost a quorum, or it could not start again".to_owned();
    let timeout = matches.get_one::<Duration>("timeout").copied();
    let waiting = Wait { client, output, timeout, revision: 0, after };

    let skips_start_check =
        matches.get_flag("skip-start-check") || std::env::var(SKIP_START_CHECK_VARIABLE).is_ok_and(|it| it == "1");
    let request = StopRequest { client, node, skips_start_check };
    match matches.get_one::<Duration>("lease") {
        Some(&lease) => waiting.until(async || Ok(Some(request.take_lease(lease).await?))).await,
        None => waiting.until(async || Ok(Some(request.ask().await?))).await,
    }
}

struct StopRequest<'a> {
    client: &'a Client,
    node: NodeName,
    skips_start_check: bool,
}

impl StopRequest<'_> {
    async fn ask(&self) -> anyhow::Result<WaitState> {
        let Self { client, node, skips_start_check } = self;
        let data = client.get(&format!("status/cluster?check_start={}", !skips_start_check)).await?["data"].take();
        let start_obstacle = data["start_obstacle"].as_str().map(str::to_owned);
        Ok(match start_obstacle.or(read(data)?.stop_obstacle(node)) {
            Some(left) => WaitState::Waits { left, details: String::new() },
            None => WaitState::Done(format!("node {} can stop", node.as_str())),
        })
    }

    async fn take_lease(&self, lease: Duration) -> Result<WaitState, ClientError> {
        let Self { client, node, skips_start_check } = self;
        let duration = format_ms(i64::try_from(lease.as_millis()).unwrap_or(i64::MAX));
        let parameters = [("duration", duration.clone()), ("skip_start_check", skips_start_check.to_string())];
        match client.post("cluster/stop_lease", &parameters).await {
            Ok(response) if response["data"]["leased"] == true => {
                Ok(WaitState::Done(format!("node {} can stop within {duration}", node.as_str())))
            }
            Ok(_) => Ok(WaitState::Done(format!("node {} can stop", node.as_str()))),
            Err(ClientError::Refused { status: StatusCode::CONFLICT, text, .. }) => {
                Ok(WaitState::Waits { left: text, details: String::new() })
            }
            Err(error) => Err(error),
        }
    }
}

pub(super) async fn can_shrink(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let nodes = *matches.get_one::<usize>("nodes").expect("clap requires it");
    let after = format!("the cluster did not report its status. {FREE_THE_RELEASE}");
    wait(client, matches, 0, after, move |status| shrinks_to(status, nodes)).await
}

/// Returns whether the cluster can be cut to `nodes` nodes without stopping one that holds replicas.
fn shrinks_to(status: &ClusterStatus, nodes: usize) -> WaitState {
    match status.nodes.iter().filter(|node| node.replicas + node.coming > 0).count() {
        holding if holding <= nodes => WaitState::Done(format!("the replicas are on {}", count(holding, "node"))),
        holding => WaitState::Failed(format!(
            "{holding} nodes hold replicas, so stopping all but {nodes} could lose data: drain and remove the others \
             first. {FREE_THE_RELEASE}"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::super::wait_state::tests::status;
    use super::*;

    #[test]
    fn a_cluster_can_shrink_only_by_nodes_without_replicas() {
        let mut status = status();
        assert!(matches!(shrinks_to(&status, 3), WaitState::Done(_)));
        assert!(matches!(shrinks_to(&status, 2), WaitState::Failed(_)));
        status.nodes[2].replicas = 0;
        assert!(matches!(shrinks_to(&status, 2), WaitState::Done(_)));
    }
}
