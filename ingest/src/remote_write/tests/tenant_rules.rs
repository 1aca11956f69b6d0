//! Tests the deduplication of HA pairs, the progress of sources and the label limits of tenants.

use super::*;
use crate::drop_rules::TenantDrops;
use crate::ha::tests::MemoryLog;
use crate::ha::{ReportContext, Settings, SourceSettings, SourceTimes, SourceTracker, Tracker};
use crate::receive::{HaRules, Skipped, SourceRules, TenantLabelLimits, TenantRules};

impl Bench {
    fn ha_rules(&self) -> TenantRules {
        let tracker = Tracker::new(Arc::new(MemoryLog::default()), self.clock.clone(), &self.registry).unwrap();
        let settings = Settings { clusters_max: 1, ..Settings::default() };
        TenantRules { ha: Some(Arc::new(HaRules { settings, tracker: Arc::new(tracker) })), ..TenantRules::default() }
    }

    async fn send_under(&self, rules: &TenantRules, timeseries: Vec<TimeSeries>) -> Result<WriteSummary, WriteError> {
        let request = WriteRequest { timeseries, metadata: Vec::new() };
        let body = snap::raw::Encoder::new().compress_vec(&request.encode_to_vec()).unwrap();
        let admission = Admission::in_turn(&self.receiver, &TenantId::anonymous(), RequestHeaders::default()).await?;
        admission.with_rules(rules.clone()).write(body.into()).await
    }

    fn source_rules(&self) -> Arc<SourceRules> {
        let tracker = Arc::new(SourceTracker::new(Arc::new(MemoryLog::default()), self.clock.clone()));
        let times = SourceTimes { late_after_ms: 120_000 };
        let settings = SourceSettings { label: "cluster".into(), sources_max: 10, times };
        Arc::new(SourceRules {
            tenant: TenantId::anonymous(),
            settings,
            tracker,
            is_recorded: Box::new(|name| name == "r"),
        })
    }

    fn values(&self) -> Vec<f64> {
        self.store.0.lock().samples.values().copied().collect()
    }
}

/// Reports, and returns the progress of each source and the oldest late timestamp, relative to `NOW_MS`.
async fn reported(rules: &SourceRules) -> (String, Option<i64>) {
    let SourceRules { tenant, settings, tracker, .. } = rules;
    tracker
        .report(
            tenant,
            settings,
            ReportContext { out_of_order_window_ms: 0, is_stalled: false, compares_sources: true },
        )
        .await
        .unwrap();
    let sources = tracker.read(tenant, settings).await.unwrap();
    let progress: Vec<_> = sources.iter().map(|(name, it, _)| format!("{name} {}", it.progress_ms - NOW_MS)).collect();
    (progress.join(", "), sources.unrepaired_from_ms().map(|ts| ts - NOW_MS))
}

fn of_replica(replica: &str, samples: &[(i64, f64)]) -> TimeSeries {
    series(&[("__name__", "m"), ("__replica__", replica), ("cluster", "c")], samples)
}

#[tokio::test]
async fn a_pair_becomes_one_series_also_through_the_cache_and_stale_handles() {
    let bench = Bench::new();
    let rules = bench.ha_rules();
    bench.send_under(&rules, vec![of_replica("a", &[(0, 1.0)])]).await.unwrap();
    let standby = vec![of_replica("b", &[(15_000, 9.0), (15_001, 2.0)])];
    assert_eq!(bench.send_under(&rules, standby.clone()).await.unwrap_err().status().as_u16(), 503);
    bench.clock.advance(Duration::from_secs(30));
    // The store finds that the first sample is not newer than its series.
    bench.store.0.lock().refuse = Some((9.0, RejectReason::OutOfOrder));
    let summary = bench.send_under(&rules, standby).await.unwrap();
    assert_eq!((summary.samples, summary.duplicates), (2, 1));
    bench.store.0.lock().refuse = None;
    bench.store.0.lock().stale_below = 1;
    let both = vec![of_replica("a", &[(16_000, 9.0)]), of_replica("b", &[(17_000, 3.0)])];
    bench.send_under(&rules, both).await.unwrap();
    assert_eq!(bench.appends(), [(0, 1), (1, 0), (1, 0), (1, 0), (0, 1)]);
    assert_eq!(bench.values(), [1.0, 2.0, 3.0]);
    assert!(bench.stored().iter().all(|line| line.contains("cluster") && !line.contains("replica")));
}

