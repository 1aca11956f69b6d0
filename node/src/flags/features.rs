//! Parses `--enable-feature`. A name is accepted only if Pharos implements it or if it changes no result, because a node
//! that ignored any other would store or compute something else than its user expects.

use super::alertmanager::{CLASSIC_MATCHERS, UTF8_MATCHERS};
use super::table::{GO_ONLY, NO_SEARCH, OWN_STORAGE};

/// The features that have an effect.
pub const FEATURES: &[&str] = &[
    "promql-experimental-functions",
    "promql-binop-fill-modifiers",
    "promql-delayed-name-removal",
    "promql-native-histograms-as-classic",
    "type-and-unit-labels",
    "use-start-timestamps",
    "st-storage",
    "created-timestamp-zero-ingestion",
    "extra-scrape-metrics",
    "metadata-relabeling",
    "st-synthesis",
    "auto-recording-metadata",
    "metadata-default-time-range",
    "promql-unquoted-utf8-names",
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
    "no-default-scrape-port",
    "new-service-discovery-manager",
    "utf8-names",
    // The log always marks a muted alert, so that it is sent again when it is no longer muted.
    "muted-alerts-in-nflog",
];

/// The Prometheus and Alertmanager features that change no result and have no effect here, each with the reason.
const WITHOUT_EFFECT: &[(&str, &str)] = &[
    ("memory-snapshot-on-shutdown", "the head is always on disk"),
    ("metadata-wal-records", OWN_STORAGE),
    ("xor2-encoding", OWN_STORAGE),
    ("histograms-st-encoding", OWN_STORAGE),
    ("delayed-compaction", OWN_STORAGE),
    ("remote-write-receiver", "use --web.enable-remote-write-receiver"),
    ("otlp-write-receiver", "use --web.enable-otlp-receiver"),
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

/// The Prometheus and Alertmanager features that change results and that Pharos lacks, each with what it does instead.
const MISSING: &[(&str, &str)] = &[("agent", "a node stores what it scrapes")];

/// The result of parsing a list of feature names.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ParsedFeatures {
    pub(super) features: Vec<String>,
    /// One warning for each name that has no effect.
    pub(super) warnings: Vec<String>,
}

/// Parses a comma-separated list of feature names.
pub(super) fn choose(text: &str) -> Result<ParsedFeatures, String> {
    let mut chosen = ParsedFeatures::default();
    for name in text.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        let note_in = |table: &[(&str, &'static str)]| table.iter().find(|(known, _)| *known == name).map(|row| row.1);
        if FEATURES.contains(&name) {
            chosen.features.push(name.to_owned());
        } else if ALWAYS_ON.contains(&name) {
            chosen.warnings.push(format!("--enable-feature={name} has no effect: it is always on"));
        } else if let Some(reason) = note_in(WITHOUT_EFFECT) {
            chosen.warnings.push(format!("--enable-feature={name} has no effect: {reason}"));
        } else if let Some(instead) = note_in(MISSING) {
            let advice = format!("remove it to accept that {instead}");
            return Err(format!("Pharos does not implement {name}, which changes results; {advice}"));
        } else {
            return Err(format!("unknown feature {name}; correct or remove it (--help lists the features)"));
        }
    }
    Ok(chosen)
}

#[cfg(test)]
mod tests {
    use super::super::table::FLAGS;
    use super::*;

    /// The names that Prometheus 3.17 accepts.
    const OF_PROMETHEUS: &str = "auto-recording-metadata auto-reload-config concurrent-rule-eval \
        created-timestamp-zero-ingestion delayed-compaction exemplar-storage extra-scrape-metrics fast-startup \
        histograms-st-encoding memory-snapshot-on-shutdown metadata-default-time-range metadata-relabeling \
        metadata-wal-records native-histograms old-ui ooo-native-histograms openmetrics2 otlp-deltatocumulative \
        otlp-native-delta-ingestion promql-binop-fill-modifiers promql-delayed-name-removal promql-duration-expr \
        promql-experimental-functions promql-extended-range-selectors promql-native-histograms-as-classic \
        promql-per-step-stats promql-unquoted-utf8-names query-cost search-api st-storage st-synthesis \
        type-and-unit-labels use-start-timestamps use-uncached-io xor2-encoding zstd-scrape";

    /// The names that Alertmanager 0.35 accepts.
    const OF_THE_ALERTMANAGER: &str = "alert-names-in-metrics receiver-name-in-metrics group-key-in-metrics classic-mode \
        utf8-strict-mode auto-gomemlimit event-recorder muted-alerts-in-nflog";

    #[test]
    fn every_feature_of_prometheus_and_of_the_alertmanager_is_in_exactly_one_table() {
        let explained = WITHOUT_EFFECT.iter().chain(MISSING).map(|(name, _)| name);
        let known: Vec<_> = FEATURES.iter().chain(ALWAYS_ON).chain(explained).copied().collect();
        for name in OF_PROMETHEUS.split(' ').chain(OF_THE_ALERTMANAGER.split(' ')) {
            assert_eq!(known.iter().filter(|known| **known == name).count(), 1, "{name}");
        }
    }

    #[test]
    fn missing_and_unknown_features_are_refused() {
        let error = choose("st-storage,agent").unwrap_err();
        assert!(error.starts_with("Pharos does not implement agent, which changes results"), "{error}");
        let error = choose("st-storage,nope").unwrap_err();
        assert!(error.starts_with("unknown feature nope;"), "{error}");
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
        let chosen = choose("promql-extended-range-selectors, old-ui,st-storage,").unwrap();
        assert_eq!(chosen.features, ["st-storage"]);
        let warnings = [
            "--enable-feature=promql-extended-range-selectors has no effect: it is always on",
            "--enable-feature=old-ui has no effect: there is only one web UI",
        ];
        assert_eq!(chosen.warnings, warnings);
    }
}
