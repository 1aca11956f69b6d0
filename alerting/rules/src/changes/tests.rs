use fastrand::Rng;

use super::super::alert::AlertState;
use super::super::record::apply;
use super::super::state::RuleState;
use super::*;

fn identity(at: usize) -> RuleIdentity {
    let labels = BTreeMap::new();
    RuleIdentity { is_alerting: at.is_multiple_of(2), name: format!("rule{at}"), expression: format!("x{at}"), labels }
}

fn labels(random: &mut Rng) -> LabelSet {
    LabelSet::from_pairs([("a", random.u8(0..6).to_string())])
}

fn alert(random: &mut Rng) -> Alert {
    let state = random.choice([AlertState::Inactive, AlertState::Pending, AlertState::Firing]).unwrap();
    let annotations = [("a", random.u8(..).to_string())].into();
    let fired_at = random.bool().then_some(random.i64(0..3));
    Alert { state, annotations, value: random.f64(), fired_at, ..Alert::pending_since(random.i64(0..3)) }
}

/// Clears annotations and values, leaving the parts of alerts that the Raft log must keep current.
fn course(alerts: impl Iterator<Item = (LabelSet, Alert)>) -> Vec<(LabelSet, Alert)> {
    alerts.map(|(labels, alert)| (labels, Alert { annotations: Default::default(), value: 0.0, ..alert })).collect()
}

#[test]
fn the_log_follows_whatever_happens_to_a_group() {
    for seed in 0..300 {
        let random = &mut Rng::with_seed(seed);
        let mut replicated: Option<ReplicatedGroup> = None;
        for slot in 0..12 {
            let mut positions: Vec<usize> = (0..5).filter(|_| random.u8(0..4) > 0).collect();
            if random.bool() {
                positions.reverse();
            }
            let rules: Vec<RuleIdentity> = positions.iter().map(|at| identity(*at)).collect();
            let mut state = GroupState { rules: vec![Default::default(); rules.len()], ..GroupState::default() };
            let mut written = BTreeMap::new();
            for (at, rule) in state.rules.iter_mut().enumerate() {
                if rules[at].is_alerting {
                    rule.alerts = Arc::new((0..random.u8(0..4)).map(|_| (labels(random), alert(random))).collect());
                    let restored_alerts = |random: &mut Rng| RestoredAlert { active_at: random.i64(0..3), until: 9 };
                    rule.restored_alerts =
                        (0..random.u8(0..3)).map(|_| (labels(random), restored_alerts(random))).collect();
                } else {
                    let series: BTreeSet<LabelSet> = (0..random.u8(0..4)).map(|_| labels(random)).collect();
                    written.insert(at, series);
                }
            }
            state.stale_series = (0..random.u8(0..3)).map(|_| labels(random)).collect();
            state.orphans = (0..random.u8(0..3)).map(|_| (("x".to_owned(), labels(random)), alert(random))).collect();
            let now = written.iter().map(|(at, written)| (*at, CurrentSeries { written, ended: Vec::new() })).collect();
            let changes = changes(replicated.as_ref(), &rules, &state, &now);
            let mut records =
                records(replicated.as_ref().map(|replicated| replicated.record_id), slot, changes, 200).unwrap();
            let before = replicated.as_ref().map_or_else(Vec::new, |replicated| replicated.changes());
            let is_cut_off = records.len() > 1 && random.u8(0..4) == 0;
            if is_cut_off {
                records.truncate(random.usize(1..records.len()));
            }
            for record in records {
                replicated = apply(replicated.as_ref(), &record).unwrap();
            }
            let replicated = replicated.as_ref().unwrap();
            if is_cut_off {
                assert_eq!(replicated.changes(), before, "the group is as it was");
                continue;
            }
            assert_eq!(replicated.rules.iter().map(|rule| rule.identity.clone()).collect::<Vec<_>>(), rules);
            for (at, rule) in state.rules.iter().enumerate() {
                assert_eq!(
                    course(alerts(&replicated.rules[at]).into_iter()),
                    course((*rule.alerts).clone().into_iter())
                );
                assert_eq!(*replicated.rules[at].restored_alerts, rule.restored_alerts);
                assert_eq!(
                    *replicated.rules[at].written,
                    written.remove(&at).unwrap_or_default(),
                    "seed {seed}, slot {slot}"
                );
            }
            assert_eq!(
                (&replicated.stale_series, replicated.orphans.len()),
                (&state.stale_series, state.orphans.len())
            );
            let again = super::changes(Some(replicated), &rules, &state, &BTreeMap::new());
            assert_eq!(again, [], "an evaluation without changes writes none");
        }
    }
}

#[test]
fn a_rule_with_many_series_does_not_list_them() {
    let rules = [identity(1)];
    let state = GroupState { rules: vec![Default::default()], ..GroupState::default() };
    let many: BTreeSet<LabelSet> =
        (0..=LISTED_SERIES_MAX).map(|at| LabelSet::from_pairs([("a", at.to_string())])).collect();
    let few = many.iter().take(2).cloned().collect();
    let mut replicated = None;
    for (written, expected) in [(&few, (false, 2)), (&many, (true, 0)), (&many, (true, 0)), (&few, (false, 2))] {
        let now = BTreeMap::from([(0, CurrentSeries { written, ended: Vec::new() })]);
        let changes = changes(replicated.as_ref(), &rules, &state, &now);
        let record_id = replicated.as_ref().map(|replicated: &ReplicatedGroup| replicated.record_id);
        for record in records(record_id, 0, changes, RECORD_BYTES_MAX).unwrap() {
            replicated = apply(replicated.as_ref(), &record).unwrap();
        }
        let rule = &replicated.as_ref().unwrap().rules[0];
        assert_eq!((rule.is_unlisted, rule.written.len()), expected);
    }
}

