//! The parameters of an API request. The form body of a POST and the URL query are merged as in Go's `Request.Form`.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::{FromRequest, FromRequestParts, Request};
use bytes::Bytes;
use chrono::DateTime;
use http::request::Parts;
use http::{Method, header};
use pharos_ingest::receive::RequestMemory;
use pharos_model::{Matcher, TimeRange, TimestampMs, duration, number};
use pharos_promql::ParserOptions;
use pharos_query::engine::START_TIMESTAMPS_HEADER;

use super::error::ApiError;
use super::long_query;
use crate::HttpState;

/// Maximum size of a form body, the same as Go's default.
const FORM_BYTES_MAX: usize = 10 << 20;
/// Maximum number of parameters in a form or URL. An empty one takes two bytes there and fifty in memory.
const PARAMETERS_MAX: usize = 100_000;
/// Maximum total size of the `match[]` selectors of a request.
const SELECTORS_BYTES_MAX: usize = 2 << 20;
/// The strings that Prometheus prints and parses as its minimum and maximum time. They are the rounded limits of Go's
/// i64 time.
const GO_MIN_TIME: &str = "-292273086-05-16T16:47:06Z";
const GO_MAX_TIME: &str = "292277025-08-18T07:12:54.999999999Z";

/// Names and values in Go's order. The body comes first for a URL-encoded form, and the URL comes first for a multipart
/// form.
#[derive(Clone, Debug, Default)]
pub(crate) struct Params {
    pairs: Arc<[(String, String)]>,
    /// Keeps a form charged to the budget of bodies while its request waits and runs.
    _memory: RequestMemory,
}

/// The parameters of the URL alone, for requests whose body is not a form.
#[derive(Debug)]
pub(crate) struct UrlParams(pub Params);

impl<S: Sync> FromRequestParts<S> for UrlParams {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        Ok(Self(Params { pairs: pairs(long_query::of(parts))?.into(), ..Params::default() }))
    }
}

impl FromRequest<HttpState> for Params {
    type Rejection = ApiError;

    async fn from_request(request: Request, state: &HttpState) -> Result<Self, ApiError> {
        let (parts, body) = request.into_parts();
        let content_type = parts.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or("");
        let media_type = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        let in_url = pairs(long_query::of(&parts))?.into_iter();
        let (pairs, _memory) = match media_type.as_str() {
            "application/x-www-form-urlencoded" if parts.method != Method::GET => {
                let form = state.bodies.read(body, FORM_BYTES_MAX).await?;
                (pairs(&form.bytes)?.into_iter().chain(in_url).collect(), form.memory())
            }
            "multipart/form-data" if parts.method != Method::GET => {
                let form = state.bodies.read(body, FORM_BYTES_MAX).await?;
                (in_url.chain(multipart(content_type, form.bytes.clone()).await?).collect(), form.memory())
            }
            _ => (in_url.collect(), RequestMemory::default()),
        };
        Ok(Self { pairs, _memory })
    }
}

fn invalid_form(reason: impl std::fmt::Display) -> ApiError {
    ApiError::bad_data(format!("error parsing form values: {reason}"))
}

fn check_count(parameters: usize) -> Result<(), ApiError> {
    if parameters > PARAMETERS_MAX {
        Err(invalid_form(format!("more than {PARAMETERS_MAX} parameters")))
    } else {
        Ok(())
    }
}

/// Parses a URL query or a URL-encoded form.
fn pairs(form: &[u8]) -> Result<Vec<(String, String)>, ApiError> {
    let pairs: Vec<_> = form_urlencoded::parse(form).into_owned().take(PARAMETERS_MAX + 1).collect();
    check_count(pairs.len()).map(|()| pairs)
}

/// Parses the fields of a multipart form, as `curl -F` sends it. File fields are skipped.
async fn multipart(content_type: &str, body: Bytes) -> Result<Vec<(String, String)>, ApiError> {
    let body = futures::stream::iter([Ok::<_, Infallible>(body)]);
    let mut form = multer::Multipart::new(body, multer::parse_boundary(content_type).map_err(invalid_form)?);
    let mut pairs = Vec::new();
    while let Some(field) = form.next_field().await.map_err(invalid_form)? {
        check_count(field.index() + 1)?;
        let name = field.name().filter(|_| field.file_name().is_none()).map(str::to_owned);
        let value = field.bytes().await.map_err(invalid_form)?;
        pairs.extend(name.map(|name| (name, String::from_utf8_lossy(&value).into_owned())));
        // The body is already in memory, so nothing else in this loop would let other requests run.
        tokio::task::coop::consume_budget().await;
    }
    Ok(pairs)
}

