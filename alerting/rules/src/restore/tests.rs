use pharos_promql::ParserOptions;

use super::super::check::{UnknownKeys, read_groups};
use super::*;
use crate::testing::Metrics;

const MINUTE: i64 = 60_000;
const OUTAGE: OutageOptions = OutageOptions { tolerance_ms: 60 * MINUTE, grace_ms: 10 * MINUTE };

fn configured(rules: &str) -> ConfiguredGroup {
    let text = format!("groups: [{{name: g, rules: [{rules}]}}]");
    let group = read_groups(&text, UnknownKeys::Rejected, &ParserOptions::default()).unwrap().groups.remove(0);
    ConfiguredGroup { file: "f".into(), file_key: "f".into(), group, interval_ms: MINUTE }
}

/// Restores a group `after` minutes after an evaluation that wrote `series`. At that evaluation, the alert had been
/// active for 20 minutes.
fn restored(configured: &ConfiguredGroup, series: &[&[(&str, &str)]], after: i64) -> (GroupState, TimestampMs) {
    let last = configured.slots().newest(1_700_000_000_000);
    let active_at = last - 20 * MINUTE;
    let sample = |labels: &&[(&str, &str)]| {
        let labels = LabelSet::from_pairs(labels.iter().copied());
        let is_since = labels.metric_name() == Some(ALERTS_FOR_STATE);
        let value = if is_since { active_at.div_euclid(1000) as f64 } else { 1.0 };
        NewSample { labels, ts: last, point: Point::Float(value) }
    };
    let restorer = Restorer::new(configured, last + after * MINUTE + 10, OUTAGE);
    let (of_alerts, recorded) =
        series.iter().map(sample).partition(|sample: &NewSample| sample.labels.get(ALERT_NAME).is_some());
    (restorer.state(recorded, of_alerts), last)
}

const FIRING: &[(&str, &str)] = &[("__name__", "ALERTS"), ("alertname", "A"), ("alertstate", "firing"), ("i", "1")];
const PENDING: &[(&str, &str)] = &[("__name__", "ALERTS"), ("alertname", "A"), ("alertstate", "pending"), ("i", "1")];
const SINCE: &[(&str, &str)] = &[("__name__", "ALERTS_FOR_STATE"), ("alertname", "A"), ("i", "1")];

#[test]
fn another_node_goes_on_with_alerts_and_series() {
    let configured = configured("{alert: A, expr: x, for: 15m}, {record: r, expr: x, labels: {b: c}}");
    let (state, last) =
        restored(&configured, &[FIRING, SINCE, &[("__name__", "r"), ("b", "c")], &[("__name__", "r")]], 2);
    assert_eq!(state.slot, Some(last));
    let alert = state.rules[0].alerts.values().next().unwrap();
    assert_eq!(
        (alert.state, alert.active_at, alert.fired_at),
        (AlertState::Firing, last - 20 * MINUTE, Some(last - 5 * MINUTE))
    );
    assert_eq!([state.rules[0].written.len(), state.rules[1].written.len()], [2, 1], "one series is not of a rule");

    let (state, _) = restored(&configured, &[PENDING, SINCE], 2);
    assert_eq!(state.rules[0].alerts.values().next().unwrap().state, AlertState::Pending);
}

#[test]
fn an_ambiguous_alert_is_restored_to_every_rule_that_could_have_written_it() {
    let configured =
        configured("{alert: A, expr: x, for: 1h}, {alert: A, expr: y, for: 1h}, {alert: A, expr: z, labels: {i: '2'}}");
    let (state, last) = restored(&configured, &[PENDING, SINCE], 0);
    let restored_alerts: Vec<_> =
        state.rules.iter().map(|rule| rule.restored_alerts.values().next().map(|old| old.active_at)).collect();
    assert_eq!(restored_alerts, [Some(last - 20 * MINUTE), Some(last - 20 * MINUTE), None]);
    assert_eq!(state.stale_series.len(), 2);
}

#[test]
fn after_an_outage_pending_alerts_have_a_grace_period() {
    for (hold, after, active) in [
        ("15m", 30, Some(-20)),
        // Only 2 minutes of `for` were left, so the grace period of 10 minutes applies.
        ("22m", 30, Some(30 + 10 - 22)),
        ("45m", 30, Some(-20 + 30)),
        ("5m", 30, Some(-20)),
        ("45m", 61, None),
    ] {
        let (state, last) =
            restored(&configured(&format!("{{alert: A, expr: x, for: {hold}}}")), &[PENDING, SINCE], after);
        let active_at = state.rules[0].restored_alerts.values().next().map(|old| old.active_at);
        let minutes = active_at.map(|at| (at - last) / MINUTE);
        assert_eq!((state.slot, state.rules[0].alerts.len(), minutes), (None, 0, active), "{hold} after {after}m");
    }
    let late = configured("{alert: A, expr: x, for: 9m}");
    let rule = late.group.rules.iter().find_map(|rule| if let Rule::Alerting(rule) = rule { Some(rule) } else { None });
    assert_eq!(after_outage(rule.unwrap(), 0, MINUTE, 20 * MINUTE, OUTAGE), None, "its `for` is short");
}

#[test]
fn only_a_firing_alert_of_a_prometheus_waits_for_the_first_scrapes() {
    for (hold, wait_ms) in [("15m", PAUSE_MAX_MS), ("21m", RESUME_INTERVALS * MINUTE)] {
        let configured = configured(&format!("{{alert: A, expr: x, for: {hold}}}"));
        let ts = configured.slots().newest(1_700_000_000_000) + 1;
        let point = Point::Float(((ts - 20 * MINUTE) / 1000) as f64);
        let sample = NewSample { labels: LabelSet::from_pairs(SINCE.iter().copied()), ts, point };
        let now = ts + 2 * MINUTE;
        let restorer = Restorer::new(&configured, now, OUTAGE);
        let mut after_reload = GroupState::new(&configured.group);
        restorer.add_abandoned(&mut after_reload, &sample);
        let after_stop = restorer.state(Vec::new(), vec![sample]);
        for state in [after_reload, after_stop] {
            let until = state.rules[0].restored_alerts.values().next().map(|alert| alert.until);
            assert_eq!(until, Some(now + wait_ms), "for: {hold}");
        }
    }
}

#[tokio::test]
async fn the_series_of_a_cluster_with_the_same_rule_file_are_not_taken_over() {
    let configured = configured("{alert: A, expr: up}, {record: r, expr: up}");
    let last = configured.slots().newest(1_700_000_000_000);
    let store = Metrics::default();
    store.put("up", "own", last - 1, 1.0);
    for writer in ["own", "other"] {
        let of_alert = [("a", writer), ("alertname", "A")];
        store.put("r", writer, last, 1.0);
        store.put_series(LabelSet::from_pairs(of_alert).with(METRIC_NAME, ALERTS_FOR_STATE), last, 0.0);
        store.put_series(
            LabelSet::from_pairs(of_alert).with(METRIC_NAME, ALERTS).with("alertstate", "firing"),
            last,
            1.0,
        );
    }

    let state = restore(&configured, &store, last + 10, OUTAGE, Some(&BTreeSet::new())).await.unwrap();
    let open = state.open_series();
    let series = open.iter().chain(state.rules[0].alerts.keys());
    assert_eq!(Vec::from_iter(series.map(|labels| labels.get_or_empty("a"))), ["own"; 4]);
}

#[test]
fn names_are_found_whatever_they_are_made_of() {
    let name = "job:a.b_c{d}|e-f é";
    assert!(Matcher::new(MatchOp::Regex, "a", escaped(name)).unwrap().matches(name));
}
