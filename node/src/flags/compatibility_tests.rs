//! Tests that a server starts with every flag of Prometheus 3.17, except `agent` and `write-documentation`, which
//! prints the Prometheus manual.

use super::tests::parse;

/// Flag names with an example value, or `None` for switches.
const SERVER: &[(&str, Option<&str>)] = &[
    ("config.file", Some("prometheus.yml")),
    ("config.auto-reload", None),
    ("config.auto-reload-interval", Some("30s")),
    ("web.listen-address", Some("0.0.0.0:9090")),
    ("auto-gomaxprocs", None),
    ("auto-gomemlimit", None),
    ("auto-gomemlimit.ratio", Some("0.9")),
    ("auto-gomemlimit.refresh-interval", Some("0s")),
    ("web.config.file", Some("web.yml")),
    ("web.read-timeout", Some("5m")),
    ("web.max-connections", Some("512")),
    ("web.max-notifications-subscribers", Some("16")),
    ("web.external-url", Some("http://example.org/prom")),
    ("web.route-prefix", Some("/prom")),
    ("web.user-assets", Some("assets")),
    ("web.enable-lifecycle", None),
    ("web.enable-admin-api", None),
    ("web.enable-remote-write-receiver", None),
    ("web.remote-write-receiver.accepted-protobuf-messages", Some("prometheus.WriteRequest")),
    ("web.enable-otlp-receiver", None),
    ("web.console.templates", Some("consoles")),
    ("web.console.libraries", Some("console_libraries")),
    ("web.page-title", Some("Prometheus Time Series Collection and Processing Server")),
    ("web.cors.origin", Some(".*")),
    ("web.metadata.default-time-range", Some("1h")),
    ("storage.tsdb.path", Some("data/")),
    ("storage.tsdb.min-block-duration", Some("2h")),
    ("storage.tsdb.max-block-duration", Some("1d")),
    ("storage.tsdb.max-block-chunk-segment-size", Some("512MB")),
    ("storage.tsdb.wal-segment-size", Some("100MB")),
    ("storage.tsdb.retention.time", Some("15d")),
    ("storage.tsdb.retention.size", Some("512MB")),
    ("storage.tsdb.no-lockfile", None),
    ("storage.tsdb.allow-overlapping-compaction", None),
    ("storage.tsdb.wal-compression", None),
    ("storage.tsdb.wal-compression-type", Some("zstd")),
    ("storage.tsdb.head-chunks-write-queue-size", Some("0")),
    ("storage.tsdb.samples-per-chunk", Some("120")),
    ("storage.tsdb.delayed-compaction.max-percent", Some("10")),
    ("storage.tsdb.delay-compact-file.path", Some("thanos.shipper.json")),
    ("storage.tsdb.block-reload-interval", Some("1m")),
    ("storage.remote.flush-deadline", Some("1m")),
    ("storage.remote.read-sample-limit", Some("5e7")),
    ("storage.remote.read-concurrent-limit", Some("10")),
    ("storage.remote.read-max-bytes-in-frame", Some("1048576")),
    ("web.search.max-limit", Some("10000")),
    ("rules.alert.for-outage-tolerance", Some("1h")),
    ("rules.alert.for-grace-period", Some("10m")),
    ("rules.alert.resend-delay", Some("1m")),
    ("rules.max-concurrent-evals", Some("4")),
    ("scrape.adjust-timestamps", None),
    ("scrape.timestamp-tolerance", Some("2ms")),
    ("alertmanager.notification-queue-capacity", Some("10000")),
    ("alertmanager.notification-batch-size", Some("256")),
    ("alertmanager.drain-notification-queue-on-shutdown", None),
    ("query.lookback-delta", Some("5m")),
    ("query.timeout", Some("2m")),
    ("query.max-concurrency", Some("20")),
    ("query.max-samples", Some("50000000")),
    ("scrape.discovery-reload-interval", Some("5s")),
    ("enable-feature", Some("exemplar-storage")),
    ("log.level", Some("info")),
    ("log.format", Some("logfmt")),
];
const AGENT: &[(&str, Option<&str>)] = &[
    ("storage.agent.path", Some("data-agent/")),
    ("storage.agent.wal-segment-size", Some("100MB")),
    ("storage.agent.wal-compression", None),
    ("storage.agent.wal-compression-type", Some("zstd")),
    ("storage.agent.wal-truncate-frequency", Some("2h")),
    ("storage.agent.retention.min-time", Some("5m")),
    ("storage.agent.retention.max-time", Some("4h")),
    ("storage.agent.checkpoint-from-in-memory-series", None),
    ("storage.agent.checkpoint-batch-size", Some("1000")),
    ("storage.agent.no-lockfile", None),
];

fn arguments((name, value): &(&str, Option<&str>)) -> Vec<String> {
    match value {
        Some(value) => vec![format!("--{name}={value}")],
        None => vec![format!("--{name}"), format!("--no-{name}")],
    }
}

#[test]
fn every_flag_of_prometheus_starts_a_server() {
    let help = super::command().render_long_help().to_string();
    for flag in SERVER {
        for argument in arguments(flag) {
            let flags = parse(&[&argument]).unwrap_or_else(|error| panic!("{argument}: {error}"));
            assert!(flags.texts.contains_key(flag.0), "{argument} is not shown at /api/v1/status/flags");
        }
        assert!(help.contains(&format!("--{}", flag.0)), "--{} is not in the help", flag.0);
    }
}

#[test]
fn every_flag_of_the_agent_is_known_as_one() {
    for flag in AGENT {
        for argument in arguments(flag) {
            let error = parse(&[&argument]).unwrap_err();
            assert!(error.starts_with("The following flag(s) can only be used in agent mode"), "{argument}: {error}");
        }
    }
}

#[test]
fn numbers_may_be_written_as_floats() {
    let flags =
        parse(&["--query.max-samples=1e8", "--query.max-concurrency=2.5", "--web.max-connections=5e2"]).unwrap();
    assert_eq!(
        (flags.query_samples_max, flags.query_concurrency_max, flags.web_connections_max),
        (100_000_000, 2, Some(500))
    );
    for (argument, reason) in [("-1", "must be at least 1"), ("NaN", "not a number"), ("many", "not a number")] {
        assert_eq!(
            parse(&[&format!("--query.max-samples={argument}")]).unwrap_err(),
            format!("--query.max-samples={argument}: {reason}")
        );
    }
}

#[test]
fn flags_of_rules_and_notifications_may_be_zero() {
    let flags = parse(&[
        "--enable-feature=concurrent-rule-eval",
        "--rules.max-concurrent-evals=0",
        "--alertmanager.notification-queue-capacity=0",
        "--alertmanager.notification-batch-size=0",
    ])
    .unwrap();
    let notifications = flags.notifications;
    assert_eq!((flags.rules_side_by_side_max, notifications.queue_capacity, notifications.batch_size), (None, 0, 256));
}

#[test]
fn the_configuration_is_polled_only_if_auto_reload_is_enabled() {
    let looks = |args: &[&str]| parse(args).unwrap().config_auto_reload.map(|interval| interval.as_secs());
    assert_eq!(looks(&["--config.auto-reload-interval=10s"]), None);
    assert_eq!(looks(&["--config.auto-reload"]), Some(30));
    assert_eq!(looks(&["--enable-feature=auto-reload-config", "--config.auto-reload-interval=10s"]), Some(10));
}
