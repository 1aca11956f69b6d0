//! The `remote_write` and `remote_read` sections. This module only parses and validates them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use pharos_model::labels::quote;

use super::block::{Validate, block};
use super::error::{Invalid, refuse};
use super::http::{HttpClientConfig, is_reserved_header};
use super::name_validation::NameValidation;
use super::remote_auth::{AzureAdConfig, GoogleIamConfig, SigV4Config};
use super::scalar::{AnyUrl, PromDuration, names};
use crate::relabel::RelabelConfig;

/// The maximum number of `remote_write` entries, which is how many a partition can record the progress of.
pub const WRITE_DESTINATIONS_MAX: usize = 64;

block! {
    /// A remote-write endpoint, which receives every sample.
    pub struct RemoteWriteConfig {
        keys {
            url [always]: Option<AnyUrl>,
            remote_timeout: PromDuration = PromDuration::from_secs(30),
            headers: BTreeMap<String, String>,
            write_relabel_configs: Vec<RelabelConfig>,
            name: String,
            send_exemplars: bool,
            /// An absent key means true if there is a `mode`, and false otherwise.
            send_native_histograms: Option<bool>,
            round_robin_dns: bool,
            protobuf_message: WriteMessage = WriteMessage::V1,
            /// `none` is stored as an absent key.
            mode [blank]: Option<WriteMode>,
            failed_request_logging: bool,
        }
        inline { http: HttpClientConfig = HttpClientConfig { enable_http2: false, ..HttpClientConfig::default() }, }
        keys {
            queue_config: QueueConfig,
            metadata_config: MetadataConfig,
            sigv4: Option<SigV4Config>,
            azuread: Option<AzureAdConfig>,
            google_iam: Option<GoogleIamConfig>,
            convert_nhcb_to_classic: bool,
        }
    }
}

names! {
    /// Protobuf messages of remote write 1.0 and 2.0.
    pub enum WriteMessage { V1 = "prometheus.WriteRequest", V2 = "io.prometheus.write.v2.Request", }
    bad = |text: &str| format!(
        "invalid protobuf_message value: unknown type for remote write protobuf message {text}, \
         supported: prometheus.WriteRequest, io.prometheus.write.v2.Request"
    );
}

names! {
    /// What a sender of remote write 2.0 promises, so that the destination needs no state to translate a request.
    pub enum WriteMode {
        Unrestricted = "none",
        /// Every series has a type, and no histogram is spread over several series.
        Stateless = "stateless",
        /// In addition, every cumulative sample has a start timestamp.
        StatelessSt = "stateless-st",
    }
    bad = |text: &str| format!("unknown remote write mode {}, supported: none, stateless, stateless-st", quote(text));
}

block! {
    /// The settings of the send queue of a remote-write endpoint.
    pub struct QueueConfig {
        keys {
            capacity: i64 = 10_000,
            max_shards: i64 = 50,
            min_shards: i64 = 1,
            max_samples_per_send: i64 = 2000,
            batch_send_deadline: PromDuration = PromDuration::from_secs(5),
            min_backoff: PromDuration = PromDuration(30),
            max_backoff: PromDuration = PromDuration::from_secs(5),
            /// Unlike in Prometheus, an absent key means true, because the samples wait on disk.
            retry_on_http_429: Option<bool>,
            sample_age_limit: PromDuration,
            /// Series with the same values of these labels are sent in the same requests.
            shard_by_labels: Vec<String>,
        }
    }
}

block! {
    /// Whether and how often metadata is sent.
    pub struct MetadataConfig {
        keys {
            send [always]: bool = true,
            send_interval [always]: PromDuration = PromDuration::from_secs(60),
            max_samples_per_send: i64 = 2000,
        }
    }
}

block! {
    /// A remote-read endpoint, which queries may read from.
    pub struct RemoteReadConfig {
        keys {
            url [always]: Option<AnyUrl>,
            remote_timeout: PromDuration = PromDuration::from_secs(60),
            /// The maximum size of a response frame, in bytes.
            chunked_read_limit: u64 = 50_000_000,
            headers: BTreeMap<String, String>,
            read_recent: bool,
            name: String,
        }
        inline { http: HttpClientConfig, }
        keys {
            required_matchers: BTreeMap<String, String>,
            filter_external_labels: bool = true,
        }
    }
}

impl Validate for MetadataConfig {}

/// The enclosing section validates the queue, so that a `queue_config` without a value is rejected too.
impl Validate for QueueConfig {}

