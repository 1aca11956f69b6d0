//! Queries to a Consul agent.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use pharos_config::discovery::ConsulSdConfig;
use pharos_http_client::ClientError;
use reqwest::Url;
use serde::de::DeserializeOwned;
use tokio::time::{Interval, MissedTickBehavior};
use tracing::error;

use super::super::DiscoveryOptions;
use super::super::api::{ApiClient, ApiError, ApiResponse};
use super::super::discoverer::DiscovererError;
use super::super::fields::fields;
use super::super::watch_clients::WatchClients;
use super::{ConsulMetrics, Watches};

/// How long the agent holds a blocking query when nothing changes. The agent adds up to 1/16 of this as jitter.
const WAIT: Duration = Duration::from_secs(120);
const GRACE: Duration = Duration::from_secs(15);
/// Maximum number of services to watch with blocking queries. An agent accepts 200 connections per client address
/// (`limits.http_max_conns_per_client`). With more services than this, queries do not block and are sent at the refresh
/// interval instead.
const WAITING_MAX: usize = 150;

const TOKEN: HeaderName = HeaderName::from_static("x-consul-token");
const INDEX: HeaderName = HeaderName::from_static("x-consul-index");

#[derive(Clone)]
pub(super) struct Agent {
    client: ApiClient,
    /// The clients for blocking queries. A Unix domain socket needs none, because it has a connection for each request.
    watch_clients: Option<Arc<WatchClients>>,
    /// The agent's base URL, including the path prefix.
    server: Url,
    /// Headers that are sent with every query.
    headers: HeaderMap,
    parameters: Vec<(&'static str, String)>,
    refresh_interval: Duration,
    pub(super) watches: Watches,
    metrics: ConsulMetrics,
}

fields! { "PascalCase"
    struct AgentSelf { config: AgentConfig, }
    struct AgentConfig { datacenter: String, }
}

impl Agent {
    pub(super) fn new(config: &ConsulSdConfig, options: &DiscoveryOptions) -> Result<Self, DiscovererError> {
        let (server, socket) = server(config)?;
        let client = ApiClient::new(config.http.clone(), options, WAIT + GRACE)?;
        let client = match &socket {
            Some(socket) => client.over_socket(socket),
            None => client,
        };
        let watch_clients =
            socket.is_none().then(|| Arc::new(WatchClients::new(config.http.clone(), options.context.clone())));

        let mut headers = HeaderMap::new();
        if !config.token.is_empty() {
            let mut token = HeaderValue::try_from(config.token.expose()).map_err(|_| ClientError::Credentials)?;
            token.set_sensitive(true);
            headers.insert(TOKEN, token);
        }

        let named = [("dc", &config.datacenter), ("ns", &config.namespace), ("partition", &config.partition)];
        let named = named.into_iter().filter(|(_, value)| !value.is_empty());
        let mut parameters: Vec<_> = named.map(|(name, value)| (name, value.clone())).collect();
        parameters.extend(config.allow_stale.then(|| ("stale", String::new())));
        parameters.extend(config.node_meta.iter().map(|(key, value)| ("node-meta", format!("{key}:{value}"))));

        let refresh_interval = config.refresh_interval.as_std();
        let metrics = options.metrics.consul.clone();
        Ok(Self {
            client,
            watch_clients,
            server,
            headers,
            parameters,
            refresh_interval,
            watches: Watches::default(),
            metrics,
        })
    }

    /// Returns the name of the agent's datacenter.
    pub(super) async fn datacenter(&self) -> Result<String, ApiError> {
        let response = self.client.get(&self.url(&["v1", "agent", "self"]), &self.headers).await;
        let response = response.inspect_err(|_| self.metrics.failures.inc())?;
        let name = response.json::<AgentSelf>()?.config.datacenter;
        if name.is_empty() { Err(response.broken("it has no Config.Datacenter")) } else { Ok(name) }
    }

    /// Sends a query that the agent may hold for minutes.
    async fn get_blocking(&self, url: &Url) -> Result<ApiResponse, ApiError> {
        let Some(clients) = &self.watch_clients else { return self.client.get(url, &self.headers).await };
        let reserved = clients.reserve()?;
        self.client.through(&reserved).get(url, &self.headers).await
    }

