//! The routes of the Prometheus Pushgateway, below `/pushgateway`. Batch jobs push and delete groups of metrics, and
//! scrapers read all groups.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, put};
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use pharos_auth::Requirement::{Anonymous, Nothing};
use pharos_auth::Role::{Admin, Read, Write};
use pharos_cluster::proposer::ProposeError;
use pharos_ingest::compression::{BodyCollector, BodyLimits, Encoding};
use pharos_node::App;
use pharos_pushgateway::{
    Change, Command, Groups, InvalidPush, Labels, MetricFamily, PushResult, RequestError, as_json, as_protobuf,
    as_text, check_readable, check_size, group_labels, parse_protobuf, parse_text,
};
use pharos_replica::off_thread;
use pharos_write::pushgateway::PushError;
use serde_json::json;

use super::body::{BodyError, Buffered};
use super::error::{ApiError, ErrorType};
use super::federate::prefers_protobuf;
use crate::HttpState;
use crate::route_table::RouteTable;

/// The prefix of all Pushgateway paths.
pub(crate) const PREFIX: &str = "/pushgateway";
/// Maximum size of a body, before and after decompression. Metrics are several times larger as text than when stored in
/// a group.
const BODY_BYTES_MAX: usize = 8 << 20;
/// Parsed metrics take up to this many times the size of their body, and up to `PARSED_BYTES_MAX` because the parsers
/// stop at the size of a group.
const PARSED_EXPANSION: usize = 32;
const PARSED_BYTES_MAX: usize = 48 << 20;
const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";
const PROTOBUF: &str = "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited";

pub(crate) fn routes() -> RouteTable {
    RouteTable::default()
        .route("/metrics", Anonymous(Read), get(metrics))
        .route("/metrics/{*group}", Anonymous(Write), put(change).post(change).delete(change))
        .route("/api/v1/metrics", Anonymous(Read), get(groups))
        .route("/api/v1/admin/wipe", Anonymous(Admin), put(wipe))
        .route("/-/healthy", Nothing, get(healthy))
        .route("/-/ready", Nothing, get(healthy))
}

async fn healthy(State(app): State<Arc<App>>) -> Result<&'static str, Rejection> {
    check_enabled(&app).map(|()| "OK")
}

/// The reason why a request was rejected.
enum Rejection {
    Off,
    Request(RequestError),
    Body(BodyError),
    Invalid(String),
    Push(PushError),
}