impl QueueConfig {
    fn validate(&self) -> Result<(), Invalid> {
        let wrong = [
            (self.max_shards <= 0, "max_shards must be positive"),
            (self.min_shards <= 0, "min_shards must be positive"),
            (self.min_shards > self.max_shards, "min_shards must not be greater than max_shards"),
            (self.max_samples_per_send <= 0, "max_samples_per_send must be positive"),
            (self.capacity <= 0, "capacity must be positive"),
            (self.max_backoff < self.min_backoff, "max_backoff must not be less than min_backoff"),
        ];
        let first = wrong.into_iter().find_map(|(is_wrong, text)| is_wrong.then_some(text));
        first.map_or(Ok(()), |text| Err(Invalid::new(format!("remote write queue {text}"))))
    }
}

impl Validate for RemoteWriteConfig {
    const EMPTY: &'static str = "empty or null remote write config section";

    fn check(&mut self) -> Result<(), Invalid> {
        if self.url.is_none() {
            return Err(Invalid::new("url for remote_write is empty"));
        }
        check_headers(&self.headers)?;
        self.check_mode()?;
        self.http.check()?;
        self.queue_config.validate()?;

        let configured: Vec<_> = [
            ("basic_auth", self.http.basic_auth.is_some()),
            ("authorization", self.http.authorization.is_some()),
            ("oauth2", self.http.oauth2.is_some()),
            ("sigv4", self.sigv4.is_some()),
            ("azuread", self.azuread.is_some()),
            ("google_iam", self.google_iam.is_some()),
        ]
        .into_iter()
        .filter_map(|(name, set)| set.then_some(name))
        .collect();

        if configured.len() > 1 {
            return Err(Invalid::new(format!(
                "at most one of basic_auth, authorization, oauth2, sigv4, azuread or google_iam must be configured. \
                 Currently configured: [{}]",
                configured.join(" ")
            )));
        }
        Ok(())
    }
}

impl Validate for RemoteReadConfig {
    const EMPTY: &'static str = "empty or null remote read config section";

    fn check(&mut self) -> Result<(), Invalid> {
        if self.url.is_none() {
            return Err(Invalid::new("url for remote_read is empty"));
        }
        check_headers(&self.headers)?;
        self.http.check()
    }
}

fn check_headers(headers: &BTreeMap<String, String>) -> Result<(), Invalid> {
    for name in headers.keys() {
        let lower = name.to_ascii_lowercase();
        if lower == "authorization" {
            return Err(Invalid::new(
                "authorization header must be changed via the basic_auth, authorization, oauth2, sigv4, azuread \
                 or google_iam parameter",
            ));
        }
        if is_reserved_header(&lower) {
            return Err(Invalid::new(format!("{name} is a reserved header. It must not be changed")));
        }
    }
    Ok(())
}

impl RemoteWriteConfig {
    fn check_mode(&mut self) -> Result<(), Invalid> {
        self.mode = self.mode.filter(|mode| *mode != WriteMode::Unrestricted);
        let Some(mode) = self.mode else { return Ok(()) };

        let mode = quote(mode.as_str());
        let message = self.protobuf_message;
        refuse(
            message != WriteMessage::V2,
            format!("mode {mode} is only supported with protobuf message \"{}\", got \"{message}\"", WriteMessage::V2),
        )?;
        refuse(
            self.convert_nhcb_to_classic,
            format!("convert_nhcb_to_classic cannot be enabled when remote_write mode is {mode}"),
        )?;
        refuse(
            self.send_native_histograms == Some(false),
            format!("send_native_histograms cannot be false when remote_write mode is {mode}"),
        )
    }

    /// Checks that the server has the features without which the `mode` would drop samples.
    ///
    /// Types must be labels. A node has the metadata only of the targets that it scrapes, but sends the series of all.
    pub fn check_features(&self, has_feature: impl Fn(&str) -> bool) -> Result<(), Invalid> {
        let Some(mode) = self.mode else { return Ok(()) };
        let require = |feature: &str| {
            refuse(!has_feature(feature), format!("remote_write mode \"{mode}\" requires --enable-feature={feature}"))
        };

        require("type-and-unit-labels")?;
        if mode == WriteMode::StatelessSt { require("st-storage") } else { Ok(()) }
    }

    pub fn sends_native_histograms(&self) -> bool {
        self.send_native_histograms.unwrap_or(self.mode.is_some())
    }

    /// Runs the checks that depend on the name validation scheme.
    pub fn validate(&self, validation: NameValidation) -> Result<(), Invalid> {
        let mut seen = BTreeSet::new();
        for name in &self.queue_config.shard_by_labels {
            let place = format!("label name {} in remote write queue shard_by_labels", quote(name));
            refuse(!validation.is_label_name(name), format!("invalid {place}"))?;
            refuse(!seen.insert(name), format!("duplicate {place}"))?;
        }

        self.write_relabel_configs.iter().try_for_each(|rule| rule.validate(validation))
    }

    pub fn set_directory(&mut self, dir: &Path) {
        self.http.set_directory(dir);
    }
}
