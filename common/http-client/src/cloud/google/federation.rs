//! Workload identity federation: exchanges a token of another identity provider for a Google token.
//! <https://google.aip.dev/auth/4117>

use std::collections::BTreeMap;

use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderName, HeaderValue, Method};
use pharos_config::Secret;
use pharos_fs::read_text;
use serde::Deserialize;
use serde_json::{Value, json};

use super::super::super::auth::typed;
use super::super::token::TokenResponse;
use super::super::{CloudError, TokenRequest, secret_header};
use super::GoogleTokens;

/// The scope that a token needs to impersonate a service account.
const CLOUD_PLATFORM: &str = "https://www.googleapis.com/auth/cloud-platform";
/// The default lifetime of a service account's token.
const IMPERSONATION_SECONDS: u64 = 3600;

/// A credentials file of the type `external_account`.
#[derive(Deserialize)]
pub(super) struct ExternalAccount {
    audience: String,
    subject_token_type: String,
    token_url: String,
    service_account_impersonation_url: Option<String>,
    credential_source: TokenSource,
}

/// Where the token of the other identity provider comes from.
#[derive(Deserialize)]
struct TokenSource {
    file: Option<String>,
    url: Option<String>,
    #[serde(default)]
    headers: BTreeMap<String, Secret>,
    format: Option<TokenFormat>,
    /// Set for AWS, whose `url` returns no token.
    environment_id: Option<String>,
}

#[derive(Deserialize)]
struct TokenFormat {
    /// Set if the token is a field of a JSON object.
    subject_token_field_name: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Impersonation {
    access_token: Secret,
}

impl GoogleTokens {
    pub(super) async fn exchange(&self, account: &ExternalAccount) -> Result<TokenResponse, CloudError> {
        let subject_token = self.subject_token(&account.credential_source).await?;
        let impersonation_url = account.service_account_impersonation_url.as_deref();
        let form = [
            ("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange"),
            ("requested_token_type", "urn:ietf:params:oauth:token-type:access_token"),
            ("audience", &account.audience),
            ("scope", if impersonation_url.is_some() { CLOUD_PLATFORM } else { self.scope }),
            ("subject_token_type", &account.subject_token_type),
            ("subject_token", &subject_token),
        ];
        let url = self.clouds.url(&account.token_url)?;
        let federated =
            TokenResponse::request_token(&self.client, "Google STS", TokenRequest::form(&url, form)).await?;
        match impersonation_url {
            Some(url) => self.impersonate(url, &federated.access_token).await,
            None => Ok(federated),
        }
    }

    async fn subject_token(&self, source: &TokenSource) -> Result<String, CloudError> {
        let failed = |problem: &str| CloudError::Credentials(format!("Google credential_source: {problem}"));
        let text = match source {
            TokenSource { file: Some(file), .. } => {
                read_text(&*self.context.fs, file.as_ref()).map_err(|error| failed(&format!("{file}: {error}")))?
            }
            TokenSource { url: Some(url), environment_id: None, .. } => {
                let url = self.clouds.url(url)?;
                let mut request = TokenRequest::get(&url);
                for (name, value) in &source.headers {
                    let name = HeaderName::try_from(name).map_err(|_| failed("invalid header name"))?;
                    request.headers.insert(name, secret_header(value.expose())?);
                }
                self.near.request_token("the Google credential_source", request).await?
            }
            _ => return Err(failed("only a file or a URL is supported, not AWS, a certificate or an executable")),
        };

        let Some(field) = source.format.as_ref().and_then(|format| format.subject_token_field_name.as_ref()) else {
            return Ok(text.trim().to_owned());
        };
        let object: Value = serde_json::from_str(&text).unwrap_or_default();
        object[field].as_str().map(str::to_owned).ok_or_else(|| failed(&format!("the token has no field {field:?}")))
    }

    async fn impersonate(&self, url: &str, federated: &Secret) -> Result<TokenResponse, CloudError> {
        let issuer = "Google IAM";
        let url = self.clouds.url(url)?;
        let body = json!({ "scope": [self.scope], "lifetime": format!("{IMPERSONATION_SECONDS}s") });
        let mut request =
            TokenRequest { method: Method::POST, body: body.to_string().into(), ..TokenRequest::get(&url) };
        request.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        request.headers.insert(AUTHORIZATION, typed("Bearer", federated)?);
        let text = self.client.request_token(issuer, request).await?;
        // The parser's error is discarded because it could quote the token.
        let Impersonation { access_token } =
            serde_json::from_str(&text).map_err(|_| CloudError::Broken { issuer, problem: "no token found".into() })?;
        Ok(TokenResponse { access_token, expires_in: IMPERSONATION_SECONDS.into() })
    }
}
