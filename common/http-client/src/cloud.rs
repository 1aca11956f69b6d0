//! Cloud credentials: AWS signatures, and Google and Azure tokens. [`Clouds`] resolves the endpoints of cloud services.
//! By default it resolves none, so that a test contacts only the servers it has set up.

pub mod aws;
pub mod azure;
pub mod google;
pub mod oracle;
pub mod ovh;
#[cfg(test)]
mod tests;
mod token;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use pharos_config::{HttpClientConfig, Secret};
use reqwest::Url;

use super::assertion::{Issue, VALID_SECONDS, sign_claims};
use super::{ClientContext, ClientError, HttpClient, RequestError, SentSecrets, body_problem};

/// The environment variables that configure cloud credentials, under the names that the providers' own tools read.
const VARIABLES: &[&str] = &[
    "AWS_ACCESS_KEY_ID",
    "AWS_ALLOW_HTTP",
    "AWS_CONFIG_FILE",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_DEFAULT_PROFILE",
    "AWS_DEFAULT_REGION",
    "AWS_EC2_METADATA_DISABLED",
    "AWS_EC2_METADATA_SERVICE_ENDPOINT",
    "AWS_EC2_METADATA_V1_DISABLED",
    "AWS_ENDPOINT_URL_STS",
    "AWS_IMDSV1_FALLBACK",
    "AWS_METADATA_ENDPOINT",
    "AWS_PROFILE",
    "AWS_REGION",
    "AWS_ROLE_ARN",
    "AWS_ROLE_SESSION_NAME",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_SHARED_CREDENTIALS_FILE",
    "AWS_TOKEN",
    "AWS_USE_FIPS_ENDPOINT",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AZURE_AUTHORITY_HOST",
    "AZURE_CLIENT_ID",
    "AZURE_CLIENT_SECRET",
    "AZURE_FEDERATED_TOKEN_FILE",
    "AZURE_TENANT_ID",
    "GCE_METADATA_HOST",
    "GOOGLE_APPLICATION_CREDENTIALS",
    "HOME",
    "OS_APPLICATION_CREDENTIAL_ID",
    "OS_APPLICATION_CREDENTIAL_NAME",
    "OS_APPLICATION_CREDENTIAL_SECRET",
    "OS_AUTH_URL",
    "OS_DOMAIN_ID",
    "OS_DOMAIN_NAME",
    "OS_PASSWORD",
    "OS_PROJECT_ID",
    "OS_PROJECT_NAME",
    "OS_TENANT_ID",
    "OS_TENANT_NAME",
    "OS_USERID",
    "OS_USERNAME",
    "PATH",
];

/// The maximum size of a response from a credential or token service, in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The maximum number of characters of such a response that an error quotes.
const ERROR_CHARS_MAX: usize = 300;
/// The timeout for a request to a credential or token service.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for the instance metadata service. It is short because the service is either local or, outside a cloud,
/// never responds.
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);

/// The endpoints of cloud services, and the environment variables that configure this process's credentials.
#[derive(Clone, Debug, Default)]
pub struct Clouds {
    variables: Arc<BTreeMap<&'static str, String>>,
    location: MetadataLocation,
}

#[derive(Clone, Debug, Default)]
enum MetadataLocation {
    /// No cloud service is reachable.
    #[default]
    Nowhere,
    /// The services are at their public endpoints.
    Public,
    /// All services are on one server, each under a path that begins with its host name.
    Server(Url),
}

impl Clouds {
    /// Uses the public endpoints, with the environment that `variable` reads.
    pub fn of_process(variable: impl Fn(&str) -> Option<String>) -> Self {
        Self { location: MetadataLocation::Public, ..Self::with_variables(variable) }
    }

    /// Routes all services to one server: `https://HOST/PATH` becomes `server/HOST/PATH`.
    pub fn at(server: Url, variable: impl Fn(&str) -> Option<String>) -> Self {
        Self { location: MetadataLocation::Server(server), ..Self::with_variables(variable) }
    }

    fn with_variables(variable: impl Fn(&str) -> Option<String>) -> Self {
        let set = VARIABLES.iter().filter_map(|name| Some((*name, variable(name).filter(|value| !value.is_empty())?)));
        Self { variables: Arc::new(set.collect()), location: MetadataLocation::Nowhere }
    }

    /// Returns the value of an environment variable, or an empty string if it is not set.
    pub fn variable(&self, name: &str) -> &str {
        debug_assert!(VARIABLES.contains(&name), "{name} is not read");
        self.variables.get(name).map(String::as_str).unwrap_or_default()
    }

    /// Returns the value of the first of several variables that is set, or an empty string.
    fn first_variable(&self, names: &[&str]) -> &str {
        names.iter().map(|name| self.variable(name)).find(|value| !value.is_empty()).unwrap_or_default()
    }

    /// Resolves the public URL of a service to the URL to use. A loopback URL is not a cloud service and is returned
    /// unchanged.
    pub fn url(&self, known: &str) -> Result<Url, CloudError> {
        let invalid = || CloudError::Url(known.to_owned());
        let url = Url::parse(known).map_err(|_| invalid())?;
        match &self.location {
            _ if is_loopback(&url) => Ok(url),
            MetadataLocation::Nowhere => Err(CloudError::Nowhere(known.to_owned())),
            MetadataLocation::Public => Ok(url),
            MetadataLocation::Server(server) => {
                let mut moved = server.clone();
                moved.set_path(&format!("/{}{}", url.host_str().ok_or_else(invalid)?, url.path()));
                moved.set_query(url.query());
                Ok(moved)
            }
        }
    }
}

