//! Tells which node has sent a request to a target or a receiver.
//!
//! On loopback all nodes have the same address, and a cluster whose nodes have different configurations is not healthy.
//! Each node therefore sends its name as a bearer token, which it reads from a file beside its configuration.

use http::HeaderMap;
use http::header::AUTHORIZATION;

pub const NAME_FILE: &str = "name";

/// Returns the key and the value that make an HTTP client send the name.
pub fn setting() -> String {
    format!("authorization: {{credentials_file: {NAME_FILE}}}")
}

pub fn name(headers: &HeaderMap) -> &str {
    headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.strip_prefix("Bearer ")).unwrap_or("?")
}
