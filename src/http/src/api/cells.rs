//! `admin/cluster/use_cells` moves the replicas of a cluster into cells. It requires `--web.enable-admin-api`.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_cluster::meta::{Cells, MemberState};
use pharos_cluster::placement::CellPreview;
use pharos_node::App;
use serde_json::json;

use super::super::error::{ApiError, ErrorType};
use super::super::params::Params;
use super::admin::allowed;
use super::success;

/// Responds with the preview once the metadata group has committed the cells. The controller moves the replicas afterwards.
pub(super) async fn use_cells(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    allowed(&app)?;
    let dry_run = params.flag("dry_run")?;
    let meta = app.node.meta();
    let mut topology = meta.read_topology().await?;

    let nodes = app.node.cluster_status().await.nodes;
    if let Some(down) = nodes.iter().find(|node| node.state == MemberState::Active && !node.alive) {
        let reason = format!("node {} is down: start or remove it first", down.id.as_str());
        return Err(ApiError::new(ErrorType::Execution, reason));
    }

    let (preview, cells) = CellPreview::of(&topology);
    let was_in_use = topology.cells.is_some();
    if !dry_run && !was_in_use {
        meta.set_cells(Cells::first(cells)).await?;
        topology = meta.read_topology().await?;
    }
    Ok(success(&json!({"preview": preview, "was_in_use": was_in_use, "revision": topology.revision})))
}
