//! The HTTP client settings, which have the same keys wherever Prometheus uses HTTP. This module only describes a
//! client; `pharos-http-client` builds it.

use std::collections::BTreeMap;
use std::path::Path;

use serde::de::{Deserialize, Deserializer, Error as _};
use serde::ser::{Serialize, Serializer};

use super::block::{Validate, block};
use super::error::{Invalid, refuse};
use super::scalar::{RedactedUrl, Secret, join_dir, names};

block! {
    /// The `basic_auth`, `authorization`, `tls_config`, proxy and header keys, inlined in the section that uses them.
    pub struct HttpClientConfig {
        keys {
            basic_auth: Option<BasicAuth>,
            authorization: Option<Authorization>,
            oauth2: Option<OAuth2>,
            /// The legacy form of `authorization.credentials`. Empty after validation.
            bearer_token: Secret,
            /// The legacy form of `authorization.credentials_file`. Empty after validation.
            bearer_token_file: String,
            tls_config: TlsConfig,
            /// Default true.
            follow_redirects [always]: bool = true,
            /// Default true.
            enable_http2 [always]: bool = true,
        }
        inline { proxy: ProxyConfig, }
        keys {
            http_headers: BTreeMap<String, HeaderValues>,
        }
    }
}

block! {
    /// Credentials of HTTP basic authentication.
    pub struct BasicAuth {
        keys {
            username: String,
            username_file: String,
            /// The name of a secret in a secret manager, like all keys that end in `_ref`. Secret managers are not
            /// supported.
            username_ref: String,
            password: Secret,
            /// A file with the password, which is reread for each request.
            password_file: String,
            password_ref: String,
        }
    }
}

block! {
    /// The `Authorization` header: `<type> <credentials>`.
    pub struct Authorization {
        keys {
            /// Default `Bearer`.
            auth_type [key "type"]: String,
            credentials: Secret,
            /// A file with the credentials, which is reread for each request.
            credentials_file: String,
            credentials_ref: String,
        }
    }
}

block! {
    /// The settings for obtaining a token from an OAuth 2.0 server.
    pub struct OAuth2 {
        keys {
            client_id: String,
            client_secret: Secret,
            client_secret_file: String,
            client_secret_ref: String,
            /// With [`JWT_BEARER`]: the `kid` of the token's header.
            client_certificate_key_id: String,
            /// With [`JWT_BEARER`]: the private RSA key that signs the token.
            client_certificate_key: Secret,
            client_certificate_key_file: String,
            client_certificate_key_ref: String,
            /// Either [`JWT_BEARER`] or, for any other value, the client credentials grant.
            grant_type: String,
            /// With [`JWT_BEARER`]: `RS256` (the default if empty), `RS384` or `RS512`.
            signature_algorithm: String,
            /// With [`JWT_BEARER`]: the issuer of the token. Defaults to the client ID if empty.
            iss: String,
            /// With [`JWT_BEARER`]: the audience of the token. Defaults to the token URL if empty.
            audience: String,
            /// With [`JWT_BEARER`]: further claims of the token.
            claims: BTreeMap<String, serde_json::Value>,
            scopes: Vec<String>,
            token_url: Option<RedactedUrl>,
            endpoint_params: BTreeMap<String, String>,
            tls_config: TlsConfig,
        }
        inline { proxy: ProxyConfig, }
    }
}

/// The `grant_type` of RFC 7523: a signed token instead of a client secret.
pub const JWT_BEARER: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";

block! {
    /// The settings for verifying a TLS server and for the client certificate.
    pub struct TlsConfig {
        keys {
            ca: String,
            cert: String,
            key: Secret,
            ca_file: String,
            cert_file: String,
            key_file: String,
            ca_ref: String,
            cert_ref: String,
            key_ref: String,
            /// The name that the server's certificate is verified against, instead of the host of the URL.
            server_name: String,
            insecure_skip_verify [always]: bool,
            min_version: Option<TlsVersion>,
            max_version: Option<TlsVersion>,
        }
    }
}