/// Returns a header value that is marked as sensitive, so that it is not printed.
pub fn secret_header(text: &str) -> Result<HeaderValue, ClientError> {
    let mut value = HeaderValue::try_from(text).map_err(|_| ClientError::Credentials)?;
    value.set_sensitive(true);
    Ok(value)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    matches!(host, "localhost" | "[::1]") || host.parse().is_ok_and(|address: std::net::Ipv4Addr| address.is_loopback())
}

/// Returns a JWT (RFC 7519) signed with an RSA key, which services exchange for a token. Adds a unique ID, the issue
/// time and the expiry time to the claims.
pub fn signed_statement(
    claims: serde_json::Value,
    algorithm: &str,
    key_id: &str,
    key: &Secret,
    context: &ClientContext,
) -> Result<String, ClientError> {
    sign_claims(algorithm, key_id, &issued_now(claims, context)?, key)
}

fn issued_now(mut claims: serde_json::Value, context: &ClientContext) -> Result<serde_json::Value, ClientError> {
    let issue = Issue::new(context.clock.now_ms())?;
    let id = format!("{:032x}", issue.id);
    claims["jti"] = [&id[..8], &id[8..12], &id[12..16], &id[16..20], &id[20..]].join("-").into();
    claims["iat"] = issue.at_seconds.into();
    claims["exp"] = (issue.at_seconds + VALID_SECONDS).into();
    Ok(claims)
}

/// The reason why cloud credentials could not be obtained.
#[derive(Debug, thiserror::Error)]
pub enum CloudError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("{issuer} refused with HTTP status {status}: {message}")]
    Rejected { issuer: &'static str, status: StatusCode, message: String },
    #[error("invalid response from {issuer}: {problem}")]
    Broken { issuer: &'static str, problem: String },
    #[error("invalid URL {:?}", pharos_model::redact::url(.0))]
    Url(String),
    #[error("access to cloud services is disabled, cannot use {}", pharos_model::redact::url(.0))]
    Nowhere(String),
    #[error("{0}")]
    Credentials(String),
}

/// An HTTP client for credential and token services.
#[derive(Clone, Debug)]
struct TokenClient(HttpClient);

impl TokenClient {
    fn new(config: HttpClientConfig, context: &ClientContext) -> Result<Self, ClientError> {
        Ok(Self(HttpClient::new(config, context.clone())?))
    }

    /// Creates a client for services local to the machine. It uses no proxy and follows no redirects.
    fn near(context: &ClientContext) -> Result<Self, ClientError> {
        Self::new(HttpClientConfig { follow_redirects: false, ..HttpClientConfig::default() }, context)
    }

    /// Sends the request and returns the response body. A status other than 2xx is an error.
    async fn request_token(&self, issuer: &'static str, request: TokenRequest<'_>) -> Result<String, CloudError> {
        let TokenRequest { method, url, headers, body, time_max } = request;

        let requested = async {
            let mut response = self.0.send(method, url, &headers, body.clone()).await?;
            let mut read = Vec::new();
            let broken = |problem| CloudError::Broken { issuer, problem };
            while let Some(chunk) = response.chunk().await.map_err(|error| broken(body_problem(&error)))? {
                read.extend_from_slice(&chunk);
                if read.len() > RESPONSE_BYTES_MAX {
                    return Err(broken(format!("the body exceeds {RESPONSE_BYTES_MAX} bytes")));
                }
            }

            let status = response.status();
            let text = String::from_utf8_lossy(&read).trim().to_owned();
            if status.is_success() {
                return Ok(text);
            }

            let mut secrets = SentSecrets::from_response(&response);
            secrets.add_fields(&body);
            Err(CloudError::Rejected { issuer, status, message: secrets.quote(text.as_bytes(), ERROR_CHARS_MAX) })
        };

        tokio::time::timeout(time_max, requested).await.unwrap_or_else(|_| Err(RequestError::timeout(url).into()))
    }
}

struct TokenRequest<'a> {
    method: Method,
    url: &'a Url,
    headers: HeaderMap,
    body: Bytes,
    time_max: Duration,
}

impl<'a> TokenRequest<'a> {
    fn get(url: &'a Url) -> Self {
        Self { method: Method::GET, url, headers: HeaderMap::new(), body: Bytes::new(), time_max: RESPONSE_TIMEOUT }
    }

    /// Creates a POST request with a URL-encoded form body.
    fn form<'f>(url: &'a Url, fields: impl IntoIterator<Item = (&'f str, &'f str)>) -> Self {
        let mut text = Url::parse("http://form").expect("a URL");
        text.query_pairs_mut().extend_pairs(fields);
        let body = Bytes::from(text.query().unwrap_or_default().to_owned());
        let mut headers = HeaderMap::new();
        let form = HeaderValue::from_static("application/x-www-form-urlencoded");
        headers.insert(http::header::CONTENT_TYPE, form);
        Self { method: Method::POST, url, headers, body, time_max: RESPONSE_TIMEOUT }
    }

    fn of_metadata(self) -> Self {
        Self { time_max: METADATA_TIMEOUT, ..self }
    }
}
