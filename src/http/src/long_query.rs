//! Accepts URLs that are longer than the 65,534 bytes that the `http` crate can represent. Grafana sends such URLs
//! when "All" of a few thousand values is selected.
//!
//! [`super::request_line`] breaks a long HTTP/1 request line inside its query, so that hyper reads the rest of the line
//! as a header. [`rejoin`] puts the query together again, and [`of`] returns it. The header's name is a secret of the
//! process. A client could otherwise use it to add to a query that a proxy has already checked.

use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

use bytes::Bytes;
use http::request::Parts;
use http::uri::PathAndQuery;
use http::{HeaderName, Request, Uri, Version};

/// Maximum size of the request line and the headers together, the same as Go's default.
pub(super) const HEAD_BYTES_MAX: usize = 1 << 20;
/// The length of a request line at which it is broken.
pub(super) const LINE_BYTES_MAX: usize = 65_000;

static REST_HEADER: LazyLock<HeaderName> = LazyLock::new(|| {
    let name = format!("x-query-{:016x}", RandomState::new().hash_one(0));
    HeaderName::try_from(name).expect("letters, digits and dashes are a header name")
});

#[derive(Clone)]
struct LongQuery(Bytes);

/// Returns the text that ends a request line and starts the header for its rest.
pub(super) fn line_break() -> String {
    format!(" HTTP/1.1\r\n{}: ", *REST_HEADER)
}

/// Moves the whole query of a broken request line to an extension, and restores the request's HTTP version.
pub(super) fn rejoin<B>(request: &mut Request<B>) {
    let Some(rest) = request.headers_mut().remove(&*REST_HEADER) else { return };
    let mut words = rest.as_bytes().split(|byte| *byte == b' ');
    let query = [request.uri().query().unwrap_or_default().as_bytes(), words.next().unwrap_or_default()].concat();
    if words.next() == Some(b"HTTP/1.0") {
        *request.version_mut() = Version::HTTP_10;
    }
    request.extensions_mut().insert(LongQuery(query.into()));
    // Nothing must mistake the first part of the query for all of it.
    if let Ok(path) = PathAndQuery::try_from(request.uri().path()) {
        *request.uri_mut() = Uri::from(path);
    }
}

/// Returns the query of a request's URL, however long it is.
pub(super) fn of(parts: &Parts) -> &[u8] {
    match parts.extensions.get::<LongQuery>() {
        Some(LongQuery(query)) => query,
        None => parts.uri.query().unwrap_or_default().as_bytes(),
    }
}

/// Returns the query with its question mark, for the location of a redirect, or nothing if there is no query.
pub(super) fn suffix(parts: &Parts) -> String {
    match of(parts) {
        [] => String::new(),
        query => format!("?{}", String::from_utf8_lossy(query)),
    }
}
