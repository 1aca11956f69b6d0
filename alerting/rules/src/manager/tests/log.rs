//! Tests that a group's state in the Raft log survives faults, reloads and leader changes.

use pharos_model::sample::stale_nan;

use super::*;
use crate::status::RuleStatus;

/// Moves the leadership to another node for a moment.
async fn change_leader(bench: &Bench) {
    bench.set_leader(false);
    bench.pass(1).await;
    bench.set_leader(true);
    pass_slot(bench).await;
}

#[tokio::test(start_paused = true)]
async fn alerts_of_before_an_outage_outlive_a_change_of_leader_after_it() {
    let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
    bench.apply("{alert: A, expr: up}, {alert: B, expr: up, for: 15m}").await;
    bench.pass(14 * 60).await;
    bench.set_leader(false);
    bench.store.put("up", "1", bench.clock.now_ms(), stale_nan());
    bench.pass(20 * 60).await;
    bench.set_leader(true);
    pass_slot(&bench).await;
    change_leader(&bench).await;
    let fires = r#"{a="1", alertname="A"}"#.to_owned();
    assert_eq!(bench.notified(), [(fires.clone(), true)], "its target was not scraped yet");
    // The other alert is pending for the grace period of 10 minutes, not for the full 15 minutes again.
    bench.store.put("up", "1", bench.clock.now_ms(), 1.0);
    bench.pass(9 * 60).await;
    assert_eq!(bench.notified().len(), 1);
    bench.pass(80).await;
    assert_eq!(bench.notified(), [(fires, true), (r#"{a="1", alertname="B"}"#.to_owned(), true)]);
}

#[tokio::test(start_paused = true)]
async fn a_group_whose_first_state_was_cut_off_goes_on_with_its_series() {
    let log = Arc::new(InMemoryLog::default());
    let bench = Bench::with(Some(log.clone()));
    let text = "x".repeat(60_000);
    let rule = |at| format!("{{alert: A{at}, expr: up, for: 55s, annotations: {{a: {text}}}}}");
    bench.apply(&(0..20).map(rule).collect::<Vec<_>>().join(", ")).await;
    bench.pass(30).await;
    bench.set_leader(false);
    tokio::time::sleep(Duration::from_millis(1)).await;
    log.clear();
    log.fail_after(1, WriteError::UnknownOutcome("no majority".to_owned()));
    bench.set_leader(true);
    pass_slot(&bench).await;
    assert!(log.known("f.yml", "g").is_some(), "one record of two is there");
    log.work();
    bench.pass(35).await;
    assert_eq!(bench.notified().len(), 20, "all of them have lasted for a minute");
    assert_eq!(log.known("f.yml", "g").unwrap().rules.iter().filter(|rule| rule.alerts.len() == 1).count(), 20);
}

#[tokio::test(start_paused = true)]
async fn a_group_may_have_more_rules_than_a_record_can_carry() {
    let log = Arc::new(InMemoryLog::default());
    let bench = Bench::with(Some(log.clone()));
    let text = "x".repeat(60_000);
    let mut rules: Vec<String> =
        (0..20).map(|at| format!("{{record: r{at}, expr: up, labels: {{l: {text}}}}}")).collect();
    rules.push("{alert: A, expr: up, for: 35s}".to_owned());
    bench.apply(&rules.join(", ")).await;
    bench.pass(20).await;
    assert!(bench.samples("r0") > 0 && bench.samples("r19") > 0);
    rules.reverse();
    bench.apply(&rules.join(", ")).await;
    pass_slot(&bench).await;
    change_leader(&bench).await;
    bench.pass(10).await;
    assert_eq!(bench.notified().len(), 1, "`for` goes on");
    assert_eq!(log.known("f.yml", "g").unwrap().rules.len(), 21);
}

#[tokio::test(start_paused = true)]
async fn a_reload_while_a_group_is_restored_leaves_no_hole_in_its_series() {
    let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
    bench.apply("{record: r, expr: up}").await;
    bench.pass(20).await;
    bench.set_leader(false);
    bench.pass(40).await;
    bench.store.respond(Duration::from_secs(30), None);
    bench.set_leader(true);
    bench.pass(1).await;
    bench.apply("{record: r, expr: up}, {record: s, expr: up}").await;
    bench.store.respond(Duration::ZERO, None);
    bench.pass(50).await;
    let written = bench.store.written("r").remove(0);
    let times: Vec<i64> = written[written.find('}').unwrap() + 2..]
        .split(", ")
        .map(|sample| sample.split_once(' ').unwrap().0.parse().unwrap())
        .collect();
    assert!(times.len() > 9 && times.windows(2).all(|pair| pair[1] - pair[0] == 10_000), "{times:?}");
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_added_again_at_once_is_not_forgotten() {
    let log = Arc::new(InMemoryLog::default());
    let bench = Bench::with(Some(log.clone()));
    bench.apply("{alert: A, expr: up}").await;
    pass_slot(&bench).await;
    let before = log.known("f.yml", "g").unwrap().record_id;
    bench.apply("").await;
    bench.pass(2).await;
    bench.apply("{alert: A, expr: up}").await;
    bench.pass(20).await;
    assert_eq!(log.known("f.yml", "g").map(|group| group.record_id), Some(before));
}

#[tokio::test(start_paused = true)]
async fn alerts_fire_while_the_disk_is_full() {
    let log = Arc::new(InMemoryLog::default());
    let bench = Bench::with(Some(log.clone()));
    bench.apply("{alert: A, expr: up, for: 15s}").await;
    pass_slot(&bench).await;
    log.fail_after(0, WriteError::DiskFull("no room on disk".to_owned()));
    bench.pass(20).await;
    assert_eq!(bench.notified(), [(r#"{a="1", alertname="A"}"#.to_owned(), true)]);
    log.work();
    pass_slot(&bench).await;
    change_leader(&bench).await;
    let alerts = log.known("f.yml", "g").unwrap().rules[0].alerts.clone();
    let fired_at = alerts.values().next().unwrap().fired_at.unwrap();
    assert!(bench.clock.now_ms() - fired_at > 20_000, "the log has heard since when it fires");
}

#[tokio::test(start_paused = true)]
async fn samples_of_a_slot_that_came_no_further_than_the_log_are_written_by_the_next_leader() {
    let log = Arc::new(InMemoryLog::default());
    let bench = Bench::with(Some(log.clone()));
    bench.apply("{record: r, expr: up}").await;
    pass_slot(&bench).await;
    bench.set_leader(false);
    pass_slot(&bench).await;
    // The node that evaluated this slot died before it wrote the samples.
    let before = log.known("f.yml", "g").unwrap().record_id;
    let record = Record { before: Some(before), slot: before.slot + 10_000, part: Part::Whole, changes: Vec::new() };
    log.write("f.yml", "g", record).await.unwrap();
    bench.set_leader(true);
    bench.pass(1).await;
    assert_eq!(bench.samples("r"), 2, "{:?}", bench.store.written("r"));
    pass_slot(&bench).await;
    assert_eq!(bench.samples("r"), 3);
}

#[tokio::test(start_paused = true)]
async fn a_second_restart_soon_after_an_outage_ends_no_alert() {
    let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
    bench.apply("{alert: A, expr: up}").await;
    pass_slot(&bench).await;
    bench.store.put("up", "1", bench.clock.now_ms(), stale_nan());
    for minutes in [20, 1] {
        bench.set_leader(false);
        bench.pass(minutes * 60).await;
        bench.set_leader(true);
        pass_slot(&bench).await;
        assert!(bench.notified()[0].1, "after {minutes} minutes: its target was not scraped yet");
    }
    bench.pass(40).await;
    assert!(!bench.notified()[0].1);
}

#[tokio::test(start_paused = true)]
async fn a_late_sample_makes_no_rule_fail_when_the_leader_changes() {
    let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
    bench.apply("{record: r, expr: up}").await;
    pass_slot(&bench).await;
    bench.set_leader(false);
    bench.pass(1).await;
    // The sample has a timestamp before the slot.
    bench.store.put("up", "1", bench.clock.now_ms() - 1500, 2.0);
    bench.set_leader(true);
    bench.pass(1).await;
    let evaluated_group = bench.manager.evaluated_here(&Selection::EVERYTHING).remove(0).status;
    let RuleStatus::Recording(rule) = &evaluated_group.rules[0] else { panic!("{evaluated_group:?}") };
    assert_eq!((&*rule.evaluated.health, &*rule.evaluated.last_error), ("ok", ""));
    bench.store.put("up", "1", bench.clock.now_ms(), stale_nan());
    pass_slot(&bench).await;
    assert!(bench.has_ended("r"), "{:?}", bench.store.written("r"));
}

#[tokio::test(start_paused = true)]
async fn an_alert_that_fires_as_its_group_changes_leader_is_sent_at_once() {
    let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
    bench.apply("{alert: A, expr: down}").await;
    pass_slot(&bench).await;
    bench.set_leader(false);
    bench.store.put("down", "1", bench.clock.now_ms(), 1.0);
    // The next leader starts after the slot has begun, and first sends the previous leader's alerts.
    bench.pass(10).await;
    bench.set_leader(true);
    bench.pass(1).await;
    assert_eq!(bench.notified(), [(r#"{a="1", alertname="A"}"#.to_owned(), true)]);
}

#[tokio::test(start_paused = true)]
async fn no_alert_is_resolved_before_the_first_evaluation_after_a_long_outage() {
    let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
    bench.apply("{alert: A, expr: up}").await;
    pass_slot(&bench).await;
    bench.set_leader(false);
    bench.pass(2 * 3600).await;
    bench.store.put("up", "1", bench.clock.now_ms(), 1.0);
    let before = bench.notified.0.lock().len();
    bench.store.respond(Duration::from_secs(25), None);
    bench.set_leader(true);
    bench.pass(60).await;
    let notified = bench.notified.0.lock()[before..].to_vec();
    assert!(!notified.is_empty() && notified.iter().all(|batch| batch.alerts.len() == 1), "{notified:?}");
}

#[tokio::test(start_paused = true)]
async fn notifiers_get_alerts_while_series_cannot_be_read() {
    let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
    bench.apply("{alert: A, expr: up}, {record: r, expr: up}").await;
    pass_slot(&bench).await;
    bench.set_leader(false);
    pass_slot(&bench).await;
    bench.store.respond(Duration::from_secs(3600), None);
    let before = bench.notified.0.lock().len();
    bench.set_leader(true);
    bench.pass(100).await;
    let notified = bench.notified.0.lock()[before..].to_vec();
    assert!(notified.len() >= 10 && notified.iter().all(|batch| batch.alerts.len() == 1), "{notified:?}");
}

#[tokio::test(start_paused = true)]
async fn a_slot_of_a_clock_that_was_ahead_does_not_stay_in_the_log() {
    let log = Arc::new(InMemoryLog::default());
    let bench = Bench::with(Some(log.clone()));
    bench.apply("{record: r, expr: up}").await;
    pass_slot(&bench).await;
    bench.set_leader(false);
    bench.pass(1).await;
    let before = log.known("f.yml", "g").unwrap().record_id;
    let record = Record { before: Some(before), slot: before.slot + 7_200_000, part: Part::Whole, changes: Vec::new() };
    log.write("f.yml", "g", record).await.unwrap();
    bench.set_leader(true);
    bench.pass(20).await;
    let slot = log.known("f.yml", "g").unwrap().record_id.slot;
    assert!(slot <= bench.clock.now_ms(), "{slot}");
}

#[tokio::test(start_paused = true)]
async fn a_group_is_evaluated_after_the_clock_was_set_back() {
    let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
    bench.apply("{alert: A, expr: up}, {alert: B, expr: down, for: 15s}").await;
    bench.clock.ahead_ms.store(7_200_000, Ordering::SeqCst);
    bench.store.put("up", "1", bench.clock.now_ms(), 1.0);
    bench.pass(30).await;
    assert_eq!(bench.notified().len(), 1);
    bench.clock.ahead_ms.store(0, Ordering::SeqCst);
    bench.store.put("down", "1", bench.clock.now_ms(), 1.0);
    bench.pass(50).await;
    let fires = |name: &str| (format!(r#"{{a="1", alertname="{name}"}}"#), true);
    assert_eq!(bench.notified(), [fires("A"), fires("B")]);
}

#[tokio::test(start_paused = true)]
async fn no_rule_is_evaluated_at_a_time_before_a_restore() {
    let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
    bench.apply("{record: r, expr: up}, {alert: A, expr: up}").await;
    pass_slot(&bench).await;
    bench.manager.stop().await;
    let written = |bench: &Bench| [bench.store.written("r"), bench.store.written("ALERTS")];
    let restored = written(&bench);
    bench.pass(65).await;
    // A restore brings back the older samples, but not the state of rules.
    let ports = Ports { log: Some(Arc::new(InMemoryLog::default())), ..bench.manager.ports.clone() };
    let bench = Bench { manager: RuleManager::new(ports), ..bench };
    bench.apply("{record: r, expr: up}, {alert: A, expr: up}").await;
    bench.pass(1).await;
    assert_eq!(written(&bench), restored);
    pass_slot(&bench).await;
    assert_eq!(bench.samples("r"), 2);
    assert!(bench.notified()[0].1);
}

#[tokio::test(start_paused = true)]
async fn an_outage_of_all_nodes_leaves_a_gap_in_recorded_series() {
    let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
    bench.apply("{record: r, expr: up}").await;
    pass_slot(&bench).await;
    bench.manager.stop().await;
    bench.pass(65).await;
    let bench = Bench { manager: RuleManager::new(bench.manager.ports.clone()), ..bench };
    bench.apply("{record: r, expr: up}").await;
    bench.pass(1).await;
    assert_eq!(bench.samples("r"), 1, "{:?}", bench.store.written("r"));
    pass_slot(&bench).await;
    assert_eq!(bench.samples("r"), 2);
}

#[tokio::test(start_paused = true)]
async fn no_slot_from_before_a_recovery_is_evaluated_or_repeated() {
    for is_new_process in [false, true] {
        let log = Arc::new(InMemoryLog::default());
        let mut bench = Bench::with(Some(log.clone()));
        bench.apply("{record: r, expr: up}").await;
        pass_slot(&bench).await;
        bench.set_leader(false);
        // The next slot was committed, but its samples are lost.
        let before = log.known("f.yml", "g").unwrap().record_id;
        let slot = before.slot + 10_000;
        let record = Record { before: Some(before), slot, part: Part::Whole, changes: Vec::new() };
        log.write("f.yml", "g", record).await.unwrap();
        bench.pass(35).await;
        if is_new_process {
            bench.manager.stop().await;
            bench.manager = RuleManager::new(bench.manager.ports.clone());
            bench.apply("{record: r, expr: up}").await;
        } else {
            *bench.leadership.recovered_at.lock() = Some(bench.clock.monotonic());
        }
        bench.set_leader(true);
        bench.pass(1).await;
        assert_eq!(bench.samples("r"), 1, "{is_new_process}: {:?}", bench.store.written("r"));
        pass_slot(&bench).await;
        assert_eq!(bench.samples("r"), 2, "{is_new_process}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_offset_that_reaches_back_before_a_recovery_holds_up_only_recording_rules() {
    for has_recovered in [false, true] {
        let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
        pass_slot(&bench).await;
        *bench.leadership.recovered_at.lock() = has_recovered.then(|| bench.clock.monotonic());
        bench.apply_group("query_offset: 35s, rules: [{record: r, expr: up}, {alert: A, expr: up}]").await;
        pass_slot(&bench).await;
        assert_eq!(bench.notified(), [(r#"{a="1", alertname="A"}"#.to_owned(), true)]);
        // The new leader would repeat the first slot.
        change_leader(&bench).await;
        pass_slot(&bench).await;
        assert_eq!(bench.samples("r"), if has_recovered { 0 } else { 3 });
        pass_slot(&bench).await;
        assert_eq!(bench.samples("r"), if has_recovered { 1 } else { 4 });
    }
}

#[tokio::test(start_paused = true)]
async fn evaluations_that_a_new_leader_does_not_fill_count_as_missed() {
    // Without a recent sample, up to five evaluations after the last record cannot be told from missed ones.
    for (rule, seconds, expected) in [
        ("{record: r, expr: up}", 50, 0.0..=0.0),
        ("{record: r, expr: up}", 200, 9.0..=9.0),
        ("{record: r, expr: up}", 600, 55.0..=60.0),
        ("{alert: A, expr: missing}", 1, 0.0..=0.0),
        ("{alert: A, expr: missing}", 200, 14.0..=19.0),
    ] {
        let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
        bench.apply(rule).await;
        bench.pass(50).await;
        bench.set_leader(false);
        bench.pass(seconds).await;
        bench.set_leader(true);
        bench.pass(20).await;
        let missed = bench.metric("prometheus_rule_group_iterations_missed_total").unwrap();
        assert!(expected.contains(&missed), "{rule} after {seconds} s: {missed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_ends_the_unlisted_series_of_a_removed_rule() {
    let bench = Bench::with(Some(Arc::new(InMemoryLog::default())));
    let too_long = "x".repeat(2000);
    bench.apply(&format!("{{record: r, expr: up, labels: {{l: {too_long}}}}}, {{record: s, expr: up}}")).await;
    bench.pass(20).await;
    bench.set_leader(false);
    bench.pass(1).await;
    bench.apply("{record: s, expr: up}").await;
    bench.set_leader(true);
    bench.pass(20).await;
    assert!(bench.store.written("r")[0].ends_with("stale"));
}
