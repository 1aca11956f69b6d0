//! The settings for converting OTLP metrics to series.

use std::sync::Arc;

use pharos_config::server::OtlpConfig;
use pharos_ingest::otlp::Settings;

use crate::flags::ServerFlags;

/// Builds the conversion settings from the flags and the configuration.
pub(crate) fn settings(flags: &ServerFlags, config: &OtlpConfig) -> Arc<Settings> {
    let metadata_labels = flags.feature("type-and-unit-labels");
    let takes_deltas = flags.feature("otlp-native-delta-ingestion");
    Arc::new(Settings::new(config.clone(), flags.query_lookback).with_features(metadata_labels, takes_deltas))
}
