//! Fetches one scrape body over HTTP, within the target's timeout and size limit.
//!
//! The limit applies to the uncompressed size and is enforced while the body streams in. A decompression bomb or an
//! endless body therefore uses no more memory than the limit, and all bodies together no more than their budget.

use std::io::{self, Write};
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use flate2::write::MultiGzDecoder;
use futures::future::BoxFuture;
use http::header::{ACCEPT, ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use pharos_config::ScrapeConfig;
use pharos_http_client::{HttpClient, RequestError, body_problem};
use pharos_overload::{Deadlines, ThreadTimes};
use reqwest::{Response, Url};

use super::ScrapeError;
use super::body_budget::{BodyBudget, BudgetedBody};
use super::fetch_timer::{FetchTimer, TimeoutCause};
use crate::exposition::negotiation::accept_header;

const TIMEOUT_HEADER: HeaderName = HeaderName::from_static("x-prometheus-scrape-timeout-seconds");
/// Number of compressed bytes that are decompressed before yielding to other tasks. They expand to at most 4 MiB.
const UNPACK_STEP_BYTES: usize = 4 << 10;
/// A timeout is blamed on the node if the body has waited for memory for this fraction (1/10) of it.
const BLAMED_WAIT_PART: u32 = 10;

/// A fetched body and its declared content type.
#[derive(Debug)]
pub(super) struct Fetched {
    pub(super) body: BudgetedBody,
    pub(super) content_type: Option<String>,
}

/// The settings of a target's scrape request.
#[derive(Clone, Debug)]
pub(super) struct Request {
    headers: HeaderMap,
    timeout: Duration,
    body_bytes_max: usize,
    budget: BodyBudget,
}

impl Request {
    pub(super) fn new(config: &ScrapeConfig, timeout: Duration, timeout_min: Duration, budget: BodyBudget) -> Self {
        let mut headers = HeaderMap::new();
        let accept = accept_header(&config.scrape_protocols, config.escaping());
        let seconds = pharos_model::number::format_f(timeout.as_secs_f64());
        headers.insert(ACCEPT, HeaderValue::try_from(accept).expect("an Accept header is printable"));
        let encoding = if config.enable_compression { "gzip" } else { "identity" };
        headers.insert(ACCEPT_ENCODING, HeaderValue::from_static(encoding));
        headers.insert(TIMEOUT_HEADER, HeaderValue::try_from(seconds).expect("a number is printable"));
        let limit = if config.body_size_limit.0 == 0 { budget.share_bytes() as u64 } else { config.body_size_limit.0 };
        let timeout = timeout.max(timeout_min);
        Self { headers, timeout, body_bytes_max: usize::try_from(limit).unwrap_or(usize::MAX), budget }
    }

    /// Sends the scrape request and reads the body. `expected_bytes` is the size of the previous body, and is
    /// updated for the next. A body that fails has at least the size that it reached. `direct` replaces the request.
    pub(super) async fn send(
        &self,
        client: &HttpClient,
        url: &Url,
        direct: Option<BoxFuture<'static, Result<Bytes, String>>>,
        deadlines: &Deadlines,
        expected_bytes: &mut usize,
    ) -> Result<Fetched, ScrapeError> {
        let timer = FetchTimer::new(deadlines, self.timeout, ThreadTimes::of_current_thread);
        let mut expired = pin!(timer.expired());
        let request = async {
            match direct {
                Some(text) => text.await.map(super::direct::response).map_err(ScrapeError::Body),
                None => client.get(url, &self.headers).await.map_err(ScrapeError::Request),
            }
        };
        let response = tokio::select! {
            biased;
            response = request => response?,
            _ = &mut expired => return Err(RequestError::timeout(url).into()),
        };
        if response.status() != StatusCode::OK {
            return Err(ScrapeError::Status(response.status()));
        }

        let header =
            |name| response.headers().get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
        let content_type = header(CONTENT_TYPE);
        let is_gzip = header(CONTENT_ENCODING).is_some_and(|encoding| encoding == "gzip");

        let declared_bytes = response.content_length().map_or(0, |bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        let mut body = self.budget.body(declared_bytes.max(*expected_bytes), self.body_bytes_max);
        let read = async {
            match is_gzip {
                true => read_gzip(response, &mut body, &timer).await,
                false => read_plain(response, &mut body, &timer).await,
            }
        };
        // The timer comes first, because a body that is always ready would use up the task's budget before it.
        let read = tokio::select! {
            biased;
            cause = expired => Err(cause),
            read = read => Ok(read),
        };

        let is_complete = matches!(read, Ok(Ok(()))) && !body.is_empty();
        *expected_bytes = if is_complete { body.len() } else { body.len().max(*expected_bytes) };
        match read {
            Ok(read) => read.map(|()| Fetched { body, content_type }),
            Err(_) if body.waited() >= self.timeout / BLAMED_WAIT_PART => Err(ScrapeError::BodyMemory),
            Err(TimeoutCause::OwnCpu) => Err(ScrapeError::BodyCpu),
            Err(TimeoutCause::Unknown) => Err(ScrapeError::BodyTimeout),
        }
    }
}

async fn read_plain(
    mut response: Response,
    body: &mut BudgetedBody,
    timer: &FetchTimer<'_>,
) -> Result<(), ScrapeError> {
    while let Some(chunk) = response.chunk().await.map_err(|e| ScrapeError::Body(body_problem(&e)))? {
        timer.count_received(chunk.len());
        body.write_all(&chunk).map_err(|_| ScrapeError::BodySizeLimit)?;
        body.charge_written().await;
    }
    Ok(())
}

async fn read_gzip(mut response: Response, body: &mut BudgetedBody, timer: &FetchTimer<'_>) -> Result<(), ScrapeError> {
    let mut decoder = MultiGzDecoder::new(body);
    let problem = |error: io::Error| match error.kind() {
        io::ErrorKind::FileTooLarge => ScrapeError::BodySizeLimit,
        io::ErrorKind::UnexpectedEof => ScrapeError::Body("unexpected EOF".into()),
        _ => ScrapeError::Body(format!("gzip: {error}")),
    };

    let mut is_empty = true;
    while let Some(chunk) = response.chunk().await.map_err(|e| ScrapeError::Body(body_problem(&e)))? {
        is_empty &= chunk.is_empty();
        for step in chunk.chunks(UNPACK_STEP_BYTES) {
            timer.count_received(step.len());
            decoder.write_all(step).map_err(problem)?;
            decoder.get_mut().charge_written().await;
            if chunk.len() > UNPACK_STEP_BYTES {
                tokio::task::yield_now().await;
            }
        }
    }

    if is_empty {
        return Err(ScrapeError::Body("EOF".into()));
    }
    let body = decoder.finish().map_err(problem)?;
    body.charge_written().await;
    Ok(())
}
