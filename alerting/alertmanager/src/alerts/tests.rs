//! Tests of posted alerts and alerts from rules. Times are minutes within one hour.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_model::LabelSet;

use super::limits::FiringCounts;
use super::merge::{AcceptOptions, InvalidAlert, PostedAlert, merge};
use super::store::{AsOfEvaluation, DigestMatch, Limits, RuleGroupAlerts, Store};
use super::{Alert, Annotations, AsOf, End, UtcOffsets, digest};

const MINUTE: i64 = 60_000;
const RESOLVE_TIMEOUT: i64 = 5;

fn at(minute: i64) -> AsOf {
    AsOf { now: minute * MINUTE, has_quorum: true }
}

fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn posted(start: Option<i64>, end: Option<i64>) -> PostedAlert {
    PostedAlert {
        labels: map(&[("alertname", "Down"), ("job", "a")]),
        starts_at: start.map(|minute| minute * MINUTE),
        ends_at: end.map(|minute| minute * MINUTE),
        ..PostedAlert::default()
    }
}

fn accept_options(minute: i64) -> AcceptOptions {
    AcceptOptions { now: minute * MINUTE, resolve_timeout_ms: RESOLVE_TIMEOUT * MINUTE, legacy_names: false }
}

/// Merges reports of an alert in order, each given as `(minute, start, end)`.
fn after(sources: &[(i64, Option<i64>, Option<i64>)]) -> (i64, End) {
    let taken = sources.iter().map(|(now, start, end)| posted(*start, *end).accept(accept_options(*now)).unwrap());
    let alert = taken.reduce(|known, new| merge(&known, &new)).unwrap();
    (alert.starts_at / MINUTE, alert.end)
}

fn of_rule(job: &str, start: i64, end: End) -> Arc<Alert> {
    Arc::new(Alert {
        labels: LabelSet::from_pairs([("alertname", "Down"), ("job", job)]),
        annotations: Annotations::default(),
        starts_at: start * MINUTE,
        end,
        generator_url: Arc::default(),
        updated_at: 0,
        offsets: Default::default(),
        rule_labels: None,
    })
}

fn at_slot(slot: i64) -> AsOfEvaluation {
    AsOfEvaluation { record: 0, slot }
}

/// Builds the complete set of a rule group's alerts at an evaluation.
fn all<const N: usize>(as_of: AsOfEvaluation, alerts: [Arc<Alert>; N]) -> RuleGroupAlerts {
    RuleGroupAlerts { as_of, digest: Some(digest(&alerts)), alerts: alerts.into() }
}

#[test]
fn missing_times_are_filled_in() {
    assert_eq!(after(&[(10, None, None)]), (10, End::TimesOutAt(15 * MINUTE)));
    assert_eq!(after(&[(10, Some(3), None)]), (3, End::TimesOutAt(15 * MINUTE)));
    assert_eq!(after(&[(10, None, Some(8))]), (8, End::Resolved(8 * MINUTE)));
    assert_eq!(after(&[(10, None, Some(14))]), (10, End::ExpiresAt(14 * MINUTE)), "it fires now");
    assert_eq!(after(&[(10, Some(3), Some(14))]), (3, End::ExpiresAt(14 * MINUTE)));
}

#[test]
fn the_zero_time_of_go_is_no_time() {
    let zero = PostedAlert { ends_at: Some(-62_135_596_800_000), ..posted(Some(3), None) };
    assert_eq!(zero.accept(accept_options(10)).unwrap().end, End::TimesOutAt(15 * MINUTE));
}

#[test]
fn invalid_alerts_are_rejected_with_the_reason() {
    let rejected = |change: fn(&mut PostedAlert)| {
        let mut alert = posted(None, None);
        change(&mut alert);
        alert.accept(AcceptOptions { legacy_names: true, ..accept_options(10) }).unwrap_err().to_string()
    };
    assert_eq!(rejected(|it| it.labels = map(&[("a", "")])), "at least one label pair required");
    assert_eq!(rejected(|it| it.labels = map(&[("", "b")])), "invalid label set: invalid name \"\"");
    assert_eq!(rejected(|it| it.labels = map(&[("grün", "b")])), "invalid label set: invalid name \"grün\"");
    assert_eq!(rejected(|it| it.annotations = map(&[("a-b", "")])), "invalid annotations: invalid name \"a-b\"");
    let backwards = posted(Some(9), Some(8)).accept(accept_options(10));
    assert_eq!(backwards, Err(InvalidAlert::EndsBeforeStart));
    let too_late = posted(Some(20), None).accept(accept_options(10));
    assert_eq!(too_late, Err(InvalidAlert::EndsBeforeStart), "its guessed end is before its start");
}

