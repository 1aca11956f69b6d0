//! Sends metric metadata (type, help and unit). Version 1.0 sends it periodically in separate requests, and version 2.0
//! sends it with each series.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use pharos_config::remote::WriteMessage;
use pharos_model::Metadata;
use tokio::time::sleep;

use crate::encode::encode_metadata;
use crate::metadata_by_name::MetadataByName;
use crate::sender::Sender;
use crate::source::Source;

/// How often to check whether the sending of samples has been enabled.
const ENABLED_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// A callback that returns the metadata of all metrics that this node knows, with their names.
#[derive(Clone)]
pub struct KnownMetadata(Arc<dyn Fn() -> Vec<(String, Metadata)> + Send + Sync>);

impl KnownMetadata {
    pub fn new(ask: impl Fn() -> Vec<(String, Metadata)> + Send + Sync + 'static) -> Self {
        Self(Arc::new(ask))
    }
}

impl fmt::Debug for KnownMetadata {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KnownMetadata").finish_non_exhaustive()
    }
}

/// Provides metadata to a destination at the configured interval, once the sending of samples is enabled.
pub(crate) async fn send_metadata(sender: Arc<Sender>, source: Arc<dyn Source>, known: KnownMetadata) {
    let config = Arc::clone(&sender.destination.config);
    let metadata_config = &config.metadata_config;
    while !source.is_in_force() {
        sleep(ENABLED_POLL_INTERVAL).await;
    }
    loop {
        let metadata = (known.0)();
        match sender.message() {
            WriteMessage::V2 => sender.set_metadata(MetadataByName::new(metadata)),
            WriteMessage::V1 if metadata_config.send => {
                for part in metadata.chunks(metadata_config.max_samples_per_send.max(1) as usize) {
                    sender.deliver_metadata(part.len(), &encode_metadata(part)).await;
                }
            }
            WriteMessage::V1 => {}
        }
        sleep(metadata_config.send_interval.as_std().max(Duration::from_secs(1))).await;
    }
}
