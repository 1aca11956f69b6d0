//! The OTLP receiver, at `/api/v1/otlp/v1/metrics` and at Mimir's `/otlp/v1/metrics`.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use pharos_ingest::otlp::{Admission, ExportError, ExportHeaders, Format};
use pharos_ingest::receive::{WriteError, WriteSummary};
use pharos_node::flags::{OTLP_RECEIVER, Senders};
use serde::Serialize;

use super::authorization::Authorized;
use super::body::BodyError;
use super::error::{ApiError, with_retry_after};
use super::push_client::PushClient;
use super::write::{LabelSplit, RateCharge, Sender};
use crate::HttpState;

const PROTOBUF: &str = "application/x-protobuf";
const JSON: &str = "application/json";

pub(crate) async fn export(
    State(state): State<HttpState>,
    authorized: Authorized,
    client: PushClient,
    request: Request,
) -> Response {
    let senders = state.app.flags.web_otlp;
    if senders == Senders::Nobody {
        let text = "otlp write receiver needs to be enabled with --web.enable-otlp-receiver\n";
        return (StatusCode::NOT_FOUND, text).into_response();
    }
    let (head, body) = request.into_parts();
    let sender = match authorized.tenant() {
        Ok(tenant) => Sender::new(&state.app, tenant, authorized.into_caller(), head),
        Err(error) => return Rejection::Tenant(error).respond(format_of(&head.headers)),
    };
    if let Err(error) = client.check_push(senders, OTLP_RECEIVER) {
        sender.record_api_error(&error);
        return Rejection::Tenant(error).respond(format_of(&sender.request.headers));
    }

    match store(&state, &sender, body).await {
        Ok(response) => response,
        Err(rejection) => {
            rejection.record(&sender);
            rejection.respond(format_of(&sender.request.headers))
        }
    }
}

/// An `ExportMetricsServiceResponse`.
#[derive(prost::Message, Serialize)]
#[serde(rename_all = "camelCase")]
struct ExportResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "Option::is_none")]
    partial_success: Option<PartialSuccess>,
}

#[derive(prost::Message, Serialize)]
#[serde(rename_all = "camelCase")]
struct PartialSuccess {
    #[prost(int64, tag = "1")]
    rejected_data_points: i64,
    #[prost(string, tag = "2")]
    error_message: String,
}

fn encoded(format: Format, message: &(impl prost::Message + Serialize)) -> Response {
    let (media_type, body) = match format {
        Format::Protobuf => (PROTOBUF, message.encode_to_vec()),
        Format::Json => (JSON, serde_json::to_vec(message).expect("a response is plain data")),
    };
    ([(header::CONTENT_TYPE, media_type)], body).into_response()
}

/// The reason why an export was rejected.
enum Rejection {
    Tenant(ApiError),
    Body(BodyError),
    Export(ExportError),
}

/// Stores an export. All checks that do not need the body run before it is read.
async fn store(
    HttpState { app, bodies, fallback_samples, .. }: &HttpState,
    sender: &Arc<Sender>,
    body: Body,
) -> Result<Response, Rejection> {
    let tenant = &sender.tenant;
    let text = |name| sender.request.headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
    let about =
        ExportHeaders { content_type: text(header::CONTENT_TYPE), content_encoding: text(header::CONTENT_ENCODING) };

    let admission =
        Admission::in_turn(&app.receiver, tenant, about, app.otlp_settings(tenant)).await.map_err(Rejection::Export)?;
    // The shares of a split request are admitted and charged one by one.
    let split = LabelSplit::of_sender(sender, fallback_samples);
    let is_whole = split.is_none();
    if is_whole {
        app.node.limits().admit_write(tenant).map_err(|error| Rejection::Tenant(error.into()))?;
    }
    let admission = admission.with_rules(app.tenant_rules(tenant)).with_split(split);
    let mut admission = admission.with_refusal_observer(sender.observer(tenant.clone()));
    let format = admission.format();

    let body = admission.upload(bodies.read(body, app.receiver.body_bytes_max())).await;
    let body = body.map_err(Rejection::Export)?.map_err(Rejection::Body)?;
    let charge = is_whole.then(|| RateCharge::new(&app.node, tenant, admission.submitted()));
    let written = admission.with_memory(body.memory()).write(body.bytes.clone()).await;
    if let Some(charge) = charge {
        charge.finish(stored_samples(&written));
    }
    let partial_success = match written {
        Ok(_) => None,
        Err(ref error @ ExportError::Untranslated { refused, is_failure: false, .. }) => {
            Some(PartialSuccess { rejected_data_points: refused as i64, error_message: error.to_string() })
        }
        Err(error) => return Err(Rejection::Export(error)),
    };
    Ok(encoded(format, &ExportResponse { partial_success }))
}

/// Returns the number of samples that an export has stored, or `None` if it failed as a whole. If some points were not
/// translated, it counts the others.
fn stored_samples(written: &Result<WriteSummary, ExportError>) -> Option<usize> {
    match written {
        Ok(stored) | Err(ExportError::Write(WriteError::PartlyRejected { stored, .. })) => Some(stored.samples),
        Err(ExportError::Untranslated { refused, points, .. }) => Some(points.saturating_sub(*refused)),
        Err(_) => None,
    }
}

/// Returns the format of a request, or `None` if it is not one of OTLP.
fn format_of(headers: &HeaderMap) -> Option<Format> {
    let content_type = headers.get(header::CONTENT_TYPE)?.to_str().ok()?;
    match content_type.split(';').next()?.trim().to_ascii_lowercase().as_str() {
        PROTOBUF => Some(Format::Protobuf),
        JSON => Some(Format::Json),
        _ => None,
    }
}

/// A `google.rpc.Status`, which is the only form in which collectors and SDKs show the reason for an error. OTLP does
/// not use its `code`.
#[derive(prost::Message, Serialize)]
struct Status {
    #[prost(string, tag = "2")]
    message: String,
}

impl Rejection {
    fn record(&self, sender: &Sender) {
        match self {
            Self::Tenant(error) => sender.record_api_error(error),
            Self::Body(error) => sender.record_body_error(error),
            Self::Export(ExportError::Write(error)) => sender.record_write_error(error),
            // The observer has seen its points.
            Self::Export(ExportError::Untranslated { .. }) => {}
            Self::Export(error) => sender.record_status(error.status(), error.to_string()),
        }
    }

    /// Builds the response in the format of the request. A partly rejected request gets an error status, as in
    /// Prometheus, rather than 200 with `partial_success`, which few senders look at.
    fn respond(self, format: Option<Format>) -> Response {
        let (status, retry_after, message) = match self {
            Self::Tenant(error) => (error.status(), error.retry_after, error.message),
            Self::Body(error) => (error.status(), error.retry_after(), error.to_string()),
            Self::Export(error) => (error.status(), error.retry_after(), error.to_string()),
        };
        let body = match format {
            Some(format) => encoded(format, &Status { message }),
            None => format!("{message}\n").into_response(),
        };
        with_retry_after((status, body).into_response(), retry_after)
    }
}
