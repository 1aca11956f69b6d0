//! Encodes remote-write requests as uncompressed protobuf.

mod histogram;
mod protobuf;
mod v1;
mod v2;

use pharos_config::remote::WriteMessage;
use pharos_model::MetricType;

use crate::batch::Batch;
use crate::metadata_by_name::MetadataByName;
pub(crate) use v1::encode_metadata;

/// Encodes a request with the samples of a batch.
pub(crate) fn encode(message: WriteMessage, batch: &Batch, metadata: &MetadataByName) -> Vec<u8> {
    match message {
        WriteMessage::V1 => v1::encode(batch),
        WriteMessage::V2 => v2::encode(batch, metadata),
    }
}

/// Returns the protobuf number of a `MetricType`, which is the same in both protocol versions.
fn type_number(metric_type: MetricType) -> u64 {
    match metric_type {
        MetricType::Unknown => 0,
        MetricType::Counter => 1,
        MetricType::Gauge => 2,
        MetricType::Histogram => 3,
        MetricType::GaugeHistogram => 4,
        MetricType::Summary => 5,
        MetricType::Info => 6,
        MetricType::StateSet => 7,
    }
}

#[cfg(test)]
mod tests;