names! {
    /// TLS versions as Prometheus names them. Versions before 1.2 are accepted in the configuration but never
    /// negotiated.
    pub enum TlsVersion { Tls10 = "TLS10", Tls11 = "TLS11", Tls12 = "TLS12", Tls13 = "TLS13", }
    bad = |text: &str| format!("unknown TLS version: {text}");
}

block! {
    /// The proxy settings for requests.
    pub struct ProxyConfig {
        keys {
            proxy_url: Option<ProxyUrl>,
            /// A comma-separated list of hosts, domains and networks that bypass the proxy.
            no_proxy: String,
            /// Whether to read the proxy settings from `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.
            proxy_from_environment: bool,
            /// Headers of the `CONNECT` request.
            proxy_connect_header: BTreeMap<String, Vec<Secret>>,
        }
    }
}

/// The value of `proxy_url`. An empty URL means no proxy, but counts as set where `no_proxy` requires the key.
#[derive(Clone, Debug, PartialEq)]
pub enum ProxyUrl {
    Empty,
    Url(RedactedUrl),
}

impl<'de> Deserialize<'de> for ProxyUrl {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match String::deserialize(deserializer)?.as_str() {
            "" => Ok(Self::Empty),
            text => RedactedUrl::parse(text).map(Self::Url).map_err(D::Error::custom),
        }
    }
}

impl Serialize for ProxyUrl {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Empty => serializer.serialize_str(""),
            Self::Url(url) => url.serialize(serializer),
        }
    }
}

block! {
    /// The values of one request header: plain values, secrets, and files that each hold a value.
    pub struct HeaderValues {
        keys {
            values: Vec<String>,
            secrets: Vec<Secret>,
            files: Vec<String>,
        }
    }
}

impl Validate for BasicAuth {}
impl Validate for Authorization {}
impl Validate for ProxyConfig {}
impl Validate for HeaderValues {
    const EMPTY: &'static str = "";
}

/// Headers that the client sets itself.
const RESERVED_HEADERS: [&str; 18] = [
    "authorization",
    "host",
    "content-encoding",
    "content-length",
    "content-type",
    "user-agent",
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "www-authenticate",
    "accept-encoding",
    "x-prometheus-remote-write-version",
    "x-prometheus-remote-read-version",
    "x-prometheus-scrape-timeout-seconds",
    "x-amz-date",
    "x-amz-security-token",
    "x-amz-content-sha256",
];

/// Returns whether users are forbidden to set this header. `name` must be in lower case.
pub fn is_reserved_header(name: &str) -> bool {
    RESERVED_HEADERS.contains(&name)
}

/// Checks that a secret or certificate has at most one source. A `_ref` source is rejected, because it requires a
/// secret manager.
fn check_one_source(text: bool, file: &str, reference: &str, problem: &str) -> Result<(), Invalid> {
    let ways = [text, !file.is_empty(), !reference.is_empty()].into_iter().filter(|given| *given).count();
    refuse(ways > 1, problem)?;
    refuse(!reference.is_empty(), "cannot use secret ref without manager")
}

impl Validate for HttpClientConfig {
    fn check(&mut self) -> Result<(), Invalid> {
        self.check_bearer_token()?;
        if let Some(basic) = &self.basic_auth {
            let text = "at most one of basic_auth username, username_file & username_ref must be configured";
            check_one_source(!basic.username.is_empty(), &basic.username_file, &basic.username_ref, text)?;
            let text = "at most one of basic_auth password, password_file & password_ref must be configured";
            check_one_source(!basic.password.is_empty(), &basic.password_file, &basic.password_ref, text)?;
        }

        self.check_authorization()?;
        if let Some(oauth2) = &self.oauth2 {
            let text = "at most one of basic_auth, oauth2 & authorization must be configured";
            refuse(self.basic_auth.is_some(), text)?;
            oauth2.check_credentials()?;
        }

        self.proxy.check_keys()?;
        for (name, header) in &self.http_headers {
            header.check_name(name)?;
        }
        Ok(())
    }

