//! Enforces `--web.config.file`: TLS for each connection, and the rate limit, authentication and headers for each
//! request.
//!
//! As in Prometheus, the file is read again every time, so a change takes effect immediately. Whether TLS, HTTP/2 and
//! the rate limit are enabled is fixed at startup. Invariant: while the file is invalid or unreadable, no request is
//! served.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, header};
use parking_lot::Mutex;
use pharos_auth::{Authenticator, Credentials, Refusal};
use pharos_cluster::meta::MetaClient;
use pharos_fs::ConfigFiles;
use pharos_model::Clock;
use pharos_rpc::tls::Validity;
use prometheus::{IntCounterVec, Opts, Registry};
use rustls::ServerConfig;
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;
use tower::Service;
use tracing::{error, warn};

use super::alternative_names::alternative_names;
use super::passwords::{CHECKS_WAITING_MAX, Passwords};
use super::rate_limit::Bucket;
use super::tls::{Material, TlsError};
use super::{WebConfig, WebConfigError, handshake, read};
use crate::authorization::credentials::{
    VerifiedNames, VerifiedToken, VerifiedUser, basic_credentials, has_login_form, token,
};
use crate::error::with_retry_after;
use crate::startup_service::StartupService;
use crate::{flight_login, pages};

/// The `Retry-After` when too many password checks are queued or the rate limit is exceeded.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The health check paths below the route prefix, which can be exempt from authentication.
const HEALTH_PATHS: [&str; 2] = ["/-/healthy", "/-/ready"];

/// The options of access control.
#[derive(Clone, Debug)]
pub struct AccessOptions {
    pub file: PathBuf,
    /// A random key for the password cache.
    pub secret: [u8; 32],
    /// If set, health checks below this route prefix need no password.
    pub open_health_checks: Option<String>,
}

/// Access control for the HTTP server.
#[derive(Debug)]
pub struct Access {
    options: AccessOptions,
    fs: Arc<dyn ConfigFiles>,
    clock: Arc<dyn Clock>,
    uses_tls: bool,
    http2: bool,
    bucket: Option<Mutex<Bucket>>,
    /// The file content that was read last, and its parsed form.
    config: Mutex<(String, Arc<WebConfig>)>,
    /// The TLS configuration for the certificates that were read last.
    tls: Mutex<Option<TlsServer>>,
    passwords: Passwords,
    /// The authenticator and the route prefix, which are set once the node is open.
    auth: OnceLock<(Arc<Authenticator>, String)>,
    refused: IntCounterVec,
}

/// A request that may proceed.
struct Admitted {
    /// The headers to add to the response.
    headers: HeaderMap,
    login: Option<Login>,
}

enum Login {
    User(VerifiedUser),
    Token(VerifiedToken),
}

struct TlsServer {
    config: Arc<WebConfig>,
    material: Material,
    server: Arc<ServerConfig>,
}

impl std::fmt::Debug for TlsServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsServer").finish_non_exhaustive()
    }
}

