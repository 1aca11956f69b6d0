//! Sends HTTP requests with the user's client configuration.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use clap::ArgMatches;
use http::{HeaderMap, Method, StatusCode};
use pharos_config::block::Validate as _;
use pharos_config::http::Authorization;
use pharos_config::load::parse;
use pharos_config::{HttpClientConfig, Secret};
use pharos_fs::{Disk, read_text};
use pharos_http_client::{HttpClient, RequestError, SentSecrets};
use pharos_model::clock::SystemClock;

use super::arguments::{CONFIG_FILE, TOKEN_FILE};
use crate::client_file::{self, ClientFile};

/// Part of the error for a certificate of another authority, after which no request has been sent.
const UNKNOWN_AUTHORITY: &str = "UnknownIssuer";

/// The HTTP client that is used to reach servers.
#[derive(Debug)]
pub(crate) struct Transport {
    /// The client with the settings of the client file. It is used only over TLS, with servers that it trusts, so that its
    /// token reaches no other.
    of_client_file: Option<Box<HttpClient>>,
    sender: Sender,
}

#[derive(Debug)]
enum Sender {
    /// The default client, which uses the proxies from the environment.
    Plain(reqwest::Client),
    /// A client with the settings of `--http.config.file` and `--token-file`.
    Configured(HttpClient),
}

