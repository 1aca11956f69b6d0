//! Authenticates requests to cloud destinations with AWS signatures, or with Azure or Google tokens.

use http::{HeaderMap, Method};
use pharos_config::HttpClientConfig;
use pharos_config::remote::RemoteWriteConfig;
use pharos_config::remote_auth::{AzureAdConfig, GoogleIamConfig, SigV4Config};
use pharos_http_client::ClientError;
use pharos_http_client::cloud::CloudError;
use pharos_http_client::cloud::aws::Signer;
use pharos_http_client::cloud::azure::{AzureIdentity, AzureTokens, Certificate};
use pharos_http_client::cloud::google::GoogleTokens;
use url::Url;

use crate::clients::Clients;

/// The service name of Amazon Managed Service for Prometheus.
const AWS_SERVICE: &str = "aps";
const GOOGLE_READ_SCOPE: &str = "https://www.googleapis.com/auth/monitoring.read";
const GOOGLE_WRITE_SCOPE: &str = "https://www.googleapis.com/auth/monitoring.write";

/// A cloud authentication method. A destination has at most one.
#[derive(Debug)]
pub enum CloudCredentials {
    Aws(Box<Signer>),
    Azure(AzureTokens),
    Google(GoogleTokens),
}

/// The configuration of [`CloudCredentials`].
#[derive(Clone, Debug)]
pub enum CloudIdentity {
    Aws(Box<SigV4Config>),
    Azure(Box<AzureAdConfig>),
    Google(GoogleIamConfig),
}

impl CloudCredentials {
    pub(crate) fn of(entry: &RemoteWriteConfig, clients: &Clients) -> Result<Option<Self>, ClientError> {
        let aws = entry.sigv4.clone().map(Box::new).map(CloudIdentity::Aws);
        let azure = entry.azuread.clone().map(Box::new).map(CloudIdentity::Azure);
        let google = entry.google_iam.clone().map(CloudIdentity::Google);
        aws.or(azure).or(google).map(|identity| Self::new(identity, GOOGLE_WRITE_SCOPE, clients)).transpose()
    }

    /// Returns credentials for the query API of the same services, which needs tokens of another scope.
    pub fn for_queries(mut identity: CloudIdentity, clients: &Clients) -> Result<Self, ClientError> {
        if let CloudIdentity::Azure(config) = &mut identity
            && config.scope.is_empty()
        {
            let (_, resource) = azure_cloud(config);
            config.scope = format!("{}.default", resource.replace("://", "://prometheus."));
        }
        Self::new(identity, GOOGLE_READ_SCOPE, clients)
    }

    fn new(identity: CloudIdentity, google_scope: &'static str, clients: &Clients) -> Result<Self, ClientError> {
        let Clients { context, clouds } = clients.clone();
        Ok(match identity {
            CloudIdentity::Aws(config) => {
                Self::Aws(Box::new(Signer::new(*config, AWS_SERVICE, HttpClientConfig::default(), clouds, context)?))
            }
            CloudIdentity::Azure(config) => {
                let (authority, resource) = azure_cloud(&config);
                Self::Azure(AzureTokens::new(azure_identity(&config), authority, resource, clouds, context)?)
            }
            CloudIdentity::Google(config) => {
                Self::Google(GoogleTokens::new(&config.credentials_file, google_scope, clouds, context)?)
            }
        })
    }

    /// Adds the signature or token to the headers of a request. It is valid for only a few minutes, so call this for
    /// each attempt.
    pub async fn authorize(
        &self,
        method: &Method,
        url: &Url,
        headers: &mut HeaderMap,
        body: &[u8],
    ) -> Result<(), CloudError> {
        match self {
            Self::Aws(signer) => signer.sign(method, url, headers, body).await,
            Self::Azure(tokens) => tokens.authorize(headers).await,
            Self::Google(tokens) => tokens.authorize(headers).await,
        }
    }

    /// Discards the cached credentials after they were rejected, so that the next request fetches new ones.
    pub async fn forget(&self) {
        match self {
            Self::Aws(signer) => signer.chain().forget_keys().await,
            Self::Azure(tokens) => tokens.forget().await,
            Self::Google(tokens) => tokens.forget().await,
        }
    }
}

/// Returns the login endpoint and the resource that tokens are requested for. The resource of Azure's managed
/// Prometheus ends with a slash.
fn azure_cloud(config: &AzureAdConfig) -> (&'static str, &str) {
    let (authority, resource) = match config.cloud.as_str() {
        "AzureChina" => ("https://login.chinacloudapi.cn", "https://monitor.azure.cn/"),
        "AzureGovernment" => ("https://login.microsoftonline.us", "https://monitor.azure.us/"),
        _ => ("https://login.microsoftonline.com", "https://monitor.azure.com/"),
    };
    match config.scope.as_str() {
        "" => (authority, resource),
        scope => (authority, scope.strip_suffix("/.default").unwrap_or(scope)),
    }
}

