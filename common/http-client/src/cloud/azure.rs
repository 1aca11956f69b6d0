//! Microsoft Entra ID tokens for an application, a Kubernetes service account or a managed identity.

use std::fmt;

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use futures::future::BoxFuture;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderName, HeaderValue};
use pharos_config::Secret;
use pharos_fs::read_text;
use reqwest::Url;
use ring::digest::{SHA256, digest};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use super::super::assertion::sign_with_header;
use super::super::auth::typed;
use super::super::{ClientContext, ClientError};
use super::token::{Token, TokenResponse};
use super::{CloudError, Clouds, TokenClient, TokenRequest, issued_now};

const INSTANCE_METADATA_URL: &str = "http://169.254.169.254/metadata/identity/oauth2/token";
const METADATA: HeaderName = HeaderName::from_static("metadata");
const ASSERTION: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";

/// The identity that requests tokens, and how it authenticates.
#[derive(Clone, Debug)]
pub enum AzureIdentity {
    Secret {
        tenant: String,
        client: String,
        secret: Secret,
    },
    Certificate(Certificate),
    /// A workload identity, which presents a federated token from a file. Empty fields default to the environment
    /// variables.
    Workload {
        tenant: String,
        client: String,
        token_file: String,
    },
    /// The managed identity of the machine. If the machine has several, the client ID selects one.
    Managed {
        client: String,
    },
    /// The first of the identities above that the environment configures.
    Environment {
        tenant: String,
    },
}

/// An application that authenticates with a certificate. The files are in PEM format.
#[derive(Clone, Debug)]
pub struct Certificate {
    pub tenant: String,
    pub client: String,
    pub file: String,
    /// The file with the private key. If empty, the key is in the certificate file.
    pub key_file: String,
    /// Whether to send the certificate chain, for applications that identify their certificates by issuer and subject
    /// name.
    pub sends_chain: bool,
}

/// Fetches and caches the tokens for requests to an Azure service.
pub struct AzureTokens {
    identity: AzureIdentity,
    /// The login endpoint, such as `https://login.microsoftonline.com`.
    authority: String,
    /// The resource that the tokens grant access to, such as `https://management.azure.com`.
    resource: String,
    clouds: Clouds,
    context: ClientContext,
    client: TokenClient,
    near: TokenClient,
    token: Mutex<Option<Token>>,
}

impl fmt::Debug for AzureTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AzureTokens").field("identity", &self.identity).finish_non_exhaustive()
    }
}

impl AzureTokens {
    pub fn new(
        identity: AzureIdentity,
        authority: &str,
        resource: &str,
        clouds: Clouds,
        context: ClientContext,
    ) -> Result<Self, ClientError> {
        let client = TokenClient::new(Default::default(), &context)?;
        let near = TokenClient::near(&context)?;
        let authority = authority.to_owned();
        let resource = resource.to_owned();
        Ok(Self { identity, authority, resource, clouds, context, client, near, token: Mutex::default() })
    }

    /// Adds the `Authorization` header with a valid token.
    pub fn authorize<'a>(&'a self, headers: &'a mut HeaderMap) -> BoxFuture<'a, Result<(), CloudError>> {
        Box::pin(async move {
            let mut known = self.token.lock().await;
            let now = self.context.clock.monotonic();
            let token = match known.as_ref().filter(|token| token.is_good(now)) {
                Some(token) => token,
                None => known.insert(self.fetch(&self.identity).await?.into_token(now)),
            };
            headers.insert(AUTHORIZATION, typed("Bearer", &token.text)?);
            Ok(())
        })
    }

    /// Discards the cached token after it was rejected.
    pub async fn forget(&self) {
        *self.token.lock().await = None;
    }