impl Access {
    /// Reads the file and all files that it references.
    pub fn open(
        options: AccessOptions,
        fs: Arc<dyn ConfigFiles>,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, WebConfigError> {
        let text = read(&*fs, &options.file)?;
        let config = Arc::new(parse(&options.file, &text)?);

        let refused = IntCounterVec::new(
            Opts::new(
                "pharos_http_access_refused_total",
                "Connections and requests rejected by --web.config.file, by reason.",
            ),
            &["reason"],
        );
        let access = Self {
            uses_tls: config.tls.is_some(),
            http2: config.http2,
            bucket: config.rate_limit.map(|limit| Mutex::new(Bucket::full(limit, clock.monotonic()))),
            passwords: Passwords::new(options.secret),
            auth: OnceLock::new(),
            refused: refused.expect("name and label are valid"),
            config: Mutex::new((text, config)),
            tls: Mutex::new(None),
            options,
            fs,
            clock,
        };

        if access.uses_tls {
            access.tls_server()?;
        }
        Ok(access)
    }

    pub fn register(&self, registry: &Registry) -> Result<(), prometheus::Error> {
        registry.register(Box::new(self.refused.clone()))
    }

    /// Lets the operator token and the tokens of an enforced `auth.yml` stand in for a password, and lets browsers load
    /// the login form.
    pub fn accept_tokens(&self, auth: Arc<Authenticator>, route_prefix: &str) {
        self.auth.get_or_init(|| (auth, route_prefix.to_owned()));
    }

    pub fn uses_tls(&self) -> bool {
        self.uses_tls
    }

    /// Returns whether HTTP/2 is allowed over TLS.
    pub fn http2(&self) -> bool {
        self.http2
    }

    /// Returns the current configuration, parsing the file again if it has changed.
    fn config(&self) -> Result<Arc<WebConfig>, WebConfigError> {
        let text = read(&*self.fs, &self.options.file)?;
        let mut current = self.config.lock();
        if current.0 != text {
            let config = parse(&self.options.file, &text)?;
            *current = (text, Arc::new(config));
        }
        Ok(current.1.clone())
    }

    /// Returns the TLS configuration for the current file and certificates, and whether it verifies clients.
    fn tls_server(&self) -> Result<(Arc<ServerConfig>, bool), WebConfigError> {
        let config = self.config()?;
        let section = config.tls.as_ref().ok_or(TlsError::Removed)?;
        let material = section.read(self.options.file.parent().unwrap_or(Path::new("")), &*self.fs)?;
        let mut current = self.tls.lock();
        if let Some(current) = &*current
            && Arc::ptr_eq(&current.config, &config)
            && current.material == material
        {
            return Ok((current.server.clone(), section.verifies_clients()));
        }
        let server = Arc::new(section.server(&material, self.http2)?);
        *current = Some(TlsServer { config: config.clone(), material, server: server.clone() });
        Ok((server, section.verifies_clients()))
    }

    /// Returns the period of the certificate that a new connection would get, or `None` if it would get none.
    pub(super) fn certificate_validity(&self) -> Option<Validity> {
        self.tls_server().ok()?;
        self.tls.lock().as_ref()?.material.validity()
    }

    /// Performs the TLS handshake of a new connection. Also returns the names of a client certificate that was verified.
    pub async fn accept(
        &self,
        stream: TcpStream,
        timeout: Duration,
    ) -> io::Result<(TlsStream<TcpStream>, Option<VerifiedNames>)> {
        let refused = |reason| self.refused.with_label_values(&[reason]).inc();
        let (server, verifies_clients) = self.tls_server().map_err(|error| {
            refused("configuration");
            error!(err = %error, "Unable to parse configuration");
            io::Error::other(error)
        })?;
        let accepted = tokio::time::timeout(timeout, handshake::accept(server, stream)).await;
        let accepted = accepted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let stream = accepted.inspect_err(|_| refused("handshake"))?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).filter(|_| verifies_clients);
        let names = certificate.and_then(|certificate| alternative_names(certificate));
        Ok((stream, names.map(|names| VerifiedNames(names.into()))))
    }

    /// Counts a request, and returns the error response if it exceeds the rate limit.
    fn limit_rate(&self) -> Option<Response> {
        self.bucket.as_ref().filter(|bucket| !bucket.lock().take(self.clock.monotonic()))?;
        self.refused.with_label_values(&["rate_limit"]).inc();
        Some(with_retry_after(plain(StatusCode::TOO_MANY_REQUESTS), Some(RETRY_AFTER)))
    }

    /// Returns the error response if the request is not allowed.
    async fn admit(&self, method: &Method, path: &str, headers: &HeaderMap) -> Result<Admitted, Response> {
        let refused = |reason| self.refused.with_label_values(&[reason]).inc();
        let config = self.config().map_err(|error| {
            refused("configuration");
            error!(err = %error, "Unable to parse configuration");
            plain(StatusCode::INTERNAL_SERVER_ERROR)
        })?;

        if config.users.is_empty()
            || self.is_open(path)
            || is_preflight(method, headers)
            || self.is_login_form(method, path)
        {
            return Ok(Admitted { headers: config.headers.clone(), login: None });
        }

        let login = match (token(headers), basic_credentials(headers)) {
            (Some(token), _) => {
                Ok(self.verify_token(&token).await.map_err(|it| crate::refusals::response(&it))?.map(Login::Token))
            }
            (None, Some((user, password))) => {
                let is_right = self.passwords.is_right(&config.users, &user, &password).await;
                is_right.map(|is_right| is_right.then_some(Login::User(VerifiedUser(user))))
            }
            (None, None) => Ok(None),
        };

        let mut response = match login {
            Ok(login @ Some(_)) => return Ok(Admitted { headers: config.headers.clone(), login }),
            Ok(None) => {
                refused("password");
                let mut response = plain(StatusCode::UNAUTHORIZED);
                if !(has_login_form(headers) && self.is_policy_enforced()) {
                    response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Basic"));
                }
                response
            }
            Err(_) => {
                refused("busy");
                let text = format!("{CHECKS_WAITING_MAX} other password checks are already queued\n");
                with_retry_after((StatusCode::SERVICE_UNAVAILABLE, text).into_response(), Some(RETRY_AFTER))
            }
        };

        add(&mut response, config.headers.clone());
        Err(response)
    }

