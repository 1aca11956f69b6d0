//! Reads the operator's objects, and the Secrets and ConfigMaps that they refer to, from a Kubernetes cluster.

use anyhow::{anyhow, ensure};
use http::StatusCode;
use pharos_discovery::KubernetesClient;
use pharos_operator::convert::{InputOptions, Objects, convert};
use pharos_operator::{Kind, Reference};
use pharos_promql::ParserOptions;

/// The kinds that a role which was written for an older release may not list.
const OPTIONAL: [Kind; 2] = [Kind::ScrapeConfig, Kind::AlertmanagerConfig];

pub(super) struct Cluster {
    pub(super) reader: KubernetesClient,
    /// The namespaces to read. Empty means all namespaces.
    pub(super) namespaces: Vec<String>,
    pub(super) label_selector: String,
    pub(super) options: InputOptions,
}

impl Cluster {
    /// Reads all current objects. Fails rather than returning a partial list.
    pub(super) async fn objects(&self) -> anyhow::Result<Objects> {
        let scopes: Vec<String> = match self.namespaces.as_slice() {
            [] => vec![String::new()],
            namespaces => namespaces.iter().map(|namespace| format!("/namespaces/{namespace}")).collect(),
        };

        let mut objects = Objects::new(self.options.clone());
        let mut is_installed = false;
        for (kind, scope) in Kind::SELECTABLE.into_iter().flat_map(|kind| scopes.iter().map(move |scope| (kind, scope)))
        {
            let path = format!("/apis/{}{scope}/{}", kind.api_version(), kind.resource());
            match self.reader.list(&path, &self.label_selector).await {
                Ok(pages) => {
                    is_installed = true;
                    pages.iter().for_each(|page| objects.add(page));
                }
                Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => {}
                Err(error) if error.status() == Some(StatusCode::FORBIDDEN) && OPTIONAL.contains(&kind) => {
                    tracing::warn!("{kind} objects are not read, because listing them is forbidden");
                }
                Err(error) => return Err(anyhow!("list {}.monitoring.coreos.com: {error}", kind.resource())),
            }
        }

        ensure!(
            is_installed,
            "the cluster has no monitoring.coreos.com resources: the Prometheus operator's CRDs are not installed"
        );

        if let Some((namespace, name)) = &self.options.prometheus {
            let path = format!("/apis/{}/namespaces/{namespace}/prometheuses/{name}", Kind::Prometheus.api_version());
            let object = self.reader.get(&path).await;
            objects.add(&object.map_err(|error| anyhow!("read Prometheus {namespace}/{name}: {error}"))?);
        }

        for reference in convert(&objects, ParserOptions::default()).references {
            let Reference { kind, namespace, name } = &reference;
            match self.reader.get(&format!("/api/v1/namespaces/{namespace}/{}/{name}", kind.resource())).await {
                Ok(object) => objects.add(&object),
                // The conversion skips the object and reports the reason.
                Err(error) if matches!(error.status(), Some(StatusCode::NOT_FOUND | StatusCode::FORBIDDEN)) => {}
                Err(error) => return Err(anyhow!("read {reference}: {error}")),
            }
        }

        Ok(objects)
    }
}
