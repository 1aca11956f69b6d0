//! Google Cloud tokens, obtained with a credentials file or else from the metadata server.

mod federation;

use std::fmt;
use std::path::Path;

use futures::future::BoxFuture;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderName, HeaderValue};
use pharos_config::Secret;
use pharos_fs::read_text;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::Mutex;

use super::super::auth::typed;
use super::super::{ClientContext, ClientError};
use super::token::{Token, TokenResponse};
use super::{CloudError, Clouds, TokenClient, TokenRequest, signed_statement};
use federation::ExternalAccount;

const TOKENS: &str = "https://oauth2.googleapis.com/token";
const INSTANCE_METADATA_URL: &str = "http://metadata.google.internal";
const FLAVOR: HeaderName = HeaderName::from_static("metadata-flavor");
const JWT_BEARER: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";

/// Fetches and caches the tokens for requests to Google Cloud.
pub struct GoogleTokens {
    /// The path of the credentials file. If empty, the file that the environment names or that `gcloud` created is
    /// used.
    file: String,
    scope: &'static str,
    clouds: Clouds,
    context: ClientContext,
    client: TokenClient,
    near: TokenClient,
    token: Mutex<Option<Token>>,
}

impl fmt::Debug for GoogleTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GoogleTokens").field("file", &self.file).field("scope", &self.scope).finish_non_exhaustive()
    }
}

/// The contents of a credentials file, for the supported types.
#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Credentials {
    ServiceAccount {
        client_email: String,
        private_key: Secret,
        private_key_id: String,
        token_uri: Option<String>,
    },
    AuthorizedUser {
        client_id: String,
        client_secret: Secret,
        refresh_token: Secret,
        token_uri: Option<String>,
    },
    ExternalAccount(Box<ExternalAccount>),
    #[serde(other)]
    Other,
}

impl GoogleTokens {
    pub fn new(file: &str, scope: &'static str, clouds: Clouds, context: ClientContext) -> Result<Self, ClientError> {
        let client = TokenClient::new(Default::default(), &context)?;
        let near = TokenClient::near(&context)?;
        Ok(Self { file: file.to_owned(), scope, clouds, context, client, near, token: Mutex::default() })
    }

    /// Adds the `Authorization` header with a valid token.
    pub async fn authorize(&self, headers: &mut HeaderMap) -> Result<(), CloudError> {
        headers.insert(AUTHORIZATION, typed("Bearer", &self.token().await?)?);
        Ok(())
    }

    /// Returns whether the credentials file configures workload identity federation.
    pub fn is_federated(&self) -> bool {
        let Ok(Some((_, text))) = self.read() else { return false };
        matches!(serde_json::from_str(&text), Ok(Credentials::ExternalAccount(_)))
    }

    /// Returns a valid access token.
    pub fn token(&self) -> BoxFuture<'_, Result<Secret, CloudError>> {
        Box::pin(async move {
            let mut known = self.token.lock().await;
            let now = self.context.clock.monotonic();
            let token = match known.as_ref().filter(|token| token.is_good(now)) {
                Some(token) => token,
                None => known.insert(self.fetch().await?.into_token(now)),
            };
            Ok(token.text.clone())
        })
    }

    /// Discards the cached token after it was rejected.
    pub async fn forget(&self) {
        *self.token.lock().await = None;
    }

    async fn fetch(&self) -> Result<TokenResponse, CloudError> {
        let Some((path, text)) = self.read()? else { return self.of_machine().await };

        let failed = |problem: &str| CloudError::Credentials(format!("Google credentials in {path}: {problem}"));
        // The parser's error is discarded because it could quote a key.
        let credentials = serde_json::from_str(&text).map_err(|_| failed("not a valid credentials file"))?;

        // The credentials file can override the token endpoint.
        let url = |own: Option<String>| match own.filter(|own| own != TOKENS) {
            Some(own) => own.parse().map_err(|_| CloudError::Url(own.clone())),
            None => self.clouds.url(TOKENS),
        };

        match credentials {
            Credentials::ServiceAccount { client_email, private_key, private_key_id, token_uri } => {
                let audience = token_uri.clone().unwrap_or_else(|| TOKENS.to_owned());
                let claims = json!({ "iss": client_email, "scope": self.scope, "aud": audience });
                let signed = signed_statement(claims, "RS256", &private_key_id, &private_key, &self.context)?;
                let url = url(token_uri)?;
                let form = [("grant_type", JWT_BEARER), ("assertion", &signed)];
                TokenResponse::request_token(&self.client, "Google", TokenRequest::form(&url, form)).await
            }
            Credentials::AuthorizedUser { client_id, client_secret, refresh_token, token_uri } => {
                let url = url(token_uri)?;
                let form = [
                    ("grant_type", "refresh_token"),
                    ("client_id", &client_id),
                    ("client_secret", client_secret.expose()),
                    ("refresh_token", refresh_token.expose()),
                ];
                TokenResponse::request_token(&self.client, "Google", TokenRequest::form(&url, form)).await
            }
            Credentials::ExternalAccount(account) => Box::pin(self.exchange(&account)).await,
            Credentials::Other => {
                Err(failed("only service_account, authorized_user and external_account are supported"))
            }
        }
    }

    /// Returns the path and contents of the credentials file, or `None` if no file is configured and the default file
    /// does not exist.
    fn read(&self) -> Result<Option<(String, String)>, CloudError> {
        let named = [&*self.file, self.clouds.variable("GOOGLE_APPLICATION_CREDENTIALS")];
        let named = named.into_iter().find(|path| !path.is_empty());
        let home = self.clouds.variable("HOME");
        let path = match named {
            Some(path) => path.to_owned(),
            None if home.is_empty() => return Ok(None),
            None => format!("{home}/.config/gcloud/application_default_credentials.json"),
        };
        match read_text(&*self.context.fs, Path::new(&path)) {
            Ok(text) => Ok(Some((path, text))),
            Err(error) if named.is_none() && error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(CloudError::Credentials(format!("Google credentials in {path}: {error}"))),
        }
    }

    async fn of_machine(&self) -> Result<TokenResponse, CloudError> {
        let host = self.clouds.variable("GCE_METADATA_HOST");
        let path = "/computeMetadata/v1/instance/service-accounts/default/token";
        let mut url = match host {
            "" => self.clouds.url(&format!("{INSTANCE_METADATA_URL}{path}"))?,
            host => format!("http://{host}{path}").parse().map_err(|_| CloudError::Url(host.to_owned()))?,
        };
        url.query_pairs_mut().append_pair("scopes", self.scope);
        let mut request = TokenRequest::get(&url).of_metadata();
        request.headers.insert(FLAVOR, HeaderValue::from_static("Google"));
        TokenResponse::request_token(&self.near, "Google metadata", request).await.map_err(|error| {
            let text = "no Google credentials found in a file or on the metadata server";
            CloudError::Credentials(format!("{text}: {error}"))
        })
    }
}
