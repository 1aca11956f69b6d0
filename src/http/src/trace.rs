//! A tracing span around each API request. It records the origin that Grafana reports: dashboard, panel, alert rule and
//! user.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use http::HeaderMap;
use tracing::{Instrument, debug, debug_span};

/// Prefixes of the headers in which Grafana reports the origin of a query.
const ORIGIN_HEADERS: [&str; 5] = ["x-dashboard-", "x-panel-", "x-rule-", "x-grafana-", "fromalert"];
/// Maximum total length of the recorded origin headers.
const ORIGIN_BYTES_MAX: usize = 512;

pub(crate) async fn request(request: Request, next: Next) -> Response {
    let span = debug_span!(
        "request",
        method = %request.method(),
        path = request.uri().path(),
        origin = origin(request.headers()),
    );
    async {
        let response = next.run(request).await;
        debug!(status = response.status().as_u16(), "request completed");
        response
    }
    .instrument(span)
    .await
}

/// Formats the origin headers as `x-panel-id=2 x-dashboard-uid=abc`, up to [`ORIGIN_BYTES_MAX`].
fn origin(headers: &HeaderMap) -> String {
    let mut out = String::new();
    for (name, value) in headers {
        if !ORIGIN_HEADERS.iter().any(|prefix| name.as_str().starts_with(prefix)) {
            continue;
        }
        let Ok(value) = value.to_str() else { continue };
        if out.len() + name.as_str().len() + value.len() + 2 > ORIGIN_BYTES_MAX {
            break;
        }
        if !out.is_empty() {
            out.push(' ');
        }
        out.push_str(name.as_str());
        out.push('=');
        out.push_str(value);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    #[test]
    fn headers_of_grafana_are_named_and_others_are_not() {
        let mut headers = HeaderMap::new();
        headers.insert("x-dashboard-uid", HeaderValue::from_static("abc"));
        headers.insert("authorization", HeaderValue::from_static("secret"));
        headers.insert("fromalert", HeaderValue::from_static("true"));
        assert_eq!(origin(&headers), "x-dashboard-uid=abc fromalert=true");
        headers.insert("x-rule-name", HeaderValue::from_str(&"x".repeat(ORIGIN_BYTES_MAX)).unwrap());
        assert_eq!(origin(&headers), "x-dashboard-uid=abc fromalert=true");
    }
}