#[test]
fn reports_that_overlap_are_one_firing() {
    assert_eq!(after(&[(10, Some(3), None), (12, Some(8), None)]), (3, End::TimesOutAt(17 * MINUTE)));
    assert_eq!(after(&[(10, Some(3), None), (12, None, Some(11))]), (3, End::Resolved(11 * MINUTE)));
    // The alert fires again after it was resolved.
    assert_eq!(after(&[(10, Some(3), Some(9)), (12, Some(11), None)]), (11, End::TimesOutAt(17 * MINUTE)));
}

#[test]
fn a_guessed_end_does_not_shorten_a_given_one() {
    let given = (10, Some(3), Some(40));
    assert_eq!(after(&[given, (12, Some(3), None)]), (3, End::ExpiresAt(40 * MINUTE)));
    assert_eq!(after(&[given, (12, Some(3), None), (13, Some(3), None)]), (3, End::ExpiresAt(40 * MINUTE)));
    assert_eq!(after(&[given, (12, Some(3), Some(12))]), (3, End::Resolved(12 * MINUTE)), "its word does");
}

#[test]
fn an_older_report_that_arrives_late_changes_nothing() {
    let firing = posted(Some(3), None).accept(accept_options(10)).unwrap();
    let over = posted(Some(3), Some(11)).accept(accept_options(12)).unwrap();
    assert_eq!(merge(&over, &firing), merge(&firing, &over));
    assert_eq!(merge(&over, &firing).end, End::Resolved(11 * MINUTE));
}

#[test]
fn the_newer_report_has_the_text() {
    let old = posted(Some(3), None);
    let new = PostedAlert { annotations: map(&[("value", "7"), ("empty", "")]), ..old.clone() };
    let merged = merge(&old.accept(accept_options(10)).unwrap(), &new.accept(accept_options(11)).unwrap());
    assert_eq!(merged.annotations.to_map(), map(&[("value", "7"), ("empty", "")]));
}

#[test]
fn an_alert_that_is_not_reported_again_expires_with_or_without_a_quorum() {
    let alert = posted(Some(3), None).accept(accept_options(10)).unwrap();
    for has_quorum in [true, false] {
        assert!(alert.fires(AsOf { has_quorum, ..at(14) }));
        assert!(!alert.fires(AsOf { has_quorum, ..at(15) }));
    }
}

#[test]
fn an_end_counts_on_every_node_though_its_source_never_named_a_start() {
    let mut one = Store::default();
    let mut other = Store::default();
    let post = |store: &mut Store, now, end| {
        store.post(posted(None, Some(end)).accept(accept_options(now)).unwrap(), at(now)).unwrap()
    };
    other.merge_posted(post(&mut one, 10, 14), at(10)).expect("it is new");
    let changes = one.newest_change();
    other.merge_posted(post(&mut one, 11, 15), at(11)).expect("it goes on");
    assert_eq!(one.newest_change(), changes, "that is no news for the disk");
    let over = post(&mut other, 12, 12);
    // The node that accepts the last report has a clock that is ahead.
    post(&mut one, 13, 17);
    one.merge_posted(over, at(13)).expect("it is over");
    assert!(!one.iter(at(13)).any(|alert| alert.fires(at(13))));
    one.merge_posted(post(&mut other, 13, 17), at(13)).expect("it fires again");
    assert!(one.iter(at(13)).all(|alert| alert.fires(at(13))));
}

#[test]
fn the_limit_drops_new_alerts_of_a_name_and_renews_old_ones() {
    let mut store = Store::new(Limits { per_alertname: 1, ..Limits::default() });
    let alert = |job: &str, now| {
        let labels = map(&[("alertname", "Down"), ("job", job)]);
        PostedAlert { labels, ..PostedAlert::default() }.accept(accept_options(now)).unwrap()
    };
    store.post(alert("a", 10), at(10)).unwrap();
    let rejected = store.post(alert("b", 11), at(11)).unwrap_err();
    assert_eq!(rejected.to_string(), "the limit of 1 firing alerts named `Down` has been reached");
    store.post(alert("a", 12), at(12)).unwrap();
    store.post(alert("b", 17), at(17)).expect("the first one is over");
}

fn with_note(job: &str, note_bytes: usize) -> PostedAlert {
    let labels = map(&[("alertname", "Down"), ("job", job)]);
    let annotations = map(&[("note", &"x".repeat(note_bytes))]);
    PostedAlert { labels, annotations, ..PostedAlert::default() }
}