    fn set_directory(&mut self, dir: &Path) {
        if let Some(basic) = &mut self.basic_auth {
            join_dir(dir, &mut basic.username_file);
            join_dir(dir, &mut basic.password_file);
        }
        if let Some(authorization) = &mut self.authorization {
            join_dir(dir, &mut authorization.credentials_file);
        }
        if let Some(oauth2) = &mut self.oauth2 {
            join_dir(dir, &mut oauth2.client_secret_file);
            join_dir(dir, &mut oauth2.client_certificate_key_file);
            oauth2.tls_config.set_directory(dir);
        }
        self.tls_config.set_directory(dir);
        self.http_headers.values_mut().flat_map(|header| &mut header.files).for_each(|file| join_dir(dir, file));
    }
}

impl HttpClientConfig {
    fn check_bearer_token(&self) -> Result<(), Invalid> {
        let token = !self.bearer_token.is_empty();
        let file = !self.bearer_token_file.is_empty();
        refuse(token && file, "at most one of bearer_token & bearer_token_file must be configured")?;
        let text = "at most one of basic_auth, oauth2, bearer_token & bearer_token_file must be configured";
        refuse((self.basic_auth.is_some() || self.oauth2.is_some()) && (token || file), text)?;
        let text = "authorization is not compatible with bearer_token & bearer_token_file";
        refuse(self.authorization.is_some() && (token || file), text)
    }

    /// Validates `authorization`, and converts the legacy bearer token keys into it.
    fn check_authorization(&mut self) -> Result<(), Invalid> {
        if let Some(authorization) = &mut self.authorization {
            let text = "at most one of authorization credentials & credentials_file must be configured";
            let file = &authorization.credentials_file;
            let reference = &authorization.credentials_ref;
            check_one_source(!authorization.credentials.is_empty(), file, reference, text)?;

            authorization.auth_type = authorization.auth_type.trim().to_owned();
            if authorization.auth_type.is_empty() {
                authorization.auth_type = "Bearer".into();
            }

            let text = "authorization type cannot be set to \"basic\", use \"basic_auth\" instead";
            refuse(authorization.auth_type.eq_ignore_ascii_case("basic"), text)?;
            let text = "at most one of basic_auth, oauth2 & authorization must be configured";
            return refuse(self.basic_auth.is_some() || self.oauth2.is_some(), text);
        }

        let credentials = std::mem::take(&mut self.bearer_token);
        let credentials_file = std::mem::take(&mut self.bearer_token_file);
        if !credentials.is_empty() || !credentials_file.is_empty() {
            let auth_type = "Bearer".into();
            self.authorization =
                Some(Authorization { auth_type, credentials, credentials_file, ..Authorization::default() });
        }
        Ok(())
    }
}

impl Validate for OAuth2 {
    fn check(&mut self) -> Result<(), Invalid> {
        self.proxy.check_keys()
    }
}

impl OAuth2 {
    fn check_credentials(&self) -> Result<(), Invalid> {
        refuse(self.client_id.is_empty(), "oauth2 client_id must be configured")?;
        refuse(self.token_url.is_none(), "oauth2 token_url must be configured")?;

        if self.grant_type != JWT_BEARER {
            let text = "at most one of oauth2 client_secret, client_secret_file & client_secret_ref must be configured \
                        using grant-type=client_credentials";
            return check_one_source(
                !self.client_secret.is_empty(),
                &self.client_secret_file,
                &self.client_secret_ref,
                text,
            );
        }

        let text = "at most one of oauth2 client_certificate_key, client_certificate_key_file & \
                    client_certificate_key_ref must be configured using grant-type=urn:ietf:params:oauth:grant-type:jwt-bearer";
        let file = &self.client_certificate_key_file;
        let reference = &self.client_certificate_key_ref;
        check_one_source(!self.client_certificate_key.is_empty(), file, reference, text)?;
        let is_known = matches!(self.signature_algorithm.as_str(), "" | "RS256" | "RS384" | "RS512");
        refuse(!is_known, "valid signature algorithms are RS256, RS384 and RS512")
    }
}

