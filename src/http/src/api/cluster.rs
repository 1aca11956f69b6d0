//! `status/cluster` reports the state of the cluster, and `cluster/stop_lease` permits this node to stop.
//! `admin/cluster/*` drains, undrains and removes nodes, and requires `--web.enable-admin-api`.
//!
//! A change is acknowledged once the metadata group has committed it. The controller carries it out afterwards, which
//! takes time.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use pharos_cluster::member::STOP_LEASE_MAX;
use pharos_cluster::meta::MemberChange;
use pharos_cluster::status::{ClusterStatus, NodeName};
use pharos_model::NodeId;
use pharos_node::App;
use pharos_node::config::{ConfigReport, differences};
use pharos_watch::Latest;
use serde_json::{Value, json};

use super::super::error::{ApiError, ErrorType};
use super::super::params::Params;
use super::admin::allowed;
use super::success;

pub(crate) async fn status(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    let checks_start = params.flag("check_start")?;
    let measures_growth = params.flag("growth")? && !app.flags.node.is_only_alertmanager;
    let retention = &app.node.admin().retention_coordinator;
    let growth = async { if measures_growth { retention.unlimited_growth().await } else { None } };
    let (status, configs, growth) = tokio::join!(app.node.cluster_status(), app.config_reports(), growth);
    let status = ClusterStatus { auth_problems: app.auth.problems(app.clock.now_ms()), ..status };

    let mut response = with_configs(&status, &configs);
    response["node"] = json!(NodeName::from(app.node.id()));
    response["retention"] = json!(retention.report());
    if measures_growth {
        response["retention"]["growth"] = json!(growth);
    }
    if checks_start {
        response["start_obstacle"] = json!(start_obstacle(&app).await);
    }
    Ok(success(&response))
}

/// Returns why this node must not stop, if it could not start again.
async fn start_obstacle(app: &Arc<App>) -> Option<String> {
    let error = Box::pin(Arc::clone(app).start_error()).await?;
    Some(format!("this node could not start again: {error}"))
}

/// Returns the status with its `problems`, with each node's configuration report, and with `config_differences` for
/// nodes whose configurations differ.
fn with_configs(status: &ClusterStatus, configs: &[(NodeName, ConfigReport)]) -> Value {
    let mut response = json!(status);
    for (at, node) in status.nodes.iter().enumerate() {
        if let Some((_, config)) = configs.iter().find(|(name, _)| *name == node.id) {
            response["nodes"][at]["config"] = json!(config);
        }
    }
    response["problems"] = json!(status.problems());
    response["critical_zones"] = json!(status.critical_zones());
    response["config_differences"] = json!(differences(configs));
    response
}

pub(crate) async fn stop_lease(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    let duration = params.duration_ms("duration")?.map(|ms| Duration::from_millis(ms.max(0).unsigned_abs()));
    let duration = duration.filter(|duration| (Duration::from_secs(1)..=STOP_LEASE_MAX).contains(duration));
    let duration = duration.ok_or_else(|| ApiError::bad_data("the duration of a lease must be between 1s and 1h"))?;
    if !params.flag("skip_start_check")?
        && let Some(obstacle) = start_obstacle(&app).await
    {
        return Err(ApiError::new(ErrorType::Conflict, obstacle));
    }
    let leased = app.node.request_stop(duration).await.map_err(|reason| ApiError::new(ErrorType::Conflict, reason))?;
    Ok(success(&json!({"node": NodeName::from(app.node.id()), "leased": leased})))
}

pub(crate) async fn drain(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    let node = named_node(&app, &params).await?;
    change(&app, node, MemberChange::Drain(node)).await
}

pub(crate) async fn undrain(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    let node = named_node(&app, &params).await?;
    change(&app, node, MemberChange::Undrain(node)).await
}

pub(crate) async fn remove(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    let node = named_node(&app, &params).await?;
    let force = params.flag("force")?;
    if !force && let Some(reason) = in_use(&app.node.cluster_status().await, node) {
        return Err(ApiError::new(ErrorType::Execution, reason));
    }
    change(&app, node, MemberChange::Remove { node, force }).await
}

