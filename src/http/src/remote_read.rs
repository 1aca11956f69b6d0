//! The remote read endpoint, `/api/v1/read`. It serves raw samples, including staleness markers, to other stores and
//! tools.
//!
//! All queries of a request are executed before the first byte is sent, so that an error gets its own HTTP status and
//! no response is truncated.

mod frames;
mod request;
mod samples;

use std::convert::Infallible;

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use pharos_ingest::compression::snappy_block_bytes;
use pharos_model::{LabelSet, ReadScope};
use pharos_node::{App, IndexRequest};
use pharos_query::engine::Reader;
use pharos_query::value::Series;
use pharos_query::warning::about_lookback;
use pharos_query::{QueryOptions, QueryOutcome, Value};
use pharos_remote_read::{PATH_HEADER, message};
use prost::Message;

use super::body::BodyError;
use super::error::ApiError;
use super::guarded_body::until_sent;
use super::params::use_start_timestamps;
use super::patterns;
use super::read_scope::{Scope, about_missing_tenants};
use super::warning_header::warning_headers;
use crate::HttpState;
use request::{BODY_BYTES_MAX, BODY_LIMITS, Request, RequestError, ResponseType, Selection};

/// The reason why a read was rejected.
enum Rejection {
    Api(ApiError),
    Body(BodyError),
    Request(RequestError),
    TooManySamples { max: usize },
}

impl From<ApiError> for Rejection {
    fn from(error: ApiError) -> Self {
        Self::Api(error)
    }
}

impl IntoResponse for Rejection {
    fn into_response(self) -> Response {
        let text = match self {
            Self::Api(error) => return error.into_plain(),
            Self::Body(error) => return error.into_response(),
            Self::Request(error @ RequestError::TooMany { .. }) => {
                return (StatusCode::PAYLOAD_TOO_LARGE, format!("{error}\n")).into_response();
            }
            Self::Request(error) => error.to_string(),
            Self::TooManySamples { max } => format!("exceeded sample limit ({max})"),
        };
        (StatusCode::BAD_REQUEST, format!("{text}\n")).into_response()
    }
}

pub(crate) async fn read(
    State(state): State<HttpState>,
    scope: Result<Scope, ApiError>,
    headers: HeaderMap,
    body: Body,
) -> Response {
    let scope = match scope {
        Ok(Scope(scope)) => scope,
        Err(error) => return error.into_plain(),
    };
    let counted = state.reads.count();
    let turn = match state.reads.enter(scope.first()).await {
        Ok(permit) => (counted, permit),
        Err(error) => return ApiError::from(error).into_plain(),
    };
    match respond(&state, scope, &headers, body).await {
        Ok(response) => until_sent(response, turn),
        Err(rejection) => rejection.into_response(),
    }
}

async fn respond(
    HttpState { app, bodies, .. }: &HttpState,
    scope: ReadScope,
    headers: &HeaderMap,
    body: Body,
) -> Result<Response, Rejection> {
    let external = app.external_labels();
    let body = bodies.read(body, BODY_BYTES_MAX).await.map_err(Rejection::Body)?;
    // The decoded matchers take about as much as the decompressed message, and stay until the queries have run.
    body.charge(snappy_block_bytes(&body.bytes, &BODY_LIMITS)).map_err(Rejection::Body)?;
    let bytes = body.bytes.clone();
    let labels = external.clone();
    let (request, _patterns) =
        patterns::parse(app, move || Request::read(&bytes, &labels).map_err(Rejection::Request)).await?;

    let read_path = headers.get(PATH_HEADER).and_then(|path| path.to_str().ok()).unwrap_or_default();
    let notes = about_missing_tenants(app, &scope).await;
    let selectors = request.queries.iter().map(|query| (&query.matchers[..], query.range.start_ms));
    let mut warnings = about_lookback(&scope, selectors);
    warnings.extend(app.observe_read(&scope, Reader::RemoteRead, request.queries.iter().map(|query| &query.matchers)));
    let warnings = warning_headers(&warnings, &notes);

    let options = QueryOptions {
        read_path: read_path.to_owned(),
        scope: Some(scope.clone()),
        is_unobserved: true,
        // The header lets a reader that knows only the older chunk encodings do without them.
        use_start_timestamps: Some(use_start_timestamps(headers)?.unwrap_or(app.flags.feature("st-storage"))),
        ..QueryOptions::default()
    };
    let mut outcomes = Vec::with_capacity(request.queries.len());
    for selection in request.queries {
        outcomes.push(select(app, &scope, options.clone(), selection).await?);
    }

    let response = match request.response_type {
        ResponseType::Samples => in_one_message(app, outcomes, &external)?,
        ResponseType::Chunks => in_frames(app, outcomes, external),
    };
    Ok((warnings, response).into_response())
}

