//! Request errors, worded like those of Go's HTTP client, which users know from a target's `lastError`.

use std::error::Error as _;
use std::io;

use hyper_util::client::legacy;
use pharos_config::RedactedUrl;
use pharos_model::labels::quote;
use reqwest::Url;

/// How rustls reports a server that shares no TLS version or cipher suite with it. Unlike Go, it has no CBC suites.
const NO_COMMON_TLS: [&str; 3] = ["alert: HandshakeFailure", "alert: InsufficientSecurity", "alert: ProtocolVersion"];

/// An error in building a client or preparing a request. It never contains a secret.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("unable to read {what}: open {path}: {}", pharos_fs::problem(source))]
    SecretFile { what: String, path: String, source: io::Error },
    /// The proxy uses an unsupported SOCKS version. This fails requests, but not the loading of the configuration.
    #[error("the proxy speaks {0}, and only HTTP and SOCKS5 are supported")]
    Socks(String),
    #[error("unable to load specified {what}: {problem}")]
    Certificate { what: String, problem: String },
    #[error("invalid server_name {0:?}")]
    ServerName(String),
    #[error("invalid proxy: {0}")]
    Proxy(&'static str),
    #[error("header {0:?} has a name or value that cannot be sent")]
    Header(String),
    #[error("credentials contain characters that cannot be sent")]
    Credentials,
    #[error("oauth2: cannot fetch token: {0}")]
    Token(String),
    #[error("proxies and server_name cannot be used behind the firewall for receivers")]
    BypassesFirewall,
    #[error("error creating HTTP client")]
    Build,
}

/// The error for a request that got no response. It prints as `Get "http://host/path": what happened`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Get {}: {problem}", quote(&url.to_string()))]
pub struct RequestError {
    url: Box<RedactedUrl>,
    pub problem: String,
    /// Whether the server may have received the request. If not, the request is safe to retry.
    pub may_have_arrived: bool,
    /// Whether the kernel of this machine had no memory for the request, which says nothing about the server.
    pub is_out_of_memory: bool,
}

impl RequestError {
    /// Returns the error for a request that exceeded the caller's deadline.
    pub fn timeout(url: &Url) -> Self {
        Self::new(url, "context deadline exceeded".into())
    }

    pub(super) fn client(url: &Url, error: ClientError) -> Self {
        Self { may_have_arrived: false, ..Self::new(url, error.to_string()) }
    }

    pub(super) fn redirects(url: &Url) -> Self {
        Self::new(url, too_many_redirects())
    }

    /// Returns the text for the `lastError` of a target, which has the parameters of its URL, as in Prometheus.
    pub fn as_target_error(&self) -> String {
        format!("Get {}: {}", quote(self.url.as_configured()), self.problem)
    }

    pub fn is_redirect_loop(&self) -> bool {
        self.problem == too_many_redirects()
    }

    pub(super) fn transport(url: &Url, error: &SendError) -> Self {
        Self {
            may_have_arrived: !error.is_connect(),
            is_out_of_memory: error.io_kind() == Some(io::ErrorKind::OutOfMemory),
            ..Self::new(url, transport_problem(url, error))
        }
    }

    fn new(url: &Url, problem: String) -> Self {
        Self { url: Box::new(url.clone().into()), problem, may_have_arrived: true, is_out_of_memory: false }
    }
}

fn too_many_redirects() -> String {
    format!("stopped after {} redirects", super::REDIRECTS_MAX)
}

/// A transport error of a request that got no response.
#[derive(Debug, thiserror::Error)]
pub(super) enum SendError {
    #[error(transparent)]
    Reqwest(#[from] reqwest::Error),
    #[error(transparent)]
    Route(#[from] legacy::Error),
    #[error("cannot connect")]
    Blocked(#[source] io::Error),
}

impl SendError {
    pub(super) fn is_connect(&self) -> bool {
        match self {
            Self::Reqwest(error) => error.is_connect(),
            Self::Route(error) => error.is_connect(),
            Self::Blocked(_) => true,
        }
    }

    /// Returns the causes, the innermost last.
    fn causes(&self) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
        std::iter::successors(self.source(), |cause| (*cause).source())
    }

    fn io_kind(&self) -> Option<io::ErrorKind> {
        self.causes().filter_map(|cause| cause.downcast_ref::<io::Error>()).last().map(io::Error::kind)
    }
}

/// Describes the root cause of a transport error. The outer errors are not used because they quote the URL, including
/// its password.
fn transport_problem(url: &Url, error: &SendError) -> String {
    let Some(root) = error.causes().last() else { return "request failed".into() };

    let host = url.host_str().unwrap_or_default();
    let address = format!("{host}:{}", url.port_or_known_default().unwrap_or_default());
    match (error.is_connect(), error.io_kind()) {
        (true, Some(io::ErrorKind::ConnectionRefused)) => format!("dial tcp {address}: connect: connection refused"),
        (true, _) if root.to_string().contains("lookup") => format!("dial tcp: lookup {host}: {root}"),
        (true, Some(io::ErrorKind::NetworkUnreachable)) => {
            format!("dial tcp {address}: connect: network is unreachable")
        }
        (true, Some(io::ErrorKind::HostUnreachable)) => format!("dial tcp {address}: connect: no route to host"),
        (true, _) => handshake_problem(root),
        (false, Some(io::ErrorKind::UnexpectedEof)) => "EOF".into(),
        _ => root.to_string(),
    }
}

/// Describes a failed attempt to connect. If the server shares no TLS version or cipher suite with this client, the
/// text says which ones are supported.
pub fn handshake_problem(error: &dyn std::error::Error) -> String {
    let problem = error.to_string();
    if !NO_COMMON_TLS.iter().any(|alert| problem.ends_with(alert)) {
        return problem;
    }
    format!("{problem} (the server must support TLS 1.3, or TLS 1.2 with ECDHE and AES-GCM or ChaCha20-Poly1305)")
}

/// Describes the root cause of an error in reading a response body.
pub fn body_problem(error: &(dyn std::error::Error + 'static)) -> String {
    let mut root = error;
    while let Some(source) = root.source() {
        root = source;
    }
    match root.downcast_ref::<io::Error>().map(io::Error::kind) {
        Some(io::ErrorKind::UnexpectedEof) => "unexpected EOF".into(),
        _ if error.source().is_none() => "body failed".into(),
        _ => root.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_secret_file_reads_as_in_prometheus() {
        let what = "basic auth password: unable to read file /pw".to_owned();
        let path = "/pw".to_owned();
        let error = ClientError::SecretFile { what, path, source: io::Error::from_raw_os_error(2) };
        assert_eq!(
            error.to_string(),
            "unable to read basic auth password: unable to read file /pw: open /pw: no such file or directory"
        );
    }
}