impl Validate for TlsConfig {
    fn check(&mut self) -> Result<(), Invalid> {
        let cert = !self.cert.is_empty();
        let key = !self.key.is_empty();
        let text = "at most one of ca, ca_file & ca_ref must be configured";
        check_one_source(!self.ca.is_empty(), &self.ca_file, &self.ca_ref, text)?;
        let text = "at most one of cert, cert_file & cert_ref must be configured";
        check_one_source(cert, &self.cert_file, &self.cert_ref, text)?;
        check_one_source(key, &self.key_file, &self.key_ref, "at most one of key and key_file must be configured")?;
        let cert = cert || !self.cert_file.is_empty();
        let key = key || !self.key_file.is_empty();
        let text = "exactly one of key or key_file must be configured when a client certificate is configured";
        refuse(cert && !key, text)?;
        let text = "exactly one of cert or cert_file must be configured when a client key is configured";
        refuse(key && !cert, text)?;
        let swapped = matches!((self.min_version, self.max_version), (Some(min), Some(max)) if min > max);
        refuse(
            swapped,
            "tls_config.max_version must be greater than or equal to tls_config.min_version if both are specified",
        )
    }

    fn set_directory(&mut self, dir: &Path) {
        join_dir(dir, &mut self.ca_file);
        join_dir(dir, &mut self.cert_file);
        join_dir(dir, &mut self.key_file);
    }
}

impl ProxyConfig {
    /// Returns the proxy URL if `proxy_url` is set and not empty.
    pub fn url(&self) -> Option<&RedactedUrl> {
        match &self.proxy_url {
            Some(ProxyUrl::Url(url)) => Some(url),
            Some(ProxyUrl::Empty) | None => None,
        }
    }

    /// Checks that the proxy keys are consistent. Called by the sections that contain them.
    fn check_keys(&self) -> Result<(), Invalid> {
        let url = self.url().is_some();
        let from_environment = self.proxy_from_environment;
        let text = "if proxy_connect_header is configured, proxy_url or proxy_from_environment must also be configured";
        refuse(!self.proxy_connect_header.is_empty() && !url && !from_environment, text)?;
        let text = "if proxy_from_environment is configured, proxy_url must not be configured";
        refuse(from_environment && url, text)?;
        let text = "if proxy_from_environment is configured, no_proxy must not be configured";
        refuse(from_environment && !self.no_proxy.is_empty(), text)?;
        let text = "if no_proxy is configured, proxy_url must also be configured";
        refuse(self.proxy_url.is_none() && !self.no_proxy.is_empty(), text)
    }
}

impl HeaderValues {
    fn check_name(&self, name: &str) -> Result<(), Invalid> {
        let parsed = http::HeaderName::try_from(name)
            .map_err(|_| Invalid::new(format!("http_headers: {name:?} is not a valid header name")))?;
        if is_reserved_header(parsed.as_str()) {
            return Err(Invalid::new(format!("setting header {:?} is not allowed", canonical_header(name))));
        }
        Ok(())
    }
}

/// Returns a header name in Go's canonical form, such as `X-Amz-Date`.
fn canonical_header(name: &str) -> String {
    let words = name.split('-').map(|word| {
        let mut letters = word.chars();
        let first = letters.next().map(|c| c.to_ascii_uppercase());
        first.into_iter().chain(letters.map(|c| c.to_ascii_lowercase())).collect::<String>()
    });
    words.collect::<Vec<_>>().join("-")
}
