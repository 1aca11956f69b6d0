//! HTTP requests with everything that Prometheus' HTTP client block can ask for.
//!
//! Follows redirects itself, because credentials may only go to the host that they were configured for, and to those below it.
//! Sets no timeouts: the caller bounds a request by dropping it. Bodies are not decompressed here.
//! Secrets and certificates in files are read again for each request; no error text contains a secret.

pub mod cloud;
pub mod credential_program;
pub mod proxy;

mod assertion;
mod auth;
mod check;
mod error;
mod oauth2;
mod redirect;
mod send;
mod socks;
#[cfg(test)]
mod tests;
mod tls;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, USER_AGENT};
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use parking_lot::Mutex;
use pharos_config::http::ProxyConfig;
use pharos_config::{HttpClientConfig, RedactedUrl, Secret};
use pharos_fs::{ConfigFiles, read_text};
use pharos_model::Clock;
use reqwest::{Client, RequestBuilder, Response, Url};

pub use check::{ConfiguredClientError, check_clients, check_clients_and_credentials};
pub use error::{ClientError, RequestError, body_problem};
pub use proxy::EnvironmentProxies;

use auth::Credentials;
use error::SendError;
use oauth2::TokenSource;
pub use redirect::REDIRECTS_MAX;
use redirect::RedirectChain;
use socks::SocksClient;
use tls::TlsMaterial;
pub use tls::tls_client;

/// How long an unused connection is kept; longer than any sane scrape interval.
const IDLE_CONNECTION_TIMEOUT: Duration = Duration::from_secs(300);
/// A server that is silent for so long while an answer is under way is asked (by an HTTP/2 ping) whether it is there.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// How long it has for that.
const PING_ANSWER_MAX: Duration = Duration::from_secs(15);
/// Connections to one host that are kept while unused.
const IDLE_CONNECTIONS_PER_HOST_MAX: usize = 1000;

/// What a client is given by who runs it.
#[derive(Clone, Debug)]
pub struct ClientContext {
    /// Where secrets and certificates are read.
    pub fs: Arc<dyn ConfigFiles>,
    /// Tells when OAuth 2.0 tokens expire.
    pub clock: Arc<dyn Clock>,
    /// Proxies that the process' environment names; used by clients with `proxy_from_environment`.
    pub proxies: EnvironmentProxies,
    /// The `User-Agent` of every request.
    pub user_agent: HeaderValue,
}

/// A client for one HTTP client block. Cheap to clone; clones share connections and tokens.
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
    /// Builds a client. Fails for certificates that cannot be read and proxies that cannot be used.
    pub fn new(config: HttpClientConfig, context: ClientContext) -> Result<Self, ClientError> {
        let transport = Transport::new(&config, &context);
        transport.check()?;
        let credentials = Credentials::of(&config);
        let tokens = config.oauth2.clone().map(|oauth2| TokenSource::new(oauth2, &context)).transpose()?;
        let tokens = tokens.map(Arc::new);
        Ok(Self(Arc::new(Inner { config, context, credentials, tokens, transport })))
    }

    /// The same client, whose connections go to a Unix domain socket whatever the URL says.
    pub fn over_socket(&self, socket: &Path) -> Self {
        let Inner { config, context, credentials, tokens, .. } = &*self.0;
        let transport = Transport { socket: Some(socket.into()), ..Transport::new(config, context) };
        Self(Arc::new(Inner {
            config: config.clone(),
            context: context.clone(),
            credentials: credentials.clone(),
            tokens: tokens.clone(),
            transport,
        }))
    }

    /// Reads the files of credentials and headers once, to see that they are there.
    fn read_credentials(&self) -> Result<(), ClientError> {
        let Inner { context, credentials, .. } = &*self.0;
        credentials.header(&*context.fs)?;
        if let Some(tokens) = &self.0.tokens {
            tokens.read_secret()?;
        }
        self.configured_headers(&mut HeaderMap::new())
    }

    /// Sends a GET and follows redirects. Returns as soon as the headers of the answer are there, whatever its status.
    pub async fn get(&self, url: &Url, headers: &HeaderMap) -> Result<Response, RequestError> {
        self.send(Method::GET, url, headers, Bytes::new()).await
    }

    /// Goes on to where an answer leads. `false` where it leads nowhere, or nobody is to follow.
    fn follow(&self, course: &mut RedirectChain, response: &Response) -> bool {
        self.0.config.follow_redirects && course.follow(response.status(), response.headers())
    }

    /// The headers of the request that comes next.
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
            // What the URL itself has goes before, and is sent by the library.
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

