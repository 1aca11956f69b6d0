//! One `remote_write` entry: its identity and its settings for sending.

use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, HeaderName};
use pharos_config::remote::RemoteWriteConfig;
use pharos_config::{Config, NameValidation};
use pharos_http_client::cloud::secret_header;
use pharos_http_client::{ClientError, HttpClient};
use pharos_model::LabelSet;
use pharos_model::backoff::Backoff;
use twox_hash::XxHash3_128;
use url::Url;

use crate::clients::Clients;
use crate::credentials::CloudCredentials;

/// The reason why a destination's configuration cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DestinationError {
    #[error("remote_write: {0}")]
    Client(#[from] ClientError),
    #[error("remote_write: url {0} is not a valid absolute URL")]
    Url(String),
    #[error("duplicate remote write configs are not allowed, found duplicate for URL: {0}")]
    Duplicate(String),
    #[error("remote_write: header {0} cannot be sent")]
    Header(String),
}

/// A remote-write endpoint that samples are sent to.
#[derive(Clone, Debug)]
pub struct Destination {
    /// A hash of the URL and the name. It is the same on all nodes and does not change with tuning settings.
    pub id: String,
    /// The name used in metrics and in the process log.
    pub remote_name: String,
    /// The URL with its credentials masked.
    pub shown_url: String,
    pub url: Url,
    pub headers: HeaderMap,
    pub config: Arc<RemoteWriteConfig>,
    pub external_labels: LabelSet,
    pub validation: NameValidation,
    pub client: HttpClient,
    /// This process's cloud credentials, if the destination is a cloud service.
    pub credentials: Option<Arc<CloudCredentials>>,
}

impl Destination {
    /// Builds the destinations of a configuration, in configuration order.
    pub fn all(config: &Config, clients: &Clients) -> Result<Vec<Self>, DestinationError> {
        let mut destinations: Vec<Self> = Vec::new();
        for entry in &config.remote_write {
            // Two entries may differ only in their relabelling, so entries with the same URL and name are numbered.
            let same = |other: &&Self| {
                other.config.url.as_ref().map(|url| url.expose()) == entry.url.as_ref().map(|url| url.expose())
                    && other.config.name == entry.name
            };
            if destinations.iter().any(|other| *other.config == *entry) {
                return Err(DestinationError::Duplicate(shown(entry)));
            }
            let number = destinations.iter().filter(same).count();
            destinations.push(Self::new(config, entry, number, clients)?);
        }
        Ok(destinations)
    }

    fn new(
        config: &Config,
        entry: &RemoteWriteConfig,
        number: usize,
        clients: &Clients,
    ) -> Result<Self, DestinationError> {
        let text = entry.url.as_ref().map(|url| url.expose()).unwrap_or_default();
        let shown_url = shown(entry);
        let url = Url::parse(text).map_err(|_| DestinationError::Url(shown_url.clone()))?;
        let id = format!("{:032x}", XxHash3_128::oneshot(format!("{text}\n{}\n{number}", entry.name).as_bytes()));
        let remote_name = if entry.name.is_empty() { id[..6].to_owned() } else { entry.name.clone() };

        let mut headers = HeaderMap::new();
        for (name, value) in &entry.headers {
            let header = || DestinationError::Header(name.clone());
            let value = secret_header(value).map_err(|_| header())?;
            headers.insert(HeaderName::try_from(name).map_err(|_| header())?, value);
        }

        Ok(Self {
            id,
            remote_name,
            shown_url,
            url,
            headers,
            config: Arc::new(entry.clone()),
            external_labels: LabelSet::from_pairs(config.global.external_labels.iter()),
            validation: config.global.metric_name_validation_scheme.unwrap_or(NameValidation::Utf8),
            client: HttpClient::new(entry.http.clone(), clients.context.clone())?,
            credentials: CloudCredentials::of(entry, clients)?.map(Arc::new),
        })
    }

    /// Returns whether both destinations have the same settings, so that sending can continue unchanged.
    pub fn is_same_as(&self, other: &Self) -> bool {
        self.id == other.id
            && self.external_labels == other.external_labels
            && self.validation == other.validation
            && self.config == other.config
    }

    /// Returns the maximum number of samples in one request.
    pub fn batch_max(&self) -> usize {
        self.config.queue_config.max_samples_per_send.max(1) as usize
    }

    /// Returns the maximum number of batches that are queued for one shard.
    pub fn batches_waiting_max(&self) -> usize {
        (self.config.queue_config.capacity.max(1) as usize / self.batch_max()).max(1)
    }

    /// Returns the backoff before the next attempt, after `failed` failed attempts.
    pub fn backoff(&self, failed: u32) -> Duration {
        let queue = &self.config.queue_config;
        Backoff::doubling(queue.min_backoff.as_std(), queue.max_backoff.as_std()).delay(failed)
    }
}

/// Returns the URL with its credentials masked.
fn shown(entry: &RemoteWriteConfig) -> String {
    entry.url.as_ref().map(ToString::to_string).unwrap_or_default()
}
