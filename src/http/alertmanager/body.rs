//! Reads request bodies as the Alertmanager's schema specifies.

use axum::body::Body;
use http::{HeaderMap, header};
use pharos_model::labels::quote;
use serde::de::DeserializeOwned;

use super::answer::Rejection;
use crate::http::body::BodyReader;

const JSON: &str = "application/json";
/// The content type that is assumed if the request has none.
const BYTES: &str = "application/octet-stream";

/// Reads and parses a body of at most `bytes_max`. `name` is the name of the body parameter in error messages.
pub async fn read<T: DeserializeOwned>(
    bodies: &BodyReader,
    headers: &HeaderMap,
    (body, bytes_max): (Body, usize),
    name: &str,
) -> Result<T, Rejection> {
    let body = bodies.read(body, bytes_max).await?;
    parse(headers, &body.bytes, name)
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
    T::deserialize(&mut serde_json::Deserializer::from_slice(body)).map_err(|error| {
        let message = format!("parsing {name} body from \"\" failed, because {error}");
        Rejection::Schema { code: 400, message }
    })
}
