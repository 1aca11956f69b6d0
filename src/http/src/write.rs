//! The remote-write receiver, at `/api/v1/write` and `/api/v1/push`.

mod label_split;
mod rate_charge;
mod sender;

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use pharos_ingest::receive::{WriteError, WriteSummary};
use pharos_ingest::remote_write::{Admission, RequestHeaders, Version};
use pharos_model::TenantId;
use pharos_node::flags::{REMOTE_WRITE_RECEIVER, Senders};
use pharos_remote_write::manager::CLUSTER_HEADER;

pub(super) use self::label_split::LabelSplit;
pub(super) use self::rate_charge::RateCharge;
pub(super) use self::sender::Sender;
use super::authorization::Authorized;
use super::body::BodyError;
use super::error::{ApiError, with_retry_after};
use super::push_client::PushClient;
use crate::HttpState;

pub(crate) async fn remote_write(
    State(state): State<HttpState>,
    authorized: Authorized,
    client: PushClient,
    request: Request,
) -> Response {
    let senders = state.app.flags.web_remote_write;
    if senders == Senders::Nobody {
        return (
            StatusCode::NOT_FOUND,
            "remote write receiver needs to be enabled with --web.enable-remote-write-receiver",
        )
            .into_response();
    }
    let (head, body) = request.into_parts();
    let sender = match authorized.tenant() {
        Ok(tenant) => Sender::new(&state.app, tenant, authorized.into_caller(), head),
        Err(error) => return error.into_response(),
    };
    if let Err(error) = client.check_push(senders, REMOTE_WRITE_RECEIVER) {
        sender.record_api_error(&error);
        return error.into_response();
    }

    let (version, written) = write(&state, &sender, body).await;
    match &written {
        Ok(_) => {}
        Err(WriteRejection::Tenant(error)) => sender.record_api_error(error),
        Err(WriteRejection::Body(error)) => sender.record_body_error(error),
        Err(WriteRejection::Write(error)) => sender.record_write_error(error),
    }

    let stored = stored(&written).unwrap_or_default();

    let mut response = match written {
        Ok(summary) if summary.is_wholly_deduplicated() => StatusCode::ACCEPTED.into_response(),
        Ok(_) => StatusCode::NO_CONTENT.into_response(),
        Err(rejection) => rejection.into_response(),
    };
    if version == Some(Version::Two) {
        put_counts(response.headers_mut(), stored);
    }
    response
}

/// Returns what a request has stored, or `None` if it failed as a whole.
fn stored(written: &Result<WriteSummary, WriteRejection>) -> Option<WriteSummary> {
    match written {
        Ok(summary) | Err(WriteRejection::Write(WriteError::PartlyRejected { stored: summary, .. })) => Some(*summary),
        Err(_) => None,
    }
}

/// Adds the counts of written data, which remote write 2.0 requires in every response. They include the duplicates of
/// an HA pair and the dropped series, which the sender would otherwise report as failures.
fn put_counts(headers: &mut HeaderMap, stored: WriteSummary) {
    let skipped = stored.deduplicated.plus(stored.dropped);
    for (name, count) in [
        ("x-prometheus-remote-write-samples-written", stored.samples - stored.histograms + skipped.floats),
        ("x-prometheus-remote-write-histograms-written", stored.histograms + skipped.histograms),
        ("x-prometheus-remote-write-exemplars-written", stored.exemplars + skipped.exemplars),
    ] {
        headers.insert(name, HeaderValue::from(count));
    }
}

/// The reason why a write was rejected.
enum WriteRejection {
    Tenant(ApiError),
    Body(BodyError),
    Write(WriteError),
}

/// Handles a write. Also returns the protocol version if the request was admitted.
async fn write(
    state: &HttpState,
    sender: &Arc<Sender>,
    body: Body,
) -> (Option<Version>, Result<WriteSummary, WriteRejection>) {
    match admit(state, sender).await {
        Ok((admission, charge)) => {
            let version = admission.version();
            let written = receive(state, admission, body).await;
            if let Some(charge) = charge {
                charge.finish(stored(&written).map(|stored| stored.samples));
            }
            (Some(version), written)
        }
        Err(rejection) => (None, Err(rejection)),
    }
}

/// Runs all checks that do not need the body, before it is read. The shares of a split request are charged one by one.
async fn admit<'a>(
    HttpState { app, fallback_samples, .. }: &'a HttpState,
    sender: &'a Arc<Sender>,
) -> Result<(Admission, Option<RateCharge<'a>>), WriteRejection> {
    let tenant = &sender.tenant;
    let headers = &sender.request.headers;
    // Only the default tenant is sent by remote write, so a cluster may write to itself under another tenant without a
    // loop.
    if *tenant == TenantId::anonymous() && headers.get(CLUSTER_HEADER).is_some_and(|from| from == app.node.cluster_id())
    {
        app.receiver.count_refused(&WriteError::OwnSender);
        return Err(WriteRejection::Write(WriteError::OwnSender));
    }
    let text = |name| headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
    let about =
        RequestHeaders { content_type: text(header::CONTENT_TYPE), content_encoding: text(header::CONTENT_ENCODING) };
    let admission = Admission::in_turn(&app.receiver, tenant, about).await.map_err(WriteRejection::Write)?;
    let admission =
        admission.with_rules(app.tenant_rules(tenant)).with_refusal_observer(sender.observer(tenant.clone()));
    if let Some(split) = LabelSplit::of_sender(sender, fallback_samples) {
        return Ok((admission.with_split(Some(split)), None));
    }

    app.node.limits().admit_write(tenant).map_err(|error| WriteRejection::Tenant(error.into()))?;
    let charge = RateCharge::new(&app.node, tenant, admission.submitted());
    Ok((admission, Some(charge)))
}

async fn receive(
    HttpState { app, bodies, .. }: &HttpState,
    mut admission: Admission,
    body: Body,
) -> Result<WriteSummary, WriteRejection> {
    let body = admission.upload(bodies.read(body, app.receiver.body_bytes_max())).await;
    let body = body.map_err(WriteRejection::Write)?.map_err(WriteRejection::Body)?;
    admission.with_memory(body.memory()).write(body.bytes.clone()).await.map_err(WriteRejection::Write)
}

impl IntoResponse for WriteRejection {
    fn into_response(self) -> Response {
        let error = match self {
            Self::Tenant(error) => return error.into_response(),
            Self::Body(error) => return error.into_response(),
            Self::Write(error) => error,
        };
        with_retry_after((error.status(), format!("{error}\n")).into_response(), error.retry_after())
    }
}