/// A secret in a file, without the white space around it. `what` it is, for the error.
fn secret_file(fs: &dyn ConfigFiles, path: &str, what: impl FnOnce() -> String) -> Result<Secret, ClientError> {
    let text = read_text(fs, Path::new(path));
    let text = text.map_err(|source| ClientError::SecretFile { what: what(), path: path.to_owned(), source })?;
    Ok(Secret::new(text.trim()))
}

/// Connections and what they are made with. Certificates in files are noticed when they change.
#[derive(Debug)]
struct Transport {
    tls: TlsMaterial,
    /// Where all connections go, if not to the URL's host.
    socket: Option<PathBuf>,
    proxy: ProxyConfig,
    proxies: EnvironmentProxies,
    enable_http2: bool,
    /// With the fingerprint of the certificates that it was made with.
    current: Mutex<Option<(u128, Connections)>>,
}

/// Connections made alike: through SOCKS proxies, and all others.
#[derive(Clone, Debug)]
struct Connections {
    client: Client,
    socks: Arc<[SocksClient]>,
}

impl Connections {
    /// Sends a request that [`Self::client`] was asked for.
    async fn send(&self, request: RequestBuilder) -> Result<Response, SendError> {
        let request = request.build()?;
        match self.socks.iter().find(|socks| socks.takes(&request)) {
            Some(socks) => socks.send(request).await,
            None => Ok(self.client.execute(request).await?),
        }
    }
}

impl Transport {
    fn new(config: &HttpClientConfig, context: &ClientContext) -> Self {
        let tls = TlsMaterial::new(config.tls_config.clone(), context.fs.clone());
        let (proxy, proxies) = (config.proxy.clone(), context.proxies.clone());
        Self { tls, socket: None, proxy, proxies, enable_http2: config.enable_http2, current: Mutex::new(None) }
    }

    /// Sees whether a client can be made at all.
    fn check(&self) -> Result<(), ClientError> {
        match self.connections() {
            Ok(_) | Err(ClientError::Socks(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Those for certificates as they are now.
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
        let mut builder = Client::builder()
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .referer(false)
            .use_preconfigured_tls(tls.client_config(self.enable_http2)?)
            .http2_keep_alive_interval(SILENCE_MAX)
            .http2_keep_alive_timeout(PING_ANSWER_MAX)
            .pool_idle_timeout(IDLE_CONNECTION_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_PER_HOST_MAX);
        if !self.enable_http2 {
            builder = builder.http1_only();
        }
        let rules = match &self.socket {
            // No proxy leads there.
            Some(socket) => {
                builder = builder.unix_socket(socket.as_path());
                Vec::new()
            }
            None => proxy::rules(&self.proxy, &self.proxies),
        };
        let mut socks = Vec::new();
        for rule in rules {
            if rule.is_socks5() {
                socks.push(SocksClient::new(&rule, tls.client_config(self.enable_http2)?)?);
            } else {
                builder = builder.proxy(rule.proxy(&self.proxy)?);
            }
        }
        let client = builder.build().map_err(|_| ClientError::Build)?;
        Ok(Connections { client, socks: socks.into() })
    }
}

/// A URL without its password, for error texts.
fn shown(url: &Url) -> String {
    RedactedUrl::from(url.clone()).to_string()
}
