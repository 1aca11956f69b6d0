//! An HTTP client that supports all of Prometheus' HTTP client settings.
//!
//! The client follows redirects itself, because credentials may be sent only to the host they were configured for and
//! to its subdomains. It sets no timeouts: the caller cancels a request by dropping it. It does not decompress bodies.
//! Secrets and certificates in files are reread for each request. No error message contains a secret. A caller
//! that quotes a response must mask it with [`SentSecrets`].

pub mod cloud;
pub mod credential_program;
pub mod firewall;
pub mod proxy;

mod assertion;
mod auth;
mod check;
mod echo;
mod error;
mod oauth2;
mod redirect;
mod route;
mod send;
#[cfg(test)]
mod tests;
mod tls;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use http::header::{AUTHORIZATION, USER_AGENT};
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use parking_lot::Mutex;
use pharos_config::http::ProxyConfig;
use pharos_config::{HttpClientConfig, Secret};
use pharos_fs::{ConfigFiles, read_text};
use pharos_model::Clock;
use reqwest::{Client, RequestBuilder, Response, Url};

pub use check::{ConfiguredClientError, check_clients, check_clients_and_credentials};
pub use echo::{SentSecrets, quote_body};
pub use error::{ClientError, RequestError, body_problem, handshake_problem};
pub use proxy::EnvironmentProxies;

use auth::Credentials;
use error::SendError;
use firewall::Firewall;
use oauth2::TokenSource;
pub use redirect::REDIRECTS_MAX;
use redirect::RedirectChain;
use route::{Route, RouteTls};
use tls::TlsMaterial;
pub use tls::{crypto_provider, tls_client, tls_client_trusting};

/// How long an idle connection stays open. This is longer than any reasonable scrape interval.
const IDLE_CONNECTION_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a server may be silent during a response before the client sends it an HTTP/2 ping.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// How long the server has to acknowledge the ping.
const PING_TIMEOUT: Duration = Duration::from_secs(15);
/// The maximum number of idle connections to one host.
const IDLE_CONNECTIONS_PER_HOST_MAX: usize = 1000;

/// The dependencies that the caller provides to a client.
#[derive(Clone, Debug)]
pub struct ClientContext {
    /// The file system from which secrets and certificates are read.
    pub fs: Arc<dyn ConfigFiles>,
    /// The clock that determines when OAuth 2.0 tokens expire.
    pub clock: Arc<dyn Clock>,
    /// The proxies from the process environment, used by clients with `proxy_from_environment`.
    pub proxies: EnvironmentProxies,
    /// The `User-Agent` of every request.
    pub user_agent: HeaderValue,
    /// If it is set, it gets all requests, and no connection is opened.
    pub servers: Option<Arc<dyn SimulatedServers>>,
}

/// Takes the place of the network and all servers behind it, in the simulation of whole nodes.
pub trait SimulatedServers: fmt::Debug + Send + Sync {
    /// Returns the response to a request, or the reason why the server cannot be reached.
    fn respond(&self, url: &str, body: &[u8]) -> io::Result<http::Response<String>>;
}

/// A client for one HTTP client configuration. It is cheap to clone, and clones share connections and tokens.
#[derive(Clone, Debug)]
pub struct HttpClient(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    config: HttpClientConfig,
    context: ClientContext,
    credentials: Credentials,
    tokens: Option<Arc<TokenSource>>,
    transport: Transport,
}

impl HttpClient {
    /// Builds a client. Fails if a certificate cannot be read or a proxy cannot be used.
    pub fn new(config: HttpClientConfig, context: ClientContext) -> Result<Self, ClientError> {
        Self::with_firewall(config, context, None)
    }

    /// Builds a client whose connections all pass `firewall`, including those for redirects and OAuth 2.0 tokens.
    pub fn with_firewall(
        config: HttpClientConfig,
        context: ClientContext,
        firewall: Option<&Firewall>,
    ) -> Result<Self, ClientError> {
        let transport = Transport::new(&config, &context, firewall);
        transport.check()?;
        let credentials = Credentials::of(&config);
        let tokens = config.oauth2.clone().map(|oauth2| TokenSource::new(oauth2, &context, firewall)).transpose()?;
        let tokens = tokens.map(Arc::new);
        Ok(Self(Arc::new(Inner { config, context, credentials, tokens, transport })))
    }

    /// Returns a client with the same settings that connects to a Unix domain socket, regardless of the URL.
    pub fn over_socket(&self, socket: &Path) -> Self {
        self.with_transport(|transport| Transport { socket: Some(socket.into()), ..transport })
    }

    /// Returns a client with the same settings that connects through the network interface that the zone of a link-local
    /// address names. A client with a proxy ignores the zone, because only the proxy's interfaces matter.
    pub fn in_zone(&self, zone: &str) -> Self {
        let interface = interface_with_index(&*self.0.context.fs, zone).unwrap_or_else(|| zone.to_owned());
        self.with_transport(|transport| Transport { interface: Some(interface), ..transport })
    }

