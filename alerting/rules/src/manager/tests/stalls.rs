//! Tests of alerts while samples cannot be stored or rules cannot be evaluated.

use pharos_model::sample::stale_nan;

use super::*;
use crate::alert::AlertState::{self, Firing, Pending};
use crate::gap::{Cause, Gap};
use crate::late_sources::LateSources;
use crate::testing::RATIO;

impl Bench {
    /// Lets `seconds` pass as a gap, in which no rule can be evaluated.
    async fn pass_outage(&self, seconds: u64) {
        let from_ms = self.clock.now_ms();
        self.store.respond(Duration::ZERO, Some("no quorum"));
        self.pass(seconds).await;
        self.store.respond(Duration::ZERO, None);
        self.set_gap(Gap::closed(Cause::Outage, from_ms, self.clock.now_ms()));
    }

    fn set_gap(&self, gap: Gap) {
        *self.store.gaps.lock().unwrap() = vec![gap];
    }

    fn put_now(&self, label: &str, value: f64) {
        self.store.put("up", label, self.clock.now_ms(), value);
    }

    /// Returns the states of the alerts of the last rule, and its most severe warning.
    fn last_rule(&self) -> (Vec<AlertState>, Option<String>) {
        let rule = self.manager.states().remove(0).1.rules.pop().unwrap();
        (rule.alerts.values().map(|alert| alert.state).collect(), rule.missing_input().map(str::to_owned))
    }
}

