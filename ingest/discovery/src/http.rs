//! Discovers targets from an HTTP endpoint that returns a JSON list of target groups. A failed request or an invalid
//! response leaves the targets unchanged.

use std::time::Duration;

use http::HeaderMap;
use http::header::{ACCEPT, CONTENT_TYPE, HeaderName, HeaderValue};
use pharos_config::discovery::{HttpSdConfig, groups_from_json};
use pharos_config::{RedactedUrl, TargetGroup};
use pharos_http_client::{HttpClient, RequestError, SentSecrets, body_problem};
use pharos_model::labels::quote;
use pharos_model::text;

use super::discoverer::{DiscovererError, Poll, RefreshError};
use super::{DiscoveryMetrics, DiscoveryOptions};

/// Maximum size of the response body.
const TARGET_LIST_BYTES_MAX: usize = 64 << 20;

const URL_LABEL: &str = "__meta_url";
const REFRESH_INTERVAL_HEADER: HeaderName = HeaderName::from_static("x-prometheus-refresh-interval-seconds");

pub(super) struct HttpDiscovery {
    url: RedactedUrl,
    client: HttpClient,
    headers: HeaderMap,
    /// The refresh interval, which is also the request timeout, as in Prometheus.
    refresh_interval: Duration,
    metrics: DiscoveryMetrics,
}

impl Poll for HttpDiscovery {
    type Config = HttpSdConfig;
    const NAME: &'static str = "http";

    fn new(config: HttpSdConfig, options: &DiscoveryOptions) -> Result<Self, DiscovererError> {
        let client = HttpClient::new(config.http, options.context.clone())?;
        let refresh_interval = config.refresh_interval.as_std();
        let seconds = pharos_model::number::format_f(refresh_interval.as_secs_f64());
        let mut headers = HeaderMap::new();
        headers.insert(ACCEPT, HeaderValue::from_static("application/json"));
        headers.insert(REFRESH_INTERVAL_HEADER, HeaderValue::try_from(seconds).expect("a number is a header value"));
        Ok(Self {
            url: config.url.expect("a configuration without URL is refused"),
            client,
            headers,
            refresh_interval,
            metrics: options.metrics.clone(),
        })
    }

    async fn refresh(&mut self) -> Result<Vec<TargetGroup>, RefreshError> {
        let found = tokio::time::timeout(self.refresh_interval, self.fetch()).await;
        let found = found.unwrap_or_else(|_| Err(RequestError::timeout(self.url.expose()).to_string()));
        found.map_err(|problem| {
            self.metrics.http_failures.inc();
            RefreshError::Http(problem)
        })
    }

    fn interval(&self) -> Duration {
        self.refresh_interval
    }
}

impl HttpDiscovery {
    async fn fetch(&self) -> Result<Vec<TargetGroup>, String> {
        let mut response = self.client.get(self.url.expose(), &self.headers).await.map_err(|e| e.to_string())?;
        if response.status() != http::StatusCode::OK {
            return Err(format!("server returned HTTP status {}", response.status()));
        }
        let content_type = response.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        if !content_type.is_some_and(is_json) {
            return Err(format!("unsupported content type {}", quote(content_type.unwrap_or_default())));
        }

        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|e| body_problem(&e))? {
            if body.len() + chunk.len() > TARGET_LIST_BYTES_MAX {
                return Err(format!("target list is longer than {TARGET_LIST_BYTES_MAX} bytes"));
            }
            body.extend_from_slice(&chunk);
        }

        let text = text::decode(body).map_err(|e| e.to_string())?;
        let mut groups =
            groups_from_json(&text).map_err(|e| SentSecrets::from_response(&response).mask(&e.to_string()))?;
        for (i, group) in groups.iter_mut().enumerate() {
            group.source = format!("{}:{i}", self.url.as_configured());
            group.common = group.common.with(URL_LABEL, self.url.as_configured());
        }
        Ok(groups)
    }
}

/// Returns whether the content type is `application/json`, with no parameter other than a UTF-8 charset.
fn is_json(content_type: &str) -> bool {
    let lower = content_type.trim().to_ascii_lowercase();
    match lower.split_once(';') {
        None => lower == "application/json",
        Some((media_type, parameter)) => {
            media_type == "application/json" && matches!(parameter.trim_start(), "charset=utf-8" | "charset=\"utf-8\"")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::is_json;

    #[test]
    fn content_types_are_checked() {
        for (text, json) in [
            ("application/json", true),
            ("application/json; charset=utf-8", true),
            ("application/json;charset=\"UTF-8\"", true),
            ("Application/JSON;charset=\"utf-8\"", true),
            ("application/json; charset=iso-8859-1", false),
            ("application/json;", false),
            ("text/json", false),
            ("", false),
        ] {
            assert_eq!(is_json(text), json, "{text}");
        }
    }
}
