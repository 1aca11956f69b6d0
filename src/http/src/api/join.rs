//! `admin/cluster/join_token` issues a token, with which a new node gets the settings and the key at `cluster/join`.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use http::request::Parts;
use pharos_model::time::rfc3339;
use pharos_node::App;
use pharos_node::joining::{JoinError, STORE_MARK_HEADER, TOKEN_LIFETIME_DEFAULT, TOKEN_LIFETIME_MAX, issue_token};
use serde_json::json;
use tracing::info;

use super::super::authorization::credentials::of_scheme;
use super::super::connections::ClientAddress;
use super::super::error::{ApiError, ErrorType};
use super::super::params::Params;
use super::admin::allowed;
use super::success;

pub(crate) async fn token(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    allowed(&app)?;
    let lifetime = params.duration_ms("ttl")?.map(|ms| Duration::from_millis(ms.max(0).unsigned_abs()));
    let lifetime = lifetime.unwrap_or(TOKEN_LIFETIME_DEFAULT);
    if !(Duration::from_secs(1)..=TOKEN_LIFETIME_MAX).contains(&lifetime) {
        return Err(ApiError::invalid_parameter("ttl", "must be between 1s and 7d"));
    }

    let token = issue_token(&app.flags, app.clock.now_ms(), lifetime).map_err(refusal)?;
    let expires = rfc3339(token.expires_ms);
    info!(expires, "issued a join token");
    Ok(success(&json!({"token": token.expose(), "expires": expires})))
}

/// The join token is the only credential of this route. It reads no body, because anybody can call it.
pub(crate) async fn join(State(app): State<Arc<App>>, request: Parts) -> Result<Response, ApiError> {
    let token = of_scheme(&request.headers, "bearer").unwrap_or_default();
    let mark = request.headers.get(STORE_MARK_HEADER).map(|mark| mark.to_str().unwrap_or_default());
    let invitation = app.invite(token, mark).map_err(refusal)?;

    if invitation.recovery_key.is_some() {
        let client = request.extensions.get::<ClientAddress>().map(|it| it.0.ip().to_string()).unwrap_or_default();
        info!(client, "gave the key of the cluster to the holder of a join token");
    }
    Ok(success(&invitation))
}

fn refusal(error: JoinError) -> ApiError {
    let kind = match error {
        JoinError::NoKey | JoinError::OwnWebCertificate => ErrorType::BadData,
        JoinError::Token(_) | JoinError::OtherStore => ErrorType::Forbidden,
    };
    ApiError::new(kind, error.to_string())
}
