//! Construction of API endpoint URLs.

use url::Url;

use super::{FailureReason, SendResult};
use crate::config;

/// Appends `path` to the configured base URL, keeping its query string.
pub(super) fn below(base: Option<&config::Url>, path: &str) -> Result<Url, SendResult> {
    let url = base.and_then(|base| Url::parse(base.as_str()).ok());
    let mut url = url.ok_or_else(|| SendResult::rejected(FailureReason::Other, "the API URL is invalid"))?;
    let slash = if url.path().ends_with('/') { "" } else { "/" };
    url.set_path(&format!("{}{slash}{path}", url.path()));
    Ok(url)
}
