//! `admin/cluster/grow`, `spread` and `unspread` change how series are assigned to partitions, and
//! `cancel_change` takes such a change back. They require `--web.enable-admin-api`, and respond once the metadata group has committed the request.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_maintenance::eras::{EraError, EraRequest, Reshape};
use pharos_model::schedule::PARTITIONS_MAX;
use pharos_model::tenant::ANONYMOUS;
use pharos_model::{SpreadTarget, TenantId};
use pharos_node::App;
use pharos_watch::Latest;
use serde_json::json;

use super::super::error::{ApiError, ErrorType};
use super::super::params::Params;
use super::admin::allowed;
use super::success;

pub(super) async fn grow(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    allowed(&app)?;
    let partitions = params.get("partitions").and_then(|text| text.parse().ok());
    let partitions = partitions.filter(|count| (1..=PARTITIONS_MAX).contains(count)).ok_or_else(|| {
        ApiError::bad_data(format!("parameter \"partitions\" must be a number from 1 to {PARTITIONS_MAX}"))
    })?;
    request(&app, &params, Reshape::Grow { partitions }).await
}

pub(super) async fn spread(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    allowed(&app)?;
    let (tenant, target) = named_target(&params)?;
    request(&app, &params, Reshape::Spread { tenant, target }).await
}

pub(super) async fn unspread(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    allowed(&app)?;
    let (tenant, target) = named_target(&params)?;
    request(&app, &params, Reshape::Unspread { tenant, target }).await
}

pub(super) async fn cancel(State(app): State<Arc<App>>) -> Result<Response, ApiError> {
    allowed(&app)?;
    let (era, layout) = app.node.eras().cancel().await.map_err(api_error)?;
    Ok(success(&json!({"era": era, "layout": layout, "revision": app.node.meta().topology().latest().revision})))
}

fn named_target(params: &Params) -> Result<(TenantId, SpreadTarget), ApiError> {
    let text = |name| params.get(name).filter(|text| !text.is_empty());
    let tenant = TenantId::new(text("tenant").unwrap_or(ANONYMOUS));
    let tenant = tenant.map_err(|error| ApiError::bad_data(format!("invalid parameter \"tenant\": {error}")))?;
    let job =
        text("job").ok_or_else(|| ApiError::bad_data("no job parameter provided: specify which job to change"))?;
    Ok((tenant, SpreadTarget { job: job.to_owned(), instance: text("instance").map(str::to_owned) }))
}

async fn request(app: &App, params: &Params, change: Reshape) -> Result<Response, ApiError> {
    let from_ms = params.get("start").map(|_| params.required_time("start")).transpose()?;
    let request = EraRequest { changes: vec![change], from_ms, force: params.flag("force")? };
    let era = app.node.eras().request(&request).await.map_err(api_error)?;
    Ok(success(&json!({"era": era, "revision": app.node.meta().topology().latest().revision})))
}

fn api_error(error: EraError) -> ApiError {
    match error {
        EraError::Meta(error) => error.into(),
        EraError::Shrink(_) | EraError::Unspread(_) | EraError::TooFarAhead => ApiError::bad_data(error.to_string()),
        EraError::Memory(_) | EraError::NothingToCancel | EraError::InEffect => {
            ApiError::new(ErrorType::Execution, error.to_string())
        }
    }
}
