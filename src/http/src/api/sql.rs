//! The `sql` endpoint, and Arrow Flight SQL on the same listener.

use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use futures::{Stream, StreamExt, stream};
use http::{HeaderMap, header};
use http_body::Frame;
use http_body_util::StreamBody;
use pharos_model::TimeRange;
use pharos_node::{App, SqlCaller};
use pharos_query::sql::{Format, Output, StartSql, serve_flight};
use pharos_query::{QueryError, QueryOptions};

use super::query::{options, resolution};
use crate::abort::abort_after;
use crate::error::ApiError;
use crate::params::Params;
use crate::read_scope::{Scope, about_missing_tenants, lookback_warnings};
use crate::request_origin::RequestOrigin;
use crate::warning_header::{WARNINGS_HEADER, warning_headers};
use crate::{HttpState, flight_login};

/// The status is sent only after this much output, so that most failures get an ordinary error response.
const BUFFERED_BYTES: usize = 1 << 20;
const FLIGHT_REQUEST_BYTES_MAX: usize = 1 << 20;
const EMPTY_GRPC_MESSAGE: &[u8] = &[0; 5];

pub(crate) async fn run(
    State(app): State<Arc<App>>,
    Scope(scope): Scope,
    headers: HeaderMap,
    RequestOrigin(origin): RequestOrigin,
    params: Params,
) -> Result<Response, ApiError> {
    let format = Format::named(params.get("format").unwrap_or("json")).ok_or_else(|| {
        ApiError::invalid_parameter("format", "must be json, csv, exact-csv, spreadsheet, arrow or parquet")
    })?;
    let text =
        params.get("query").ok_or_else(|| ApiError::invalid_parameter("query", "a SQL statement is required"))?;
    let range = params.range()?;
    if range.is_empty() {
        return Err(ApiError::invalid_parameter("end", "end timestamp must not be before start time"));
    }

    let options =
        QueryOptions { origin: Some(origin), resolution: resolution(&app, &params)?, ..options(&params, &headers)?.0 };
    let rows_max = params.limit()?.unwrap_or(usize::MAX);

    let notes = about_missing_tenants(&app, &scope).await;
    let started = SqlCaller { app, scope, range, options }.export(text.to_owned(), rows_max, format);
    let (start, output) = started.await.map_err(|error| match error {
        QueryError::Parse(reason) => ApiError::bad_data(reason),
        other => other.into(),
    })?;
    Ok(respond(start, output, format, notes).await?)
}

async fn respond(
    mut start: Vec<u8>,
    mut output: Output,
    format: Format,
    notes: Vec<String>,
) -> Result<Response, QueryError> {
    let content_type = [(header::CONTENT_TYPE, format.content_type())];
    while start.len() < BUFFERED_BYTES {
        match output.next().await? {
            Some(bytes) => start.extend_from_slice(&bytes),
            None => return Ok((content_type, warning_headers(output.warnings(), &notes), start).into_response()),
        }
    }
    let headers = warning_headers(output.warnings(), &notes);
    let frames = stream::iter([Ok(Frame::data(Bytes::from(start)))]).chain(rest(output, format));
    let trailer = [(header::TRAILER, WARNINGS_HEADER)];
    Ok((content_type, headers, trailer, Body::new(StreamBody::new(frames))).into_response())
}

/// Streams the output. A failure is written into it, and then aborts the response.
fn rest(output: Output, format: Format) -> impl Stream<Item = Result<Frame<Bytes>, QueryError>> {
    let frames = stream::try_unfold(Some(output), |output| async move {
        let Some(mut output) = output else { return Ok(None) };
        while let Some(bytes) = output.next().await? {
            if !bytes.is_empty() {
                return Ok(Some((Frame::data(bytes), Some(output))));
            }
        }
        let warnings = warning_headers(output.warnings(), &[]);
        Ok::<_, QueryError>((!warnings.is_empty()).then(|| (Frame::trailers(warnings), None)))
    });
    frames.flat_map(move |frame| match frame {
        Ok(frame) => stream::iter([Ok(frame)]).left_stream(),
        Err(error) => abort_after(format.broken_end(&error), error).right_stream(),
    })
}

pub(crate) async fn flight(
    State(state): State<HttpState>,
    Scope(scope): Scope,
    RequestOrigin(origin): RequestOrigin,
    request: Request,
) -> Result<Response, ApiError> {
    let (parts, body) = request.into_parts();
    let is_login = parts.uri.path().ends_with("/Handshake") && parts.headers.contains_key(header::AUTHORIZATION);
    let bearer = if is_login { flight_login::issue(state.app.node.meta(), &parts.headers).await? } else { None };

    // Only these calls read their request. In the others, the client may wait for a response before it ends its own.
    let is_read = is_login
        || ["/GetFlightInfo", "/GetSchema", "/DoGet", "/DoAction"].iter().any(|it| parts.uri.path().ends_with(it));
    let message = state
        .bodies
        .read(if is_read { body } else { Body::from(EMPTY_GRPC_MESSAGE) }, FLIGHT_REQUEST_BYTES_MAX)
        .await?;

    let resolution = resolution(&state.app, &Params::default())?;
    let options = QueryOptions { origin: Some(origin), resolution, ..QueryOptions::default() };
    let notes = about_missing_tenants(&state.app, &scope).await;
    // The headers are sent before the scans are known, so they do not depend on the statement.
    let warnings = warning_headers(&lookback_warnings(&scope, &[], TimeRange::ALL.start_ms), &notes);
    let caller = SqlCaller { app: Arc::clone(&state.app), scope, range: TimeRange::ALL, options };
    let start: StartSql = Box::new(move |text, rows_max| caller.clone().start(text, rows_max));

    let mut response = serve_flight(start, Request::from_parts(parts, Body::from(message.bytes.clone()))).await;
    response.headers_mut().extend(bearer.map(|bearer| (header::AUTHORIZATION, bearer)));
    response.headers_mut().extend(warnings);
    Ok(response.map(Body::new))
}
