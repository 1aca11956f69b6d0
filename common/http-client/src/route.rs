//! Sends the requests that reqwest cannot send: those through a SOCKS5 proxy, and those whose TLS handshake names
//! another server than the URL does (`server_name`).

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use http::header::ACCEPT;
use http::uri::{Authority, Scheme};
use http::{HeaderValue, Uri};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::legacy::connect::{Connect, HttpConnector};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use pharos_config::http::ProxyConfig;
use reqwest::{Body, Request, Response};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;

use super::error::SendError;
use super::proxy::{Rule, connect_headers};
use super::{ClientError, IDLE_CONNECTION_TIMEOUT, IDLE_CONNECTIONS_PER_HOST_MAX, PING_INTERVAL, PING_TIMEOUT};

/// The port of a SOCKS5 proxy whose URL has none.
const SOCKS_PORT: u16 = 1080;
/// The same as reqwest's default.
const TCP_KEEPALIVE: Duration = Duration::from_secs(15);

/// The TLS settings of a route.
pub(super) struct RouteTls {
    pub(super) config: ClientConfig,
    /// The name to send in the handshake (SNI) instead of the URL's host.
    pub(super) server_name: Option<ServerName<'static>>,
}

/// A connection pool and the requests that use it.
pub(super) struct Route {
    /// Matches the requests that use the route's proxy. A route without a proxy has none.
    matcher: Option<Matcher>,
    pool: Pool,
}

enum Pool {
    Socks(Client<HttpsConnector<SocksV5<HttpConnector>>, Body>),
    Tunnel(Client<HttpsConnector<Tunnel<HttpsConnector<HttpConnector>>>, Body>),
    Direct(Client<HttpsConnector<HttpConnector>, Body>),
}

impl Route {
    /// Returns the route through a SOCKS5 proxy.
    pub(super) fn socks(rule: &Rule<'_>, tls: &RouteTls) -> Result<Self, ClientError> {
        let proxy = rule.server().ok_or_else(unusable)?;
        let address = with_port(proxy.uri(), Scheme::HTTP, SOCKS_PORT).ok_or_else(unusable)?;
        let mut connector = SocksV5::new(address, tcp());
        if let Some((user, password)) = proxy.raw_auth() {
            connector = connector.with_auth(user.to_owned(), password.to_owned());
        }
        Ok(Self { matcher: Some(rule.matcher()), pool: Pool::Socks(pool(tls.over(connector))) })
    }

    /// Returns the route for HTTPS requests through an HTTP proxy.
    pub(super) fn tunnel(rule: &Rule<'_>, config: &ProxyConfig, tls: &RouteTls) -> Result<Self, ClientError> {
        let proxy = rule.server().ok_or_else(unusable)?;
        // The CONNECT request is HTTP/1.1, whatever the tunnel carries.
        let mut proxy_tls = tls.config.clone();
        proxy_tls.alpn_protocols.clear();
        let to_proxy = HttpsConnector::from((tcp(), proxy_tls));
        let mut connector = Tunnel::new(proxy.uri().clone(), to_proxy).with_headers(connect_headers(config)?);
        if let Some(credentials) = proxy.basic_auth() {
            connector = connector.with_auth(credentials.clone());
        }
        Ok(Self { matcher: Some(rule.matcher()), pool: Pool::Tunnel(pool(tls.over(connector))) })
    }

    /// Returns the route for all HTTPS requests, without a proxy.
    pub(super) fn direct(tls: &RouteTls, interface: Option<&str>) -> Self {
        let mut connector = tcp();
        if let Some(interface) = interface {
            connector.set_interface(interface);
        }
        Self { matcher: None, pool: Pool::Direct(pool(tls.over(connector))) }
    }

    pub(super) fn takes(&self, request: &Request) -> bool {
        let url = request.url();
        let is_match =
            |matcher: &Matcher| Uri::try_from(url.as_str()).is_ok_and(|uri| matcher.intercept(&uri).is_some());
        (url.scheme() == "https" || matches!(self.pool, Pool::Socks(_))) && self.matcher.as_ref().is_none_or(is_match)
    }

    pub(super) async fn send(&self, request: Request) -> Result<Response, SendError> {
        let mut request = http::Request::<Body>::try_from(request)?;
        // reqwest adds this header to the requests that it sends.
        request.headers_mut().entry(ACCEPT).or_insert(HeaderValue::from_static("*/*"));
        let response = match &self.pool {
            Pool::Socks(client) => {
                // Without an explicit port, the connector would ask the proxy for port 443.
                let scheme = request.uri().scheme().cloned().unwrap_or(Scheme::HTTP);
                let port = if scheme == Scheme::HTTPS { 443 } else { 80 };
                if let Some(uri) = with_port(request.uri(), scheme, port) {
                    *request.uri_mut() = uri;
                }
                client.request(request)
            }
            Pool::Tunnel(client) => client.request(request),
            Pool::Direct(client) => client.request(request),
        };
        Ok(response.await?.map(Body::wrap).into())
    }
}

impl RouteTls {
    fn over<C>(&self, connector: C) -> HttpsConnector<C> {
        let config = self.config.clone();
        match self.server_name.clone() {
            Some(name) => HttpsConnector::new(connector, config, false, Arc::new(FixedServerNameResolver::new(name))),
            None => HttpsConnector::from((connector, config)),
        }
    }
}

fn tcp() -> HttpConnector {
    let mut connector = HttpConnector::new();
    connector.enforce_http(false);
    connector.set_nodelay(true);
    connector.set_keepalive(Some(TCP_KEEPALIVE));
    connector.set_keepalive_interval(Some(TCP_KEEPALIVE));
    connector
}

fn pool<C: Connect + Clone>(connector: C) -> Client<C, Body> {
    Client::builder(TokioExecutor::new())
        .timer(TokioTimer::new())
        .http2_keep_alive_interval(PING_INTERVAL)
        .http2_keep_alive_timeout(PING_TIMEOUT)
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(IDLE_CONNECTION_TIMEOUT)
        .pool_max_idle_per_host(IDLE_CONNECTIONS_PER_HOST_MAX)
        .build(connector)
}

fn unusable() -> ClientError {
    ClientError::Proxy("the URL cannot be used")
}

/// Returns the URI with an explicit port, which is `default` if the URI has none.
fn with_port(uri: &Uri, scheme: Scheme, default: u16) -> Option<Uri> {
    let port = uri.port_u16().unwrap_or(default);
    let authority = Authority::try_from(format!("{}:{port}", uri.host()?)).ok()?;
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    Uri::builder().scheme(scheme).authority(authority).path_and_query(path).build().ok()
}

impl fmt::Debug for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Route").field("matcher", &self.matcher).finish_non_exhaustive()
    }
}
