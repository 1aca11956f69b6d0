//! Parses `--enable-feature` into features that Pharos implements, features that are always on, and features that exist
//! only in Prometheus.

use super::alertmanager::{CLASSIC_MATCHERS, UTF8_MATCHERS};
use super::table::{GO_ONLY, NO_SEARCH, OWN_STORAGE};

/// The features that have an effect.
pub const FEATURES: &[&str] = &[
    "promql-experimental-functions",
    "promql-binop-fill-modifiers",
    "promql-delayed-name-removal",
    "type-and-unit-labels",
    "use-start-timestamps",
    "st-storage",
    "created-timestamp-zero-ingestion",
    "extra-scrape-metrics",
    "openmetrics2",
    "otlp-native-delta-ingestion",
    CONCURRENT_RULES,
    AUTO_RELOAD,
    UTF8_MATCHERS,
    CLASSIC_MATCHERS,
];
/// The feature that evaluates independent rules of a group concurrently.
pub(super) const CONCURRENT_RULES: &str = "concurrent-rule-eval";
/// The older name of `--config.auto-reload`.
pub(super) const AUTO_RELOAD: &str = "auto-reload-config";

/// The features that are always enabled, regardless of the flag.
const ALWAYS_ON: &[&str] = &[
    "promql-at-modifier",
    "promql-negative-offset",
    "promql-per-step-stats",
    "promql-duration-expr",
    "promql-extended-range-selectors",
    "exemplar-storage",
    "native-histograms",
    "ooo-native-histograms",
    "expand-external-labels",
    "remote-write-receiver",
    "otlp-write-receiver",
    "no-default-scrape-port",
    "new-service-discovery-manager",
    "utf8-names",
];

/// The Prometheus and Alertmanager features that have no effect here, each with the reason.
const WITHOUT_EFFECT: &[(&str, &str)] = &[
    ("memory-snapshot-on-shutdown", "the head is always on disk"),
    ("metadata-wal-records", OWN_STORAGE),
    ("promql-unquoted-utf8-names", "names with characters outside [a-zA-Z0-9_:] must be quoted"),
    ("xor2-encoding", OWN_STORAGE),
    ("histograms-st-encoding", OWN_STORAGE),
    ("st-synthesis", "start timestamps are kept as they are exposed"),
    ("delayed-compaction", OWN_STORAGE),
    ("old-ui", "there is only one web UI"),
    ("new-ui", "there is only one web UI"),
    ("otlp-deltatocumulative", "deltas are converted to cumulative values unless otlp-native-delta-ingestion is on"),
    ("zstd-scrape", "scrapes request gzip compression"),
    ("use-uncached-io", OWN_STORAGE),
    ("fast-startup", OWN_STORAGE),
    ("search-api", NO_SEARCH),
    ("query-cost", "/api/v1/explain shows the estimated cost of a query"),
    ("auto-gomaxprocs", GO_ONLY),
    ("auto-gomemlimit", GO_ONLY),
    ("alert-names-in-metrics", NO_SUCH_LABEL),
    ("receiver-name-in-metrics", NO_SUCH_LABEL),
    ("group-key-in-metrics", NO_SUCH_LABEL),
    ("event-recorder", "events are not recorded"),
];
const NO_SUCH_LABEL: &str = "the notification metrics have no such label";

/// The result of parsing a list of feature names.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ParsedFeatures {
    pub(super) features: Vec<String>,
    /// The names that are not recognized.
    pub(super) unknown: Vec<String>,
    /// One warning for each name that has no effect.
    pub(super) warnings: Vec<String>,
}

/// Parses a comma-separated list of feature names.
pub(super) fn choose(text: &str) -> ParsedFeatures {
    let mut chosen = ParsedFeatures::default();
    for name in text.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        let without_effect = WITHOUT_EFFECT.iter().find(|(known, _)| *known == name);
        if FEATURES.contains(&name) {
            chosen.features.push(name.to_owned());
        } else if ALWAYS_ON.contains(&name) {
            chosen.warnings.push(format!("--enable-feature={name} has no effect: it is always on"));
        } else if let Some((_, reason)) = without_effect {
            chosen.warnings.push(format!("--enable-feature={name} has no effect: {reason}"));
        } else {
            chosen.unknown.push(name.to_owned());
        }
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::super::table::FLAGS;
    use super::*;

    /// The names that `--help` of Prometheus 3.16 lists.
    const OF_PROMETHEUS: &str = "concurrent-rule-eval, created-timestamp-zero-ingestion, delayed-compaction, exemplar-storage, \
        extra-scrape-metrics, histograms-st-encoding, memory-snapshot-on-shutdown, metadata-wal-records, old-ui, openmetrics2, \
        otlp-deltatocumulative, otlp-native-delta-ingestion, promql-binop-fill-modifiers, promql-delayed-name-removal, \
        promql-experimental-functions, promql-per-step-stats, promql-unquoted-utf8-names, query-cost, search-api, st-storage, \
        st-synthesis, type-and-unit-labels, use-start-timestamps, use-uncached-io, xor2-encoding, zstd-scrape";

    /// The names that `--help` of Alertmanager 0.34 lists.
    const OF_THE_ALERTMANAGER: &str = "alert-names-in-metrics, receiver-name-in-metrics, group-key-in-metrics, classic-mode, \
        utf8-strict-mode, auto-gomemlimit, event-recorder";

    #[test]
    fn every_feature_of_prometheus_and_of_the_alertmanager_is_known() {
        for names in [OF_PROMETHEUS, OF_THE_ALERTMANAGER] {
            let chosen = choose(names);
            assert_eq!(chosen.unknown, [""; 0]);
            assert_eq!(chosen.features.len() + chosen.warnings.len(), names.split(',').count());
        }
    }

    #[test]
    fn the_help_names_every_feature() {
        let help = FLAGS.iter().find(|flag| flag.name == "enable-feature").unwrap().help;
        // This feature was replaced by a flag, which has its own help.
        let missing: Vec<_> = FEATURES.iter().filter(|name| **name != AUTO_RELOAD && !help.contains(**name)).collect();
        assert!(missing.is_empty(), "{missing:?}");
    }

    #[test]
    fn features_without_effect_cause_a_warning_with_the_reason() {
        let chosen = choose("nope,promql-extended-range-selectors, old-ui,st-storage");
        assert_eq!((chosen.unknown, chosen.features), (vec!["nope".to_owned()], vec!["st-storage".to_owned()]));
        let warnings = [
            "--enable-feature=promql-extended-range-selectors has no effect: it is always on",
            "--enable-feature=old-ui has no effect: there is only one web UI",
        ];
        assert_eq!(chosen.warnings, warnings);
    }
}