    /// Fails if the node cannot tell, so that a sender retries instead of dropping its samples.
    async fn verify_token(&self, token: &Credentials<'_>) -> Result<Option<VerifiedToken>, Refusal> {
        let (auth, _) = self.auth.get().ok_or(Refusal::NoPolicy)?;
        let state = auth.state();
        // Without enforcement, nothing would confine the token of an identity to its grants.
        if !state.is_enforced() && auth.operator(token).is_none() {
            return Ok(None);
        }
        match auth.identify(&state, token, self.clock.now_ms()).await {
            Err(refusal @ (Refusal::NoPolicy | Refusal::NoSigningKey)) => Err(refusal),
            identity @ (Ok(_) | Err(Refusal::Expired(_))) => Ok(Some(VerifiedToken { state, identity })),
            Err(_) => Ok(None),
        }
    }

    fn is_policy_enforced(&self) -> bool {
        self.auth.get().is_some_and(|(auth, _)| auth.state().is_enforced())
    }

    fn is_login_form(&self, method: &Method, path: &str) -> bool {
        let Some((_, prefix)) = self.auth.get().filter(|_| method == Method::GET) else { return false };
        (path == "/" || path.strip_prefix(prefix.as_str()).is_some_and(pages::is_static)) && self.is_policy_enforced()
    }

    fn is_open(&self, path: &str) -> bool {
        let below = self.options.open_health_checks.as_deref().and_then(|prefix| path.strip_prefix(prefix));
        below.is_some_and(|path| HEALTH_PATHS.contains(&path))
    }
}

fn parse(path: &Path, text: &str) -> Result<WebConfig, WebConfigError> {
    let config = WebConfig::parse(path, text)?;
    for warning in &config.warnings {
        warn!(file = %path.display(), "{warning}");
    }
    Ok(config)
}

/// Returns whether this is a CORS preflight request. Browsers never send credentials with one, and the response is the
/// same for every path.
fn is_preflight(method: &Method, headers: &HeaderMap) -> bool {
    let required = [header::ORIGIN, header::ACCESS_CONTROL_REQUEST_METHOD];
    method == Method::OPTIONS && required.iter().all(|name| headers.contains_key(name))
}

