//! Sends HTTP requests with the user's client configuration.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use clap::{Arg, ArgMatches, value_parser};
use http::{HeaderMap, Method, StatusCode};
use pharos_config::HttpClientConfig;
use pharos_config::block::Validate as _;
use pharos_config::load::parse;
use pharos_fs::{Disk, read_text};
use pharos_http_client::{HttpClient, RequestError};
use pharos_model::clock::SystemClock;

pub(crate) const CONFIG_FILE: &str = "http.config.file";

/// The HTTP client that is used to reach servers.
#[derive(Debug)]
pub(crate) enum Transport {
    /// The default client, which uses the proxies from the environment.
    Plain(reqwest::Client),
    /// A client with the settings of `--http.config.file`.
    Configured(HttpClient),
}

/// The reason why no response was received.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoAnswer {
    #[error(transparent)]
    Plain(#[from] reqwest::Error),
    #[error(transparent)]
    Configured(#[from] RequestError),
    #[error("no response within {0:?}")]
    Late(Duration),
    #[error("not a URL: {0}")]
    Url(String),
}

/// Returns the flag that gives commands the credentials and TLS settings for a protected server.
pub(crate) fn config_file_arg() -> Arg {
    Arg::new(CONFIG_FILE).long(CONFIG_FILE).value_name("FILE").global(true).value_parser(value_parser!(PathBuf)).help(
        "HTTP client configuration file with basic_auth, authorization, tls_config and more, as in a scrape job of prometheus.yml.",
    )
}

impl Transport {
    /// Creates the transport that [`config_file_arg`] configures.
    pub(crate) fn new(matches: &ArgMatches) -> anyhow::Result<Self> {
        super::super::server::install_crypto();
        Ok(match matches.get_one::<PathBuf>(CONFIG_FILE) {
            Some(file) => {
                Self::Configured(configured(file).with_context(|| format!("--{CONFIG_FILE}={}", file.display()))?)
            }
            None => Self::Plain(reqwest::Client::builder().build()?),
        })
    }

    pub(crate) async fn exchange(
        &self,
        method: Method,
        url: &str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<(StatusCode, String), NoAnswer> {
        let answer = self.send(method, url, headers, body).await?;
        Ok((answer.status(), answer.text().await?))
    }

    /// Returns the response before its body has been read.
    pub(crate) async fn send(
        &self,
        method: Method,
        url: &str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<reqwest::Response, NoAnswer> {
        let url = reqwest::Url::parse(url).map_err(|error| NoAnswer::Url(error.to_string()))?;
        Ok(match self {
            Self::Plain(http) => http.request(method, url).headers(headers).body(body).send().await?,
            Self::Configured(http) => http.send(method, &url, &headers, body).await?,
        })
    }
}

fn configured(file: &Path) -> anyhow::Result<HttpClient> {
    let text = read_text(&Disk, file)?;
    let mut config: HttpClientConfig = parse(&text).map_err(anyhow::Error::msg)?.unwrap_or_default();
    config.set_directory(file.parent().unwrap_or(Path::new("")));
    Ok(HttpClient::new(config, pharos_node::client_context(Arc::new(SystemClock::default())))?)
}
