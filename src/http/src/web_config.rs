//! `--web.config.file`: TLS, passwords, response headers and a rate limit for all user-facing endpoints, in the format
//! of the Prometheus exporter toolkit.
//!
//! This module reads and validates the file. [`access`] enforces it.

pub mod access;
pub(crate) mod expiry;

mod alternative_names;
mod client_certificates;
mod handshake;
mod passwords;
mod rate_limit;
mod tls;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use pharos_config::load::parse;
use pharos_config::{ParseError, Secret};
use pharos_fs::{ConfigFiles, read_text};
use pharos_model::go_duration;
use serde::Deserialize;

use rate_limit::RateLimit;
pub use tls::{TlsError, TlsServerConfig};

/// The headers that may be configured, each with its allowed values. An empty list allows any value.
const HEADERS: [(&str, &[&str]); 5] = [
    ("Strict-Transport-Security", &[]),
    ("X-Content-Type-Options", &["nosniff"]),
    ("X-Frame-Options", &["deny", "sameorigin"]),
    ("X-XSS-Protection", &[]),
    ("Content-Security-Policy", &[]),
];

/// The file as it is written. A key without a value gets its default.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct File {
    tls_server_config: Option<TlsServerConfig>,
    http_server_config: Option<HttpServerConfig>,
    rate_limit: Option<RateLimitConfig>,
    basic_auth_users: Option<BTreeMap<String, Secret>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct HttpServerConfig {
    http2: Option<bool>,
    headers: Option<BTreeMap<String, String>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct RateLimitConfig {
    interval: Option<String>,
    burst: Option<u32>,
}

/// A validated web configuration.
#[derive(Debug)]
pub struct WebConfig {
    /// Warnings about settings that are not applied.
    warnings: Vec<String>,
    /// `None` if the server uses plain HTTP.
    tls: Option<TlsServerConfig>,
    http2: bool,
    headers: HeaderMap,
    rate_limit: Option<RateLimit>,
    /// User names and their bcrypt hashes. If there are none, no password is required.
    users: BTreeMap<String, Secret>,
}

/// The reason why a file cannot be used. No message contains a secret.
#[derive(Debug, thiserror::Error)]
pub enum WebConfigError {
    #[error("open {}: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("{}: {source}", path.display())]
    Parse { path: PathBuf, source: ParseError },
    #[error("HTTP header {0:?} can not be configured")]
    Header(String),
    #[error("invalid value for {name}. Expected one of: {allowed:?}, but got: {value:?}")]
    HeaderValue { name: String, value: String, allowed: &'static [&'static str] },
    #[error("invalid value for {name}: a header cannot contain the character U+{:04X}", u32::from(*.found))]
    HeaderCharacter { name: String, found: char },
    #[error("basic_auth_users: the password of {user:?} is not a bcrypt hash")]
    PasswordHash { user: String },
    #[error("rate_limit: interval: {0}")]
    Interval(String),
    #[error("tls_server_config: {0}")]
    Tls(#[from] TlsError),
}

/// Checks that a node would start with this file, by reading it and the certificates that it references. Returns
/// warnings.
pub fn check(path: &Path, fs: &dyn ConfigFiles) -> Result<Vec<String>, WebConfigError> {
    let config = WebConfig::parse(path, &read(fs, path)?)?;
    if let Some(tls) = &config.tls {
        tls.server(&tls.read(path.parent().unwrap_or(Path::new("")), fs)?, config.http2)?;
    }
    Ok(config.warnings)
}

fn read(fs: &dyn ConfigFiles, path: &Path) -> Result<String, WebConfigError> {
    read_text(fs, path).map_err(|source| WebConfigError::Read { path: path.to_owned(), source })
}

impl WebConfig {
    /// Parses and validates the file's content, without reading the files that it references.
    fn parse(path: &Path, text: &str) -> Result<Self, WebConfigError> {
        let file: Option<File> =
            parse(text).map_err(|source| WebConfigError::Parse { path: path.to_owned(), source })?;
        let File { tls_server_config, http_server_config, rate_limit, basic_auth_users } = file.unwrap_or_default();
        let http = http_server_config.unwrap_or_default();

        let users = basic_auth_users.unwrap_or_default();
        let unusable = users.iter().find(|(_, hash)| hash.expose().parse::<bcrypt::HashParts>().is_err());
        if let Some((user, _)) = unusable {
            return Err(WebConfigError::PasswordHash { user: user.clone() });
        }

        let tls = tls_server_config.filter(TlsServerConfig::is_enabled);
        let warnings = tls.as_ref().map_or(Ok(Vec::new()), TlsServerConfig::check)?;
        Ok(Self {
            warnings,
            tls,
            http2: http.http2.unwrap_or(true),
            headers: headers(&http.headers.unwrap_or_default())?,
            rate_limit: rate_limit.map_or(Ok(None), rate_limit_of)?,
            users,
        })
    }
}

fn headers(given: &BTreeMap<String, String>) -> Result<HeaderMap, WebConfigError> {
    let mut headers = HeaderMap::new();
    for (name, value) in given {
        let known = HEADERS.iter().find(|(known, _)| known == name);
        let &(_, allowed) = known.ok_or_else(|| WebConfigError::Header(name.clone()))?;
        if !allowed.is_empty() && !allowed.contains(&value.as_str()) {
            return Err(WebConfigError::HeaderValue { name: name.clone(), value: value.clone(), allowed });
        }
        if let Some(found) = value.chars().find(|c| !matches!(c, ' '..='~' | '\t')) {
            return Err(WebConfigError::HeaderCharacter { name: name.clone(), found });
        }
        if !value.is_empty() {
            let name = HeaderName::try_from(name).map_err(|_| WebConfigError::Header(name.clone()))?;
            headers.insert(name, HeaderValue::from_str(value).expect("the value is printable ASCII"));
        }
    }
    Ok(headers)
}

/// Converts the `rate_limit` section. An interval of zero means no limit.
fn rate_limit_of(config: RateLimitConfig) -> Result<Option<RateLimit>, WebConfigError> {
    let text = config.interval.unwrap_or_default();
    let interval_ns = match text.parse::<i64>() {
        Ok(ns) => ns,
        Err(_) if text.is_empty() => 0,
        Err(_) => go_duration::parse_ns(&text).map_err(WebConfigError::Interval)?,
    };
    let interval = u64::try_from(interval_ns).map_err(|_| WebConfigError::Interval(format!("{text} is negative")))?;
    let limit = RateLimit { interval: Duration::from_nanos(interval), burst: config.burst.unwrap_or(0) };
    Ok(Some(limit).filter(|limit| !limit.interval.is_zero()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<WebConfig, String> {
        WebConfig::parse(Path::new("web.yml"), text).map_err(|error| error.to_string())
    }

    #[test]
    fn an_empty_file_protects_nothing_and_is_no_error() {
        for text in ["", "basic_auth_users:\n", "tls_server_config: {}\nhttp_server_config:\n"] {
            let config = parsed(text).unwrap();
            assert!(config.tls.is_none() && config.users.is_empty() && config.http2, "{text}");
        }
    }

    #[test]
    fn files_that_the_exporter_toolkit_refuses_are_refused() {
        for (text, reason) in [
            ("tls_config: {}", "tls_config"),
            ("basic_auth_users: {a: secret}", "basic_auth_users: the password of \"a\" is not a bcrypt hash"),
            ("http_server_config: {headers: {Server: x}}", "HTTP header \"Server\" can not be configured"),
            (
                "http_server_config: {headers: {X-Frame-Options: all}}",
                "invalid value for X-Frame-Options. Expected one of: [\"deny\", \"sameorigin\"], but got: \"all\"",
            ),
            (
                "http_server_config: {headers: {Content-Security-Policy: \"default-src\u{a0}'self'\"}}",
                "invalid value for Content-Security-Policy: a header cannot contain the character U+00A0",
            ),
            ("rate_limit: {interval: soon}", "rate_limit: interval: "),
            ("tls_server_config: {cert_file: a}", "missing one of key or key_file"),
            ("tls_server_config: {key_file: a}", "missing one of cert or cert_file"),
            ("tls_server_config: {cert_file: a, key_file: b, client_auth_type: Maybe}", "invalid ClientAuth: Maybe"),
            (
                "tls_server_config: {cert_file: a, key_file: b, client_ca_file: c}",
                "client CA's have been configured without a Client Auth Policy",
            ),
        ] {
            let error = parsed(text).unwrap_err();
            assert!(error.contains(reason) && !error.contains("secret"), "{text}: {error}");
        }
    }

    #[test]
    fn a_rate_limit_reads_as_go_reads_it() {
        let limit = |text: &str| parsed(&format!("rate_limit: {text}")).unwrap().rate_limit;
        let every = |ms, burst| Some(RateLimit { interval: Duration::from_millis(ms), burst });
        assert_eq!(limit("{interval: 1s, burst: 3}"), every(1000, 3));
        assert_eq!(limit("{interval: 1m0.5s}"), every(60_500, 0));
        assert_eq!(limit("{interval: 1000000}"), every(1, 0));
        assert_eq!(limit("{interval: 0s, burst: 3}"), None);
        assert_eq!(limit("{burst: 3}"), None);
    }
}
