//! The settings for translating OTLP metrics to series: the `otlp` section of the configuration, plus command-line
//! flags.

use std::time::Duration;

use pharos_config::server::{OtlpConfig, TranslationStrategy};

use super::names::Namer;

/// The translation settings, which are fixed for the duration of a request.
#[derive(Clone, Debug)]
pub struct Settings {
    pub(super) config: OtlpConfig,
    /// The query lookback delta. `target_info` is written at half this interval.
    pub(super) lookback: Duration,
    /// Whether the type and unit are added to series as labels.
    pub(super) metadata_labels: bool,
    /// Whether delta points are stored as they are. Otherwise the store accumulates them.
    pub(super) takes_deltas: bool,
}

impl Settings {
    pub fn new(config: OtlpConfig, lookback: Duration) -> Self {
        Self { config, lookback, metadata_labels: false, takes_deltas: false }
    }

    /// Sets the `--enable-feature` options `type-and-unit-labels` and `otlp-native-delta-ingestion`.
    pub fn with_features(mut self, metadata_labels: bool, takes_deltas: bool) -> Self {
        (self.metadata_labels, self.takes_deltas) = (metadata_labels, takes_deltas);
        self
    }

    /// Applies the settings of a tenant.
    pub fn overridden(mut self, change: impl FnOnce(&mut OtlpConfig), takes_deltas: Option<bool>) -> Self {
        change(&mut self.config);
        self.takes_deltas = takes_deltas.unwrap_or(self.takes_deltas);
        self
    }

    pub(super) fn namer(&self) -> Namer {
        let strategy = self.config.translation_strategy;
        Namer {
            marks_underscore: self.config.label_name_underscore_sanitization,
            keeps_underscores: self.config.label_name_preserve_multiple_underscores,
            // Prometheus treats an empty strategy in the configuration file as `NoTranslation`.
            ..Namer::new(strategy.unwrap_or(TranslationStrategy::NoTranslation))
        }
    }

    /// Returns whether a resource attribute is promoted to a label on all series of the resource.
    pub(super) fn promotes(&self, key: &[u8]) -> bool {
        let is_in = |keys: &[String]| keys.iter().any(|name| name.as_bytes() == key);
        if self.config.promote_all_resource_attributes {
            !is_in(&self.config.ignore_resource_attributes)
        } else {
            is_in(&self.config.promote_resource_attributes)
        }
    }
}