#[test]
fn the_log_hears_of_series_from_before_it_was_in_force() {
    let written = Arc::new(BTreeSet::from([LabelSet::from_pairs([("a", "1")])]));
    let rule = RuleState { written: Arc::clone(&written), ..RuleState::default() };
    let state = GroupState { rules: vec![rule], ..GroupState::default() };
    // Another rule of the group was evaluated first.
    let changes = changes(None, &[identity(1)], &state, &BTreeMap::new());
    let replicated = apply(None, &Record { before: None, slot: 0, part: Part::Whole, changes }).unwrap().unwrap();
    assert_eq!(replicated.rules[0].written, written);
}

#[test]
fn many_changes_are_cut_into_records_that_follow_one_another() {
    let series = |at: usize| LabelSet::from_pairs([("a", format!("{at}{}", "x".repeat(60_000)))]);
    let stale_series = |at| Change::StaleSeries { series: series(at), is_stale_series: true };
    let records = records(None, 5, (0..20).map(stale_series).collect(), RECORD_BYTES_MAX).unwrap();
    assert_eq!(records.iter().map(|record| record.changes.len()).collect::<Vec<_>>(), [15, 5]);
    let replicated = records
        .iter()
        .fold(None, |replicated: Option<ReplicatedGroup>, record| apply(replicated.as_ref(), record).unwrap());
    assert_eq!(
        replicated.map(|replicated| (replicated.record_id, replicated.stale_series.len())),
        Some((RecordId { slot: 5, number: 6 }, 20))
    );
    let huge = Change::StaleSeries {
        series: LabelSet::from_pairs([("a", "x".repeat(RECORD_BYTES_MAX))]),
        is_stale_series: true,
    };
    assert!(super::records(None, 5, vec![huge], RECORD_BYTES_MAX).is_err());
}

#[test]
fn a_group_with_many_series_lists_those_of_some_rules() {
    let rules = [identity(1), identity(3), identity(5)];
    let series = |count: usize| -> BTreeSet<LabelSet> {
        (0..count).map(|at| LabelSet::from_pairs([("a", at.to_string())])).collect()
    };
    let few = series(10);
    let many = series(6000);
    let all = series(2 * LISTED_SERIES_MAX);
    let mut state = GroupState { rules: vec![Default::default(); 3], ..GroupState::default() };
    let mut replicated: Option<ReplicatedGroup> = None;
    let ended = || many.difference(&few).cloned().collect();
    // The first rule has fewer series from the third evaluation on.
    let evaluations = [
        (&many, Vec::new(), [6000, 0, 0]),
        (&many, Vec::new(), [6000, 0, 0]),
        (&few, ended(), [10, 0, 0]),
        (&few, Vec::new(), [10, 6000, 0]),
        (&few, Vec::new(), [10, 6000, 0]),
    ];
    for (slot, (written, ended, expected)) in evaluations.into_iter().enumerate() {
        let others = || CurrentSeries { written: &many, ended: Vec::new() };
        let now = BTreeMap::from([(0, CurrentSeries { written, ended }), (1, others()), (2, others())]);
        let changes = changes(replicated.as_ref(), &rules, &state, &now);
        let record_id = replicated.as_ref().map(|replicated| replicated.record_id);
        for record in records(record_id, slot as i64, changes, RECORD_BYTES_MAX).unwrap() {
            replicated = apply(replicated.as_ref(), &record).unwrap();
        }
        let rules = &replicated.as_ref().unwrap().rules;
        assert_eq!(rules.iter().map(|rule| rule.written.len()).collect::<Vec<_>>(), expected, "slot {slot}");
        assert!(rules.iter().all(|rule| rule.is_unlisted == rule.written.is_empty()));
        assert!(rules.iter().map(listed_series).sum::<usize>() <= LISTED_SERIES_MAX);
    }
    let long = BTreeSet::from([LabelSet::from_pairs([("a", "x".repeat(LISTED_LABELS_BYTES_MAX))])]);
    let now = BTreeMap::from([(0, CurrentSeries { written: &long, ended: Vec::new() })]);
    let unlisted = Change::Unlisted { rule: 0, is_unlisted: true };
    assert_eq!(changes(replicated.as_ref(), &rules, &state, &now), [unlisted], "its size has a limit, too");

    state.stale_series = all.union(&long).cloned().collect();
    let left = changes(replicated.as_ref(), &rules, &state, &BTreeMap::new());
    assert_eq!(left.len(), LISTED_SERIES_MAX);
    let record = Record {
        before: replicated.as_ref().map(|replicated| replicated.record_id),
        slot: 9,
        part: Part::Whole,
        changes: left,
    };
    let replicated = apply(replicated.as_ref(), &record).unwrap();
    assert_eq!(changes(replicated.as_ref(), &rules, &state, &BTreeMap::new()), []);
}