#[tokio::test]
async fn an_exporter_that_is_ahead_does_not_delay_the_failover_of_other_series() {
    let bench = Bench::new();
    let rules = bench.ha_rules();
    let ahead =
        |replica, ts| series(&[("__name__", "ahead"), ("__replica__", replica), ("cluster", "c")], &[(ts, 1.0)]);
    bench.send_under(&rules, vec![of_replica("a", &[(NOW_MS, 1.0)]), ahead("a", NOW_MS + 540_000)]).await.unwrap();
    let standby = vec![of_replica("b", &[(NOW_MS + 20_000, 2.0), (NOW_MS + 30_000, 3.0)])];
    bench.clock.advance(Duration::from_secs(30));
    assert!(matches!(bench.send_under(&rules, standby.clone()).await, Err(WriteError::AwaitsElection { .. })));
    bench.clock.advance(Duration::from_secs(15));
    bench.send_under(&rules, standby).await.unwrap();
    bench.clock.advance(Duration::from_secs(20));
    // Only a sample that continues its series passes for a duplicate if it is out of order.
    bench.store.0.lock().refuse = Some((9.0, RejectReason::OutOfOrder));
    for (ts, duplicates) in [(NOW_MS + 10_000, 1), (NOW_MS + 65_000, 0), (NOW_MS + 530_000, 1)] {
        let result = bench.send_under(&rules, vec![of_replica("b", &[(ts, 9.0)])]).await;
        assert_eq!(result.map_or(0, |summary| summary.duplicates), duplicates, "{ts}");
    }
}

#[tokio::test]
async fn a_server_that_has_to_retry_does_not_hold_up_the_rest_of_its_request() {
    let bench = Bench::new();
    let rules = bench.ha_rules();
    bench.send_under(&rules, vec![of_replica("a", &[(0, 1.0)])]).await.unwrap();
    let mixed = vec![of_replica("b", &[(NOW_MS, 9.0)]), series(&[("__name__", "other")], &[(1, 2.0)])];
    assert!(matches!(bench.send_under(&rules, mixed).await, Err(WriteError::AwaitsElection { .. })));
    assert_eq!(bench.values(), [1.0, 2.0]);
}

#[tokio::test]
async fn histograms_and_exemplars_follow_the_elected_server() {
    let bench = Bench::new();
    let rules = bench.ha_rules();
    let full = |replica: &str| TimeSeries {
        histograms: vec![Histogram { timestamp: 60_000, ..Histogram::default() }],
        exemplars: vec![Exemplar { timestamp: NOW_MS, ..Exemplar::default() }],
        ..of_replica(replica, &[(1, 1.0)])
    };
    let kept = WriteSummary { samples: 2, histograms: 1, exemplars: 1, ..WriteSummary::default() };
    assert_eq!(bench.send_under(&rules, vec![full("a")]).await.unwrap(), kept);
    let dropped = bench.send_under(&rules, vec![full("b")]).await.unwrap();
    assert_eq!(dropped.deduplicated, Skipped { floats: 1, histograms: 1, exemplars: 1 });
    assert!(dropped.is_wholly_deduplicated() && !kept.is_wholly_deduplicated());
}

