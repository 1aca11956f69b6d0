//! Reads objects of any kind from a Kubernetes cluster once, without watching them.

use http::StatusCode;
use pharos_config::discovery::KubernetesSdConfig;
use pharos_http_client::ClientError;
use serde_json::Value;

use super::super::DiscoveryOptions;
use super::access::{Access, AccessError};
use super::api::{Api, ApiError, PAGE_OBJECTS_MAX};

/// A client for the objects of a cluster. It can also [mirror](Self::mirror) them.
#[derive(Clone, Debug)]
pub struct KubernetesClient(pub(super) Api);

#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct ReadError(#[from] Reason);

#[derive(Debug, thiserror::Error)]
enum Reason {
    #[error(transparent)]
    Access(#[from] AccessError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Api(#[from] ApiError),
}

impl ReadError {
    /// Returns the status with which the API server has rejected the request, if it has.
    pub fn status(&self) -> Option<StatusCode> {
        match &self.0 {
            Reason::Api(ApiError::Rejected { status, .. }) => Some(*status),
            _ => None,
        }
    }
}

impl KubernetesClient {
    /// Creates a client for the cluster in `kubeconfig`, or for this pod's cluster if the path is empty.
    pub fn new(kubeconfig: String, options: &DiscoveryOptions) -> Result<Self, ReadError> {
        let config = KubernetesSdConfig { kubeconfig_file: kubeconfig, ..KubernetesSdConfig::default() };
        let access = Access::new(&config, &options.service_account, &*options.context.fs).map_err(Reason::from)?;
        Ok(Self(Api::new(access, options).map_err(Reason::from)?))
    }

    pub async fn get(&self, path: &str) -> Result<Value, ReadError> {
        Ok(self.0.read(path, &[]).await.map_err(Reason::from)?)
    }

    /// Returns all pages of a list. Fails rather than returning some of them.
    pub async fn list(&self, path: &str, label_selector: &str) -> Result<Vec<Value>, ReadError> {
        let mut pages = Vec::new();
        let mut next = String::new();
        loop {
            let parameters = [("limit", PAGE_OBJECTS_MAX), ("continue", &next), ("labelSelector", label_selector)];
            let page = self.0.read(path, &parameters).await.map_err(Reason::from)?;
            next = page["metadata"]["continue"].as_str().unwrap_or_default().to_owned();
            pages.push(page);
            if next.is_empty() {
                return Ok(pages);
            }
        }
    }
}