#[tokio::test(start_paused = true)]
async fn after_an_outage_only_a_current_sample_fires_a_pending_alert() {
    let direct = "{alert: A, expr: up, for: 1m, labels: {severity: page}}";
    for rules in [direct, "{record: r, expr: up}, {alert: A, expr: r, for: 1m}"] {
        let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
        ["1", "2", "3"].into_iter().for_each(|label| bench.put_now(label, 1.0));
        bench.apply(rules).await;
        bench.pass(20).await;
        bench.pass_outage(125).await;
        bench.pass(50).await;
        let (states, warning) = bench.last_rule();
        assert_eq!(states, [Pending; 3], "{rules}");
        assert!(warning.as_ref().is_some_and(|it| it.contains("has no current sample")), "{warning:?}");

        bench.put_now("1", stale_nan());
        bench.put_now("2", 1.0);
        bench.pass(35).await;
        assert_eq!(bench.last_rule().0, [Firing, Pending], "{rules}");
        bench.pass(80).await;
        assert_eq!(bench.last_rule(), (vec![Firing; 2], None), "the hold is bounded: {rules}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_open_outage_holds_an_aggregate_for_a_bounded_time_if_some_of_its_series_go_on() {
    for goes_on in [true, false] {
        let bench = Bench::new();
        ["1", "2"].into_iter().for_each(|label| bench.put_now(label, 1.0));
        let from_ms = bench.clock.now_ms();
        bench.set_gap(Gap { is_open: true, ..Gap::closed(Cause::Outage, from_ms, from_ms + 3_600_000) });
        bench.pass(20).await;
        bench.apply("{alert: A, expr: count(up)}").await;

        let mut states = Vec::new();
        for _ in 0..4 {
            for _ in 0..14 {
                if goes_on {
                    bench.put_now("2", 1.0);
                }
                bench.pass(10).await;
            }
            states.push(bench.last_rule().0);
        }
        let at_last = if goes_on { vec![Firing] } else { Vec::new() };
        assert_eq!(states, [Vec::new(), Vec::new(), at_last.clone(), at_last], "every 140 s, goes on: {goes_on}");
    }
}

#[tokio::test(start_paused = true)]
async fn delayed_pushes_hold_only_a_series_that_lags_and_for_a_bounded_time() {
    let bench = Bench::new();
    let from_ms = bench.clock.now_ms();
    let cause = Cause::DelayedPushes { tenant: None };
    bench.set_gap(Gap { is_open: true, ..Gap::closed(cause, from_ms, from_ms + 3_600_000) });
    bench.pass(20).await;
    bench.apply("{alert: A, expr: up}").await;

    let mut alerts = Vec::new();
    for _ in 0..3 {
        for _ in 0..14 {
            // The first series is scraped, and the second is pushed late.
            bench.put_now("1", 1.0);
            bench.store.put("up", "2", bench.clock.now_ms() - 90_000, 1.0);
            bench.pass(10).await;
        }
        alerts.push(bench.last_rule().0.len());
    }
    assert_eq!(alerts, [1, 1, 2], "every 140 s");
}

#[tokio::test(start_paused = true)]
async fn no_change_of_the_leader_prolongs_a_hold() {
    let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
    let from_ms = bench.clock.now_ms();
    bench.set_gap(Gap {
        is_open: true,
        ..Gap::closed(Cause::DelayedPushes { tenant: None }, from_ms, from_ms + 3_600_000)
    });
    bench.pass(20).await;
    bench.apply("{alert: A, expr: late}").await;

    let mut alerts = Vec::new();
    for _ in 0..8 {
        bench.store.put("late", "1", bench.clock.now_ms() - 90_000, 1.0);
        bench.set_leader(false);
        bench.pass(5).await;
        bench.set_leader(true);
        bench.pass(35).await;
        alerts.push(bench.last_rule().0.len());
    }
    assert_eq!(alerts, [0, 0, 0, 0, 0, 0, 0, 1], "every 40 s");
}

#[tokio::test(start_paused = true)]
async fn a_delay_excuses_no_series_that_other_senders_have_left_behind() {
    for (lead_ms, expected) in [(60_000, Vec::new()), (70_000, vec![Firing])] {
        let bench = Bench::new();
        let now = bench.clock.now_ms();
        bench.set_gap(Gap {
            is_open: true,
            ..Gap::closed(Cause::DelayedPushes { tenant: None }, now - 80_000, now + 60_000)
        });
        bench.store.put("late", "1", now - 90_000, 1.0);
        let progress_ms = Some(now - 90_000 + lead_ms);
        let sources =
            LateSources { label: "site".into(), missing_from: Some([].into()), holds_from_ms: 0, progress_ms };
        *bench.store.late_sources.lock().unwrap() = vec![sources];

        bench.apply("{alert: A, expr: late}").await;
        bench.pass(30).await;
        assert_eq!(bench.last_rule().0, expected, "{lead_ms}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_ratio_waits_after_an_outage_only_if_one_side_alone_has_a_hole() {
    for (is_filled, expected) in [(true, Vec::new()), (false, vec![Firing])] {
        let bench = Bench::new();
        let now = bench.clock.now_ms();
        bench.set_gap(Gap::closed(Cause::Outage, now - 200_000, now - 1));
        ["scraped", "pushed"].into_iter().for_each(|name| bench.store.put(name, "1", now, 1.0));
        if is_filled {
            bench.store.put("pushed", "1", now - 30_000, 1.0);
        }

        bench.apply(&format!("{{alert: A, expr: '{RATIO}'}}")).await;
        bench.pass(30).await;
        assert_eq!(bench.last_rule().0, expected, "{is_filled}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_series_that_ends_during_a_chronic_delay_holds_no_aggregate_with_current_series() {
    for (delayed_for_ms, expected) in [(200_000, Vec::new()), (400_000, vec![Firing])] {
        let bench = Bench::new();
        let now = bench.clock.now_ms();
        let cause = Cause::DelayedPushes { tenant: None };
        bench.set_gap(Gap { is_open: true, ..Gap::closed(cause, now - delayed_for_ms, now + 3_600_000) });
        bench.put_now("1", 1.0);
        bench.store.put("up", "2", now - 90_000, 1.0);

        bench.apply("{alert: A, expr: count(up)}").await;
        bench.pass(30).await;
        assert_eq!(bench.last_rule().0, expected, "{delayed_for_ms}");
    }
}

#[tokio::test(start_paused = true)]
async fn short_delays_in_a_row_hold_an_alert_on_a_recorded_series_for_a_bounded_time() {
    let bench = Bench::new();
    let mut alerts = Vec::new();
    for round in 0..3 {
        for step in 0..12 {
            let now = bench.clock.now_ms();
            let delay = Gap::closed(Cause::DelayedPushes { tenant: None }, now - 46_000, now - 16_000);
            bench.store.gaps.lock().unwrap().push(delay);
            bench.put_now("1", 1.0);
            if (round, step) == (0, 0) {
                bench.apply("{record: r, expr: up}, {alert: A, expr: r}").await;
            }
            bench.pass(10).await;
        }
        alerts.push(bench.last_rule().0.len());
    }
    assert_eq!(alerts, [0, 0, 1], "every 120 s");
}

#[tokio::test(start_paused = true)]
async fn a_recording_rule_warns_while_it_may_read_a_gap() {
    let bench = Bench::new();
    bench.apply("{record: r, expr: up}").await;
    bench.pass(20).await;
    assert_eq!(bench.last_rule().1, None);

    bench.pass_outage(60).await;
    bench.pass(20).await;
    let warning = bench.last_rule().1;
    assert!(warning.as_ref().is_some_and(|it| it.contains("could not store all samples from")), "{warning:?}");
    bench.pass(120).await;
    assert_eq!(bench.last_rule().1, None);
}

#[tokio::test(start_paused = true)]
async fn a_sample_that_arrives_during_an_evaluation_does_not_vouch_for_an_older_one() {
    let bench = Bench::new();
    bench.put_now("1", 1.0);
    bench.apply("{alert: A, expr: up, for: 1m}, {alert: B, expr: up, for: 1m}").await;
    bench.pass(20).await;
    bench.pass_outage(125).await;
    pass_slot(&bench).await;

    bench.store.respond(Duration::from_secs(2), None);
    pass_slot(&bench).await;
    bench.store.put("up", "1", bench.clock.now_ms() - 100, stale_nan());
    bench.pass(8).await;
    assert_eq!(bench.last_rule(), (Vec::new(), None));
}

#[tokio::test(start_paused = true)]
async fn scrapes_that_pharos_fails_start_and_resolve_no_alert_for_a_bounded_time() {
    let bench = Bench::new();
    bench.put_now("1", 1.0);
    bench.apply("{alert: A, expr: up}").await;
    bench.pass(20).await;

    let now = bench.clock.now_ms();
    let cause = Cause::FailedScrapes { tenant: String::new(), job: String::new(), instance: String::new() };
    bench.set_gap(Gap { is_open: true, ..Gap::closed(cause, now, now) });
    bench.put_now("1", stale_nan());
    bench.put_now("2", 1.0);
    bench.pass(290).await;
    assert_eq!(bench.last_rule().0, [Firing]);
    bench.pass(30).await;
    assert_eq!(bench.last_rule().0, [AlertState::Inactive, Firing]);
}

#[tokio::test(start_paused = true)]
async fn a_replica_has_the_alerts_of_a_group_without_a_leader() {
    let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
    bench.apply("{alert: A, expr: up}").await;
    bench.pass(20).await;
    assert_eq!(bench.manager.replicated_alerts(), []);
    bench.set_leader(false);
    bench.pass(600).await;
    let last = bench.notified.0.lock().last().cloned().unwrap();
    let replicated = bench.manager.replicated_alerts().remove(0);
    assert_eq!((replicated.record, &replicated.alerts), (last.record, &last.alerts));
    assert!(replicated.slot <= last.slot);
}

#[tokio::test(start_paused = true)]
async fn a_restored_rule_is_stale_until_it_has_been_evaluated() {
    let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
    bench.apply("{alert: A, expr: up}").await;
    bench.pass(20).await;
    bench.set_leader(false);
    bench.pass(100).await;
    bench.store.respond(Duration::ZERO, Some("no quorum"));
    bench.set_leader(true);
    bench.pass(1).await;
    assert_eq!(bench.manager.stale_rules().len(), 1);
    bench.store.respond(Duration::ZERO, None);
    bench.pass(20).await;
    assert_eq!(bench.manager.stale_rules(), BTreeMap::new());
}

#[tokio::test(start_paused = true)]
async fn no_alert_is_resolved_while_samples_are_missing_but_new_ones_fire() {
    let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
    let states = || bench.notified().into_iter().map(|(_, fires)| fires).collect::<Vec<_>>();
    bench.apply("{alert: A, expr: up}").await;
    bench.pass(10).await;
    let now = bench.clock.now_ms();
    bench.set_gap(Gap { is_open: true, ..Gap::closed(Cause::Interruption, now, now) });
    bench.store.put("up", "1", bench.clock.now_ms(), stale_nan());
    bench.store.put("up", "2", bench.clock.now_ms(), 1.0);
    bench.pass(3600).await;
    assert_eq!(states(), [true, true]);
    bench.store.gaps.lock().unwrap().clear();
    bench.pass(10).await;
    assert_eq!(states(), [false, true]);
}

#[tokio::test(start_paused = true)]
async fn a_rule_is_stale_while_its_evaluations_fail_or_hang() {
    for (takes, failure) in [(0, Some("no quorum")), (200, None)] {
        let bench = Bench::new();
        bench.apply("{alert: A, expr: up}").await;
        bench.pass(100).await;
        bench.store.respond(Duration::from_secs(takes), failure);
        bench.pass(60).await;
        assert_eq!(bench.manager.stale_rules(), BTreeMap::new());
        bench.pass(40).await;
        assert_eq!(bench.manager.stale_rules(), [("f.yml;g".to_owned(), ["A".to_owned()].into())].into());
        bench.store.respond(Duration::ZERO, None);
        bench.pass(120).await;
        assert_eq!(bench.manager.stale_rules(), BTreeMap::new());
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_source_holds_only_its_own_alerts_and_is_named_in_new_ones() {
    let bench = Bench::new();
    bench.put_now("1", stale_nan());
    ["eu", "us"].into_iter().for_each(|label| bench.put_now(label, 1.0));
    bench.apply("{alert: A, expr: up, labels: {a: '{{ $labels.a }}'}}").await;
    bench.pass(20).await;

    let missing_from = Some([("us".to_owned(), bench.clock.now_ms())].into());
    *bench.store.late_sources.lock().unwrap() =
        vec![LateSources { label: "a".into(), missing_from, holds_from_ms: 0, progress_ms: None }];
    ["eu", "us"].into_iter().for_each(|label| bench.put_now(label, stale_nan()));
    bench.put_now("ap", 1.0);
    bench.pass(20).await;
    let (states, warning) = bench.last_rule();
    assert_eq!(states, [Firing, AlertState::Inactive, Firing]);
    assert!(warning.as_ref().is_some_and(|it| it.contains(r#"the source a="us" is late"#)), "{warning:?}");
    let alerts = bench.manager.states().remove(0).1.rules.remove(0).alerts;
    let named: Vec<_> = alerts.values().map(|alert| alert.annotations.get("late_sources")).collect();
    assert_eq!(named, [Some("us"), None, None]);

    bench.store.late_sources.lock().unwrap().clear();
    bench.pass(20).await;
    assert_eq!(bench.last_rule(), (vec![Firing, AlertState::Inactive, AlertState::Inactive], None));
}