#[tokio::test]
async fn each_series_of_a_mixed_request_is_decided_on_its_own() {
    let bench = Bench::new();
    let rules = bench.ha_rules();
    let mixed = vec![
        series(&[("__name__", "a"), ("cluster", "c")], &[(1, 1.0)]),
        of_replica("a", &[(1, 2.0), (2 * NOW_MS, 9.0)]),
        series(&[("__name__", "n"), ("__replica__", "a"), ("cluster", "second")], &[(1, 9.0)]),
        series(&[("__name__", "o"), ("__replica__", "a"), ("__replica__", "a"), ("cluster", "c")], &[(1, 9.0)]),
        series(&[("__name__", "z"), ("__replica__", "b")], &[(NOW_MS, 3.0)]),
    ];
    let error = bench.send_under(&rules, mixed).await.unwrap_err().to_string();
    assert!(error.contains("ha_max_clusters of limits.yml: it allows 1, and 1 are in use (3 of 6"), "{error}");
    assert_eq!(bench.values(), [1.0, 2.0, 3.0]);
    assert!(bench.stored()[2].contains("__replica__"));
    let later = bench.send_under(&rules, vec![of_replica("b", &[(NOW_MS, 9.0)])]).await;
    assert!(matches!(later, Err(WriteError::AwaitsElection { .. })), "a rejected sample claims no time: {later:?}");
}

#[tokio::test]
async fn a_lowered_label_limit_also_refuses_cached_series() {
    let bench = Bench::new();
    let both = vec![
        series(&[("__name__", "m"), ("long_name", "value")], &[(1, 1.0)]),
        series(&[("__name__", "m")], &[(1, 1.0)]),
    ];
    let exact = TenantLabelLimits { labels_max: 2, name_bytes_max: 9, value_bytes_max: 5 };
    for labels in [TenantLabelLimits::default(), exact, exact] {
        bench.send_under(&TenantRules { labels, ..TenantRules::default() }, both.clone()).await.unwrap();
    }
    assert_eq!(bench.appends(), [(0, 2), (0, 2), (2, 0)]);
    for (labels, expected) in [
        (TenantLabelLimits { labels_max: 1, ..exact }, "names_per_series of limits.yml allows 1, and the series has 2"),
        (
            TenantLabelLimits { name_bytes_max: 8, ..exact },
            "name_length of limits.yml allows 8, and the label long_name has 9",
        ),
        (
            TenantLabelLimits { value_bytes_max: 4, ..exact },
            "value_length of limits.yml allows 4, and the label long_name has 5",
        ),
    ] {
        let error = bench
            .send_under(&TenantRules { labels, ..TenantRules::default() }, both.clone())
            .await
            .unwrap_err()
            .to_string();
        assert!(error.contains(expected) && error.contains("1 of 2 samples refused"), "{error}");
    }
}

#[tokio::test]
async fn the_error_for_a_late_sample_names_the_window_of_the_tenant() {
    let bench = Bench::new();
    let late = vec![series(&[("__name__", "a")], &[(10, 7.0)])];
    bench.store.0.lock().refuse = Some((7.0, RejectReason::TooOld));
    let rules = TenantRules { out_of_order_window_ms: Some(3_600_000), ..TenantRules::default() };
    let error = bench.send_under(&rules, late).await.unwrap_err().to_string();
    assert!(error.contains("outside out_of_order_time_window of limits.yml, which is 1h"), "{error}");
}

#[tokio::test]
async fn drop_rules_apply_to_cached_series_and_resend_no_labels() {
    let bench = Bench::new();
    let round = |ts| {
        vec![
            series(&[("__name__", "m"), ("job", "canary")], &[(ts, 1.0)]),
            series(&[("job", "canary"), ("__name__", "unsorted")], &[(ts, 1.0), (ts + 1, 1.0)]),
            series(&[("__name__", "m"), ("job", "api")], &[(ts, 1.0)]),
            series(&[("__name__", "up"), ("job", "canary")], &[(ts, 1.0)]),
        ]
    };
    let mut drops = TenantDrops::default();
    drops.add(vec![pharos_model::Matcher::equal("job", "canary")]);
    let dropping = TenantRules { drops: Some(Arc::new(drops)), ..TenantRules::default() };
    bench.send_under(&TenantRules::default(), round(10)).await.unwrap();
    let summary = bench.send_under(&dropping, round(20)).await.unwrap();
    assert_eq!((summary.samples, summary.dropped.floats), (2, 3));
    bench.send_under(&TenantRules::default(), round(30)).await.unwrap();
    assert_eq!(bench.appends(), [(0, 5), (2, 0), (5, 0)]);
}

