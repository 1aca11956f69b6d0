//! Reads monitors, rules, and the Secrets and ConfigMaps that they refer to from a Kubernetes cluster.

use std::collections::BTreeSet;

use http::StatusCode;
use pharos_config::discovery::KubernetesSdConfig;
use pharos_http_client::ClientError;

use super::super::DiscoveryOptions;
use super::super::access::{Access, AccessError};
use super::super::api::{Api, ApiError, PAGE_OBJECTS_MAX};
use super::{MonitorObjects, Reference, convert};

const GROUP: &str = "/apis/monitoring.coreos.com/v1";
const RESOURCES: [&str; 4] = ["servicemonitors", "podmonitors", "probes", "prometheusrules"];

/// A Kubernetes cluster to read monitors from.
#[derive(Debug)]
pub struct MonitorCluster {
    api: Api,
    /// The namespaces to read. Empty means all namespaces.
    namespaces: Vec<String>,
    label_selector: String,
}

/// An error while reading monitors from a cluster.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct MonitorClusterError(#[from] Reason);

#[derive(Debug, thiserror::Error)]
enum Reason {
    #[error(transparent)]
    Access(#[from] AccessError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("the cluster has no monitoring.coreos.com resources: the Prometheus operator's CRDs are not installed")]
    NotInstalled,
    #[error("list {0}.monitoring.coreos.com: {1}")]
    List(&'static str, ApiError),
    #[error("read {0}: {1}")]
    Read(Reference, ApiError),
}

impl MonitorCluster {
    /// Creates a client for the cluster in `kubeconfig`, or for this pod's cluster if the path is empty.
    pub fn new(
        kubeconfig: String,
        namespaces: Vec<String>,
        label_selector: String,
        options: &DiscoveryOptions,
    ) -> Result<Self, MonitorClusterError> {
        let config = KubernetesSdConfig { kubeconfig_file: kubeconfig, ..KubernetesSdConfig::default() };
        let access = Access::new(&config, &options.service_account, &*options.context.fs).map_err(Reason::from)?;
        let api = Api::new(access, options).map_err(Reason::from)?;
        Ok(Self { api, namespaces, label_selector })
    }

    /// Reads all current objects. Fails rather than returning a partial list.
    pub async fn objects(&self) -> Result<MonitorObjects, MonitorClusterError> {
        let mut objects = MonitorObjects::default();
        let scopes: Vec<String> = match self.namespaces.as_slice() {
            [] => vec![String::new()],
            namespaces => namespaces.iter().map(|namespace| format!("/namespaces/{namespace}")).collect(),
        };
        let mut is_installed = false;
        for resource in RESOURCES {
            for scope in &scopes {
                is_installed |= self.list(resource, scope, &mut objects).await?;
            }
        }
        if !is_installed {
            return Err(Reason::NotInstalled.into());
        }
        let mut requested = BTreeSet::new();
        loop {
            // A conversion stops at a monitor's first missing reference, so references are found one round at a time.
            let missing: Vec<Reference> = convert(&objects).missing.difference(&requested).cloned().collect();
            if missing.is_empty() {
                return Ok(objects);
            }
            for reference in missing {
                let resource = format!("{}s", reference.kind.to_lowercase());
                let path = format!("/api/v1/namespaces/{}/{resource}/{}", reference.namespace, reference.name);
                match self.api.read(&path, &[]).await {
                    Ok(object) => objects.add(object),
                    // The conversion skips the monitor and reports the reason.
                    Err(ApiError::Rejected { status: StatusCode::NOT_FOUND | StatusCode::FORBIDDEN, .. }) => {}
                    Err(error) => return Err(Reason::Read(reference, error).into()),
                }
                requested.insert(reference);
            }
        }
    }

    /// Adds all objects of `resource` to `objects`. Returns `false` if the cluster does not define the resource.
    async fn list(&self, resource: &'static str, scope: &str, objects: &mut MonitorObjects) -> Result<bool, Reason> {
        let mut next = String::new();
        loop {
            let parameters =
                [("limit", PAGE_OBJECTS_MAX), ("continue", &next), ("labelSelector", &self.label_selector)];
            let page = match self.api.read(&format!("{GROUP}{scope}/{resource}"), &parameters).await {
                Err(ApiError::Rejected { status: StatusCode::NOT_FOUND, .. }) => return Ok(false),
                page => page.map_err(|error| Reason::List(resource, error))?,
            };
            next = page["metadata"]["continue"].as_str().unwrap_or_default().to_owned();
            objects.add(page);
            if next.is_empty() {
                return Ok(true);
            }
        }
    }
}
