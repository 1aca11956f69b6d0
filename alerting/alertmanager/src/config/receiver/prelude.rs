//! Imports that all kinds of integration share, and helpers that inherit settings from `global`.

pub(super) use pharos_config::Secret;

pub(super) use super::Inherit;
pub(super) use crate::config::block::{Check, block, reject};
pub(super) use crate::config::global::{Global, reject_both};
pub(super) use crate::config::http::HttpClientConfig;
use crate::config::print::ToYamlValue;
pub(super) use crate::config::scalar::{GoDuration, SecretUrl, TemplateUrl, Url};
pub(super) use crate::config::value::Value;

/// Checks that exactly one of `key` and `key_file` is set.
pub(super) fn check_one(key: &str, value: bool, file: &str) -> Result<(), String> {
    reject(!value && file.is_empty(), &format!("one of {key} or {key}_file must be configured"))?;
    reject_both(value, file, key)
}

/// Inherits the global `http_config` if the integration has none. The two are never merged.
pub(super) fn inherit_http(own: &mut Option<HttpClientConfig>, global: &Global) {
    *own = own.take().or_else(|| global.http_config.clone());
}

pub(super) fn inherit_url(own: &mut Option<Url>, common: &Option<Url>, missing: &str) -> Result<(), String> {
    *own = own.take().or_else(|| common.clone());
    reject(own.is_none(), missing)
}

pub(super) fn inherit_text(own: &mut String, common: &str) {
    if own.is_empty() {
        common.clone_into(own);
    }
}

/// Inherits a secret and its file setting together, and only if the integration sets neither.
pub(super) fn inherit_pair<T: ToYamlValue + Clone>(own: (&mut T, &mut String), common: (&T, &String)) {
    if own.0.is_zero() && own.1.is_empty() {
        (*own.0, *own.1) = (common.0.clone(), common.1.clone());
    }
}
