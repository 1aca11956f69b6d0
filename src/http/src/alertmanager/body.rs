//! Reads request bodies as the Alertmanager's schema specifies.

use axum::body::Body;
use http::{HeaderMap, StatusCode, header};
use pharos_model::labels::quote;
use pharos_model::regex::{REQUEST_BYTES_MAX, with_budget};
use serde::de::DeserializeOwned;

use super::go_json;
use super::response::Rejection;
use crate::body::{BodyReader, Buffered};

const JSON: &str = "application/json";
/// The content type that is assumed if the request has none.
const BYTES: &str = "application/octet-stream";

/// Maximum number of alerts or silences in a request.
const ITEMS_MAX: usize = 100_000;
/// Maximum number of JSON values in a request. A value takes a few bytes in the body and far more in memory.
const VALUES_MAX: usize = 1_000_000;
/// The estimated memory of a decoded value, and the additional memory of an object or a list.
const VALUE_BYTES: usize = 64;
const CONTAINER_BYTES: usize = 256;

/// Reads a body of at most `bytes_max`, and parses and converts it off the serving threads. `name` is the name of the
/// body parameter in error messages. The result stays charged to the budget of bodies until the body is dropped.
pub(super) async fn read<T: DeserializeOwned, U: Send + 'static>(
    bodies: &BodyReader,
    headers: HeaderMap,
    (body, bytes_max): (Body, usize),
    name: &'static str,
    convert: impl FnOnce(T) -> Result<U, Rejection> + Send + 'static,
) -> Result<(U, Buffered), Rejection> {
    let body = bodies.read(body, bytes_max).await?;
    let decode = move || {
        body.charge(decoded_bytes(&body.bytes, name)?)?;
        let parsed = parse(&headers, &body.bytes, name)?;
        let (converted, _) = with_budget(REQUEST_BYTES_MAX, || convert(parsed)).map_err(Rejection::bad_request)?;
        Ok((converted?, body))
    };
    bodies.decode(decode).await
}

/// Estimates the memory of a decoded body by counting its values, and fails if there are too many.
fn decoded_bytes(json: &[u8], name: &str) -> Result<usize, Rejection> {
    let mut items = 1;
    let mut values = 0;
    let mut containers = 0;
    let mut depth = 0usize;
    let mut in_string = false;
    let mut is_escaped = false;
    for byte in json {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = in_string,
            b'"' => in_string = !in_string,
            _ if in_string => {}
            b'[' | b'{' => (values, containers, depth) = (values + 1, containers + 1, depth + 1),
            b']' | b'}' => depth = depth.saturating_sub(1),
            b',' => (values, items) = (values + 1, items + usize::from(depth == 1)),
            _ => {}
        }

        if items > ITEMS_MAX || values > VALUES_MAX {
            let (max, what) = if items > ITEMS_MAX { (ITEMS_MAX, name) } else { (VALUES_MAX, "JSON values") };
            let text = format!("request has more than {max} {what}, the limit of one request");
            return Err(Rejection::Text { status: StatusCode::PAYLOAD_TOO_LARGE, text, retry_after: None });
        }
    }

    Ok(json.len() + values * VALUE_BYTES + containers * CONTAINER_BYTES)
}

pub(super) fn parse<T: DeserializeOwned>(headers: &HeaderMap, body: &[u8], name: &str) -> Result<T, Rejection> {
    if body.is_empty() {
        return Err(Rejection::missing(name));
    }
    let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let media_type = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    if media_type != JSON {
        let media_type = quote(if media_type.is_empty() { BYTES } else { &media_type });
        let message = format!("unsupported media type {media_type}, only [{JSON}] are allowed");
        return Err(Rejection::Schema { code: 415, message });
    }
    // Data after the first JSON value is ignored.
    T::deserialize(&mut serde_json::Deserializer::from_str(&go_json::repaired(body))).map_err(|error| {
        let message = format!("parsing {name} body from \"\" failed, because {error}");
        Rejection::Schema { code: 400, message }
    })
}
