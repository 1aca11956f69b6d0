//! HTTP requests to services as plain values, and the default interpretation of their responses.

use std::fmt;
use std::time::Duration;

use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use pharos_config::Secret;
use pharos_model::TimestampMs;
use serde::Serialize;
use serde_json::Value;

use super::truncate::truncate_bytes;
use super::{Failure, FailureReason, SendResult};

/// Maximum number of bytes of a response body that are quoted in an error.
pub(super) const DETAILS_BYTES_MAX: usize = 500;

pub(super) struct Request {
    pub(super) method: Method,
    /// The URL, which usually contains a secret.
    pub(super) url: Secret,
    pub(super) headers: HeaderMap,
    pub(super) body: Vec<u8>,
    /// A suffix for the idempotency key, so that different requests of one attempt are not mistaken for duplicates. It
    /// is empty for the first request.
    pub(super) step: &'static str,
}

impl Request {
    pub(super) fn new(method: Method, url: impl Into<String>) -> Self {
        Self { method, url: Secret::new(url), headers: HeaderMap::new(), body: Vec::new(), step: "" }
    }

    pub(super) fn post(url: impl Into<String>, body: &impl Serialize) -> Self {
        Self::new(Method::POST, url).json(body)
    }

    pub(super) fn json(mut self, body: &impl Serialize) -> Self {
        self.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        self.body = serde_json::to_vec(body).expect("texts and numbers");
        self
    }

    pub(super) fn authorization(self, value: &str) -> Result<Self, SendResult> {
        self.header(AUTHORIZATION, value)
    }

    /// Adds a header and marks its value as sensitive. Fails if the value contains characters that are invalid in a
    /// header.
    pub(super) fn header(mut self, name: HeaderName, value: &str) -> Result<Self, SendResult> {
        let text = || format!("the value for header {name} cannot be sent");
        let mut value = HeaderValue::try_from(value).map_err(|_| SendResult::rejected(FailureReason::Other, text()))?;
        value.set_sensitive(true);
        self.headers.insert(name, value);
        Ok(self)
    }

    pub(super) fn step(self, step: &'static str) -> Self {
        Self { step, ..self }
    }
}

impl fmt::Debug for Request {
    /// Omits the body, which may contain secrets too.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { method, url, headers, step, .. } = self;
        let mut shown = f.debug_struct("Request");
        shown.field("method", method).field("url", url).field("headers", headers).field("step", step);
        shown.finish_non_exhaustive()
    }
}

/// Removes the members of an object or array that are null or are empty strings, arrays or objects.
pub(super) fn without_empty(value: Value) -> Value {
    let is_filled = |value: &Value| match value {
        Value::Null => false,
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(keys) => !keys.is_empty(),
        Value::Bool(_) | Value::Number(_) => true,
    };
    match value {
        Value::Object(keys) => Value::Object(keys.into_iter().filter(|(_, value)| is_filled(value)).collect()),
        Value::Array(items) => Value::Array(items.into_iter().filter(is_filled).collect()),
        other => other,
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Response {
    pub(super) status: u16,
    /// The delay that the `Retry-After` header requests.
    pub(super) retry_after: Option<Duration>,
    pub(super) is_json: bool,
    /// Whether this stands for a 303, which confirms the request without the service's usual body.
    pub(super) is_see_other: bool,
    /// The body, or only its beginning if it was too long or was cut off.
    pub(super) body: String,
}

impl Response {
    /// Derives the result of an attempt from the status code.
    pub(super) fn send_result(&self) -> SendResult {
        self.send_result_with(self.body.trim())
    }

    /// Like `send_result`, but quotes `details` instead of the body.
    pub(super) fn send_result_with(&self, details: &str) -> SendResult {
        let reason = match self.status {
            200..=299 => return SendResult::accepted(),
            401 | 403 => FailureReason::AuthError,
            429 => FailureReason::RateLimited,
            400..=499 => FailureReason::ClientError,
            500..=599 => FailureReason::ServerError,
            _ => FailureReason::Other,
        };

        let mut message = format!("unexpected status code {}", self.status);
        if matches!(self.status, 301..=303) {
            // The redirect does not point to a result. Following it with a GET would send no notification.
            message += ": the URL has moved, and following this redirect would drop the request body";
        } else if !details.is_empty() {
            message = format!("{message}: {}", truncate_bytes(details, DETAILS_BYTES_MAX));
        }

        let failure = Failure { reason, message };
        match self.status {
            408 | 425 | 429 | 500.. => SendResult::Later { retry_after: self.retry_after, failure },
            _ => SendResult::Rejected(failure),
        }
    }

    /// Parses the body, for services whose status code does not show the outcome. If the body is not JSON, the outcome
    /// is unknown.
    pub(super) fn json(&self) -> Result<Value, SendResult> {
        serde_json::from_str(&self.body).map_err(|_| {
            let body = truncate_bytes(self.body.trim(), DETAILS_BYTES_MAX);
            SendResult::unknown(FailureReason::Other, format!("could not parse the response as JSON: {body}"))
        })
    }
}

/// Parses `Retry-After`, which is either a number of seconds or a date.
pub(super) fn retry_after(headers: &HeaderMap, now: TimestampMs) -> Option<Duration> {
    let value = headers.get(http::header::RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let at = chrono::DateTime::parse_from_rfc2822(value).ok()?.timestamp_millis();
    Some(Duration::from_millis(u64::try_from(at.saturating_sub(now)).unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_decides_whether_another_attempt_can_help() {
        use FailureReason::{AuthError, ClientError, Other, RateLimited, ServerError};
        let waits = Some(Duration::from_secs(7));
        for (status, reason, again) in [
            (301, Other, false),
            (304, Other, false),
            (400, ClientError, false),
            (401, AuthError, false),
            (403, AuthError, false),
            (404, ClientError, false),
            (408, ClientError, true),
            (425, ClientError, true),
            (429, RateLimited, true),
            (500, ServerError, true),
            (503, ServerError, true),
        ] {
            let send_result = Response { status, retry_after: waits, ..Response::default() }.send_result();
            assert_eq!(send_result.failure().map(|failure| failure.reason), Some(reason), "{status}");
            let retry_after = if let SendResult::Later { retry_after, .. } = send_result { retry_after } else { None };
            assert_eq!(retry_after.is_some(), again, "{status}");
        }
        assert_eq!(Response { status: 204, ..Response::default() }.send_result(), SendResult::accepted());
    }

    #[test]
    fn a_receiver_names_its_pause_in_seconds_or_as_a_date() {
        let after = |text: &str| {
            let headers = HeaderMap::from_iter([(http::header::RETRY_AFTER, text.parse().unwrap())]);
            retry_after(&headers, 1_445_412_400_000).map(|pause| pause.as_secs())
        };
        assert_eq!(after("120"), Some(120));
        assert_eq!(after("Wed, 21 Oct 2015 07:28:00 GMT"), Some(80));
        assert_eq!(after("Wed, 21 Oct 2015 07:00:00 GMT"), Some(0), "a date that has passed");
        assert_eq!(after("soon"), None);
        assert_eq!(retry_after(&HeaderMap::new(), 0), None);
    }

    #[test]
    fn a_printed_request_has_no_secrets() {
        let request = Request::post("http://a/T0/B0/key", &Value::from("hidden"));
        let shown = format!("{:?}", request.authorization("GenieKey abc").unwrap());
        assert!(!["T0", "hidden", "abc"].iter().any(|secret| shown.contains(secret)), "{shown}");
    }
}
