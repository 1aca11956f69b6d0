//! The sender for integrations that use HTTP.
//!
//! One time limit covers a whole attempt, including DNS lookups, fetching tokens, and all requests.

use std::time::Duration;

use async_trait::async_trait;
use http::{HeaderName, HeaderValue, Method, StatusCode};
use pharos_config::HttpClientConfig;
use pharos_http_client::{HttpClient, SentSecrets};
use tokio::time::{Instant, timeout_at};
use url::Url;

use super::attempt::LIMIT;
use super::context::SenderContext;
use super::large::written;
use super::renderer::Renderer;
use super::request::{Request, Response, retry_after};
use super::service::Service;
use super::{FailureReason, Message, SendResult, Sender, SenderOptions};
use crate::config::GoDuration;

/// Services use the `User-Agent` to decide how to parse a message, so it names the Alertmanager version that Pharos is
/// compatible with.
const USER_AGENT: HeaderValue = HeaderValue::from_static("Alertmanager/0.35.1");
/// Maximum number of bytes that are read from a response body.
const RESPONSE_BYTES_MAX: usize = 64 << 10;
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

pub(super) fn client(config: Option<&HttpClientConfig>, options: &SenderOptions) -> Result<HttpClient, String> {
    let context = pharos_http_client::ClientContext { user_agent: USER_AGENT, ..options.http.clone() };
    HttpClient::with_firewall(config.cloned().unwrap_or_default(), context, options.firewall.as_ref())
        .map_err(|error| error.to_string())
}

/// The clients of one configuration. Integrations with equal settings share one, because a client is many times as large
/// as the rest of an integration.
#[derive(Debug, Default)]
pub(super) struct Clients<'a>(Vec<(Option<&'a HttpClientConfig>, HttpClient)>);

impl<'a> Clients<'a> {
    pub(super) fn get(
        &mut self,
        config: Option<&'a HttpClientConfig>,
        options: &SenderOptions,
    ) -> Result<HttpClient, String> {
        if let Some((_, known)) = self.0.iter().find(|(known, _)| *known == config) {
            return Ok(known.clone());
        }
        let new = client(config, options)?;
        self.0.push((config, new.clone()));
        Ok(new)
    }
}

/// Sends the requests of a service over HTTP.
#[derive(Debug)]
pub(super) struct HttpSender {
    service: Box<dyn Service>,
    client: HttpClient,
    limit: Duration,
    context: SenderContext,
}

impl HttpSender {
    /// Creates a sender. If `timeout` is zero or exceeds the general limit for attempts, that limit applies.
    pub(super) fn new(
        service: Box<dyn Service>,
        client: HttpClient,
        timeout: GoDuration,
        context: SenderContext,
    ) -> Self {
        let limit = Some(timeout.0).filter(|timeout| !timeout.is_zero()).unwrap_or(LIMIT).min(LIMIT);
        Self { service, client, limit, context }
    }

    /// Sends the service's requests until it has no more (`Ok`) or returns a final result (`Err`), which may also be a
    /// success.
    async fn converse(&self, renderer: &Renderer<'_>, until: Instant) -> Result<(), SendResult> {
        let late = |_| SendResult::later(FailureReason::ContextDeadlineExceeded, "timed out fetching credentials");
        timeout_at(until, self.service.authenticate()).await.map_err(late)??;

        let mut responses = Vec::new();
        loop {
            let requests = renderer.write(|| self.service.next(renderer, &responses))?;
            if requests.is_empty() {
                return Ok(());
            }

            for request in requests {
                let response = self.exchange(request, renderer, until).await?;
                let is_accepted = self.service.send_result(&response).failure().is_none();
                // A service that looks for its confirmation in the body would send the message again.
                if response.is_see_other && !is_accepted {
                    return Ok(());
                }
                responses.push(response);
                if !is_accepted {
                    break;
                }
            }
        }
    }

    async fn exchange(
        &self,
        request: Request,
        renderer: &Renderer<'_>,
        until: Instant,
    ) -> Result<Response, SendResult> {
        let Request { method, url, mut headers, body, step } = request;
        let url = Url::parse(url.expose()).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let url =
            url.ok_or_else(|| SendResult::rejected(FailureReason::Other, "the address is not a valid HTTP URL"))?;
        renderer.hide_address(&url);

        if method != Method::GET {
            let key = &renderer.message.idempotency_key;
            let key = if step.is_empty() { key.clone() } else { format!("{key}-{step}") };
            headers.extend(HeaderValue::try_from(key).ok().map(|key| (IDEMPOTENCY_KEY, key)));
        }

        let response = timeout_at(until, self.client.submit(method, &url, &headers, body.into())).await;
        let mut response = match response {
            Err(_) => {
                let text = format!("no response within {:?}", self.limit);
                return Err(SendResult::unknown(FailureReason::ContextDeadlineExceeded, text));
            }
            // Each retry would send the message around the whole loop again.
            Ok(Err(error)) if error.is_redirect_loop() => {
                return Err(SendResult::rejected(FailureReason::Other, error.problem));
            }
            Ok(Err(error)) if error.may_have_arrived => {
                return Err(SendResult::unknown(FailureReason::Other, error.problem));
            }
            Ok(Err(error)) => return Err(SendResult::later(FailureReason::Other, error.problem)),
            Ok(Ok(response)) => response,
        };

        let mut body = Vec::new();
        let read = async {
            while let Ok(Some(chunk)) = response.chunk().await {
                body.extend_from_slice(&chunk);
                if body.len() >= RESPONSE_BYTES_MAX {
                    break;
                }
            }
        };
        // The status has arrived, so a body that stalls or is cut off does not make the outcome unknown.
        let _ = timeout_at(until, read).await;
        body.truncate(RESPONSE_BYTES_MAX);

        renderer.hide_all(&SentSecrets::from_response(&response));
        let body = String::from_utf8_lossy(&body);
        // An error quotes only the beginning of the body, which could end within a secret.
        let body = if response.status().is_success() { body.into_owned() } else { renderer.without_secrets(&body) };

        let content_type = response.headers().get(http::header::CONTENT_TYPE);
        // 303 points to the result of a request that was carried out.
        let is_see_other = response.status() == StatusCode::SEE_OTHER && HttpClient::points_to_result(&response);
        Ok(Response {
            status: if is_see_other { StatusCode::OK } else { response.status() }.as_u16(),
            retry_after: retry_after(response.headers(), self.context.clock.now_ms()),
            is_json: content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/json")),
            is_see_other,
            body,
        })
    }
}

#[async_trait]
impl Sender for HttpSender {
    async fn send(&self, message: &Message) -> SendResult {
        let until = Instant::now() + self.limit;
        let renderer = written(message, || self.context.renderer(message).with_first(self.service.alerts_max()));
        let send_result = self.converse(&renderer, until).await.err().unwrap_or_else(SendResult::accepted);
        self.context.finish(&renderer, send_result)
    }
}

#[cfg(test)]
mod tests;
