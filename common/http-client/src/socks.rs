//! Sends requests through SOCKS5 proxies. reqwest, which sends all other requests, speaks only HTTP to a proxy.

use std::fmt;

use http::Uri;
use http::uri::{Authority, Scheme};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::SocksV5;
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use reqwest::{Body, Request, Response};
use rustls::ClientConfig;

use super::error::SendError;
use super::proxy::Rule;
use super::{ClientError, IDLE_CONNECTION_TIMEOUT, IDLE_CONNECTIONS_PER_HOST_MAX};

/// The port of a proxy whose URL has none.
const DEFAULT_PORT: u16 = 1080;

/// The connection pool for one SOCKS5 proxy.
pub(super) struct SocksClient {
    /// Matches the requests that use this proxy.
    matcher: Matcher,
    client: Client<HttpsConnector<SocksV5<HttpConnector>>, Body>,
}

impl SocksClient {
    pub(super) fn new(rule: &Rule<'_>, tls: ClientConfig) -> Result<Self, ClientError> {
        let unusable = || ClientError::Proxy("the URL cannot be used");
        let proxy = rule.socks_server().ok_or_else(unusable)?;
        let address = with_port(proxy.uri(), Scheme::HTTP, DEFAULT_PORT).ok_or_else(unusable)?;
        let mut connector = SocksV5::new(address, HttpConnector::new());
        if let Some((user, password)) = proxy.raw_auth() {
            connector = connector.with_auth(user.to_owned(), password.to_owned());
        }
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_CONNECTION_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_PER_HOST_MAX)
            .build(HttpsConnector::from((connector, tls)));
        Ok(Self { matcher: rule.matcher(), client })
    }

    pub(super) fn takes(&self, request: &Request) -> bool {
        Uri::try_from(request.url().as_str()).is_ok_and(|uri| self.matcher.intercept(&uri).is_some())
    }

    pub(super) async fn send(&self, request: Request) -> Result<Response, SendError> {
        let mut request = http::Request::<Body>::try_from(request)?;
        // Without an explicit port, the connector would ask the proxy for port 443.
        let scheme = request.uri().scheme().cloned().unwrap_or(Scheme::HTTP);
        let port = if scheme == Scheme::HTTPS { 443 } else { 80 };
        if let Some(uri) = with_port(request.uri(), scheme, port) {
            *request.uri_mut() = uri;
        }
        Ok(self.client.request(request).await?.map(Body::wrap).into())
    }
}

/// Returns the URI with an explicit port, which is `default` if the URI has none.
fn with_port(uri: &Uri, scheme: Scheme, default: u16) -> Option<Uri> {
    let port = uri.port_u16().unwrap_or(default);
    let authority = Authority::try_from(format!("{}:{port}", uri.host()?)).ok()?;
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    Uri::builder().scheme(scheme).authority(authority).path_and_query(path).build().ok()
}

impl fmt::Debug for SocksClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SocksClient").field("matcher", &self.matcher).finish_non_exhaustive()
    }
}