/// The reason why no response was received.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoResponse {
    #[error(transparent)]
    Plain(#[from] reqwest::Error),
    #[error(transparent)]
    Configured(#[from] RequestError),
    #[error("no response within {0:?}")]
    Late(Duration),
    #[error("not a URL: {0}")]
    Url(String),
    #[error("the server does not use TLS on this port: try http:// instead of https://")]
    NotTls,
}

impl NoResponse {
    /// Replaces the error that rustls reports for a response in plain text. Neither client exposes it as a type.
    fn explained(self) -> Self {
        let is_plain = anyhow::Chain::new(&self).any(|cause| cause.to_string().contains("InvalidContentType"));
        if is_plain { Self::NotTls } else { self }
    }
}

impl Transport {
    /// Creates the transport that [`super::credential_args`] configure.
    pub(crate) fn new(matches: &ArgMatches) -> anyhow::Result<Self> {
        let config_file = matches.get_one(CONFIG_FILE);
        let client_file = if config_file.is_some() { None } else { client_file::read()? };
        Self::open(config_file, matches.get_one(TOKEN_FILE), client_file)
    }

    /// Creates a transport for a server of another system, to which the client file does not apply.
    pub(crate) fn from_files(config_file: Option<&PathBuf>, token_file: Option<&PathBuf>) -> anyhow::Result<Self> {
        Self::open(config_file, token_file, None)
    }

    fn open(
        config_file: Option<&PathBuf>,
        token_file: Option<&PathBuf>,
        client_file: Option<ClientFile>,
    ) -> anyhow::Result<Self> {
        super::super::server::install_crypto();
        let mut config = HttpClientConfig::default();
        let of_config_file = || config_file.map(|file| format!("--{CONFIG_FILE}={}", file.display()));
        match config_file {
            Some(file) => config = read_config(file).with_context(|| of_config_file().unwrap_or_default())?,
            None => config.proxy.proxy_from_environment = true,
        }
        if let Some(file) = token_file {
            add_token(&mut config, file).with_context(|| format!("--{TOKEN_FILE}={}", file.display()))?;
        }

        let open_file = |file: ClientFile| {
            client_of(&file, config.authorization.clone())
                .with_context(|| format!("client file {}", file.path.display()))
        };
        let of_client_file = client_file.map(open_file).transpose()?.map(Box::new);

        let sender = if config_file.or(token_file).is_some() {
            let client = configured(config);
            Sender::Configured(client.with_context(|| of_config_file().unwrap_or_else(|| format!("--{TOKEN_FILE}")))?)
        } else {
            Sender::Plain(reqwest::Client::builder().build()?)
        };
        Ok(Self { of_client_file, sender })
    }

    pub(crate) async fn exchange(
        &self,
        method: Method,
        url: &str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<(StatusCode, String), NoResponse> {
        let response = self.send(method, url, headers, body).await?;
        Ok((response.status(), text_of(response).await?))
    }

    /// Returns the response before its body has been read.
    pub(crate) async fn send(
        &self,
        method: Method,
        url: &str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<reqwest::Response, NoResponse> {
        let url = reqwest::Url::parse(url).map_err(|error| NoResponse::Url(error.to_string()))?;
        if let Some(http) = self.of_client_file.as_ref().filter(|_| url.scheme() == "https") {
            match Box::pin(http.send(method.clone(), &url, &headers, body.clone())).await {
                Err(error) if error.problem.contains(UNKNOWN_AUTHORITY) => {}
                sent => return sent.map_err(|error| NoResponse::from(error).explained()),
            }
        }

        let sent = match &self.sender {
            Sender::Plain(http) => {
                let mut secrets = SentSecrets::default();
                secrets.add_url(&url);
                let mut sent = http.request(method, url).headers(headers).body(body).send().await;
                if let Ok(response) = &mut sent {
                    response.extensions_mut().insert(secrets);
                }
                sent.map_err(NoResponse::from)
            }
            Sender::Configured(http) => http.send(method, &url, &headers, body).await.map_err(NoResponse::from),
        };

        sent.map_err(NoResponse::explained)
    }
}

/// Reads a body. If it is an error, the credentials that it repeats are masked.
pub(super) async fn text_of(response: reqwest::Response) -> reqwest::Result<String> {
    let secrets = SentSecrets::from_response(&response).without_parameters();
    let is_success = response.status().is_success();
    let text = response.text().await?;
    Ok(if is_success { text } else { secrets.mask(&text) })
}

fn configured(config: HttpClientConfig) -> anyhow::Result<HttpClient> {
    Ok(HttpClient::new(config, pharos_node::client_context(Arc::new(SystemClock::default())))?)
}

/// `token` replaces the one in the file.
fn client_of(file: &ClientFile, token: Option<Authorization>) -> anyhow::Result<HttpClient> {
    let mut config: HttpClientConfig = parse(&file.settings).map_err(anyhow::Error::msg)?.unwrap_or_default();
    config.set_directory(file.path.parent().unwrap_or(Path::new("")));
    let tls = &config.tls_config;
    let has_authority = !tls.ca.is_empty() || !tls.ca_file.is_empty();
    ensure!(
        has_authority && !tls.insecure_skip_verify,
        "tls_config must name the authority whose servers get the token"
    );

    config.authorization = token.or(config.authorization.take());
    configured(config)
}

fn read_config(file: &Path) -> anyhow::Result<HttpClientConfig> {
    let text = read_text(&Disk, file)?;
    let parsed = parse(&text);
    // The parser's error would quote the secret.
    let is_token = parsed.is_err() && text.split_whitespace().count() == 1;
    ensure!(!is_token, "the file is not a YAML mapping: pass a file with a bearer token as --{TOKEN_FILE}");
    let mut config: HttpClientConfig = parsed.map_err(anyhow::Error::msg)?.unwrap_or_default();
    config.set_directory(file.parent().unwrap_or(Path::new("")));
    Ok(config)
}

/// Makes the client send the token in a file. It is read only once, so that the file may be a pipe.
fn add_token(config: &mut HttpClientConfig, file: &Path) -> anyhow::Result<()> {
    let has_credentials = config.basic_auth.is_some() || config.authorization.is_some() || config.oauth2.is_some();
    ensure!(!has_credentials, "--{CONFIG_FILE} has credentials too");
    let text = std::fs::read_to_string(file)?;
    let token = text.trim();
    ensure!(!token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic()), "the file must hold only a token");
    let auth_type = "Bearer".to_owned();
    let credentials = Secret::new(token);
    config.authorization = Some(Authorization { auth_type, credentials, ..Authorization::default() });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_in_place_of_the_configuration_is_not_printed() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "s3cret\n").unwrap();
        let error = format!("{:#}", read_config(file.path()).unwrap_err());
        assert!(error.contains("--token-file") && !error.contains("s3cret"), "{error}");
    }
}