impl IntoResponse for Rejection {
    fn into_response(self) -> Response {
        let (status, text) = match self {
            Self::Off => {
                (StatusCode::NOT_FOUND, "the Pushgateway needs to be enabled with --web.enable-pushgateway".to_owned())
            }
            Self::Request(error @ RequestError::NotFound) => (StatusCode::NOT_FOUND, error.to_string()),
            Self::Request(RequestError::Invalid(text)) | Self::Invalid(text) => (StatusCode::BAD_REQUEST, text),
            Self::Body(error) => return error.into_response(),
            Self::Push(PushError::Propose(ProposeError::TooLarge { .. })) => {
                (StatusCode::PAYLOAD_TOO_LARGE, InvalidPush::GroupTooLarge.to_string())
            }
            Self::Push(error) => (StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        };
        (status, format!("{text}\n")).into_response()
    }
}

fn check_enabled(app: &App) -> Result<(), Rejection> {
    if app.flags.web_pushgateway { Ok(()) } else { Err(Rejection::Off) }
}

async fn read(app: &App) -> Result<Arc<Groups>, Rejection> {
    check_enabled(app)?;
    app.node.pushgateway().pushed().await.map_err(Rejection::Push)
}

/// Serves the pushed metrics. Scrapers should use `honor_labels`.
async fn metrics(State(app): State<Arc<App>>, headers: HeaderMap) -> Result<Response, Rejection> {
    let groups = read(&app).await?;
    let (content_type, body) = off_thread(move || match prefers_protobuf(&headers) {
        true => (PROTOBUF, as_protobuf(&groups)),
        false => (TEXT, as_text(&groups).into_bytes()),
    })
    .await;
    Ok(([(header::CONTENT_TYPE, content_type)], body).into_response())
}

async fn groups(State(app): State<Arc<App>>) -> Result<Response, Rejection> {
    let groups = read(&app).await?;
    let response = off_thread(move || json!({"status": "success", "data": as_json(&groups)}).to_string()).await;
    Ok(([(header::CONTENT_TYPE, "application/json")], response).into_response())
}

async fn wipe(State(app): State<Arc<App>>) -> Result<Response, Rejection> {
    check_enabled(&app)?;
    if !app.flags.web_admin_api {
        return Ok(ApiError::new(ErrorType::Unavailable, "admin APIs disabled").into_response());
    }
    apply(&app, Change::Wipe).await?;
    Ok(StatusCode::ACCEPTED.into_response())
}

async fn change(
    State(HttpState { app, bodies, .. }): State<HttpState>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Rejection> {
    check_enabled(&app)?;

    // Decode the raw path before splitting it, so that an encoded slash also separates segments.
    let path = uri.path().split_once("/metrics").map_or("", |(_, path)| path);
    let mut path = decoded(path)?;
    // The Pushgateway redirects a path with a doubled slash to the one with a single slash.
    while path.contains("//") {
        path = path.replace("//", "/");
    }
    let group = group_labels(&path).map_err(Rejection::Request)?;

    if method == Method::DELETE {
        apply(&app, Change::Delete { group }).await?;
        return Ok(StatusCode::ACCEPTED.into_response());
    }

    let body = bodies.read(body, BODY_BYTES_MAX).await.map_err(Rejection::Body)?;
    let (checked, group, _body) = bodies.decode(move || (checked_families(&headers, &body, &group), group, body)).await;
    let families = match checked? {
        Ok(families) => families,
        Err(reason) => {
            // Recording the failure is best effort. The client gets the validation error either way.
            let _ = apply(&app, Change::failure(group)).await;
            return Err(invalid(reason));
        }
    };

    apply(&app, Change::Push { group, families, replace: method == Method::PUT }).await?;
    Ok(StatusCode::OK.into_response())
}

async fn apply(app: &App, change: Change) -> Result<(), Rejection> {
    let at_ns = app.clock.now_ms().saturating_mul(1_000_000);
    match app.node.pushgateway().push(&Command { at_ns, change }).await.map_err(Rejection::Push)? {
        PushResult::Done => Ok(()),
        PushResult::Refused(reason) => Err(invalid(reason)),
    }
}

fn invalid(reason: String) -> Rejection {
    Rejection::Invalid(format!("pushed metrics are invalid or inconsistent with existing metrics: {reason}"))
}

fn decoded(path: &str) -> Result<String, Rejection> {
    let mut bytes = Vec::with_capacity(path.len());
    let mut rest = path.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        rest = after;
        let mut byte = *first;
        if byte == b'%' {
            let digits = after.first_chunk::<2>().and_then(|digits| str::from_utf8(digits).ok());
            let decoded = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
            byte = decoded.ok_or_else(|| Rejection::Invalid("400 Bad Request".into()))?;
            rest = &after[2..];
        }
        bytes.push(byte);
    }
    String::from_utf8(bytes).map_err(|_| Rejection::Invalid("the path is not UTF-8".into()))
}

/// Decompresses, parses and validates the metrics in a body. The inner error is for a well-formed push that cannot be
/// stored, which counts as a failure of its group.
fn checked_families(
    headers: &HeaderMap,
    body: &Buffered,
    group: &Labels,
) -> Result<Result<BTreeMap<String, MetricFamily>, String>, Rejection> {
    let text = |name| headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok()).unwrap_or_default();
    let unpacked = unpack(text(header::CONTENT_ENCODING), &body.bytes).map_err(Rejection::Invalid)?;
    body.charge(unpacked.len() + PARSED_BYTES_MAX.min(PARSED_EXPANSION * unpacked.len())).map_err(Rejection::Body)?;
    match if is_protobuf(text(header::CONTENT_TYPE)) { parse_protobuf(&unpacked) } else { parse_text(&unpacked) } {
        Ok(families) => {
            let checked = check_size(group, &families).map_err(|error| error.to_string());
            Ok(checked.and_then(|()| check_readable(group, &families)).map(|()| families))
        }
        Err(error @ InvalidPush::GroupTooLarge) => Ok(Err(error.to_string())),
        Err(error) => Err(Rejection::Invalid(error.to_string())),
    }
}

fn unpack(encoding: &str, body: &[u8]) -> Result<Vec<u8>, String> {
    Ok(match encoding.to_ascii_lowercase().as_str() {
        "gzip" => {
            check_gzip(body)?;
            let limits = BodyLimits { compressed_bytes_max: BODY_BYTES_MAX, decompressed_bytes_max: BODY_BYTES_MAX };
            let mut collector = BodyCollector::new(Encoding::Gzip, limits, Vec::new());
            collector.push(body).and_then(|()| collector.finish()).map_err(|error| error.to_string())?
        }
        "snappy" => {
            let mut bytes = Vec::new();
            let max = BODY_BYTES_MAX as u64 + 1;
            let read = snap::read::FrameDecoder::new(body).take(max).read_to_end(&mut bytes);
            if read.map_err(|error| error.to_string())? > BODY_BYTES_MAX {
                return Err(format!("body size limit exceeded: more than {BODY_BYTES_MAX} bytes"));
            }
            bytes
        }
        _ => body.to_vec(),
    })
}

/// Checks that a body starts with a gzip header, with the Pushgateway's error messages.
fn check_gzip(body: &[u8]) -> Result<(), String> {
    const HEADER_BYTES: usize = 10;
    match body.len() {
        0 => Err("EOF".into()),
        1..HEADER_BYTES => Err("unexpected EOF".into()),
        _ if !body.starts_with(&[0x1f, 0x8b, 8]) => Err("gzip: invalid header".into()),
        _ => Ok(()),
    }
}

/// Returns whether the content type is delimited protobuf. Any other body is parsed as text.
fn is_protobuf(content_type: &str) -> bool {
    let mut parts = content_type.split(';').map(str::trim);
    let media = parts.next().unwrap_or_default();
    let parameters: Vec<_> = parts.filter_map(|part| part.split_once('=')).collect();
    let has = |name: &str, value: &str| {
        parameters.iter().any(|(own, given)| own.eq_ignore_ascii_case(name) && given.trim_matches('"') == value)
    };
    media.eq_ignore_ascii_case("application/vnd.google.protobuf")
        && has("encoding", "delimited")
        && has("proto", "io.prometheus.client.MetricFamily")
}
