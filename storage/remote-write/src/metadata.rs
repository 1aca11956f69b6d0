//! Sends metric metadata (type, help and unit). Version 1.0 sends it periodically in separate requests, and version 2.0
//! sends it with each series.

use std::sync::Arc;
use std::time::Duration;

use pharos_config::remote::WriteMessage;
use tokio::time::sleep;

use crate::encode::encode_metadata;
use crate::sender::Sender;

/// Provides metadata to a destination at the configured interval.
pub(crate) async fn send_metadata(sender: Arc<Sender>) {
    let config = Arc::clone(&sender.destination.config);
    let metadata_config = &config.metadata_config;

    loop {
        match sender.message() {
            WriteMessage::V2 => sender.metadata.expire(),
            WriteMessage::V1 if metadata_config.send => {
                let metadata = sender.metadata.known.list();
                for part in metadata.chunks(metadata_config.max_samples_per_send.max(1) as usize) {
                    sender.deliver_metadata(part.len(), &encode_metadata(part)).await;
                }
            }
            WriteMessage::V1 => {}
        }
        sleep(metadata_config.send_interval.as_std().max(Duration::from_secs(1))).await;
    }
}