    async fn fetch(&self, identity: &AzureIdentity) -> Result<TokenResponse, CloudError> {
        let variable = |name: &str| self.clouds.variable(name).to_owned();
        let or = |own: &str, name: &str| if own.is_empty() { variable(name) } else { own.to_owned() };

        match identity {
            AzureIdentity::Secret { tenant, client, secret } => {
                self.log_in(tenant, client, &[("client_secret", secret.expose())]).await
            }
            AzureIdentity::Certificate(own) => {
                let assertion = self.signed_by(own)?;
                let proof = [("client_assertion_type", ASSERTION), ("client_assertion", &*assertion)];
                self.log_in(&own.tenant, &own.client, &proof).await
            }
            AzureIdentity::Workload { tenant, client, token_file } => {
                let file = or(token_file, "AZURE_FEDERATED_TOKEN_FILE");
                let tenant = or(tenant, "AZURE_TENANT_ID");
                let client = or(client, "AZURE_CLIENT_ID");
                if file.is_empty() || tenant.is_empty() || client.is_empty() {
                    let names = "AZURE_FEDERATED_TOKEN_FILE, AZURE_TENANT_ID and AZURE_CLIENT_ID";
                    return Err(CloudError::Credentials(format!("no Azure workload identity: {names} must be set")));
                }

                let token = self.read(&file)?;
                let proof = [("client_assertion_type", ASSERTION), ("client_assertion", token.trim())];
                self.log_in(&tenant, &client, &proof).await
            }
            AzureIdentity::Managed { client } => self.of_machine(client).await,
            AzureIdentity::Environment { tenant } => {
                let client = variable("AZURE_CLIENT_ID");
                let tenant = or(tenant, "AZURE_TENANT_ID");
                let secret = Secret::new(variable("AZURE_CLIENT_SECRET"));
                let found = if !secret.is_empty() && !client.is_empty() && !tenant.is_empty() {
                    AzureIdentity::Secret { tenant, client, secret }
                } else if !variable("AZURE_FEDERATED_TOKEN_FILE").is_empty() {
                    AzureIdentity::Workload { tenant, client, token_file: String::new() }
                } else {
                    AzureIdentity::Managed { client }
                };
                Box::pin(self.fetch(&found)).await
            }
        }
    }

    fn read(&self, file: &str) -> Result<String, CloudError> {
        let text = read_text(&*self.context.fs, file.as_ref());
        text.map_err(|error| CloudError::Credentials(format!("unable to read {file}: {error}")))
    }

    /// Returns the signed JWT assertion that is sent instead of a secret.
    fn signed_by(&self, own: &Certificate) -> Result<String, CloudError> {
        let text = self.read(&own.file)?;
        let chain: Vec<_> = CertificateDer::pem_slice_iter(text.as_bytes()).filter_map(Result::ok).collect();
        let none = || CloudError::Credentials(format!("no PEM certificate in {}", own.file));
        let thumbprint = digest(&SHA256, chain.first().ok_or_else(none)?);
        let key = Secret::new(if own.key_file.is_empty() { text } else { self.read(&own.key_file)? });
        let thumbprint = BASE64_URL_SAFE_NO_PAD.encode(thumbprint);
        let mut header = json!({ "alg": "PS256", "typ": "JWT", "x5t#S256": thumbprint });
        if own.sends_chain {
            header["x5c"] = chain.iter().map(|certificate| Value::from(BASE64_STANDARD.encode(certificate))).collect();
        }
        let audience = format!("{}/{}/oauth2/v2.0/token", self.authority, own.tenant);
        let claims = json!({ "aud": audience, "iss": own.client, "sub": own.client });
        let mut claims = issued_now(claims, &self.context)?;
        claims["nbf"] = claims["iat"].clone();
        Ok(sign_with_header(&header, &claims, &key)?)
    }

    async fn log_in(&self, tenant: &str, client: &str, proof: &[(&str, &str)]) -> Result<TokenResponse, CloudError> {
        let path = format!("{tenant}/oauth2/v2.0/token");
        let url = match self.clouds.variable("AZURE_AUTHORITY_HOST") {
            "" => self.clouds.url(&format!("{}/{path}", self.authority))?,
            own => Url::parse(&format!("{}/{path}", own.trim_end_matches('/')))
                .map_err(|_| CloudError::Url(own.to_owned()))?,
        };
        let scope = format!("{}/.default", self.resource);
        let form = [("grant_type", "client_credentials"), ("client_id", client), ("scope", &scope)];
        let form = form.into_iter().chain(proof.iter().copied());
        TokenResponse::request_token(&self.client, "Azure", TokenRequest::form(&url, form)).await
    }

    async fn of_machine(&self, client: &str) -> Result<TokenResponse, CloudError> {
        let mut url = self.clouds.url(INSTANCE_METADATA_URL)?;
        url.query_pairs_mut().append_pair("api-version", "2018-02-01").append_pair("resource", &self.resource);
        if !client.is_empty() {
            url.query_pairs_mut().append_pair("client_id", client);
        }
        let mut request = TokenRequest::get(&url).of_metadata();
        request.headers.insert(METADATA, HeaderValue::from_static("true"));
        TokenResponse::request_token(&self.near, "Azure metadata", request).await
    }
}
