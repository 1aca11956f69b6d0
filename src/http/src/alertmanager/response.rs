//! Responses in the Alertmanager's format. Results are JSON without an envelope, errors are JSON strings, and schema
//! violations are objects with a code and a message.

use std::time::Duration;

use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, Method, StatusCode, header};
use pharos_alertmanager::mute::silence::SilenceError;
use pharos_model::causes::with_causes;
use pharos_node::silences::WriteError;
use serde::Serialize;
use serde_json::json;

use super::super::api::json_response;
use super::super::body::BodyError;
use super::super::error::{ApiError, with_retry_after};

/// Error codes of the schema validation. They are not HTTP status codes.
pub(super) const WRONG_TYPE: u16 = 601;
const MISSING: u16 = 602;
pub(super) const TOO_FEW_ITEMS: u16 = 612;

/// The reason why a request was rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Rejection {
    Text {
        status: StatusCode,
        text: String,
        retry_after: Option<Duration>,
    },
    /// The request violates the schema.
    Schema {
        code: u16,
        message: String,
    },
    /// The silence does not exist.
    NotFound,
}

impl Rejection {
    pub(super) fn bad_request(text: impl ToString) -> Self {
        Self::Text { status: StatusCode::BAD_REQUEST, text: text.to_string(), retry_after: None }
    }

    pub(super) fn missing(field: &str) -> Self {
        Self::Schema { code: MISSING, message: format!("{field} in body is required") }
    }

    pub(super) fn tenant_not_configured() -> Self {
        let text = "the Alertmanager is not configured for this tenant: post a configuration to /mimir/api/v1/alerts";
        Self::Text { status: StatusCode::PRECONDITION_FAILED, text: text.to_owned(), retry_after: None }
    }

    pub(super) fn not_configured() -> Self {
        let text = "the Alertmanager is disabled because this cluster has no alertmanager.yml: set --alertmanager.config.file on each node, or configure all nodes with `pharos cluster config push alertmanager.yml FILE`, which needs --web.enable-admin-api";
        Self::Text { status: StatusCode::SERVICE_UNAVAILABLE, text: text.to_owned(), retry_after: None }
    }
}

impl IntoResponse for Rejection {
    fn into_response(self) -> Response {
        let (status, body, retry_after) = match self {
            Self::Text { status, text, retry_after } => (status, json!(text), retry_after),
            Self::Schema { code, message } => {
                let status = StatusCode::from_u16(code).ok().filter(|_| code < 600);
                let status = status.unwrap_or(StatusCode::UNPROCESSABLE_ENTITY);
                (status, json!({"code": code, "message": message}), None)
            }
            Self::NotFound => return StatusCode::NOT_FOUND.into_response(),
        };
        let mut response = json_response(format!("{body}\n"));
        *response.status_mut() = status;
        with_retry_after(response, retry_after)
    }
}

impl From<ApiError> for Rejection {
    fn from(error: ApiError) -> Self {
        Self::Text { status: error.status(), text: error.message, retry_after: error.retry_after }
    }
}

impl From<BodyError> for Rejection {
    fn from(error: BodyError) -> Self {
        Self::Text { status: error.status(), text: error.to_string(), retry_after: error.retry_after() }
    }
}

impl From<WriteError> for Rejection {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Refused(SilenceError::NotFound) => {
                let text = SilenceError::NotFound.to_string();
                Self::Text { status: StatusCode::NOT_FOUND, text, retry_after: None }
            }
            WriteError::Refused(error) => Self::bad_request(error),
            WriteError::TenantLimit(_) => Self::bad_request(error),
            WriteError::Meta(error) => ApiError::from(error).into(),
            WriteError::Contended => ApiError::temporary(error.to_string()).into(),
            WriteError::Id(error) => {
                let status = StatusCode::INTERNAL_SERVER_ERROR;
                let text = with_causes(&error);
                Self::Text { status, text, retry_after: None }
            }
        }
    }
}

/// Returns a successful JSON response.
pub(super) fn json(value: &impl Serialize) -> Response {
    let mut body = serde_json::to_vec(value).expect("texts, numbers and lists of them have a form in JSON");
    body.push(b'\n');
    json_response(body)
}

pub(super) async fn unknown_path(uri: Uri) -> Rejection {
    Rejection::Schema { code: 404, message: format!("path /api/v2{} was not found", uri.path()) }
}

pub(super) fn wrong_method(method: &Method, allowed: &'static str) -> Response {
    let message = format!("method {method} is not allowed, but [{allowed}] are");
    let mut response = Rejection::Schema { code: 405, message }.into_response();
    response.headers_mut().insert(header::ALLOW, HeaderValue::from_static(allowed));
    response
}