#[test]
fn the_limit_of_a_name_follows_changes_within_one_request() {
    let mut store = Store::new(Limits { per_alertname: 2, ..Limits::default() });
    let mut post = |alert: PostedAlert| store.post(alert.accept(accept_options(10)).unwrap(), at(10)).is_ok();
    assert_eq!(
        ["a", "b", "c"].map(|job| post(PostedAlert { starts_at: Some(1), ..with_note(job, 1) })),
        [true, true, false]
    );
    assert!(post(PostedAlert { starts_at: Some(1), ends_at: Some(2), ..with_note("a", 1) }));
    assert_eq!(["c", "d"].map(|job| post(with_note(job, 1))), [true, false]);
}

#[test]
fn the_limit_of_a_name_reads_each_alert_once_however_many_requests_follow() {
    let alert = |end| Alert { end, ..posted(None, None).accept(accept_options(0)).unwrap() };
    let mut alerts: Vec<_> = (1..=20).map(|minute| alert(End::ExpiresAt(minute * MINUTE))).collect();
    alerts.extend([End::Open, End::Resolved(0), End::TimesOutAt(5 * MINUTE)].map(alert));
    let mut counts = FiringCounts::default();
    let mut read = 0;

    // The clock is set back twice, and each request renews or resolves one alert.
    for (index, minute) in [0, 1, 5, 5, 12, 3, 25, 0, 20].into_iter().enumerate() {
        let firing = counts.get("Down", minute * MINUTE, alerts.iter().inspect(|_| read += 1));
        assert_eq!(firing, alerts.iter().filter(|alert| alert.fires(at(minute))).count(), "minute {minute}");

        let new = alert(if minute == 5 { End::Resolved(0) } else { End::ExpiresAt((minute + 7) * MINUTE) });
        counts.replace("Down", Some(&alerts[index]), Some(&new));
        alerts[index] = new;
    }
    assert_eq!(read, alerts.len());
}

#[test]
fn an_oversized_alert_is_invalid() {
    let error = with_note("a", 256 << 10).accept(accept_options(10)).unwrap_err().to_string();
    assert!(error.ends_with("(limit: 262144 bytes)"), "{error}");
    let labels = (0..4097).map(|label| (format!("l{label}"), "v".to_owned())).collect();
    let error = PostedAlert { labels, ..PostedAlert::default() }.accept(accept_options(10)).unwrap_err();
    assert_eq!(error.to_string(), "the alert has 4097 labels or annotations (limit: 4096 of each)");
}

#[test]
fn at_the_total_count_a_new_alert_is_refused_until_another_is_removed() {
    let mut store = Store::new(Limits { count: 1, ..Limits::default() });
    let post =
        |store: &mut Store, job, now| store.post(with_note(job, 1).accept(accept_options(now)).unwrap(), at(now));
    let first = post(&mut store, "a", 10).unwrap();
    assert_eq!(post(&mut store, "b", 11).unwrap_err().to_string(), "the limit of 1 posted alerts has been reached");
    post(&mut store, "a", 12).unwrap();
    store.remove_posted(&first.alert.labels);
    post(&mut store, "b", 13).unwrap();
}

#[test]
fn at_the_total_size_new_alerts_are_refused_and_known_ones_are_renewed() {
    let mut store = Store::new(Limits { total_bytes: 25_000, ..Limits::default() });
    let post = |store: &mut Store, job, bytes, now| {
        store.post(with_note(job, bytes).accept(accept_options(now)).unwrap(), at(now))
    };
    post(&mut store, "a", 10_000, 10).unwrap();
    post(&mut store, "b", 10_000, 10).unwrap();
    let refused = post(&mut store, "c", 10_000, 10).unwrap_err().to_string();
    assert!(refused.contains("limit of 25000 bytes"), "{refused}");
    let renewed = post(&mut store, "a", 100_000, 12).unwrap().alert;
    assert_eq!((renewed.updated_at, renewed.annotations.get("note").unwrap().len()), (at(12).now, 10_000));
    store.forget_resolved(at(1000), false, |_| false);
    post(&mut store, "c", 24_000, 1000).expect("the others are forgotten");
}

