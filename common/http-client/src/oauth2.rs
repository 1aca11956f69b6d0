//! Fetches OAuth 2.0 tokens with a client secret or a signed assertion, and caches each token until shortly before it
//! expires.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use http::header::AUTHORIZATION;
use http::{HeaderValue, StatusCode};
use pharos_config::http::{HttpClientConfig, JWT_BEARER, OAuth2};
use pharos_config::{RedactedUrl, Secret};
use serde::Deserialize;
use tokio::sync::Mutex;

use super::assertion::{self, Issue};
use super::auth::{SecretSource, basic, typed};
use super::firewall::Firewall;
use super::{ClientContext, ClientError, Connections, Transport};

/// How long before its expiry a token is refreshed.
const EXPIRY_MARGIN: Duration = Duration::from_secs(10);
/// The maximum size of a token server's response, in bytes.
const TOKEN_RESPONSE_BYTES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct TokenSource {
    config: OAuth2,
    url: RedactedUrl,
    /// The client secret, or the private key for the JWT bearer grant.
    secret: SecretSource,
    context: ClientContext,
    transport: Transport,
    /// The cached token. The lock is held during a fetch, so that concurrent requests wait for one fetch instead of
    /// each starting their own.
    cached: Mutex<Option<Token>>,
}

#[derive(Debug)]
struct Token {
    header: HeaderValue,
    /// The client secret that the token was fetched with. The token becomes invalid when the secret in the file
    /// changes.
    fetched_with: Secret,
    /// The expiry time on the monotonic clock, or `None` if the token does not expire.
    expires_at: Option<Duration>,
}

/// The form fields that are sent to a token server.
type Form = BTreeMap<String, String>;

/// The relevant fields of a token server's response.
#[derive(Deserialize)]
struct TokenResponse {
    access_token: String,
    token_type: Option<String>,
    expires_in: Option<serde_json::Value>,
}

impl TokenSource {
    pub(super) fn new(
        config: OAuth2,
        context: &ClientContext,
        firewall: Option<&Firewall>,
    ) -> Result<Self, ClientError> {
        let url = config.token_url.clone().ok_or_else(|| ClientError::Token("token_url is missing".into()))?;
        let (inline, file) = if config.grant_type == JWT_BEARER {
            (&config.client_certificate_key, &config.client_certificate_key_file)
        } else {
            (&config.client_secret, &config.client_secret_file)
        };
        let secret = SecretSource::new("oauth2 client secret", inline.clone(), file.clone());

        let transport_config = HttpClientConfig {
            tls_config: config.tls_config.clone(),
            proxy: config.proxy.clone(),
            ..HttpClientConfig::default()
        };
        let transport = Transport::new(&transport_config, context, firewall);
        transport.check()?;

        let context = context.clone();
        Ok(Self { config, url, secret, context, transport, cached: Mutex::new(None) })
    }

    /// Returns the client secret or private key, reading it from its file if it has one.
    pub(super) fn read_secret(&self) -> Result<Secret, ClientError> {
        self.secret.fetch(&*self.context.fs)
    }

    /// Returns the `Authorization` header with a currently valid token.
    pub(super) async fn header(&self) -> Result<HeaderValue, ClientError> {
        let secret = self.read_secret()?;
        let mut cached = self.cached.lock().await;
        let now = self.context.clock.monotonic();
        if let Some(token) = &*cached
            && token.fetched_with == secret
            && token.expires_at.is_none_or(|at| now + EXPIRY_MARGIN < at)
        {
            return Ok(token.header.clone());
        }
        let token = self.fetch(secret, now).await?;
        let header = token.header.clone();
        *cached = Some(token);
        Ok(header)
    }

