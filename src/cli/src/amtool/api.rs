//! A client for the Alertmanager's API v2.

use anyhow::Context as _;
use bytes::Bytes;
use clap::ArgMatches;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use pharos_alertmanager::api::GettableSilence;
use pharos_http::TENANT_HEADER;
use pharos_model::tenant::ANONYMOUS;
use pharos_node::silences::ImportedSilences;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::super::client::{self, CONFIG_FILE, NoResponse, TOKEN_FILE, Transport};
use super::model::{Alert, KnownSilence, PostableAlert, Status};

/// The Alertmanagers of tenants are below this path.
const OF_TENANTS: &str = "/mimir/alertmanager";

#[derive(Debug)]
pub(super) struct Api {
    base: String,
    http: Transport,
    tenant: Option<HeaderValue>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ApiError {
    #[error("cannot reach {url}")]
    Unreachable { url: String, source: NoResponse },
    #[error(
        "{url} returned 401 Unauthorized: pass a user and password with --{CONFIG_FILE}=FILE or in --alertmanager.url, or a token with --{TOKEN_FILE}=FILE"
    )]
    Unauthorized { url: String },
    /// The server rejected the request. `response` starts with the HTTP status.
    #[error("{method} {url}: {response}")]
    Refused { method: Method, url: String, status: StatusCode, response: String },
    #[error("{url} did not return a valid Alertmanager response")]
    Foreign { url: String, source: serde_json::Error },
}

impl ApiError {
    pub(super) fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { status, .. } if *status == StatusCode::NOT_FOUND)
    }
}

impl Api {
    /// Creates a client for the Alertmanager at `url`, with the HTTP settings of `--http.config.file`.
    pub(super) fn new(url: &str, matches: &ArgMatches) -> anyhow::Result<Self> {
        let base = client::base(url);
        let has_user = reqwest::Url::parse(&base).is_ok_and(|url| !url.username().is_empty());
        if has_user && let Some(flag) = [CONFIG_FILE, TOKEN_FILE].into_iter().find(|flag| matches.contains_id(flag)) {
            anyhow::bail!("basic authentication and {flag} are mutually exclusive");
        }
        let tenant = matches.get_one::<String>("tenant").map(|tenant| HeaderValue::from_str(tenant));
        Ok(Self { base, http: Transport::new(matches)?, tenant: tenant.transpose().context("--tenant")? })
    }

    /// Turns to the Alertmanagers of tenants if `--tenant` or the credentials may select one. The server then chooses the
    /// tenant, as it does for other commands.
    pub(super) async fn follow_tenant(&mut self) -> anyhow::Result<()> {
        if self.base.ends_with(OF_TENANTS) {
            return Ok(());
        }

        let response = self.request(Method::GET, "api/v1/status/identity", None::<&()>).await;
        let status = response.and_then(|(url, text)| read::<Value>(url, &text));
        let names_tenant = self.tenant.as_ref().is_some_and(|tenant| *tenant != ANONYMOUS);
        let status = match status {
            Ok(status) => status,
            Err(error) if names_tenant => return Err(error.into()),
            // Any other Alertmanager lacks this route.
            Err(_) => return Ok(()),
        };

        let has_tenants = status["data"]["mimirApi"] == true;
        anyhow::ensure!(has_tenants || !names_tenant, "--tenant needs a node with --web.enable-mimir-api");
        if has_tenants && (names_tenant || status["data"]["identity"].is_object()) {
            self.base.push_str(OF_TENANTS);
        }
        Ok(())
    }

    pub(super) async fn alerts(&self, query: &[(&str, &str)]) -> Result<Vec<Alert>, ApiError> {
        self.get("alerts", query).await
    }

    pub(super) async fn post_alert(&self, alert: &PostableAlert) -> Result<(), ApiError> {
        self.send(Method::POST, "alerts", Some(&[alert])).await.map(drop)
    }

    /// Returns the silences that have all of the given matchers.
    pub(super) async fn silences(&self, filter: &[String]) -> Result<Vec<KnownSilence>, ApiError> {
        let query: Vec<_> = filter.iter().map(|matcher| ("filter", matcher.as_str())).collect();
        self.get("silences", &query).await
    }