/// Returns a response whose body is only the status text, as in Go.
fn plain(status: StatusCode) -> Response {
    let mut response = (status, format!("{}\n", status.canonical_reason().unwrap_or_default())).into_response();
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// Adds the configured headers. They override headers that the handler has set.
fn add(response: &mut Response, headers: HeaderMap) {
    for (name, value) in headers {
        let Some(name) = name else { continue };
        response.headers_mut().insert(name, value);
    }
}

/// The whole HTTP service, behind [`Access`] if that is configured.
#[derive(Clone, Debug)]
pub struct ProtectedService {
    pub gate: StartupService,
    pub access: Option<Arc<Access>>,
    /// It is set once the node is open.
    pub meta: Arc<OnceLock<MetaClient>>,
}

impl<B> Service<Request<B>> for ProtectedService
where
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<axum::BoxError>,
{
    type Response = Response;
    type Error = std::convert::Infallible;
    type Future = BoxFuture<'static, Result<Response, Self::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        if self.access.is_none() && flight_login::token(request.uri().path(), request.headers()).is_none() {
            return self.gate.call(request);
        }

        let Self { mut gate, access, meta } = self.clone();
        Box::pin(async move {
            if let Some(response) = access.as_ref().and_then(|access| access.limit_rate()) {
                return Ok(response);
            }

            let (mut parts, body) = request.into_parts();
            if let Err(error) = flight_login::redeem(meta.get(), &mut parts).await {
                return Ok(error.into_response());
            }

            let Some(access) = access else { return gate.call(Request::from_parts(parts, body)).await };
            match access.admit(&parts.method, parts.uri.path(), &parts.headers).await {
                Ok(Admitted { headers, login }) => {
                    match login {
                        Some(Login::User(user)) => drop(parts.extensions.insert(user)),
                        Some(Login::Token(token)) => drop(parts.extensions.insert(token)),
                        None => {}
                    }
                    let mut response = gate.call(Request::from_parts(parts, body)).await?;
                    add(&mut response, headers);
                    Ok(response)
                }
                Err(response) => Ok(response),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::prelude::BASE64_STANDARD;
    use pharos_fs::InMemory;
    use pharos_model::clock::SystemClock;

    use super::*;

    const FILE: &str = "/etc/web.yml";

    fn access(fs: &Arc<InMemory>, open_health_checks: Option<&str>) -> Result<Access, WebConfigError> {
        let open_health_checks = open_health_checks.map(str::to_owned);
        let options = AccessOptions { file: FILE.into(), secret: [1; 32], open_health_checks };
        Access::open(options, fs.clone(), Arc::new(SystemClock::default()))
    }

    async fn status(access: &Access, path: &str, credentials: Option<&str>) -> u16 {
        let mut headers = HeaderMap::new();
        if let Some(credentials) = credentials {
            let value = format!("Basic {}", BASE64_STANDARD.encode(credentials));
            headers.insert(header::AUTHORIZATION, value.parse().unwrap());
        }
        access.admit(&Method::GET, path, &headers).await.map_or_else(|response| response.status().as_u16(), |_| 200)
    }

    fn users(password: &str) -> String {
        format!("basic_auth_users: {{ann: '{}'}}\n", bcrypt::hash(password, 4).unwrap())
    }

    #[tokio::test]
    async fn a_changed_file_holds_for_the_next_request_and_a_broken_one_serves_nobody() {
        let fs = Arc::new(InMemory::new([(FILE, users("one"))]));
        let access = access(&fs, None).unwrap();
        assert_eq!(status(&access, "/", None).await, 401);
        assert_eq!(status(&access, "/", Some("ann:one")).await, 200);
        fs.write(FILE, users("two"));
        assert_eq!(status(&access, "/", Some("ann:one")).await, 401);
        assert_eq!(status(&access, "/", Some("ann:two")).await, 200);
        fs.write(FILE, "basic_auth_users: {ann: two}");
        assert_eq!(status(&access, "/", Some("ann:two")).await, 500);
        fs.remove(FILE);
        assert_eq!(status(&access, "/", Some("ann:two")).await, 500);
        fs.write(FILE, "");
        assert_eq!(status(&access, "/", None).await, 200);
    }

    #[tokio::test]
    async fn only_health_checks_may_be_open_and_only_if_configured() {
        let fs = Arc::new(InMemory::new([(FILE, users("one"))]));
        let closed = access(&fs, None).unwrap();
        let open = access(&fs, Some("/prom")).unwrap();
        for (path, expected) in [
            ("/prom/-/ready", 200),
            ("/prom/-/healthy", 200),
            ("/-/ready", 401),
            ("/prom/-/ready/", 401),
            ("/prom/-/quit", 401),
            ("/prom/metrics", 401),
        ] {
            assert_eq!((status(&closed, path, None).await, status(&open, path, None).await), (401, expected), "{path}");
        }
    }

    #[test]
    fn only_a_cors_preflight_needs_no_password() {
        let headers = |names: &[header::HeaderName]| -> HeaderMap {
            names.iter().map(|name| (name.clone(), HeaderValue::from_static("GET"))).collect()
        };
        let origin = header::ORIGIN;
        let requested = header::ACCESS_CONTROL_REQUEST_METHOD;
        assert!(is_preflight(&Method::OPTIONS, &headers(&[origin.clone(), requested.clone()])));
        assert!(!is_preflight(&Method::GET, &headers(&[origin.clone(), requested.clone()])));
        assert!(!is_preflight(&Method::OPTIONS, &headers(&[origin])));
        assert!(!is_preflight(&Method::OPTIONS, &headers(&[requested])));
    }

    #[test]
    fn a_file_that_cannot_be_used_opens_nothing() {
        let fs = Arc::new(InMemory::new([(FILE, "tls_server_config: {cert_file: c.pem, key_file: k.pem}")]));
        let error = access(&fs, None).unwrap_err().to_string();
        assert!(error.contains("failed to read cert_file (/etc/c.pem)"), "{error}");
        fs.remove(FILE);
        assert!(access(&fs, None).unwrap_err().to_string().starts_with("open /etc/web.yml: "));
    }
}
