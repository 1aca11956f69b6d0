//! Discovers the Google Compute Engine instances of one zone.

use std::collections::BTreeMap;
use std::time::Duration;

use http::{HeaderMap, StatusCode};
use pharos_config::TargetGroup;
use pharos_config::discovery::GceSdConfig;
use pharos_http_client::cloud::Clouds;
use pharos_http_client::cloud::google::GoogleTokens;
use pharos_model::LabelSet;

use super::DiscoveryOptions;
use super::api::{ApiClient, ApiError};
use super::discoverer::{DiscovererError, Poll, RefreshError};
use super::fields::fields;
use super::inventory::{PAGES_MAX, too_many_pages};
use super::labels::{MetaLabels, group};

const SCOPE: &str = "https://www.googleapis.com/auth/compute.readonly";

fields! { "camelCase"
    struct Page { items: Vec<Instance>, next_page_token: String, }
    struct Instance {
        /// A number encoded as a string.
        id: String,
        name: String,
        zone: String,
        status: String,
        machine_type: String,
        network_interfaces: Vec<Interface>,
        tags: Tags,
        metadata: Metadata,
        labels: BTreeMap<String, String>,
    }
    struct Interface {
        name: String,
        network: String,
        subnetwork: String,
        #[serde(rename = "networkIP")]
        ip: String,
        access_configs: Vec<AccessConfig>,
    }
    struct AccessConfig {
        #[serde(rename = "type")]
        access: String,
        #[serde(rename = "natIP")]
        ip: String,
    }
    struct Tags { items: Vec<String>, }
    struct Metadata { items: Vec<MetadataItem>, }
    struct MetadataItem { key: String, value: String, }
}

pub(super) struct GceDiscovery {
    config: GceSdConfig,
    client: ApiClient,
    tokens: GoogleTokens,
    clouds: Clouds,
}

impl Poll for GceDiscovery {
    type Config = GceSdConfig;
    const NAME: &'static str = "gce";

    fn new(config: GceSdConfig, options: &DiscoveryOptions) -> Result<Self, DiscovererError> {
        let clouds = options.clouds.clone();
        let tokens = GoogleTokens::new("", SCOPE, clouds.clone(), options.context.clone())?;
        let client = ApiClient::new(Default::default(), options, config.refresh_interval.as_std())?;
        Ok(Self { config, client, tokens, clouds })
    }

    async fn refresh(&mut self) -> Result<Vec<TargetGroup>, RefreshError> {
        let GceSdConfig { project, zone, filter, .. } = &self.config;
        let mut url = self.clouds.url("https://compute.googleapis.com/compute/v1/projects")?;
        url.path_segments_mut().expect("it has a path").extend([project, "zones", zone, "instances"]);

        let mut targets = Vec::new();
        let mut token = String::new();
        for _ in 0..PAGES_MAX {
            let given = [("filter", filter), ("pageToken", &token)].into_iter().filter(|(_, value)| !value.is_empty());
            url.query_pairs_mut().clear().extend_pairs(given);

            let mut headers = HeaderMap::new();
            self.tokens.authorize(&mut headers).await?;
            let page = self.client.get_json::<Page>(&url, &headers).await;
            if let Err(ApiError::Rejected { status: StatusCode::UNAUTHORIZED, .. }) = &page {
                self.tokens.forget().await;
            }

            let page = page?;
            targets.extend(page.items.iter().filter_map(|instance| target(instance, &self.config)));
            token = page.next_page_token;
            if token.is_empty() {
                return Ok(vec![group(&format!("GCE_{project}_{zone}"), targets)]);
            }
        }

        Err(too_many_pages(url.path()))
    }

    fn interval(&self) -> Duration {
        self.config.refresh_interval.as_std()
    }
}

/// Returns the target for an instance, or `None` if it has no network interface.
fn target(instance: &Instance, config: &GceSdConfig) -> Option<(String, LabelSet)> {
    let first = instance.network_interfaces.first()?;

    let mut labels = MetaLabels::new("__meta_gce_");
    labels.pairs("label_", &instance.labels);
    labels.pairs("metadata_", instance.metadata.items.iter().map(|item| (&item.key, &item.value)));
    labels.pairs("interface_ipv4_", instance.network_interfaces.iter().map(|of| (&of.name, &of.ip)));
    labels.set("project", &config.project);
    labels.set("zone", &instance.zone);
    labels.set("instance_id", &instance.id);
    labels.set("instance_name", &instance.name);
    labels.set("instance_status", &instance.status);
    labels.set("machine_type", &instance.machine_type);
    labels.set("network", &first.network);
    labels.set("subnetwork", &first.subnetwork);
    labels.set("private_ip", &first.ip);
    labels.list("tags", &config.tag_separator, &instance.tags.items);
    let public = first.access_configs.first().filter(|access| access.access == "ONE_TO_ONE_NAT");
    labels.set_if("public_ip", public.map(|access| &access.ip));

    Some((format!("{}:{}", first.ip, config.port), labels.build()))
}

#[cfg(test)]
mod tests {
    use pharos_config::load::parse;
    use pharos_test_server::{TestServer, respond};

    use super::super::tests::mock_service::{Service, recorded_responses};
    use super::super::tests::options;
    use super::super::tests::promtool::assert_recorded_labels;
    use super::*;

    /// `tests/compat/clouds.py` checks the expected labels against promtool.
    #[tokio::test]
    async fn labels_are_those_of_prometheus() {
        let server = TestServer::start(recorded_responses(include_str!("../testdata/gce/answers.json"))).await;
        let mut options = options().0;
        options.clouds = Clouds::at(server.url("/"), |_| None);
        let config = "gce_sd_configs: [{project: p, zone: z, filter: 'status = RUNNING'}]";
        assert_recorded_labels(options, "gce/instances", config).await;
        assert_eq!(server.last_header("authorization"), "Bearer t");
        let queries = server.requests().into_iter().filter(|request| request.uri.path().ends_with("/instances"));
        let queries: Vec<_> = queries.map(|request| request.uri.query().unwrap_or_default().to_owned()).collect();
        assert_eq!(queries, ["filter=status+%3D+RUNNING", "filter=status+%3D+RUNNING&pageToken=n2"]);
    }

    #[tokio::test]
    async fn a_list_without_an_end_is_an_error() {
        let page = r#"{"access_token": "t", "expires_in": 3599, "nextPageToken": "again"}"#;
        let server = TestServer::start(move |_| respond(200, "application/json", page)).await;
        let mut options = options().0;
        options.clouds = Clouds::at(server.url("/"), |_| None);
        let mut discovery = GceDiscovery::new(parse("{project: p, zone: z}").unwrap().unwrap(), &options).unwrap();
        let error = discovery.refresh().await.unwrap_err().to_string();
        assert!(error.contains("the list has more than 10000 pages"), "{error}");
    }

    #[tokio::test]
    async fn failures_keep_the_targets() {
        Service::start("gce").await.assert_lasting("gce_sd_configs: [{project: p, zone: z}]").await;
    }
}
