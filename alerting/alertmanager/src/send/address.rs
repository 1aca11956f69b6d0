//! Addresses of the parts of an API.

use url::Url;

use super::{FailureReason, SendResult};
use crate::config;

/// What lies below the configured address. A query that this has stays.
pub(super) fn below(base: Option<&config::Url>, path: &str) -> Result<Url, SendResult> {
    let url = base.and_then(|base| Url::parse(base.as_str()).ok());
    let mut url = url.ok_or_else(|| SendResult::rejected(FailureReason::Other, "the address of the API is no URL"))?;
    let slash = if url.path().ends_with('/') { "" } else { "/" };
    url.set_path(&format!("{}{slash}{path}", url.path()));
    Ok(url)
}