    async fn fetch(&self, secret: Secret, now: Duration) -> Result<Token, ClientError> {
        let connections = self.transport.connections()?;
        let (status, body) = if self.config.grant_type == JWT_BEARER {
            self.request_signed(&connections, &secret).await?
        } else {
            self.request_with_secret(&connections, &secret).await?
        };

        if !status.is_success() {
            return Err(ClientError::Token(status.to_string()));
        }

        let malformed = || ClientError::Token("the response contains no access_token".into());
        let response: TokenResponse = serde_json::from_slice(&body).map_err(|_| malformed())?;
        if response.access_token.is_empty() {
            return Err(malformed());
        }

        let token_type = response.token_type.filter(|t| !t.is_empty() && !t.eq_ignore_ascii_case("bearer"));
        let header = typed(token_type.as_deref().unwrap_or("Bearer"), &Secret::new(response.access_token))?;
        let seconds = response.expires_in.and_then(|value| value.as_u64().or_else(|| value.as_str()?.parse().ok()));
        let expires_at = seconds.filter(|s| *s > 0).map(|s| now.saturating_add(Duration::from_secs(s)));
        Ok(Token { header, fetched_with: secret, expires_at })
    }

    /// Requests a token with the client ID and secret in the `Authorization` header. If the server rejects that,
    /// retries with them in the form.
    async fn request_with_secret(
        &self,
        connections: &Connections,
        secret: &Secret,
    ) -> Result<(StatusCode, Vec<u8>), ClientError> {
        let id = &self.config.client_id;
        let in_header = basic(&Secret::new(form_escape(id)), &Secret::new(form_escape(secret.expose())))?;
        let mut form = self.form(Form::from([("grant_type".into(), "client_credentials".into())]))?;
        let (status, body) = self.request_token(connections, Some(in_header), &form).await?;
        if status.is_success() {
            return Ok((status, body));
        }
        form.extend([("client_id".into(), id.clone()), ("client_secret".into(), secret.expose().to_owned())]);
        self.request_token(connections, None, &form).await
    }

    async fn request_signed(
        &self,
        connections: &Connections,
        key: &Secret,
    ) -> Result<(StatusCode, Vec<u8>), ClientError> {
        let issue = Issue::new(self.context.clock.now_ms())?;
        // Use the URL exactly as it was written, because servers compare it as a string.
        let signed = assertion::sign(&self.config, self.url.as_configured(), key, issue)?;
        let form = Form::from([("grant_type".into(), JWT_BEARER.into()), ("assertion".into(), signed)]);
        let form = self.form(form)?;
        self.request_token(connections, None, &form).await
    }

    /// Adds the scopes and the configured endpoint parameters to a form. These parameters may override only the grant
    /// type, for which some servers use a different name.
    fn form(&self, mut form: Form) -> Result<Form, ClientError> {
        if !self.config.scopes.is_empty() {
            form.insert("scope".into(), self.config.scopes.join(" "));
        }
        for (name, value) in &self.config.endpoint_params {
            if form.insert(name.clone(), value.clone()).is_some() && name != "grant_type" {
                return Err(ClientError::Token(format!("cannot overwrite parameter {name:?}")));
            }
        }
        Ok(form)
    }

    async fn request_token(
        &self,
        connections: &Connections,
        authorization: Option<HeaderValue>,
        form: &Form,
    ) -> Result<(StatusCode, Vec<u8>), ClientError> {
        let mut request = connections.client.post(self.url.expose().clone()).form(form);
        if let Some(value) = authorization {
            request = request.header(AUTHORIZATION, value);
        }

        let unreachable = |e: &(dyn Error + 'static)| ClientError::Token(super::error::body_problem(e));
        let mut response = connections.send(request).await.map_err(|e| unreachable(&e))?;

        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|e| unreachable(&e))? {
            body.extend_from_slice(&chunk);
            if body.len() > TOKEN_RESPONSE_BYTES_MAX {
                let text = format!("the response is longer than {TOKEN_RESPONSE_BYTES_MAX} bytes");
                return Err(ClientError::Token(text));
            }
        }
        Ok((response.status(), body))
    }
}

/// Encodes a string as `application/x-www-form-urlencoded`, which RFC 6749 requires for the client ID and secret in the
/// header.
fn form_escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => out.push(char::from(byte)),
            b' ' => out.push('+'),
            byte => out.push_str(&format!("%{byte:02X}")),
        }
    }
    out
}
