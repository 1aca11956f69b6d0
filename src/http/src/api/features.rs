//! `features`: lists the server's capabilities by area, under their Prometheus names, so that clients need not infer
//! them from a version.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_config::DiscoveryConfigs;
use pharos_node::App;
use pharos_node::flags::{Senders, ServerFlags};
use pharos_promql::{Function, ParserOptions};

use super::success;

type Area = BTreeMap<&'static str, bool>;

const KEYWORDS: &str = "anchored at_modifier bool by duration_expr group_left group_right ignoring negative_offset offset on \
    per_query_lookback_delta per_step_stats smoothed subqueries unquoted_utf8_names without";
const OPERATORS: &str = "!= !~ % * + - / < </ <= == =~ > >/ >= @ ^ and atan2 avg bitand bitor bitxor bottomk count \
    count_values group max min or quantile stddev stdvar sum topk unless";
const EXPERIMENTAL_OPERATORS: &str = "limitk limit_ratio";
const API: &str = "exclude_alerts label_values_match query_stats query_warnings time_range_labels time_range_series";

pub(crate) async fn features(State(app): State<Arc<App>>) -> Response {
    success(&areas(&app.flags, app.parser_options))
}

fn areas(flags: &ServerFlags, parser: ParserOptions) -> BTreeMap<&'static str, Area> {
    let experimental = parser.experimental_functions;
    let functions = Function::all().iter().map(|function| (function.name, !function.experimental || experimental));
    let fill = parser.binop_fill_modifiers;
    let type_and_unit_labels = flags.feature("type-and-unit-labels");
    let providers = DiscoveryConfigs::KEYS.iter().map(|key| key.trim_end_matches("_configs").trim_end_matches("_sd"));

    BTreeMap::from([
        (
            "api",
            all(API, true)
                .chain([
                    ("admin", flags.web_admin_api),
                    ("lifecycle", flags.web_lifecycle),
                    ("metadata_default_time_range", flags.feature("metadata-default-time-range")),
                    ("openapi_3.1", false),
                    ("openapi_3.2", false),
                    ("otlp_write_receiver", flags.web_otlp != Senders::Nobody),
                    ("query_cost", false),
                    ("remote_write_receiver", flags.web_remote_write != Senders::Nobody),
                    ("search", false),
                ])
                .collect(),
        ),
        (
            "otlp_receiver",
            Area::from([
                ("delta_conversion", !flags.feature("otlp-native-delta-ingestion")),
                ("native_delta_ingestion", flags.feature("otlp-native-delta-ingestion")),
            ]),
        ),
        (
            "prometheus",
            Area::from([
                ("agent_mode", false),
                ("auto_reload_config", flags.config_auto_reload.is_some()),
                ("server_mode", true),
            ]),
        ),
        (
            "promql",
            all(KEYWORDS, true)
                .chain(all("fill fill_left fill_right", fill))
                .chain([
                    ("delayed_name_removal", flags.feature("promql-delayed-name-removal")),
                    ("type_and_unit_labels", type_and_unit_labels),
                ])
                .collect(),
        ),
        ("promql_functions", functions.collect()),
        ("promql_operators", all(OPERATORS, true).chain(all(EXPERIMENTAL_OPERATORS, experimental)).collect()),
        (
            "rules",
            all("keep_firing_for query_offset recording_rule_metadata", true)
                .chain([
                    ("auto_recording_metadata", flags.feature("auto-recording-metadata")),
                    ("concurrent_rule_eval", flags.feature("concurrent-rule-eval")),
                    ("type_and_unit_labels", type_and_unit_labels),
                ])
                .collect(),
        ),
        (
            "scrape",
            Area::from([
                ("extra_scrape_metrics", true),
                ("metadata_relabeling", flags.feature("metadata-relabeling")),
                ("openmetrics2", flags.feature("openmetrics2")),
                ("st-synthesis", flags.feature("st-synthesis")),
                ("start_timestamp_zero_ingestion", flags.feature("created-timestamp-zero-ingestion")),
                ("type_and_unit_labels", type_and_unit_labels),
            ]),
        ),
        ("service_discovery_providers", providers.map(|name| (name, true)).collect()),
        (
            "tsdb",
            all("exemplar_storage isolation native_histograms", true)
                .chain(all("delayed_compaction histograms_st_encoding use_uncached_io xor2_encoding", false))
                .chain([("st_storage", flags.feature("st-storage"))])
                .collect(),
        ),
        ("ui", all("ui_v2 ui_v3", false).collect()),
    ])
}

fn all(names: &'static str, enabled: bool) -> impl Iterator<Item = (&'static str, bool)> {
    names.split_whitespace().map(move |name| (name, enabled))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn areas_with(arguments: &[&str]) -> BTreeMap<&'static str, Area> {
        let matches = pharos_node::flags::command().try_get_matches_from([&["server"], arguments].concat()).unwrap();
        let flags = ServerFlags::from_matches(&matches).unwrap();
        let experimental_functions = flags.feature("promql-experimental-functions");
        areas(&flags, ParserOptions { experimental_functions, ..ParserOptions::default() })
    }

    #[test]
    fn all_discovery_providers_are_listed() {
        let providers = &areas_with(&[])["service_discovery_providers"];
        assert!(["static", "file", "kubernetes", "ec2"].iter().all(|name| providers[name]));
    }

    #[test]
    fn features_follow_the_flags() {
        let off = areas_with(&[]);
        let on = areas_with(&["--web.enable-admin-api", "--enable-feature=promql-experimental-functions,st-storage"]);
        for (area, name) in
            [("api", "admin"), ("promql_functions", "info"), ("promql_operators", "limitk"), ("tsdb", "st_storage")]
        {
            assert_eq!((off[area][name], on[area][name]), (false, true), "{area} {name}");
        }
        assert!(off["promql_functions"]["rate"] && off["promql_operators"][">/"] && off["promql"]["smoothed"]);
    }
}