    fn with_transport(&self, change: impl FnOnce(Transport) -> Transport) -> Self {
        let Inner { config, context, credentials, tokens, transport } = &*self.0;
        Self(Arc::new(Inner {
            config: config.clone(),
            context: context.clone(),
            credentials: credentials.clone(),
            tokens: tokens.clone(),
            transport: change(Transport::new(config, context, transport.firewall.as_ref())),
        }))
    }

    /// Reads the credential and header files once, to check that they exist.
    fn read_credentials(&self) -> Result<(), ClientError> {
        let Inner { context, credentials, .. } = &*self.0;
        credentials.header(&*context.fs)?;
        if let Some(tokens) = &self.0.tokens {
            tokens.read_secret()?;
        }
        self.configured_headers(&mut HeaderMap::new())
    }

    /// Sends a GET request and follows redirects. Returns as soon as the response headers arrive, whatever the status.
    pub async fn get(&self, url: &Url, headers: &HeaderMap) -> Result<Response, RequestError> {
        self.send(Method::GET, url, headers, Bytes::new()).await
    }

    /// Advances `course` to the redirect target of the response. Returns `false` if the response is not a redirect or
    /// redirects are disabled.
    fn follow(&self, course: &mut RedirectChain, response: &Response) -> bool {
        self.0.config.follow_redirects && course.follow(response.status(), response.headers())
    }

    /// Returns the headers for the next request in a redirect chain.
    async fn headers(&self, course: &RedirectChain, own: &HeaderMap) -> Result<HeaderMap, ClientError> {
        let mut headers = own.clone();
        headers.insert(USER_AGENT, self.0.context.user_agent.clone());
        self.configured_headers(&mut headers)?;

        if course.has_left {
            redirect::remove_sensitive(&mut headers);
            return Ok(headers);
        }
        if own.contains_key(AUTHORIZATION) {
            return Ok(headers);
        }

        let authorization = match &self.0.tokens {
            Some(tokens) => Some(tokens.header().await?),
            // Credentials in the URL take precedence, and reqwest sends them.
            None if !course.at.username().is_empty() => None,
            None => self.0.credentials.header(&*self.0.context.fs)?,
        };
        headers.extend(authorization.map(|value| (AUTHORIZATION, value)));
        Ok(headers)
    }

    fn configured_headers(&self, headers: &mut HeaderMap) -> Result<(), ClientError> {
        for (name, header) in &self.0.config.http_headers {
            let header_name = HeaderName::try_from(name).map_err(|_| ClientError::Header(name.clone()))?;
            let mut append = |value: &str| {
                let mut value =
                    HeaderValue::from_bytes(value.as_bytes()).map_err(|_| ClientError::Header(name.clone()))?;
                value.set_sensitive(true);
                headers.append(header_name.clone(), value);
                Ok(())
            };
            header.values.iter().try_for_each(|value| append(value))?;
            header.secrets.iter().try_for_each(|secret| append(secret.expose()))?;
            for file in &header.files {
                append(secret_file(&*self.0.context.fs, file, || format!("headers file {file}"))?.expose())?;
            }
        }
        Ok(())
    }
}

/// Reads a secret from a file and trims the surrounding whitespace. `what` names the secret in the error.
fn secret_file(fs: &dyn ConfigFiles, path: &str, what: impl FnOnce() -> String) -> Result<Secret, ClientError> {
    let text = read_text(fs, Path::new(path));
    let text = text.map_err(|source| ClientError::SecretFile { what: what(), path: path.to_owned(), source })?;
    Ok(Secret::new(text.trim()))
}

/// Returns the name of the IPv6 interface with this index, or `None` if `index` is not the number of one.
fn interface_with_index(fs: &dyn ConfigFiles, index: &str) -> Option<String> {
    let index = format!("{:02x}", index.parse::<u32>().ok()?);
    let addresses = read_text(fs, Path::new("/proc/net/if_inet6")).ok()?;
    let line = addresses.lines().find(|line| line.split_whitespace().nth(1) == Some(index.as_str()))?;
    line.split_whitespace().last().map(str::to_owned)
}

/// The connection pools and their settings. The pools are rebuilt when a certificate file changes.
#[derive(Debug)]
struct Transport {
    tls: TlsMaterial,
    /// The Unix socket that all connections use instead of the URL's host.
    socket: Option<PathBuf>,
    /// The network interface that connections are bound to, unless there is a proxy.
    interface: Option<String>,
    proxy: ProxyConfig,
    proxies: EnvironmentProxies,
    enable_http2: bool,
    firewall: Option<Firewall>,
    servers: Option<Arc<dyn SimulatedServers>>,
    /// The current pools, with the fingerprint of the certificates that they were built with.
    current: Mutex<Option<(u128, Connections)>>,
}

