//! Describes the client of a request, for logs and for the list of refused pushes.

use http::HeaderMap;
use http::request::Parts;
use pharos_write::refusals::Client;

use crate::connections::ClientAddress;

/// Maximum length of a header's value that is recorded.
const HEADER_BYTES_MAX: usize = 128;

pub(crate) fn describe(request: &Parts, identity: &str) -> Client {
    let header = |name| header_text(&request.headers, name).unwrap_or_default();
    let address = request.extensions.get::<ClientAddress>();
    Client {
        address: address.map(|ClientAddress(address)| address.ip().to_canonical().to_string()).unwrap_or_default(),
        forwarded_for: header("x-forwarded-for"),
        user_agent: header("user-agent"),
        identity: identity.to_owned(),
    }
}

/// Returns the beginning of a header's value.
pub(crate) fn header_text(headers: &HeaderMap, name: &str) -> Option<String> {
    let value = headers.get(name)?.as_bytes();
    Some(String::from_utf8_lossy(&value[..value.len().min(HEADER_BYTES_MAX)]).into_owned())
}