    pub(super) async fn silence(&self, id: &str) -> Result<KnownSilence, ApiError> {
        self.get(&silence_path(id), &[]).await
    }

    /// Posts a silence and returns its id, which may differ from the id that was sent.
    pub(super) async fn post_silence(&self, silence: &impl Serialize) -> Result<String, ApiError> {
        #[derive(serde::Deserialize)]
        struct Posted {
            #[serde(rename = "silenceID")]
            id: String,
        }
        let (url, text) = self.send(Method::POST, "silences", Some(silence)).await?;
        read::<Posted>(url, &text).map(|posted| posted.id)
    }

    /// Imports silences with their ids and times. Only Pharos has this endpoint.
    pub(super) async fn take_over_silences(&self, silences: &[GettableSilence]) -> Result<ImportedSilences, ApiError> {
        let (url, text) = self.send(Method::POST, "silences/import", Some(silences)).await?;
        read(url, &text)
    }

    pub(super) async fn expire_silence(&self, id: &str) -> Result<(), ApiError> {
        self.send(Method::DELETE, &silence_path(id), None::<&()>).await.map(drop)
    }

    pub(super) async fn status(&self) -> Result<Status, ApiError> {
        self.get("status", &[]).await
    }

    async fn get<T: DeserializeOwned>(&self, path: &str, query: &[(&str, &str)]) -> Result<T, ApiError> {
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(query).finish();
        let path = if query.is_empty() { path.to_owned() } else { format!("{path}?{query}") };
        let (url, text) = self.send(Method::GET, &path, None::<&()>).await?;
        read(url, &text)
    }

    /// Sends a request for a path below `/api/v2`.
    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&(impl Serialize + ?Sized)>,
    ) -> Result<(String, String), ApiError> {
        self.request(method, &format!("api/v2/{path}"), body).await
    }

    /// Sends a request. Returns the URL without credentials, and the response body.
    async fn request(
        &self,
        method: Method,
        path: &str,
        body: Option<&(impl Serialize + ?Sized)>,
    ) -> Result<(String, String), ApiError> {
        let url = format!("{}/{path}", self.base);
        let shown = without_user(&url);

        let mut headers = HeaderMap::new();
        headers.insert(header::ACCEPT, HeaderValue::from_static("application/json"));
        if let Some(tenant) = &self.tenant {
            headers.insert(TENANT_HEADER, tenant.clone());
        }
        let body = match body {
            Some(body) => {
                headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
                serde_json::to_vec(body).expect("texts and lists are JSON").into()
            }
            None => Bytes::new(),
        };

        let response = self.http.exchange(method.clone(), &url, headers, body).await;
        match response {
            Err(source) => Err(ApiError::Unreachable { url: shown, source }),
            Ok((status, text)) if status.is_success() => Ok((shown, text)),
            Ok((StatusCode::UNAUTHORIZED, _)) => Err(ApiError::Unauthorized { url: shown }),
            Ok((status, text)) => {
                let response = match reason(&text) {
                    reason if reason.is_empty() => status.to_string(),
                    reason => format!("{status}: {reason}"),
                };
                Err(ApiError::Refused { method, url: shown, status, response })
            }
        }
    }
}

fn read<T: DeserializeOwned>(url: String, text: &str) -> Result<T, ApiError> {
    serde_json::from_str(text).map_err(|source| ApiError::Foreign { url, source })
}

fn silence_path(id: &str) -> String {
    // Escape the id so that it stays a single path segment, whatever the user typed.
    let id: String = form_urlencoded::byte_serialize(id.as_bytes()).collect();
    format!("silence/{id}")
}

fn without_user(url: &str) -> String {
    let Ok(mut parsed) = reqwest::Url::parse(url) else { return url.to_owned() };
    let hidden = parsed.set_username("").and_then(|()| parsed.set_password(None));
    if hidden.is_ok() { parsed.into() } else { url.to_owned() }
}

/// Extracts the reason from an error response, which is a JSON string or an object with a `message`.
fn reason(text: &str) -> String {
    match serde_json::from_str(text) {
        Ok(Value::String(reason)) => reason,
        Ok(Value::Object(object)) => match object.get("message") {
            Some(Value::String(reason)) => reason.clone(),
            _ => text.to_owned(),
        },
        _ => text.trim().to_owned(),
    }
}
