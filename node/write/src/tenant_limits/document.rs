//! Parses the document `limits.yml`, and finds the limits of a tenant in it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use pharos_cluster::tenant_ids;
use pharos_config::PromDuration;
use pharos_config::load::parse;
use pharos_config::server::TranslationStrategy;
use pharos_http_client::firewall::{Firewall, Networks};
use pharos_ingest::ha;
use pharos_model::labels::METRIC_NAME;
use pharos_model::{TenantId, TenantPattern};
use serde::Deserialize;

use super::blocked::BlockedQuery;
use super::rates::{Rate, Rates};
use crate::router::{PatternLimits, SeriesLimits, WriteLimits};
use crate::series_limit::GlobalLimits;

/// Mimir's default for `ingestion_burst_size`. It lets the samples of one scrape interval arrive together.
const INGESTION_BURST_DEFAULT: f64 = 200_000.0;
const RULE_INTERVAL_MS_MIN_DEFAULT: i64 = 10_000;
/// No setting allows a shorter interval.
const RULE_INTERVAL_MS_MIN: i64 = 1000;
const ALERTS_BYTES_MAX_DEFAULT: usize = 16 << 20;
/// Each write searches the patterns for its tenant.
const PATTERNS_MAX: usize = 100;
const SOURCES_MAX_DEFAULT: u64 = 1000;
const SOURCES_MAX: u64 = 10_000;
const SOURCE_LATE_AFTER_MS_DEFAULT: i64 = 120_000;

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Document {
    default: Keys,
    tenants: BTreeMap<String, Keys>,
    /// Mimir's name for `tenants`.
    overrides: Option<BTreeMap<String, Keys>>,
    tenant_patterns: BTreeMap<String, Keys>,
}