/// Connection pools with the same settings: one for each route, and one for all other requests.
#[derive(Clone, Debug)]
struct Connections {
    client: Client,
    /// The first route that takes a request sends it.
    routes: Arc<[Route]>,
    firewall: Option<Firewall>,
    proxy_secrets: SentSecrets,
    servers: Option<Arc<dyn SimulatedServers>>,
}

impl Connections {
    /// Sends a request that was built with [`Self::client`].
    async fn send(&self, request: RequestBuilder) -> Result<Response, SendError> {
        let request = request.build()?;
        if let Some(firewall) = &self.firewall {
            firewall.check_literal(request.url()).map_err(SendError::Blocked)?;
        }
        if let Some(servers) = &self.servers {
            let body = request.body().and_then(reqwest::Body::as_bytes).unwrap_or_default();
            return servers.respond(request.url().as_str(), body).map(Response::from).map_err(SendError::Blocked);
        }
        match self.routes.iter().find(|route| route.takes(&request)) {
            Some(route) => route.send(request).await,
            None => Ok(self.client.execute(request).await?),
        }
    }
}

impl Transport {
    fn new(config: &HttpClientConfig, context: &ClientContext, firewall: Option<&Firewall>) -> Self {
        let tls = TlsMaterial::new(config.tls_config.clone(), context.fs.clone());
        let proxy = config.proxy.clone();
        let proxies = context.proxies.clone();
        Self {
            tls,
            socket: None,
            interface: None,
            proxy,
            proxies,
            enable_http2: config.enable_http2,
            firewall: firewall.cloned(),
            servers: context.servers.clone(),
            current: Mutex::new(None),
        }
    }

    /// Checks that a client can be built.
    fn check(&self) -> Result<(), ClientError> {
        match self.connections() {
            Ok(_) | Err(ClientError::Socks(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns the connection pools for the current certificates.
    fn connections(&self) -> Result<Connections, ClientError> {
        let mut current = self.current.lock();
        if let Some((_, connections)) = &*current
            && !self.tls.has_files()
        {
            return Ok(connections.clone());
        }
        let loaded = self.tls.load()?;
        match &*current {
            Some((fingerprint, connections)) if *fingerprint == loaded.fingerprint => Ok(connections.clone()),
            _ => {
                let connections = self.build(&loaded)?;
                *current = Some((loaded.fingerprint, connections.clone()));
                Ok(connections)
            }
        }
    }

    fn build(&self, tls: &tls::TlsFiles) -> Result<Connections, ClientError> {
        let server_name = tls.server_name().filter(|_| self.socket.is_none());
        let tls = RouteTls { config: tls.client_config(self.enable_http2)?, server_name };

        let mut builder = Client::builder()
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .referer(false)
            .use_preconfigured_tls(tls.config.clone())
            .http2_keep_alive_interval(PING_INTERVAL)
            .http2_keep_alive_timeout(PING_TIMEOUT)
            .pool_idle_timeout(IDLE_CONNECTION_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_PER_HOST_MAX);
        if !self.enable_http2 {
            builder = builder.http1_only();
        }

        let rules = match &self.socket {
            // Proxies do not apply to a Unix socket.
            Some(socket) => {
                builder = builder.unix_socket(socket.as_path());
                Vec::new()
            }
            None => proxy::rules(&self.proxy, &self.proxies),
        };

        if let Some(firewall) = &self.firewall {
            // These settings make connections that do not use the resolver.
            if !rules.is_empty() || tls.server_name.is_some() || self.socket.is_some() {
                return Err(ClientError::BypassesFirewall);
            }
            builder = builder.dns_resolver(Arc::new(firewall.clone()));
        }

        let interface = self.interface.as_deref().filter(|_| rules.is_empty());
        if let Some(interface) = interface {
            builder = builder.interface(interface);
        }

        let mut routes = Vec::new();
        let mut proxy_secrets = SentSecrets::default();
        for rule in rules {
            if rule.is_socks5() {
                routes.push(Route::socks(&rule, &tls)?);
                continue;
            }
            builder = builder.proxy(rule.proxy(&self.proxy)?);
            proxy_secrets.add_url(rule.url.expose());
            proxy_secrets.add_headers(&proxy::connect_headers(&self.proxy)?);
            if tls.server_name.is_some() {
                routes.push(Route::tunnel(&rule, &self.proxy, &tls)?);
            }
        }
        if tls.server_name.is_some() {
            routes.push(Route::direct(&tls, interface));
        }

        let client = builder.build().map_err(|_| ClientError::Build)?;
        let servers = self.servers.clone();
        Ok(Connections { client, routes: routes.into(), firewall: self.firewall.clone(), proxy_secrets, servers })
    }
}