fn azure_identity(config: &AzureAdConfig) -> AzureIdentity {
    let AzureAdConfig { managed_identity, workload_identity, oauth, sdk, certificate, .. } = config.clone();
    if let Some(own) = workload_identity {
        return AzureIdentity::Workload {
            tenant: own.tenant_id,
            client: own.client_id,
            token_file: own.token_file_path,
        };
    }

    if let Some(own) = oauth {
        return AzureIdentity::Secret { tenant: own.tenant_id, client: own.client_id, secret: own.client_secret };
    }

    if let Some(own) = certificate {
        return AzureIdentity::Certificate(Certificate {
            tenant: own.tenant_id,
            client: own.client_id,
            file: own.certificate_path,
            key_file: own.certificate_key_path,
            sends_chain: own.send_certificate_chain,
        });
    }

    match sdk {
        Some(own) => AzureIdentity::Environment { tenant: own.tenant_id },
        None => AzureIdentity::Managed { client: managed_identity.map(|own| own.client_id).unwrap_or_default() },
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use http::header::AUTHORIZATION;
    use pharos_config::load::parse;
    use pharos_http_client::cloud::Clouds;
    use pharos_model::clock::ManualClock;
    use pharos_test_server::{TestServer, respond};

    use super::*;
    use crate::testing::clients;

    const ID: &str = "00000000-0000-0000-0000-000000000001";

    #[tokio::test]
    async fn cloud_tokens_are_requested_for_the_store_and_cached() {
        let server = TestServer::start_reading(|request, body| {
            let query = request.uri.query().unwrap_or_default();
            let token = format!("{}?{query}{}", request.uri.path(), String::from_utf8_lossy(body));
            respond(200, "application/json", format!(r#"{{"access_token": "{token}", "expires_in": 3600}}"#))
        })
        .await;
        let clock = Arc::new(ManualClock::at(1_700_000_000_000));
        let clients = Clients { clouds: Clouds::at(server.url("/"), |_| None), ..clients(&clock) };
        let log_in = format!("/T/oauth2/v2.0/token?grant_type=client_credentials&client_id={ID}&scope=");
        let oauth = format!("oauth: {{client_id: {ID}, client_secret: s, tenant_id: T}}");
        let machine = "/169.254.169.254/metadata/identity/oauth2/token?api-version=2018-02-01&resource=";
        for (entry, expected) in [
            (
                format!("azuread: {{{oauth}}}"),
                format!(
                    "/login.microsoftonline.com{log_in}https%3A%2F%2Fmonitor.azure.com%2F%2F.default&client_secret=s"
                ),
            ),
            (
                format!("azuread: {{{oauth}, cloud: AzureChina, scope: 'https://own.test/.default'}}"),
                format!("/login.chinacloudapi.cn{log_in}https%3A%2F%2Fown.test%2F.default&client_secret=s"),
            ),
            (
                format!("azuread: {{managed_identity: {{client_id: {ID}}}, cloud: AzureGovernment}}"),
                format!("{machine}https%3A%2F%2Fmonitor.azure.us%2F&client_id={ID}"),
            ),
            (
                "google_iam: {}".to_owned(),
                "/metadata.google.internal/computeMetadata/v1/instance/service-accounts/default/token?\
                 scopes=https%3A%2F%2Fwww.googleapis.com%2Fauth%2Fmonitoring.write"
                    .to_owned(),
            ),
        ] {
            let config: RemoteWriteConfig = parse(&format!("{{url: 'http://h', {entry}}}")).unwrap().unwrap();
            let credentials = CloudCredentials::of(&config, &clients).unwrap().unwrap();
            let url = server.url("/write");
            let mut headers = HeaderMap::new();
            credentials.authorize(&Method::POST, &url, &mut headers, b"").await.unwrap();
            assert_eq!(headers[AUTHORIZATION], format!("Bearer {expected}"), "{entry}");
            let requests = server.requests().len();
            credentials.authorize(&Method::POST, &url, &mut headers, b"").await.unwrap();
            assert_eq!(server.requests().len(), requests, "a token is kept");
            credentials.forget().await;
            credentials.authorize(&Method::POST, &url, &mut headers, b"").await.unwrap();
            assert_eq!(server.requests().len(), requests + 1, "one that was refused is not");
        }
    }
}