impl Params {
    #[cfg(test)]
    pub(crate) fn of(query: &str) -> Self {
        Self { pairs: pairs(query.as_bytes()).unwrap().into(), ..Self::default() }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.pairs.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Returns the first non-empty value of a parameter.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.all(name).find(|value| !value.is_empty())
    }

    pub(crate) fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        self.pairs.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Parses an optional time, with the error message that Prometheus has for optional times.
    pub(crate) fn time_or(&self, name: &str, default: TimestampMs) -> Result<TimestampMs, ApiError> {
        let Some(text) = self.get(name) else { return Ok(default) };
        parse_time(text)
            .map_err(|reason| ApiError::invalid_parameter(name, format!("invalid time value for '{name}': {reason}")))
    }

    /// Parses a required time. A missing parameter gives the same error as an empty one.
    pub(crate) fn required_time(&self, name: &str) -> Result<TimestampMs, ApiError> {
        parse_time(self.get(name).unwrap_or_default()).map_err(|reason| ApiError::invalid_parameter(name, reason))
    }

    /// Parses `start` and `end`. A missing bound is unbounded. An end before the start gives an empty range.
    pub(crate) fn range(&self) -> Result<TimeRange, ApiError> {
        Ok(TimeRange::new(self.time_or("start", TimestampMs::MIN)?, self.time_or("end", TimestampMs::MAX)?))
    }

    pub(crate) fn duration_ms(&self, name: &str) -> Result<Option<i64>, ApiError> {
        self.get(name)
            .map(|text| parse_duration_ms(text).map_err(|reason| ApiError::invalid_parameter(name, reason)))
            .transpose()
    }

    /// Parses `limit`. Returns `None`, meaning no limit, if it is absent or 0.
    pub(crate) fn limit(&self) -> Result<Option<usize>, ApiError> {
        let Some(text) = self.get("limit") else { return Ok(None) };
        match text.parse::<i64>() {
            Ok(limit) if limit >= 0 => Ok(Some(limit as usize).filter(|limit| *limit > 0)),
            Ok(_) => Err(ApiError::invalid_parameter("limit", "limit must be non-negative")),
            Err(_) => Err(ApiError::invalid_parameter(
                "limit",
                format!("strconv.Atoi: parsing {}: invalid syntax", pharos_model::labels::quote(text)),
            )),
        }
    }

    /// Parses a boolean as Go does. An absent parameter is `false`.
    pub(crate) fn flag(&self, name: &str) -> Result<bool, ApiError> {
        let invalid = || ApiError::invalid_parameter(name, format!("unable to parse boolean \"{name}\" argument"));
        self.get(name).map_or(Ok(false), |text| parse_bool(text).ok_or_else(invalid))
    }

    /// Parses a limit of the metadata endpoints. A negative or absent value means no limit, but zero is a real limit.
    pub(crate) fn count(&self, name: &str) -> Result<Option<usize>, ApiError> {
        let Some(text) = self.get(name) else { return Ok(None) };
        let count: i64 = text.parse().map_err(|_| ApiError::bad_data(format!("{name} must be a number")))?;
        Ok(usize::try_from(count).ok())
    }

    /// Parses every `match[]` selector.
    pub(crate) fn matcher_sets(&self, options: &ParserOptions) -> Result<Vec<Vec<Matcher>>, String> {
        if self.all("match[]").map(str::len).sum::<usize>() > SELECTORS_BYTES_MAX {
            return Err(format!("the selectors are longer than {SELECTORS_BYTES_MAX} bytes in total"));
        }
        let parse =
            |selector| pharos_promql::parse_metric_selector(selector, options).map_err(|error| error.to_string());
        self.all("match[]").map(parse).collect()
    }

    /// Parses every `match[]` selector, and rejects selectors that have no non-empty matcher.
    pub(crate) fn selective_matcher_sets(&self, options: &ParserOptions) -> Result<Vec<Vec<Matcher>>, ApiError> {
        let sets = self.matcher_sets(options).map_err(|error| ApiError::invalid_parameter("match[]", error))?;
        if sets.iter().any(|matchers| matchers.iter().all(Matcher::matches_empty)) {
            let reason = "match[] must contain at least one non-empty matcher";
            return Err(ApiError::invalid_parameter("match[]", reason));
        }
        Ok(sets)
    }
}

