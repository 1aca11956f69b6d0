//! `import`: receives the parts of TSDB blocks that `pharos import` sends.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use pharos_maintenance::import::ImportRefused;
use pharos_maintenance::import_part::{PART_BYTES_MAX, is_block_name};
use pharos_model::{TimeRange, TimestampMs};
use pharos_node::App;
use pharos_node::flags::{REMOTE_WRITE_RECEIVER, Senders};
use serde_json::json;

use super::super::body::BodyError;
use super::super::error::{ApiError, ErrorType};
use super::super::params::Params;
use super::super::patterns::parse_params;
use super::success;
use crate::HttpState;
use crate::authorization::Authorized;
use crate::push_client::PushClient;

/// Imports follow the flag of the remote-write receiver, because they also ingest samples.
fn check_client(app: &App, client: PushClient) -> Result<(), ApiError> {
    let reason =
        "remote write receiver needs to be enabled with --web.enable-remote-write-receiver, which imports also require";
    match app.flags.web_imports {
        Senders::Nobody => Err(ApiError::new(ErrorType::NotFound, reason)),
        senders => client.check_command(senders, REMOTE_WRITE_RECEIVER),
    }
}

/// Returns the import progress of `block`, and the time from which samples would be retained once samples up to
/// `newest` and `bytes` more bytes are imported.
pub(crate) async fn state(
    State(app): State<Arc<App>>,
    authorized: Authorized,
    client: PushClient,
    params: Params,
) -> Result<Response, ApiError> {
    check_client(&app, client)?;
    let block = params.get("block").filter(|name| is_block_name(name));
    let block = block.ok_or_else(|| ApiError::bad_data("parameter \"block\" must be the name of a block"))?;
    let newest_ms = params.time_or("newest", TimestampMs::MIN)?;
    let bytes = params.get("bytes").unwrap_or("0").parse::<u64>();
    let bytes = bytes.map_err(|error| ApiError::invalid_parameter("bytes", error))?;
    let state = app.node.admin().import_state(&authorized.tenant()?, block, newest_ms, bytes).await.map_err(refused)?;
    Ok(success(&state))
}

/// Returns when the tenant has samples of the series that `match[]` selects, so that an import does not double them.
pub(crate) async fn stored(
    State(app): State<Arc<App>>,
    authorized: Authorized,
    params: Params,
) -> Result<Response, ApiError> {
    let tenant = authorized.tenant()?;
    let read = |app: &App, params: &Params| params.selective_matcher_sets(&app.parser_options);
    let (mut matcher_sets, _patterns) = parse_params(&app, &params, read).await?;
    let range = TimeRange::new(params.required_time("start")?, params.required_time("end")?);
    let matchers = matcher_sets.pop().filter(|_| matcher_sets.is_empty() && !range.is_empty());
    let matchers =
        matchers.ok_or_else(|| ApiError::bad_data("pass one match[], and an end that is not before the start"))?;
    Ok(success(&app.stored_times(&tenant, matchers, range).await?))
}

/// Imports one part, and responds once the part is in the object store.
pub(crate) async fn part(
    State(HttpState { app, bodies, .. }): State<HttpState>,
    authorized: Authorized,
    client: PushClient,
    body: Body,
) -> Result<Response, ApiError> {
    check_client(&app, client)?;
    let tenant = authorized.tenant()?;
    let part = bodies.read(body, PART_BYTES_MAX).await.map_err(|error| match error {
        BodyError::TooLarge { .. } => ApiError::new(ErrorType::TooLarge, error.to_string()),
        _ => ApiError { message: error.to_string(), ..error.into() },
    })?;
    let samples = app.node.admin().import(&tenant, part.bytes.clone()).await.map_err(refused)?;
    Ok(success(&json!({"samples": samples})))
}

fn refused(refused: ImportRefused) -> ApiError {
    match refused.is_temporary {
        true => ApiError::temporary(refused.reason),
        false => ApiError::new(ErrorType::Execution, refused.reason),
    }
}
