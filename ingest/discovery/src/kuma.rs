//! Discovers the data planes of Kuma meshes. Requests are long polls: the control plane responds when something has
//! changed.

use std::time::Duration;

use http::StatusCode;
use pharos_config::TargetGroup;
use pharos_config::discovery::KumaSdConfig;
use reqwest::Url;
use serde_json::{Value, json};

use super::DiscoveryOptions;
use super::api::{ApiClient, ApiError};
use super::discoverer::{DiscovererError, Poll, RefreshError};
use super::fields::{items, pairs, text};
use super::inventory::Target;
use super::labels::{MetaLabels, group};

const ASSIGNMENT: &str = "type.googleapis.com/kuma.observability.v1.MonitoringAssignment";
/// How long a request may take beyond its long-poll timeout.
const OVERHEAD: Duration = Duration::from_secs(15);

pub(super) struct KumaDiscovery {
    config: KumaSdConfig,
    client: ApiClient,
    url: Url,
    /// The version and nonce of the latest response.
    known: (String, String),
    groups: Vec<TargetGroup>,
}

impl Poll for KumaDiscovery {
    type Config = KumaSdConfig;
    const NAME: &'static str = "kuma";

    fn new(mut config: KumaSdConfig, options: &DiscoveryOptions) -> Result<Self, DiscovererError> {
        let server = Url::parse(&config.server).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let mut url =
            server.ok_or_else(|| DiscovererError::Server(config.server.clone(), "not an HTTP or HTTPS URL"))?;
        let path = ["v3", "discovery:monitoringassignments"];
        url.path_segments_mut().expect("HTTP has paths").pop_if_empty().extend(path);
        url.query_pairs_mut().clear().append_pair("fetch-timeout", &config.fetch_timeout.to_string());
        if config.client_id.is_empty() {
            config.client_id = rustix::system::uname().nodename().to_string_lossy().into_owned();
        }
        let client = ApiClient::new(config.http.clone(), options, config.fetch_timeout.as_std() + OVERHEAD)?;
        Ok(Self { config, client, url, known: Default::default(), groups: Vec::new() })
    }

    async fn refresh(&mut self) -> Result<Vec<TargetGroup>, RefreshError> {
        let (version, nonce) = &self.known;
        let request = json!({
            "version_info": version, "response_nonce": nonce, "type_url": ASSIGNMENT, "node": { "id": self.config.client_id },
        });
        let response = match self.client.post_json(&self.url, &request).await {
            Err(ApiError::Rejected { status: StatusCode::NOT_MODIFIED, .. }) => return Ok(self.groups.clone()),
            response => response?,
        };

        let found: Value = response.json()?;
        // Field names may be in snake case or camel case.
        let field = |names: [&str; 2]| names.map(|name| text(&found, name)).concat();
        let kind = field(["/type_url", "/typeUrl"]);
        if kind != ASSIGNMENT {
            return Err(response.broken(format!("it has resources of type {kind:?}")).into());
        }

        let targets = items(&found, "/resources").iter().flat_map(targets).collect();
        self.groups = vec![group(Self::NAME, targets)];
        self.known = (field(["/version_info", "/versionInfo"]), text(&found, "/nonce"));
        Ok(self.groups.clone())
    }

    fn interval(&self) -> Duration {
        self.config.refresh_interval.as_std()
    }
}

fn targets(assignment: &Value) -> impl Iterator<Item = Target> {
    items(assignment, "/targets").iter().map(|target| {
        let mut labels = MetaLabels::new("__meta_kuma_");
        labels.pairs("label_", pairs(target, "/labels"));
        labels.pairs("label_", pairs(assignment, "/labels"));
        labels.set("mesh", text(assignment, "/mesh"));
        labels.set("service", text(assignment, "/service"));
        labels.set("dataplane", text(target, "/name"));
        labels.set_plain("instance", text(target, "/name"));
        labels.set_plain("__scheme__", text(target, "/scheme"));
        let path = ["/metrics_path", "/metricsPath"].map(|name| text(target, name)).concat();
        labels.set_plain("__metrics_path__", path);
        (text(target, "/address"), labels.build())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const RESPONSES: &str = include_str!("../testdata/kuma/answers.json");

    #[tokio::test]
    async fn without_news_the_targets_stay() {
        let unchanged =
            |_: &_, body: &bytes::Bytes| match String::from_utf8_lossy(body).contains(r#""version_info":"1""#) {
                true => pharos_test_server::respond(304, "application/json", ""),
                false => {
                    let responses: Value = serde_json::from_str(RESPONSES).unwrap();
                    let response = &responses["/v3/discovery:monitoringassignments"][""];
                    pharos_test_server::respond(200, "application/json", response.to_string())
                }
            };
        let server = pharos_test_server::TestServer::start_reading(unchanged).await;
        let config = KumaSdConfig { server: server.url("/").to_string(), ..KumaSdConfig::default() };
        let mut discovery = KumaDiscovery::new(config, &super::super::tests::options().0).unwrap();
        let first = discovery.refresh().await.unwrap();
        assert_eq!(first[0].targets.len(), 3);
        assert_eq!(discovery.refresh().await.unwrap(), first);
    }
}
