use std::collections::BTreeMap;

use pharos_promql::ParserOptions;

use super::super::check::{UnknownKeys, read_groups};
use super::super::record::{Change, Part, Record, apply};
use super::*;

const MINUTE: i64 = 60_000;
const OUTAGE: OutageOptions = OutageOptions { tolerance_ms: 60 * MINUTE, grace_ms: 10 * MINUTE };

fn configured(rules: &str) -> ConfiguredGroup {
    let text = format!("groups: [{{name: g, rules: [{rules}]}}]");
    let group = read_groups(&text, UnknownKeys::Rejected, &ParserOptions::default()).unwrap().groups.remove(0);
    ConfiguredGroup { file: "f".into(), file_key: "f".into(), group, interval_ms: MINUTE }
}

/// Builds a group with one alert in each state, all active since 20 minutes before slot 0.
fn replicated(configured: &ConfiguredGroup) -> ReplicatedGroup {
    let rules = RuleIdentity::of(&configured.group).into_iter().map(|identity| Change::Rule { identity, from: None });
    let alert = |state: AlertState| {
        let over = (state == AlertState::Inactive).then_some(0);
        let fired_at = (state != AlertState::Pending).then_some(-5 * MINUTE);
        let alert = Alert { state, fired_at, resolved_at: over, ..Alert::pending_since(-20 * MINUTE) };
        let labels = LabelSet::from_pairs([("alertname", "A"), ("state", state.name())]);
        Change::Alert { rule: 0, labels, alert: Some(Arc::new(alert)) }
    };
    let alerts = [AlertState::Inactive, AlertState::Pending, AlertState::Firing].map(alert);
    let changes = rules.chain(alerts).collect();
    apply(None, &Record { before: None, slot: 0, part: Part::Whole, changes }).unwrap().unwrap()
}

fn alerts(rule: &RuleState) -> BTreeMap<&'static str, TimestampMs> {
    rule.alerts.values().map(|alert| (alert.state.name(), alert.active_at / MINUTE)).collect()
}

#[test]
fn a_new_leader_goes_on_with_all_alerts() {
    let configured = configured("{alert: A, expr: x, for: 45m}, {record: r, expr: x}");
    let replicated = replicated(&configured);
    let state = resume(&replicated, &configured, 2 * MINUTE, OUTAGE).unwrap();
    assert_eq!((state.slot, state.record_id), (Some(0), Some(replicated.record_id)));
    assert_eq!(alerts(&state.rules[0]), [("inactive", -20), ("pending", -20), ("firing", -20)].into());
    assert_eq!(state.rules[0].written.len(), 4, "two series of each that is not over");
}

#[test]
fn after_an_outage_alerts_go_on_unless_it_was_too_long() {
    for (hold, after, pending, firing) in [
        ("45m", 30, Some(-20 + 30), Some(-20)),
        ("5m", 30, Some(-20), Some(-20)),
        ("45m", 60, Some(-20 + 60), Some(-20)),
        ("45m", 61, None, None),
    ] {
        let configured = configured(&format!("{{alert: A, expr: x, for: {hold}}}"));
        let state = resume(&replicated(&configured), &configured, after * MINUTE, OUTAGE).unwrap();
        let there = [("inactive", Some(-20)), ("firing", firing)].into_iter();
        let there = there.filter_map(|(name, active_at)| Some((name, active_at?))).collect();
        assert_eq!((state.slot, alerts(&state.rules[0])), (None, there), "{hold} after {after}m");
        assert_eq!(state.rules[0].written.len(), 4, "the next evaluation ends what nobody finds again");
        let of = |name: &str| {
            let mut restored_alerts = state.rules[0].restored_alerts.iter();
            restored_alerts
                .find(|(labels, _)| labels.get("state") == Some(name))
                .map(|(_, alert)| alert.active_at / MINUTE)
        };
        assert_eq!((of("pending"), of("firing")), (pending, firing), "{hold} after {after}m");
    }
}

#[test]
fn after_a_short_outage_firing_alerts_wait_for_new_samples() {
    let configured = configured("{alert: A, expr: x, for: 45m}");
    let state = resume(&replicated(&configured), &configured, 4 * MINUTE, OUTAGE).unwrap();
    let held: Vec<_> =
        state.rules[0].restored_alerts.iter().map(|(labels, it)| (labels.get("state"), it.until)).collect();
    assert_eq!((held, state.rules[0].alerts.len()), (vec![(Some("firing"), 7 * MINUTE)], 3));
}

#[test]
fn a_second_outage_adds_to_the_first() {
    let configured = configured("{alert: A, expr: x, for: 45m}");
    let mut replicated = replicated(&configured);
    let labels = LabelSet::from_pairs([("alertname", "A"), ("of", "the first")]);
    let old = RestoredAlert { active_at: -30 * MINUTE, until: 1000 * MINUTE };
    replicated.rules[0].restored_alerts = Arc::new([(labels.clone(), old)].into());
    let restored_alerts =
        |after| resume(&replicated, &configured, after * MINUTE, OUTAGE).unwrap().rules[0].restored_alerts.clone();
    let soon = restored_alerts(2);
    let late = restored_alerts(30);
    let minutes = |alert: &RestoredAlert| (alert.active_at / MINUTE, alert.until / MINUTE);
    assert_eq!((soon.len(), minutes(&soon[&labels])), (1, (-30, 2 + 3)), "nobody waits as long as a wrong clock said");
    assert_eq!((late.len(), minutes(&late[&labels])), (3, (-30 + 30, 30 + 3)));
}

#[test]
fn rules_that_went_meanwhile_leave_their_alerts_and_series() {
    let replicated = replicated(&configured("{alert: A, expr: x}"));
    let state = resume(&replicated, &configured("{alert: B, expr: x}"), MINUTE, OUTAGE).unwrap();
    assert_eq!((state.orphans.len(), state.stale_series.len()), (2, 4), "nobody was told of the pending one");
    assert!(state.orphans.values().all(|alert| alert.state == AlertState::Inactive));
}

#[test]
fn nobody_waits_for_a_time_that_a_wrong_clock_has_shown() {
    let configured = configured("{alert: A, expr: x}");
    let state = resume(&replicated(&configured), &configured, -1000 * MINUTE, OUTAGE).unwrap();
    assert_eq!(state.slot, None);
    assert!(state.rules[0].alerts.values().all(|alert| alert.active_at == -1000 * MINUTE));
}