/// Checks that the admin API is enabled, and resolves the request's `node` parameter.
async fn named_node(app: &App, params: &Params) -> Result<NodeId, ApiError> {
    allowed(app)?;
    let name = params
        .get("node")
        .ok_or_else(|| ApiError::bad_data("no node parameter provided: specify which node to change"))?;
    Ok(app.node.meta().read_topology().await?.resolve_node(name)?)
}

async fn change(app: &App, node: NodeId, change: MemberChange) -> Result<Response, ApiError> {
    let meta = app.node.meta();
    meta.change_members(change, app.clock.now_ms()).await?;
    // The read waits until the local replica includes the change. If it times out, the change is still committed.
    let topology = meta.read_topology().await.unwrap_or_else(|_| meta.topology().latest());
    Ok(success(&json!({"node": NodeName::from(node), "revision": topology.revision})))
}

/// Returns the reason not to remove a live node that is still in use: its partitions would be one replica short until
/// they are rebuilt. A dead node is not checked here, because it has no replica to contribute. The metadata group
/// decides whether enough other replicas remain.
fn in_use(status: &ClusterStatus, node: NodeId) -> Option<String> {
    let name = NodeName::from(node);
    if status.drains.iter().any(|drain| drain.node == name && drain.done) {
        return None;
    }
    let member = status.nodes.iter().find(|member| member.id == name).filter(|member| member.alive)?;
    let holds = member.replicas + member.coming;
    let votes = status.metadata.voters.contains(&name) && status.nodes.len() > 1;
    if holds == 0 && member.leaders == 0 && !votes {
        return None;
    }
    let vote = if votes { ", and it votes in the metadata group" } else { "" };
    Some(format!(
        "node {} is alive, and {holds} partitions have a replica there{vote}: drain it first (pharos cluster drain {}) and wait until \
         the drain is complete, or force the removal",
        name.as_str(),
        name.as_str()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(replicas: usize, alive: bool) -> ClusterStatus {
        let node = |id: NodeId, replicas: usize, alive: bool| {
            json!({
                "id": NodeName::from(id), "state": "active", "since_ms": 0, "zone": "", "peer": "", "http": "", "alive": alive,
                "silence_ms": 0, "leaders": 0, "replicas": replicas, "coming": 0,
            })
        };
        let status = json!({
            "cluster": null, "revision": 1, "metadata": {"leader": NodeName::from(NodeId(1)), "voters": [NodeName::from(NodeId(1))]},
            "nodes": [node(NodeId(1), 3, true), node(NodeId(2), replicas, alive)], "nodes_removed": 0, "partitions": [], "drains": [],
            "left": {"replicas": 0, "leaders": 0},
        });
        serde_json::from_value(status).unwrap()
    }

    #[test]
    fn a_node_that_works_is_drained_before_it_is_removed() {
        let reason = in_use(&status(3, true), NodeId(2)).unwrap();
        assert!(
            reason.contains("3 partitions") && reason.contains("pharos cluster drain 0000000000000002"),
            "{reason}"
        );
        assert_eq!(in_use(&status(0, true), NodeId(2)), None);
        assert_eq!(in_use(&status(3, false), NodeId(2)), None, "a dead node has nothing to give");
        assert!(in_use(&status(0, true), NodeId(1)).unwrap().contains("votes"));
        let drained = |done: bool| {
            let drain = json!({
                "node": NodeName::from(NodeId(1)), "since_ms": 0, "leaders_left": 0, "replicas_left": 0, "moving": 0, "votes_in_metadata": !done,
                "done": done,
            });
            ClusterStatus { drains: vec![serde_json::from_value(drain).unwrap()], ..status(0, true) }
        };
        assert!(in_use(&drained(false), NodeId(1)).unwrap().contains("votes"), "another node is to have its vote");
        assert_eq!(in_use(&drained(true), NodeId(1)), None, "a vote that nobody else can have holds nothing up");
        assert_eq!(in_use(&status(0, true), NodeId(9)), None, "who that is, is for the metadata group to say");
    }
}
