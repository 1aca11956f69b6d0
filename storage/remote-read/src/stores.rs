//! The remote stores of the current configuration.

use std::sync::Arc;

use http::{HeaderMap, HeaderName};
use parking_lot::RwLock;
use pharos_config::Config;
use pharos_config::remote::RemoteReadConfig;
use pharos_http_client::cloud::secret_header;
use pharos_http_client::{ClientContext, ClientError, HttpClient};
use twox_hash::XxHash3_64;
use url::Url;

use crate::metrics::Metrics;
use crate::store::Store;

/// The reason why a store's configuration cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("remote_read: {0}")]
    Client(#[from] ClientError),
    #[error("remote_read: url {0} is not a valid absolute URL")]
    Url(String),
    #[error("duplicate remote read configs are not allowed, found duplicate for URL: {0}")]
    Duplicate(String),
    #[error("remote_read: header {0} cannot be sent")]
    Header(String),
}

/// The entries of `remote_read`.
#[derive(Debug)]
pub struct RemoteRead {
    context: ClientContext,
    metrics: Metrics,
    stores: RwLock<Arc<[Store]>>,
}

impl RemoteRead {
    /// Creates an instance without any stores.
    pub fn new(context: ClientContext, metrics: Metrics) -> Self {
        Self { context, metrics, stores: RwLock::new(Arc::new([])) }
    }

    /// Builds the stores of a new configuration, to be passed to [`Self::set`].
    pub fn open(&self, config: &Config) -> Result<Arc<[Store]>, StoreError> {
        let entries = &config.remote_read;
        let twice = entries.iter().enumerate().find(|(i, entry)| entries[..*i].contains(entry));
        if let Some((_, entry)) = twice {
            return Err(StoreError::Duplicate(shown(entry)));
        }
        entries.iter().map(|entry| self.store(config, entry)).collect()
    }

    /// Replaces the stores for all queries that start after this call.
    pub fn set(&self, stores: Arc<[Store]>) {
        *self.stores.write() = stores;
    }

    pub fn stores(&self) -> Arc<[Store]> {
        self.stores.read().clone()
    }

    fn store(&self, config: &Config, entry: &RemoteReadConfig) -> Result<Store, StoreError> {
        let text = entry.url.as_ref().map(|url| url.expose()).unwrap_or_default();
        let shown_url = shown(entry);

        let mut headers = HeaderMap::new();
        for (name, value) in &entry.headers {
            let header = || StoreError::Header(name.clone());
            let value = secret_header(value).map_err(|_| header())?;
            headers.insert(HeaderName::try_from(name).map_err(|_| header())?, value);
        }

        let external = config.global.external_labels.iter().filter(|_| entry.filter_external_labels);
        let name = match entry.name.as_str() {
            "" => format!("{:016x}", XxHash3_64::oneshot(text.as_bytes()))[..6].to_owned(),
            name => name.to_owned(),
        };

        Ok(Store {
            url: Url::parse(text).map_err(|_| StoreError::Url(shown_url.clone()))?,
            headers,
            client: HttpClient::new(entry.http.clone(), self.context.clone())?,
            external_labels: external.map(|(name, value)| (name.to_string(), value.to_string())).collect(),
            metrics: self.metrics.of(&name, &shown_url),
            shown_url,
            config: entry.clone(),
        })
    }
}

/// Returns the URL with its credentials masked.
fn shown(entry: &RemoteReadConfig) -> String {
    entry.url.as_ref().map(ToString::to_string).unwrap_or_default()
}
