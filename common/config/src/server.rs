//! The sections that configure the server itself: `runtime`, `storage`, `tracing` and `otlp`. This module only parses
//! and validates them.

use std::collections::BTreeMap;
use std::path::Path;

use super::block::{Validate, block};
use super::error::Invalid;
use super::http::{TlsConfig, is_reserved_header};
use super::scalar::{ByteSize, PromDuration, names};
use pharos_model::labels::quote;

block! {
    /// The `runtime` section: Go runtime tuning, which does not apply to Pharos, and the level of the process log.
    pub struct RuntimeConfig {
        keys {
            gogc: i64 = 75,
            /// `debug`, `info`, `warn` or `error`. If empty, the command-line flag applies.
            log_level: String,
        }
    }
}

block! {
    /// The `storage` section, which sets what is stored and for how long.
    pub struct StorageConfig {
        keys {
            tsdb: Option<TsdbConfig>,
            exemplars: Option<ExemplarsConfig>,
        }
    }
}

block! {
    /// The settings for storing samples.
    pub struct TsdbConfig {
        keys {
            /// `out_of_order_time_window` in milliseconds. Prometheus prints this key next to that one, and therefore
            /// also accepts it.
            outofordertimewindow [always]: i64,
            /// The out-of-order window. An absent key differs from zero: the node then uses its own default.
            out_of_order_time_window: Option<PromDuration>,
            stale_series_compaction_threshold: f64,
            chunk_encoding: ChunkEncoding,
            /// The retention limits. An absent key differs from zero: the command-line flags then apply.
            retention: Option<RetentionConfig>,
        }
    }
}

block! {
    /// The chunk encodings that Prometheus' own TSDB can be configured to use.
    pub struct ChunkEncoding {
        keys { floats: String, }
    }
}

block! {
    /// The limits beyond which samples are deleted. In each key, zero means unlimited.
    pub struct RetentionConfig {
        keys {
            /// An absent key differs from zero: the time that is in force then stays.
            time: Option<PromDuration>,
            size: ByteSize,
            percentage: f64,
        }
    }
}

block! {
    /// The settings for storing exemplars.
    pub struct ExemplarsConfig {
        keys { max_exemplars: i64, }
    }
}

block! {
    /// The destination of the server's own traces.
    pub struct TracingConfig {
        keys {
            client_type: Option<TracingClient> = Some(TracingClient::Grpc),
            endpoint: String,
            sampling_fraction: f64,
            insecure: bool,
            tls_config: TlsConfig,
            headers: BTreeMap<String, String>,
            compression: String,
            timeout: PromDuration,
        }
    }
}

names! {
    /// The transport for traces.
    pub enum TracingClient { Http = "http", Grpc = "grpc", }
    bad = |text: &str| format!("expected tracing client type to be to be http or grpc, but got {text}");
}

block! {
    /// The settings for translating OTLP metrics into series.
    pub struct OtlpConfig {
        keys {
            promote_all_resource_attributes: bool,
            promote_resource_attributes: Vec<String>,
            ignore_resource_attributes: Vec<String>,
            translation_strategy [blank]: Option<TranslationStrategy> =
                Some(TranslationStrategy::UnderscoreEscapingWithSuffixes),
            keep_identifying_resource_attributes: bool,
            convert_histograms_to_nhcb: bool,
            promote_scope_metadata: bool,
            /// Default true.
            label_name_underscore_sanitization: bool = true,
            /// Default true.
            label_name_preserve_multiple_underscores: bool = true,
        }
    }
}

names! {
    /// The strategy for translating OTLP names into metric names.
    pub enum TranslationStrategy {
        UnderscoreEscapingWithSuffixes = "UnderscoreEscapingWithSuffixes",
        UnderscoreEscapingWithoutSuffixes = "UnderscoreEscapingWithoutSuffixes",
        NoTranslation = "NoTranslation",
        NoUtf8EscapingWithSuffixes = "NoUTF8EscapingWithSuffixes",
    }
    bad = |text: &str| format!("unsupported OTLP translation strategy {text:?}");
}

impl Validate for RuntimeConfig {
    fn check(&mut self) -> Result<(), Invalid> {
        let level = self.log_level.to_ascii_lowercase();
        if !["", "debug", "info", "warn", "error"].contains(&level.as_str()) {
            return Err(Invalid::new(format!("unrecognized log level {}", self.log_level)));
        }
        self.log_level = level;
        Ok(())
    }
}
impl Validate for StorageConfig {}
impl Validate for ChunkEncoding {}
impl Validate for ExemplarsConfig {}

impl Validate for TsdbConfig {
    fn check(&mut self) -> Result<(), Invalid> {
        self.outofordertimewindow = self.out_of_order_time_window.unwrap_or_default().0;
        match self.chunk_encoding.floats.as_str() {
            "" | "xor" | "xor2" => Ok(()),
            other => Err(Invalid::new(format!(
                "'storage.tsdb.chunk_encoding.floats' must be 'xor' or 'xor2', or the field must be omitted entirely, got {}",
                quote(other)
            ))),
        }
    }
}

impl Validate for RetentionConfig {
    fn check(&mut self) -> Result<(), Invalid> {
        if !(0.0..=100.0).contains(&self.percentage) {
            let text = "'storage.tsdb.retention.percentage' must be in the range [0, 100], got";
            return Err(Invalid::new(format!("{text} {}", self.percentage)));
        }
        Ok(())
    }
}

impl Validate for TracingConfig {
    fn check(&mut self) -> Result<(), Invalid> {
        for name in self.headers.keys() {
            let lower = name.to_ascii_lowercase();
            if lower == "authorization" {
                return Err(Invalid::new("custom authorization header configuration is not yet supported"));
            }
            if is_reserved_header(&lower) {
                return Err(Invalid::new(format!("{name} is a reserved header. It must not be changed")));
            }
        }
        if self.endpoint.is_empty() {
            return Err(Invalid::new("tracing endpoint must be set"));
        }
        if !self.compression.is_empty() && self.compression != "gzip" {
            let text = format!("invalid compression type {} provided, valid options: gzip", self.compression);
            return Err(Invalid::new(text));
        }
        Ok(())
    }

    fn set_directory(&mut self, dir: &Path) {
        self.tls_config.set_directory(dir);
    }
}

impl Validate for OtlpConfig {
    fn check(&mut self) -> Result<(), Invalid> {
        if self.promote_all_resource_attributes && !self.promote_resource_attributes.is_empty() {
            return Err(Invalid::new(
                "'promote_all_resource_attributes' and 'promote_resource_attributes' cannot be configured simultaneously",
            ));
        }
        if !self.promote_all_resource_attributes && !self.ignore_resource_attributes.is_empty() {
            return Err(Invalid::new(
                "'ignore_resource_attributes' cannot be configured unless 'promote_all_resource_attributes' is true",
            ));
        }
        check_attributes("promote_resource_attributes", "promoted", &self.promote_resource_attributes)?;
        check_attributes("ignore_resource_attributes", "ignored", &self.ignore_resource_attributes)
    }
}

fn check_attributes(key: &str, adjective: &str, attributes: &[String]) -> Result<(), Invalid> {
    for (i, attribute) in attributes.iter().enumerate() {
        let trimmed = attribute.trim();
        if trimmed.is_empty() {
            return Err(Invalid::new(format!("invalid '{key}': empty {adjective} OTel resource attribute")));
        }
        if attributes[..i].iter().any(|other| other.trim() == trimmed) {
            let text = format!("invalid '{key}': duplicated {adjective} OTel resource attribute {trimmed:?}");
            return Err(Invalid::new(text));
        }
    }
    Ok(())
}