#[tokio::test]
async fn only_stored_samples_count_for_their_source_also_through_the_cache() {
    let bench = Bench::new();
    let sources = bench.source_rules();
    let rules = TenantRules { sources: Some(sources.clone()), ..TenantRules::default() };
    let of = |cluster, ts: i64, value| {
        series(&[("__name__", "m"), ("class", "x"), ("cluster", cluster), ("clusters", "y")], &[(NOW_MS + ts, value)])
    };
    let unlabelled = series(&[("__name__", "m")], &[(NOW_MS - 900_000, 1.0)]);
    bench.send_under(&rules, vec![of("eu", -9_000, 1.0), of("us", -8_000, 1.0), unlabelled]).await.unwrap();
    assert_eq!(reported(&sources).await, ("eu -9000, us -8000".to_owned(), None));

    bench.store.0.lock().refuse = Some((7.0, RejectReason::TooOld));
    let round = vec![of("eu", 5_000, 1.0), of("us", -70_000, 1.0), of("us", -80_000, 7.0), of("us", -1_000, 7.0)];
    bench.send_under(&rules, round).await.unwrap_err();
    assert_eq!(reported(&sources).await, ("eu 0, us -8000".to_owned(), Some(-70_000)));
}

#[tokio::test]
async fn stored_series_with_the_name_of_a_rule_are_reported_with_and_without_a_source() {
    let bench = Bench::new();
    let sources = bench.source_rules();
    let rules = TenantRules { sources: Some(sources.clone()), ..TenantRules::default() };
    let of = |name, ts: i64, value| series(&[("__name__", name), ("cluster", "eu")], &[(NOW_MS + ts, value)]);
    let pushed = async || {
        reported(&sources).await;
        let state = sources.tracker.read(&sources.tenant, &sources.settings).await.unwrap();
        let times = |it: &crate::ha::PushedName| [it.with_source_ms, it.without_source_ms].map(|ts| Some(ts? - NOW_MS));
        Vec::from_iter(state.pushed.iter().map(|(name, it)| (name.clone(), times(it))))
    };

    bench.send_under(&rules, vec![series(&[("__name__", "r")], &[(NOW_MS - 5, 1.0)])]).await.unwrap();
    assert_eq!(pushed().await, [("r".to_owned(), [None, Some(-5)])]);

    bench.store.0.lock().refuse = Some((7.0, RejectReason::TooOld));
    bench.send_under(&rules, vec![of("m", 0, 1.0), of("r", -9, 1.0), of("r", -1, 7.0)]).await.unwrap_err();
    assert_eq!(pushed().await, [("r".to_owned(), [Some(-9), Some(-5)])]);
}

#[tokio::test]
async fn the_standby_of_a_pair_keeps_its_source_current() {
    let bench = Bench::new();
    let sources = bench.source_rules();
    let rules = TenantRules { sources: Some(sources.clone()), ..bench.ha_rules() };
    bench.send_under(&rules, vec![of_replica("a", &[(NOW_MS - 5_000, 1.0)])]).await.unwrap();
    bench.send_under(&rules, vec![of_replica("b", &[(NOW_MS - 1_000, 2.0)])]).await.unwrap();
    assert_eq!(bench.values(), [1.0]);
    assert_eq!(reported(&sources).await, ("c -1000".to_owned(), None));
}