#[test]
fn resolved_alerts_are_forgotten_and_firing_ones_are_not() {
    let mut store = Store::default();
    store.post(posted(Some(3), Some(9)).accept(accept_options(10)).unwrap(), at(10)).unwrap();
    store.replace_rule_group("rules.yml;a", &all(at_slot(1), [of_rule("b", 3, End::Open)]));
    store.forget_resolved(at(23), false, |_| false);
    assert_eq!(store.iter(at(23)).count(), 2, "others may have missed its end");
    store.forget_resolved(at(24), false, |_| false);
    let left: Vec<_> = store.iter(at(24)).map(|alert| alert.labels.get_or_empty("job")).collect();
    assert_eq!(left, ["b"]);
}

#[test]
fn the_newest_slot_of_a_rule_group_counts() {
    let mut store = Store::default();
    assert!(store.replace_rule_group("g", &all(at_slot(2), [of_rule("a", 2, End::Open)])).is_some());
    assert!(
        store.replace_rule_group("g", &all(at_slot(1), [of_rule("a", 1, End::Resolved(MINUTE))])).is_none(),
        "an old end overtakes no new start"
    );
    assert!(store.replace_rule_group("g", &all(at_slot(2), [])).is_none());
    let labels = of_rule("a", 0, End::Open).labels.clone();
    assert_eq!(store.get(&labels, at(99)).unwrap().starts_at, 2 * MINUTE, "no time ends it");
    assert_eq!(store.replace_rule_group("g", &all(at_slot(3), [])), Some([of_rule("a", 2, End::Open)].into()));
    assert!(
        store.replace_rule_group("g", &all(AsOfEvaluation { record: 7, slot: 1 }, [])).is_some(),
        "a clock was ahead"
    );
    assert!(
        store.replace_rule_group("g", &all(AsOfEvaluation { record: 6, slot: 9 }, [])).is_none(),
        "an old leader goes on"
    );
    assert_eq!(store.get(&labels, at(99)), None);
}

#[test]
fn an_alert_of_two_sources_fires_until_both_have_ended_it() {
    let mut store = Store::default();
    let labels = of_rule("a", 0, End::Open).labels.clone();
    store.post(posted(Some(5), None).accept(accept_options(10)).unwrap(), at(10)).unwrap();
    store.replace_rule_group("g", &all(at_slot(1), [of_rule("a", 3, End::Resolved(9 * MINUTE))]));
    assert!(store.get(&labels, at(10)).unwrap().fires(at(10)));
    assert_eq!(store.get(&labels, at(15)).unwrap().end, End::TimesOutAt(15 * MINUTE), "the later end");
    store.replace_rule_group("g", &all(at_slot(2), [of_rule("a", 3, End::Open)]));
    assert_eq!(store.get(&labels, at(10)).unwrap().starts_at, 3 * MINUTE, "the earlier start");
    assert_eq!(store.iter(at(10)).count(), 1);
}

#[test]
fn alerts_of_a_rule_group_are_confirmed_by_their_digest() {
    let mut store = Store::default();
    let later = |alert: &Arc<Alert>| Arc::new(Alert { updated_at: alert.updated_at + 1, ..Alert::clone(alert) });
    let one = of_rule("a", 2, End::Open);
    let over = of_rule("a", 2, End::Resolved(MINUTE));
    assert_eq!(store.confirm_rule_group("g", at_slot(1), digest(std::slice::from_ref(&one))), DigestMatch::Unknown);
    store.replace_rule_group("g", &all(at_slot(2), [one.clone()]));
    assert_eq!(store.confirm_rule_group("g", at_slot(3), digest(&[over])), DigestMatch::Unknown);
    assert_eq!(store.confirm_rule_group("g", at_slot(3), digest(&[])), DigestMatch::Unknown);
    assert_eq!(store.confirm_rule_group("g", at_slot(3), digest(&[later(&one)])), DigestMatch::Yes);
    assert_eq!(store.confirm_rule_group("g", at_slot(3), digest(&[])), DigestMatch::Outdated);
    assert!(store.replace_rule_group("g", &all(at_slot(3), [])).is_none(), "it is known up to there");
    assert_eq!(store.rule_group("g"), Some(&all(at_slot(3), [one])));
}

#[test]
fn the_earlier_start_keeps_its_offset_in_a_merge() {
    let report = |start, start_minutes| {
        let offsets = UtcOffsets { start_minutes, end_minutes: start_minutes };
        PostedAlert { offsets, ..posted(Some(start), Some(30)) }.accept(accept_options(start)).unwrap()
    };
    let merged = merge(&report(1, 60), &report(2, 120));
    assert_eq!((merged.starts_at, merged.offsets), (MINUTE, UtcOffsets { start_minutes: 60, end_minutes: 120 }));
}
