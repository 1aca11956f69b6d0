//! Discovers the instances of the services that are registered in Nomad.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use http::HeaderMap;
use pharos_config::TargetGroup;
use pharos_config::discovery::NomadSdConfig;
use pharos_model::LabelSet;
use reqwest::Url;

use super::DiscoveryOptions;
use super::api::{ApiClient, ApiError};
use super::discoverer::{DiscovererError, Poll, RefreshError};
use super::fields::fields;
use super::labels::{MetaLabels, address, group};

/// Maximum number of services that are fetched concurrently.
const REQUESTS_AT_ONCE_MAX: usize = 16;

fields! { "PascalCase"
    struct Namespace { namespace: String, services: Vec<Listed>, }
    struct Listed { service_name: String, }
    struct Instance {
        #[serde(rename = "ID")]
        id: String,
        service_name: String,
        namespace: String,
        #[serde(rename = "NodeID")]
        node_id: String,
        datacenter: String,
        tags: Vec<String>,
        address: String,
        port: i64,
    }
}

pub(super) struct NomadDiscovery {
    config: NomadSdConfig,
    client: ApiClient,
    server: Url,
}

impl Poll for NomadDiscovery {
    type Config = NomadSdConfig;
    const NAME: &'static str = "nomad";

    fn new(config: NomadSdConfig, options: &DiscoveryOptions) -> Result<Self, DiscovererError> {
        let server = Url::parse(&config.server).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let server =
            server.ok_or_else(|| DiscovererError::Server(config.server.clone(), "not an HTTP or HTTPS URL"))?;
        let client = ApiClient::new(config.http.clone(), options, config.refresh_interval.as_std())?;
        Ok(Self { config, client, server })
    }

    async fn refresh(&mut self) -> Result<Vec<TargetGroup>, RefreshError> {
        let listed = self.url(&["v1", "services"], &self.config.namespace);
        let listed: Vec<Namespace> = self.client.get_json(&listed, &HeaderMap::new()).await?;
        let services = listed.iter().flat_map(|of| of.services.iter().map(move |service| (&of.namespace, service)));
        let requests = services.map(|(namespace, service)| self.instances(namespace, &service.service_name));
        let found = futures::stream::iter(requests.collect::<Vec<_>>()).buffered(REQUESTS_AT_ONCE_MAX);
        let found: Vec<Vec<Instance>> = found.try_collect().await?;
        let targets = found.iter().flatten().map(|instance| target(instance, &self.config.tag_separator));
        Ok(vec![group("Nomad", targets.collect())])
    }

    fn interval(&self) -> Duration {
        self.config.refresh_interval.as_std()
    }
}

impl NomadDiscovery {
    async fn instances(&self, namespace: &str, service: &str) -> Result<Vec<Instance>, ApiError> {
        self.client.get_json(&self.url(&["v1", "service", service], namespace), &HeaderMap::new()).await
    }

    fn url(&self, path: &[&str], namespace: &str) -> Url {
        let mut url = self.server.clone();
        url.path_segments_mut().expect("a server has a path").pop_if_empty().extend(path);
        let given = [("namespace", namespace), ("region", &self.config.region)];
        url.query_pairs_mut().extend_pairs(given.into_iter().filter(|(_, value)| !value.is_empty()));
        if self.config.allow_stale {
            url.query_pairs_mut().append_pair("stale", "");
        }
        url
    }
}

fn target(instance: &Instance, separator: &str) -> (String, LabelSet) {
    let mut labels = MetaLabels::new("__meta_nomad_");
    labels.set("address", &instance.address);
    labels.set("dc", &instance.datacenter);
    labels.set("namespace", &instance.namespace);
    labels.set("node_id", &instance.node_id);
    labels.set("service", &instance.service_name);
    labels.set("service_address", &instance.address);
    labels.set("service_id", &instance.id);
    labels.set("service_port", instance.port);
    labels.list("tags", separator, &instance.tags);
    (address(&instance.address, instance.port), labels.build())
}

#[cfg(test)]
mod tests {
    use super::super::tests::mock_service::Service;
    use super::super::tests::promtool::assert_labels;

    #[tokio::test]
    async fn labels_are_those_of_prometheus_and_failures_keep_the_targets() {
        let service = Service::start("nomad").await;
        let server = &service.server;
        let config = format!("nomad_sd_configs: [{{server: 'http://{}', namespace: '*'}}]", server.address);
        assert_labels("nomad/services", &config).await;
        let requested = server.requests().into_iter().rfind(|request| request.uri.path().ends_with("/db")).unwrap();
        assert_eq!(requested.uri.query(), Some("namespace=other&region=global&stale="));
        service.assert_lasting(&config).await;
    }
}