/// Declares [`Keys`], so that no key can be left out of the fallback to the default.
macro_rules! keys {
    ($($(#[$doc:meta])* $vis:vis $key:ident: $type:ty,)*) => {
        /// The limits of a tenant. An unset limit falls back to the document's default, and 0 means no limit.
        #[derive(Clone, Debug, Default, PartialEq, Deserialize)]
        #[serde(default, deny_unknown_fields)]
        pub struct Keys {
            $($(#[$doc])* $vis $key: $type,)*
        }

        impl Keys {
            fn or(self, default: Self) -> Self {
                Self { $($key: self.$key.or(default.$key),)* }
            }
        }
    };
}

keys! {
    /// Maximum number of active series in one partition.
    pub series_limit: Option<u32>,
    pub max_global_series_per_user: Option<u64>,
    pub max_global_series_per_metric: Option<u64>,
    /// Here 0 means that no sample may be out of order.
    pub out_of_order_time_window: Option<PromDuration>,
    ingestion_rate: Option<f64>,
    ingestion_burst_size: Option<f64>,
    /// Number of partitions that a new tenant gets.
    pub ingestion_tenant_shard_size: Option<u16>,
    request_rate: Option<f64>,
    request_burst_size: Option<f64>,
    pub max_fetched_series_per_query: Option<u64>,
    pub max_fetched_chunk_bytes_per_query: Option<u64>,
    pub max_query_lookback: Option<PromDuration>,
    pub max_label_names_per_series: Option<usize>,
    pub max_label_name_length: Option<usize>,
    pub max_label_value_length: Option<usize>,
    accept_ha_samples: Option<bool>,
    ha_cluster_label: Option<String>,
    ha_replica_label: Option<String>,
    ha_max_clusters: Option<u64>,
    ha_tracker_failover_timeout: Option<PromDuration>,
    source_label: Option<String>,
    source_late_after: Option<PromDuration>,
    max_sources: Option<u64>,
    pub max_total_query_length: Option<PromDuration>,
    pub max_query_expression_size_bytes: Option<usize>,
    /// Whether rule groups may have `source_tenants` although no `auth.yml` checks their author.
    pub ruler_tenant_federation_enabled: Option<bool>,
    pub ruler_max_alerts_size_bytes: Option<usize>,
    pub ruler_max_rules_per_rule_group: Option<usize>,
    pub ruler_max_rule_groups_per_tenant: Option<usize>,
    ruler_min_rule_evaluation_interval: Option<PromDuration>,
    pub alertmanager_max_config_size_bytes: Option<usize>,
    pub alertmanager_max_silences_count: Option<usize>,
    pub alertmanager_max_alerts_count: Option<usize>,
    alertmanager_max_alerts_size_bytes: Option<usize>,
    alertmanager_receivers_firewall_block_private_addresses: Option<bool>,
    alertmanager_receivers_firewall_block_cidr_networks: Option<Networks>,
    /// The `query_offset` of the uploaded groups that have none.
    ruler_evaluation_delay_duration: Option<PromDuration>,
    pub ruler_recording_rules_evaluation_enabled: Option<bool>,
    pub ruler_alerting_rules_evaluation_enabled: Option<bool>,
    pub ruler_max_rule_evaluation_results: Option<usize>,
    pub alertmanager_max_templates_count: Option<usize>,
    pub alertmanager_max_template_size_bytes: Option<usize>,
    pub alertmanager_max_silence_size_bytes: Option<usize>,
    pub(super) otel_metric_suffixes_enabled: Option<bool>,
    pub(super) otel_translation_strategy: Option<TranslationStrategy>,
    /// The names are separated by commas.
    pub(super) promote_otel_resource_attributes: Option<Arc<str>>,
    pub(super) otel_keep_identifying_resource_attributes: Option<bool>,
    pub(super) otel_convert_histograms_to_nhcb: Option<bool>,
    pub(super) otel_promote_scope_metadata: Option<bool>,
    pub(super) otel_label_name_underscore_sanitization: Option<bool>,
    pub(super) otel_label_name_preserve_multiple_underscores: Option<bool>,
    pub otel_native_delta_ingestion: Option<bool>,
    pub(super) blocked_queries: Option<Arc<[BlockedQuery]>>,
}

/// A valid `limits.yml`, with the defaults filled in.
#[derive(Debug, Default)]
pub struct Limits {
    default: Keys,
    tenants: HashMap<TenantId, Keys>,
    /// The longest pattern comes first.
    patterns: Vec<(TenantPattern, Keys)>,
}

impl Keys {
    pub fn rates(&self) -> Rates {
        let rate = |per_second: Option<f64>, burst| per_second.filter(|it| *it > 0.0).map(|it| Rate::new(it, burst));
        Rates {
            requests: rate(self.request_rate, self.request_burst_size.unwrap_or_default()),
            samples: rate(self.ingestion_rate, self.ingestion_burst_size.unwrap_or(INGESTION_BURST_DEFAULT)),
        }
    }

    pub fn accepts_ha_samples(&self) -> bool {
        self.accept_ha_samples == Some(true)
    }

    pub fn ha_settings(&self) -> ha::Settings {
        let default = ha::Settings::default();
        ha::Settings {
            cluster_label: self.ha_cluster_label.clone().unwrap_or(default.cluster_label),
            replica_label: self.ha_replica_label.clone().unwrap_or(default.replica_label),
            clusters_max: self.ha_max_clusters.unwrap_or(default.clusters_max),
            failover_timeout_ms: self.ha_tracker_failover_timeout.map_or(default.failover_timeout_ms, |it| it.0 as u64),
        }
    }

    /// Returns `None` unless the tenant has a `source_label`. An empty one overrides the default.
    pub fn source_settings(&self) -> Option<ha::SourceSettings> {
        let label = self.source_label.clone().filter(|label| !label.is_empty())?;
        let default_ms = SOURCE_LATE_AFTER_MS_DEFAULT.max(self.failover_ms_max());
        let times = ha::SourceTimes { late_after_ms: self.source_late_after.map_or(default_ms, |after| after.0) };
        Some(ha::SourceSettings { label, sources_max: self.max_sources.unwrap_or(SOURCES_MAX_DEFAULT), times })
    }

    /// Returns for how long the failover of an HA pair can stop the progress of a source.
    fn failover_ms_max(&self) -> i64 {
        if self.accepts_ha_samples() { 2 * self.ha_settings().failover_timeout_ms as i64 } else { 0 }
    }

    pub fn rule_interval_min(&self) -> PromDuration {
        let ms = self.ruler_min_rule_evaluation_interval.map_or(RULE_INTERVAL_MS_MIN_DEFAULT, |min| min.0);
        PromDuration(ms.max(RULE_INTERVAL_MS_MIN))
    }

    /// Returns the `query_offset` of a group that has none, given the default that it was stored with.
    pub fn evaluation_delay_ms(&self, default_ms: i64) -> i64 {
        self.ruler_evaluation_delay_duration.map_or(default_ms, |delay| delay.0)
    }

    pub fn alerts_bytes_max(&self) -> usize {
        self.alertmanager_max_alerts_size_bytes.unwrap_or(ALERTS_BYTES_MAX_DEFAULT)
    }

    pub fn firewall(&self) -> Firewall {
        Firewall {
            blocks_private_addresses: self.alertmanager_receivers_firewall_block_private_addresses.unwrap_or(true),
            blocked_networks: self.alertmanager_receivers_firewall_block_cidr_networks.clone().unwrap_or_default(),
        }
    }

    fn write_limits(&self) -> WriteLimits {
        let global = GlobalLimits {
            series: self.max_global_series_per_user.filter(|limit| *limit > 0),
            series_per_metric: self.max_global_series_per_metric.filter(|limit| *limit > 0),
        };
        WriteLimits {
            shard_size: self.ingestion_tenant_shard_size.unwrap_or(0),
            global,
            out_of_order_window_ms: self.out_of_order_time_window.map(|window| window.0),
        }
    }

    fn check(&self) -> Result<(), &'static str> {
        self.ha_settings().check()?;
        self.check_sources()?;
        let numbers = [self.ingestion_rate, self.ingestion_burst_size, self.request_rate, self.request_burst_size];
        let are_valid = numbers.into_iter().flatten().all(|number| number.is_finite() && number >= 0.0);
        if are_valid { Ok(()) } else { Err("rates and burst sizes must be numbers of at least 0") }
    }

    fn check_sources(&self) -> Result<(), &'static str> {
        let Some(ha::SourceSettings { label, sources_max, times }) = self.source_settings() else { return Ok(()) };
        if label == METRIC_NAME || (self.accepts_ha_samples() && label == self.ha_settings().replica_label) {
            return Err("source_label must name a label other than __name__ and ha_replica_label");
        }
        if !(1..=SOURCES_MAX).contains(&sources_max) {
            return Err("max_sources must be between 1 and 10000");
        }
        if !(5_000..=86_400_000).contains(&times.late_after_ms) {
            return Err("source_late_after must be between 5s and 1d");
        }
        if times.late_after_ms < self.failover_ms_max() {
            return Err("source_late_after must be at least twice ha_tracker_failover_timeout");
        }
        Ok(())
    }
}

impl Limits {
    /// Returns the limits without a document.
    pub(super) fn of_flags(series_limit: Option<u32>) -> Self {
        Self { default: Keys { series_limit, ..Keys::default() }, ..Self::default() }
    }

    /// Parses the document, with `series_limit` from the flags. An empty document sets no limits of its own.
    pub fn read(text: &str, series_limit: Option<u32>) -> Result<Self, String> {
        let Document { default, tenants, overrides, tenant_patterns } =
            parse(text).map_err(|error| error.to_string())?.unwrap_or_default();
        if overrides.is_some() && !tenants.is_empty() {
            return Err("tenants and overrides mean the same: use only one of them".to_owned());
        }
        default.check().map_err(|reason| format!("default: {reason}"))?;
        let default = default.or(Self::of_flags(series_limit).default);
        let patterns = read_patterns(tenant_patterns, &default)?;
        let unnamed = Self { default, patterns, ..Self::default() };

        let tenant = |(name, keys): (String, Keys)| {
            let tenant = tenant_ids::in_document(&name).map_err(|error| format!("tenant {name:?}: {error}"))?;
            let keys = keys.or(unnamed.of(&tenant));
            keys.check().map_err(|reason| format!("tenant {name:?}: {reason}"))?;
            Ok((tenant, keys))
        };
        let tenants = overrides.unwrap_or(tenants).into_iter().map(tenant).collect::<Result<_, String>>()?;
        Ok(Self { tenants, ..unnamed })
    }

    pub(super) fn of(&self, tenant: &TenantId) -> Keys {
        self.keys(tenant).clone()
    }

    fn keys(&self, tenant: &TenantId) -> &Keys {
        let by_pattern = || self.patterns.iter().find(|(pattern, _)| pattern.matches(tenant.as_str()));
        self.tenants.get(tenant).or_else(|| by_pattern().map(|(_, keys)| keys)).unwrap_or(&self.default)
    }

    /// Returns the shortest interval at which sources are reported, or `None` if no tenant has a `source_label`.
    pub(super) fn source_report_interval(&self) -> Option<Duration> {
        let of_patterns = self.patterns.iter().map(|(_, keys)| keys);
        let settings =
            self.tenants.values().chain(of_patterns).chain([&self.default]).filter_map(Keys::source_settings);
        settings.map(|settings| settings.times.report_interval()).min()
    }

    pub(super) fn source_settings(&self, tenant: &TenantId) -> Option<ha::SourceSettings> {
        self.keys(tenant).source_settings()
    }

    pub(super) fn series(&self) -> SeriesLimits {
        let limit = |keys: &Keys| keys.series_limit.filter(|limit| *limit > 0);
        let tenants = self.tenants.iter().map(|(tenant, keys)| (tenant.clone(), limit(keys))).collect();
        let write_limits = self.tenants.iter().map(|(tenant, keys)| (tenant.clone(), keys.write_limits())).collect();
        let of_pattern = |(pattern, keys): &(TenantPattern, Keys)| PatternLimits {
            pattern: pattern.clone(),
            series: limit(keys),
            write_limits: keys.write_limits(),
        };
        SeriesLimits {
            patterns: self.patterns.iter().map(of_pattern).collect(),
            default: limit(&self.default),
            tenants,
            default_write_limits: self.default.write_limits(),
            write_limits,
        }
    }
}

/// Returns the entries of `tenant_patterns`, with the longest pattern first.
fn read_patterns(entries: BTreeMap<String, Keys>, default: &Keys) -> Result<Vec<(TenantPattern, Keys)>, String> {
    if entries.len() > PATTERNS_MAX {
        return Err(format!("tenant_patterns can have at most {PATTERNS_MAX} entries"));
    }

    let mut patterns: Vec<(TenantPattern, Keys)> = Vec::new();
    for (text, keys) in entries {
        let pattern = TenantPattern::new(&text).map_err(|error| error.to_string())?;
        let is_rival =
            |other: &&TenantPattern| other.literal_len() == pattern.literal_len() && other.overlaps(&pattern);
        if let Some(rival) = patterns.iter().map(|(other, _)| other).find(is_rival) {
            return Err(format!("the patterns {rival} and {pattern} can match the same tenant, and neither is longer"));
        }

        let keys = keys.or(default.clone());
        keys.check().map_err(|reason| format!("tenant pattern {text:?}: {reason}"))?;
        patterns.push((pattern, keys));
    }
    patterns.sort_by_key(|(pattern, _)| Reverse(pattern.literal_len()));
    Ok(patterns)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(text: &str) -> SeriesLimits {
        Limits::read(text, Some(7)).unwrap().series()
    }

    #[test]
    fn a_tenant_has_its_own_limit_or_the_default_or_the_flag() {
        let limits =
            series("default: {series_limit: 10}\ntenants: {a: {series_limit: 5}, b: {series_limit: 0}, c: {}}");
        let of = |name: &str| limits.tenants[&TenantId::new(name).unwrap()];
        assert_eq!((limits.default, of("a"), of("b"), of("c")), (Some(10), Some(5), None, Some(10)));
        assert_eq!(series(""), SeriesLimits { default: Some(7), ..SeriesLimits::default() });
        assert_eq!(series("default: {series_limit: 0}").default, None);
    }

    #[test]
    fn a_key_comes_from_the_tenant_or_its_longest_pattern_or_the_default() {
        let text = "default: {max_label_name_length: 1}
tenant_patterns: {'t*': {max_label_name_length: 2}, 'team-*': {max_label_name_length: 3}, 'ops*': {}}
tenants: {team-a: {max_label_name_length: 4}, team-b: {request_rate: 1}}";
        let limits = Limits::read(text, None).unwrap();
        let of = |name| limits.of(&TenantId::new(name).unwrap()).max_label_name_length.unwrap();
        assert_eq!(["x", "ops", "tx", "team-c", "team-b", "team-a"].map(of), [1, 1, 2, 3, 3, 4]);
    }

    #[test]
    fn each_key_of_a_rate_falls_back_by_itself() {
        let text = "default: {request_rate: 2, request_burst_size: 9}\noverrides: {a: {request_rate: 3}, b: {request_rate: 0}}";
        let limits = Limits::read(text, None).unwrap();
        let rates = ["a", "b", "c"].map(|name| limits.of(&TenantId::new(name).unwrap()).rates().requests);
        assert_eq!(rates, [Some(Rate::new(3.0, 9.0)), None, Some(Rate::new(2.0, 9.0))]);
    }

    #[test]
    fn an_error_names_its_location() {
        for (text, expected) in [
            ("tenants:\n  a: {series: 5}\n", "line 2"),
            ("tenants: {'a/b': {}}", "a/b"),
            ("tenant_patterns: {a: {}}", "`a`"),
            ("tenant_patterns: {'a*': {}, '*b': {}}", "neither is longer"),
            ("tenants: {a: {ingestion_rate: -1}}", "tenant \"a\": rates"),
            ("tenants: {a: {}}\noverrides: {b: {}}", "only one of them"),
        ] {
            let error = Limits::read(text, None).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_source_is_never_late_sooner_than_its_pair_fails_over() {
        let late_after_ms = |keys: &str| {
            let limits = Limits::read(&format!("default: {{source_label: site}}\ntenants: {{a: {{{keys}}}}}"), None)?;
            Ok::<_, String>(limits.source_settings(&TenantId::new("a").unwrap()).map(|it| it.times.late_after_ms))
        };
        assert_eq!(late_after_ms(""), Ok(Some(120_000)));
        assert_eq!(late_after_ms("source_label: ''"), Ok(None));
        assert_eq!(late_after_ms("accept_ha_samples: true, ha_tracker_failover_timeout: 5m"), Ok(Some(600_000)));
        for keys in [
            "source_late_after: 59s, accept_ha_samples: true",
            "source_late_after: 0s",
            "source_label: __name__",
            "source_label: __replica__, accept_ha_samples: true",
            "max_sources: 0",
        ] {
            let error = late_after_ms(keys).unwrap_err();
            assert!(error.contains(keys.split(':').next().unwrap()), "{error}");
        }
    }

    #[test]
    fn ha_settings_are_checked_together_with_their_defaults() {
        let read =
            |keys: &str| Limits::read(&format!("default: {{ha_replica_label: r}}\ntenants: {{a: {{{keys}}}}}"), None);
        assert!(read("ha_cluster_label: __replica__").is_ok());
        for keys in [
            "ha_cluster_label: r",
            "ha_replica_label: __name__",
            "ha_replica_label: ''",
            "ha_tracker_failover_timeout: 0s",
        ] {
            let error = read(keys).unwrap_err();
            assert!(error.contains(keys.split(':').next().unwrap()), "{error}");
        }
    }
}
