//! Carries warnings in a header, for responses whose format has no place for them.

use http::{HeaderMap, HeaderName, HeaderValue};

/// The header and the trailer with the warnings of a result, as a JSON list.
pub const WARNINGS_HEADER: &str = "x-pharos-warnings";
/// Proxies refuse headers of more than a few KiB.
const WARNINGS_MAX: usize = 5;
const WARNING_BYTES_MAX: usize = 400;

/// The warnings about missing data must come first. `notes` are what a JSON response has among its `infos`.
pub(crate) fn warning_headers(warnings: &[impl AsRef<str>], notes: &[String]) -> HeaderMap {
    let first = warnings.iter().map(AsRef::<str>::as_ref).chain(notes.iter().map(String::as_str)).take(WARNINGS_MAX);
    let list: Vec<&str> = first.map(|it| &it[..it.floor_char_boundary(WARNING_BYTES_MAX)]).collect();
    let value = HeaderValue::from_bytes(serde_json::json!(list).to_string().as_bytes());
    let value = value.ok().filter(|_| !list.is_empty());
    value.map(|value| (HeaderName::from_static(WARNINGS_HEADER), value)).into_iter().collect()
}