/// Parses fractional Unix seconds, RFC 3339, or Go's minimum or maximum time into milliseconds. Values out of range
/// saturate.
fn parse_time(text: &str) -> Result<TimestampMs, String> {
    match (number::parse_float(text), text) {
        (Some(seconds), _) if seconds.is_finite() => return Ok((seconds * 1000.0).round() as TimestampMs),
        (None, GO_MIN_TIME) => return Ok(TimestampMs::MIN),
        (None, GO_MAX_TIME) => return Ok(TimestampMs::MAX),
        _ => {}
    }
    match DateTime::parse_from_rfc3339(text) {
        Ok(time) => Ok(time.timestamp_millis()),
        Err(_) => Err(format!("cannot parse {} to a valid timestamp", pharos_model::labels::quote(text))),
    }
}

/// Parses a boolean like Go's `strconv.ParseBool`.
pub(crate) fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        _ => None,
    }
}

/// Parses a duration, given as float seconds or in Prometheus syntax, into milliseconds.
fn parse_duration_ms(text: &str) -> Result<i64, String> {
    let quoted = pharos_model::labels::quote(text);
    if let Some(seconds) = number::parse_float(text) {
        let ms = seconds * 1000.0;
        if !ms.is_finite() || ms.abs() > (i64::MAX / 1_000_000) as f64 {
            return Err(format!("cannot parse {quoted} to a valid duration. It overflows int64"));
        }
        return Ok(ms as i64);
    }
    duration::parse_ms(text).map_err(|_| format!("cannot parse {quoted} to a valid duration"))
}

pub(crate) fn use_start_timestamps(headers: &http::HeaderMap) -> Result<Option<bool>, ApiError> {
    let Some(value) = headers.get(START_TIMESTAMPS_HEADER).filter(|value| !value.is_empty()) else { return Ok(None) };
    match value.to_str().ok().and_then(parse_bool) {
        Some(is_used) => Ok(Some(is_used)),
        None => Err(ApiError::bad_data(format!(
            "error parsing X-Prometheus-Use-Start-Timestamps header: {value:?} is neither true nor false"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_read_as_in_prometheus() {
        for (text, ms) in [
            ("0", 0),
            ("1435781451.781", 1_435_781_451_781),
            ("2015-07-01T20:10:51.781Z", 1_435_781_451_781),
            ("-1.5", -1500),
            ("1.8e12", 1_800_000_000_000_000),
            (GO_MIN_TIME, TimestampMs::MIN),
        ] {
            assert_eq!(parse_time(text), Ok(ms), "{text}");
        }
        for bad in ["", "foo", "30s", "NaN", "2015-07-01"] {
            assert_eq!(parse_time(bad), Err(format!("cannot parse \"{bad}\" to a valid timestamp")));
        }
    }

    #[tokio::test]
    async fn a_form_in_parts_is_read_without_its_files() {
        let part =
            |about: &str, value: &str| format!("--x\r\nContent-Disposition: form-data; {about}\r\n\r\n{value}\r\n");
        let body =
            [part("name=query", "up == 0"), part("name=f; filename=a", "b"), part("name=\"match[]\"", "a")].concat();
        let read = |body: String| multipart("multipart/form-data; boundary=x", body.into());
        let pairs = [("query", "up == 0"), ("match[]", "a")].map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(read(format!("{body}--x--\r\n")).await.unwrap(), pairs);
        assert!(read(body).await.is_err(), "it has no end");
    }

    fn params(query: &str) -> Params {
        Params::of(query)
    }

    #[test]
    fn limits_of_metadata_may_be_zero_or_negative() {
        assert_eq!(params("limit=0").count("limit").unwrap(), Some(0));
        assert_eq!(params("limit=-1").count("limit").unwrap(), None);
        assert_eq!(params("").count("limit").unwrap(), None);
        let error = params("limit_per_metric=x").count("limit_per_metric").unwrap_err();
        assert_eq!(error.message, "limit_per_metric must be a number");
    }

    #[test]
    fn switches_are_off_unless_they_say_yes() {
        assert!(!params("").flag("a").unwrap() && !params("a=false").flag("a").unwrap());
        assert!(params("a=true").flag("a").unwrap() && params("a=1").flag("a").unwrap());
        let error = params("a=yes").flag("a").unwrap_err();
        assert_eq!(error.message, "invalid parameter \"a\": unable to parse boolean \"a\" argument");
    }

    #[test]
    fn durations_read_as_in_prometheus() {
        assert_eq!(parse_duration_ms("1"), Ok(1000));
        assert_eq!(parse_duration_ms("0.001"), Ok(1));
        assert_eq!(parse_duration_ms("5m"), Ok(300_000));
        assert_eq!(parse_duration_ms("x"), Err("cannot parse \"x\" to a valid duration".into()));
        assert!(parse_duration_ms("9e30").unwrap_err().ends_with("It overflows int64"));
    }
}
