//! Targets that are scraped without HTTP.

use std::fmt::Debug;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::CONTENT_TYPE;
use reqwest::Response;

/// The targets whose metrics the caller fetches itself. A node does that for the members of its cluster.
pub trait DirectTargets: Debug + Send + Sync {
    /// Fetches the metrics of a target in the text format 0.0.4. Returns `None` for an ordinary job.
    fn fetch(&self, job: &str, instance: &str) -> Option<BoxFuture<'static, Result<Bytes, String>>>;
}

/// Returns the response with which a server would have sent `text`.
pub(super) fn response(text: Bytes) -> Response {
    let response = http::Response::builder().header(CONTENT_TYPE, "text/plain; version=0.0.4").body(text);
    response.expect("the header is valid").into()
}
