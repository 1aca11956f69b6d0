//! The OTLP receiver, at `/api/v1/otlp/v1/metrics` and at Mimir's `/otlp/v1/metrics`.

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use pharos_ingest::otlp::{Admission, ExportError, ExportHeaders, Format};

use super::api::tenant_of;
use super::body::BodyError;
use super::error::{ApiError, with_retry_after};
use crate::http::HttpState;

pub async fn export(State(state): State<HttpState>, headers: HeaderMap, body: Body) -> Response {
    if !state.app.flags.web_otlp {
        let text = "otlp write receiver needs to be enabled with --web.enable-otlp-receiver\n";
        return (StatusCode::NOT_FOUND, text).into_response();
    }
    match store(&state, &headers, body).await {
        Ok(format) => success(format),
        Err(rejection) => rejection.into_response(),
    }
}

/// Returns an empty `ExportMetricsServiceResponse`.
fn success(format: Format) -> Response {
    let (media_type, body) = match format {
        Format::Protobuf => ("application/x-protobuf", ""),
        Format::Json => ("application/json", "{}"),
    };
    ([(header::CONTENT_TYPE, HeaderValue::from_static(media_type))], body).into_response()
}

/// The reason why an export was rejected.
enum Rejection {
    Tenant(ApiError),
    Body(BodyError),
    Export(ExportError),
}

/// Stores an export. All checks that do not need the body run before it is read.
async fn store(
    HttpState { app, bodies, .. }: &HttpState,
    headers: &HeaderMap,
    body: Body,
) -> Result<Format, Rejection> {
    let tenant = tenant_of(headers).map_err(Rejection::Tenant)?;
    let text = |name| headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
    let about =
        ExportHeaders { content_type: text(header::CONTENT_TYPE), content_encoding: text(header::CONTENT_ENCODING) };
    let admission = Admission::new(&app.receiver, about, app.otlp_settings()).map_err(Rejection::Export)?;
    let format = admission.format();
    let body = bodies.read(body, app.receiver.body_bytes_max()).await.map_err(Rejection::Body)?;
    admission.write(&tenant, body.bytes.clone()).await.map_err(Rejection::Export)?;
    Ok(format)
}

impl IntoResponse for Rejection {
    fn into_response(self) -> Response {
        let error = match self {
            Self::Tenant(error) => return error.into_response(),
            Self::Body(error) => return error.into_response(),
            Self::Export(error) => error,
        };
        with_retry_after((error.status(), format!("{error}\n")).into_response(), error.retry_after())
    }
}