/// Selected series, and the memory reservation that they are charged to.
struct Selected {
    series: Vec<Series>,
    memory: Box<dyn Send>,
}

async fn select(
    app: &App,
    scope: &ReadScope,
    options: QueryOptions,
    selection: Selection,
) -> Result<Selected, ApiError> {
    let Selection { matchers, range, only_labels } = selection;
    if range.is_empty() {
        return Ok(Selected { series: Vec::new(), memory: Box::new(()) });
    }

    if only_labels {
        let requested = |memory| IndexRequest {
            tenant: scope.first().clone(),
            matcher_sets: vec![matchers.clone()],
            range,
            limit: usize::MAX,
            memory,
            outage: None,
        };
        let (found, memory) =
            app.lookups.run(scope.first(), |memory| app.node.scoped(scope).series(requested(memory))).await?;
        let series = found.into_iter().map(|labels| Series { labels, ..Series::default() }).collect();
        return Ok(Selected { series, memory: Box::new(memory) });
    }

    let QueryOutcome { value, memory, .. } =
        app.engine.samples(scope.first(), matchers, range, options).await.map_err(|it| app.node.counted(it))?;
    let Value::Matrix(series) = value else { unreachable!("samples are a matrix") };
    Ok(Selected { series, memory: Box::new(memory) })
}

fn in_one_message(app: &App, outcomes: Vec<Selected>, external: &LabelSet) -> Result<Response, Rejection> {
    if let Some(max) = app.flags.remote_read.samples_max {
        let samples = |series: &Series| series.samples.len() + series.histograms.len();
        if outcomes.iter().any(|selected| selected.series.iter().map(samples).sum::<usize>() > max) {
            return Err(Rejection::TooManySamples { max });
        }
    }
    let results = outcomes.iter().map(|selected| samples::result(&selected.series, external)).collect();
    let message = message::ReadResponse { results }.encode_to_vec();
    let compressed = snap::raw::Encoder::new().compress_vec(&message);
    let compressed = compressed.map_err(|error| ApiError::new(super::error::ErrorType::Internal, error.to_string()))?;
    let headers = [
        (header::CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf")),
        (header::CONTENT_ENCODING, HeaderValue::from_static("snappy")),
    ];
    let memory: Vec<_> = outcomes.into_iter().map(|selected| selected.memory).collect();
    Ok(until_sent((headers, compressed).into_response(), memory))
}

/// Builds a streamed response. Chunks are encoded as the client reads them.
fn in_frames(app: &App, outcomes: Vec<Selected>, external: LabelSet) -> Response {
    let bytes_max = app.flags.remote_read.frame_bytes_max;
    let mut all = Vec::new();
    let mut memory = Vec::new();
    for (query, selected) in outcomes.into_iter().enumerate() {
        all.push((query, selected.series));
        memory.push(selected.memory);
    }
    let series = all.into_iter().flat_map(|(query, series)| series.into_iter().map(move |series| (query, series)));
    let frames = series.flat_map(move |(query, series)| {
        let frames = frames::of_series(&series, query, &external, bytes_max);
        frames.map(Ok::<_, Infallible>).collect::<Vec<_>>()
    });
    let body = Body::from_stream(futures::stream::iter(frames));
    let content_type = "application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse";
    let response = ([(header::CONTENT_TYPE, HeaderValue::from_static(content_type))], body).into_response();
    until_sent(response, memory)
}
