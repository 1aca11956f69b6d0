//! Requests to services as values, and what their answers say in general.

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

/// Of an answer's body in an error.
pub(super) const DETAILS_BYTES_MAX: usize = 500;

pub(super) struct Request {
    pub(super) method: Method,
    /// Most of them hold a secret.
    pub(super) url: Secret,
    pub(super) headers: HeaderMap,
    pub(super) body: Vec<u8>,
    /// Tells requests of one attempt apart whose repetition must not be taken for one of another. Empty for the first.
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

    /// Its value is a secret. Fails where it has letters that no header can have.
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
    /// Bodies may hold secrets too.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { method, url, headers, step, .. } = self;
        let mut shown = f.debug_struct("Request");
        shown.field("method", method).field("url", url).field("headers", headers).field("step", step);
        shown.finish_non_exhaustive()
    }
}

/// An object or list without those of its parts that are empty texts, lists or objects, or null.
pub(super) fn filled(value: Value) -> Value {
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
    /// What it asks for, as long as it is from now.
    pub(super) retry_after: Option<Duration>,
    pub(super) is_json: bool,
    /// Its beginning, if it is long or broke off.
    pub(super) body: String,
}

impl Response {
    /// What the status says of an attempt.
    pub(super) fn send_result(&self) -> SendResult {
        self.send_result_with(self.body.trim())
    }

    /// The same with other details than the body.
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
            // Whoever followed it would ask for the page there, and notify nobody.
            message += ": the address has moved, and this redirect takes no messages along";
        } else if !details.is_empty() {
            message = format!("{message}: {}", truncate_bytes(details, DETAILS_BYTES_MAX));
        }
        let failure = Failure { reason, message };
        match self.status {
            408 | 425 | 429 | 500.. => SendResult::Later { retry_after: self.retry_after, failure },
            _ => SendResult::Rejected(failure),
        }
    }

    /// The body of an answer that says more than its status. One that cannot be read leaves open what became of the message.
    pub(super) fn json(&self) -> Result<Value, SendResult> {
        serde_json::from_str(&self.body).map_err(|_| {
            let body = truncate_bytes(self.body.trim(), DETAILS_BYTES_MAX);
            SendResult::unknown(FailureReason::Other, format!("could not read the JSON of the answer: {body}"))
        })
    }
}

/// `Retry-After`: seconds, or a date.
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
