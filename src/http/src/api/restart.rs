//! `admin/cluster/restart_partitions` restarts partitions that have lost their quorum. It requires
//! `--web.enable-admin-api`.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_cluster::node::{PartitionRestart, PlanError, RestartError};
use pharos_cluster::status::NodeName;
use pharos_model::PartitionId;
use pharos_node::App;
use pharos_watch::Latest;
use serde_json::json;

use super::super::error::{ApiError, ErrorType};
use super::super::params::Params;
use super::admin::allowed;
use super::success;

/// Responds once the metadata group has committed the restarts. The chosen nodes carry them out afterwards.
pub(super) async fn partitions(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    allowed(&app)?;
    let parse = |text: &str| {
        let invalid = |_| ApiError::bad_data(format!("invalid parameter \"partition\": {text:?} is not a partition"));
        text.parse().map(PartitionId).map_err(invalid)
    };
    let requested: BTreeSet<PartitionId> = params.all("partition").map(parse).collect::<Result<_, _>>()?;
    let dry_run = params.flag("dry_run")?;
    let restarts = app.node.plan_restarts(requested).await.map_err(api_error)?;
    if !dry_run {
        app.node.commit_restarts(&restarts).await.map_err(api_error)?;
    }
    let meta = app.node.meta();
    // The read waits until the local replica includes the change. If it times out, the change is still committed.
    let topology = meta.read_topology().await.unwrap_or_else(|_| meta.topology().latest());
    let row = |restart: &PartitionRestart| json!({"partition": restart.partition, "node": NodeName::from(restart.node), "source": restart.source});
    Ok(success(&json!({"partitions": restarts.iter().map(row).collect::<Vec<_>>(), "revision": topology.revision})))
}

fn api_error(error: RestartError) -> ApiError {
    match error {
        RestartError::Meta(error) => error.into(),
        RestartError::Plan(PlanError::NoSuchPartition { .. }) => ApiError::bad_data(error.to_string()),
        RestartError::Plan(_) | RestartError::Conflict { .. } => ApiError::new(ErrorType::Execution, error.to_string()),
    }
}