    fn url(&self, path: &[&str]) -> Url {
        let mut url = self.server.clone();
        url.path_segments_mut().expect("a server has a path").pop_if_empty().extend(path);
        url
    }
}

/// Returns the base URL of the configured agent, and the socket path if it is reached over a Unix domain socket.
fn server(config: &ConsulSdConfig) -> Result<(Url, Option<PathBuf>), DiscovererError> {
    let invalid = |problem| DiscovererError::Server(config.server.clone(), problem);
    let prefix = config.path_prefix.trim_matches('/');
    let (text, socket) = match config.server.split_once("://") {
        None => (format!("{}://{}/{prefix}", config.scheme, config.server), None),
        Some(("unix", path)) => (format!("http://localhost/{prefix}"), Some(path.into())),
        Some((scheme @ ("http" | "https"), rest)) => {
            // Use TLS if either the address or `scheme` requests it.
            let scheme = if scheme == "https" { scheme } else { config.scheme.as_str() };
            // A path in the address takes precedence over `path_prefix`.
            let prefix = if rest.contains('/') { "" } else { prefix };
            (format!("{scheme}://{}/{prefix}", rest.trim_end_matches('/')), None)
        }
        Some(_) => return Err(invalid("unknown protocol scheme")),
    };
    let url = Url::parse(&text).ok().filter(|url| url.has_host() && matches!(url.scheme(), "http" | "https"));
    Ok((url.ok_or_else(|| invalid("no host and port"))?, socket))
}

/// A repeated blocking query, which returns when something has changed.
pub(super) struct Watch<'a> {
    agent: &'a Agent,
    call: &'static str,
    url: Url,
    /// The Consul index of the last response. 0 means none, so the next query returns immediately.
    index: u64,
    ticks: Interval,
}

impl<'a> Watch<'a> {
    /// Creates a watch on `path`. `call` is the value of the `call` label in metrics.
    pub(super) fn new(agent: &'a Agent, call: &'static str, path: &[&str]) -> Self {
        let mut url = agent.url(path);
        url.query_pairs_mut().extend_pairs(&agent.parameters);
        let mut ticks = tokio::time::interval(agent.refresh_interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { agent, call, url, index: 0, ticks }
    }

    /// Adds a query parameter, unless `value` is empty.
    pub(super) fn add(&mut self, name: &str, value: &str) {
        if !value.is_empty() {
            self.url.query_pairs_mut().append_pair(name, value);
        }
    }

    /// Waits for the next changed result. Errors are logged and counted here.
    pub(super) async fn next<T: DeserializeOwned>(&mut self) -> Result<T, ()> {
        loop {
            self.ticks.tick().await;
            match self.request().await {
                Ok(Some(found)) => return Ok(found),
                Ok(None) => {}
                Err(error) => {
                    self.agent.metrics.failures.inc();
                    error!(path = self.url.path(), %error, "error querying Consul");
                    return Err(());
                }
            }
        }
    }

    /// Sends one query. Returns `None` if nothing has changed.
    async fn request<T: DeserializeOwned>(&mut self) -> Result<Option<T>, ApiError> {
        let mut url = self.url.clone();
        let is_blocking = self.index > 0 && self.agent.watches.load(Ordering::Relaxed) <= WAITING_MAX;
        if is_blocking {
            let index = self.index.to_string();
            let wait = format!("{}ms", WAIT.as_millis());
            url.query_pairs_mut().append_pair("index", &index).append_pair("wait", &wait);
        }

        let started = tokio::time::Instant::now();
        let response = match is_blocking {
            true => self.agent.get_blocking(&url).await,
            false => self.agent.client.get(&url, &self.agent.headers).await,
        };
        self.agent.metrics.duration.observe(["catalog", self.call], started.elapsed().as_secs_f64());

        let response = response?;
        let index = response.headers.get(INDEX).and_then(|value| value.to_str().ok()?.parse().ok()).unwrap_or(0);
        if index == self.index && index > 0 {
            return Ok(None);
        }

        let found = response.json()?;
        // The index goes backwards when the server is restored from a snapshot. Earlier indexes are then meaningless.
        self.index = if index < self.index { 0 } else { index };
        Ok(Some(found))
    }
}

#[cfg(test)]
mod tests {
    use pharos_config::load::parse;

    use super::*;

    #[test]
    fn agents_are_where_the_client_of_consul_finds_them() {
        for (config, expected) in [
            ("{server: 'h:1'}", "http://h:1/"),
            ("{server: 'h:1', scheme: https, path_prefix: /p}", "https://h:1/p"),
            ("{server: 'https://h:1'}", "https://h:1/"),
            ("{server: 'http://h:1', scheme: https}", "https://h:1/"),
            ("{server: 'http://h:1/a/b', path_prefix: p}", "http://h:1/a/b/"),
            ("{server: 'unix:///run/consul.sock'}", "http://localhost/ /run/consul.sock"),
            ("{server: 'tcp://h:1'}", "invalid server \"tcp://h:1\": unknown protocol scheme"),
        ] {
            let found = server(&parse(config).unwrap().unwrap());
            let found = found.map(|(url, socket)| match socket {
                Some(socket) => format!("{url} {}", socket.display()),
                None => url.to_string(),
            });
            assert_eq!(found.unwrap_or_else(|error| error.to_string()), expected, "{config}");
        }
    }
}
