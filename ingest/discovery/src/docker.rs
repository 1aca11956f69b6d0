//! Discovers targets through a Docker daemon: its containers, or the nodes, services and tasks of a swarm.

mod containers;
mod swarm;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use http::HeaderMap;
use pharos_config::discovery::{DockerFilter, DockerSdConfig, DockerSwarmSdConfig};
use pharos_config::{HttpClientConfig, TargetGroup};
use reqwest::Url;
use serde::de::DeserializeOwned;

use super::DiscoveryOptions;
use super::api::{ApiClient, ApiError};
use super::discoverer::{DiscovererError, Poll, RefreshError};
use super::fields::fields;
use super::labels::MetaLabels;

/// The API version to request. An older daemon is queried with its own version.
const API_VERSION: (u32, u32) = (1, 47);

fields! { "PascalCase"
    struct Network {
        id: String,
        name: String,
        scope: String,
        internal: bool,
        ingress: bool,
        labels: BTreeMap<String, String>,
    }
}

/// A client for a Docker daemon.
struct Daemon {
    client: ApiClient,
    server: Url,
    /// The configured filters for containers, nodes, services or tasks, encoded as JSON.
    filters: String,
    /// Whether the daemon is reachable only from this host.
    is_local: bool,
}

impl Daemon {
    fn new(
        host: &str,
        http: HttpClientConfig,
        filters: &[DockerFilter],
        interval: Duration,
        options: &DiscoveryOptions,
    ) -> Result<Self, DiscovererError> {
        let invalid = |problem| DiscovererError::Server(host.to_owned(), problem);
        let client = |http| ApiClient::new(http, options, interval);
        let (text, client, is_local) = match host.split_once("://") {
            Some(("unix", socket)) => {
                let client = client(HttpClientConfig::default())?.over_socket(socket.as_ref());
                ("http://localhost".to_owned(), client, true)
            }
            Some(("http" | "https", _)) => (host.to_owned(), client(http)?, false),
            // The HTTP client settings apply only to the `http` and `https` schemes.
            Some(("tcp", rest)) => (format!("http://{rest}"), client(HttpClientConfig::default())?, false),
            _ => return Err(invalid("the scheme must be unix, tcp, http or https")),
        };
        let server = Url::parse(&text).ok().filter(Url::has_host).ok_or_else(|| invalid("no host"))?;

        let mut by_name: BTreeMap<&str, Vec<&String>> = BTreeMap::new();
        filters.iter().for_each(|filter| by_name.entry(&filter.name).or_default().extend(&filter.values));
        by_name.retain(|_, values| !values.is_empty());
        let filters = if by_name.is_empty() { String::new() } else { serde_json::json!(by_name).to_string() };

        Ok(Self { client, server, filters, is_local })
    }

    /// Negotiates the API version. This is repeated for each refresh, because the daemon may have been replaced.
    async fn connect(&self) -> Result<Session<'_>, ApiError> {
        let response = self.client.get(&self.url("_ping"), &HeaderMap::new()).await?;
        let version = response.headers.get("api-version").and_then(|value| {
            let (major, minor) = value.to_str().ok()?.split_once('.')?;
            Some((major.parse().ok()?, minor.parse().ok()?))
        });
        let (major, minor) = version.unwrap_or(API_VERSION).min(API_VERSION);
        Ok(Session { daemon: self, version: format!("v{major}.{minor}") })
    }

    fn url(&self, path: &str) -> Url {
        let mut url = self.server.clone();
        url.path_segments_mut().expect("a server has a path").pop_if_empty().extend(path.split('/'));
        url
    }
}

/// A daemon and its negotiated API version, for the requests of one refresh.
struct Session<'a> {
    daemon: &'a Daemon,
    version: String,
}

impl Session<'_> {
    /// Lists the objects at `path` that match the configured filters.
    async fn filtered<T: DeserializeOwned>(&self, path: &str) -> Result<Vec<T>, ApiError> {
        self.list(path, &self.daemon.filters).await
    }

    async fn all<T: DeserializeOwned>(&self, path: &str) -> Result<Vec<T>, ApiError> {
        self.list(path, "").await
    }

    async fn list<T: DeserializeOwned>(&self, path: &str, filters: &str) -> Result<Vec<T>, ApiError> {
        let mut url = self.daemon.url(&format!("{}/{path}", self.version));
        if !filters.is_empty() {
            url.query_pairs_mut().append_pair("filters", filters);
        }
        // An empty list may be `null`.
        let found: Option<Vec<T>> = self.daemon.client.get_json(&url, &HeaderMap::new()).await?;
        Ok(found.unwrap_or_default())
    }

    async fn networks(&self) -> Result<BTreeMap<String, Network>, ApiError> {
        let networks = self.all::<Network>("networks").await?;
        Ok(networks.into_iter().map(|network| (network.id.clone(), network)).collect())
    }
}

impl Network {
    fn add_to(&self, labels: &mut MetaLabels) {
        labels.pairs("network_label_", &self.labels);
        labels.set("network_id", &self.id);
        labels.set("network_name", &self.name);
        labels.set("network_scope", &self.scope);
        labels.set("network_internal", self.internal);
        labels.set("network_ingress", self.ingress);
    }
}

pub(super) struct DockerDiscovery {
    config: DockerSdConfig,
    daemon: Daemon,
}

impl Poll for DockerDiscovery {
    type Config = DockerSdConfig;
    const NAME: &'static str = "docker";

    fn new(config: DockerSdConfig, options: &DiscoveryOptions) -> Result<Self, DiscovererError> {
        let interval = config.refresh_interval.as_std();
        let daemon = Daemon::new(&config.host, config.http.clone(), &config.filters, interval, options)?;
        Ok(Self { config, daemon })
    }

    async fn refresh(&mut self) -> Result<Vec<TargetGroup>, RefreshError> {
        let session = self.daemon.connect().await?;
        let group =
            containers::group(&session.filtered("containers/json").await?, &session.networks().await?, &self.config);
        Ok(vec![TargetGroup { is_local: self.daemon.is_local, ..group }])
    }

    fn interval(&self) -> Duration {
        self.config.refresh_interval.as_std()
    }
}

pub(super) struct DockerSwarmDiscovery {
    config: DockerSwarmSdConfig,
    daemon: Daemon,
}

impl Poll for DockerSwarmDiscovery {
    type Config = DockerSwarmSdConfig;
    const NAME: &'static str = "dockerswarm";

    fn new(config: DockerSwarmSdConfig, options: &DiscoveryOptions) -> Result<Self, DiscovererError> {
        let interval = config.refresh_interval.as_std();
        let daemon = Daemon::new(&config.host, config.http.clone(), &config.filters, interval, options)?;
        Ok(Self { config, daemon })
    }

    /// Lists the swarm's targets. All managers return the same data to every client, so the group is never node-local.
    async fn refresh(&mut self) -> Result<Vec<TargetGroup>, RefreshError> {
        let session = self.daemon.connect().await?;
        let port = self.config.port;
        let group = match self.config.role.as_str() {
            "nodes" => swarm::nodes(&session.filtered("nodes").await?, port),
            "services" => {
                let services = session.filtered("services").await?;
                swarm::services(&services, &session.networks().await?, port)
            }
            _ => {
                let tasks = session.filtered("tasks").await?;
                let services = session.all("services").await?;
                swarm::tasks(&tasks, &services, &session.all("nodes").await?, &session.networks().await?, port)
            }
        };
        Ok(vec![group])
    }

    fn interval(&self) -> Duration {
        self.config.refresh_interval.as_std()
    }
}
