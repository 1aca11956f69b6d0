use super::super::alert::AlertState;
use super::*;

const KEY: fn() -> GroupKey =
    || GroupKey { tenant: "anonymous".to_owned(), file: "my.rules".to_owned(), name: "g".to_owned() };

fn identity(name: &str) -> RuleIdentity {
    let labels = BTreeMap::from([("team".to_owned(), "a".to_owned())]);
    RuleIdentity { is_alerting: name.starts_with('A'), name: name.to_owned(), expression: "up == 0".to_owned(), labels }
}

fn series(name: &str) -> LabelSet {
    LabelSet::from_pairs([("__name__", name), ("job", "x")])
}

fn alert() -> Arc<Alert> {
    Arc::new(Alert {
        state: AlertState::Firing,
        annotations: [("summary", "x is down")].into(),
        value: 0.25,
        active_at: 1_790_000_000_000,
        fired_at: Some(1_790_000_060_000),
        keep_firing_since: Some(1_790_000_120_000),
        resolved_at: None,
    })
}

/// Returns one change of each kind, in a valid order.
fn all_changes() -> Vec<Change> {
    let rule = 0;
    let labels = LabelSet::from_pairs([("alertname", "A"), ("job", "x")]);
    vec![
        Change::StaleSeries { series: series("old"), is_stale_series: true },
        Change::StaleSeries { series: series("older"), is_stale_series: false },
        Change::Orphan { expression: "up".to_owned(), labels: labels.clone(), alert: Some(alert()) },
        Change::Orphan { expression: "down".to_owned(), labels: labels.clone(), alert: None },
        Change::Rules,
        Change::Rule { identity: identity("A"), from: Some(3) },
        Change::Rule { identity: identity("r"), from: None },
        Change::Rule { identity: identity("s"), from: None },
        Change::Alert { rule, labels: labels.clone(), alert: Some(alert()) },
        Change::Alert { rule, labels: series("x"), alert: None },
        Change::RestoredAlert { rule, labels: series("x"), alert: Some(RestoredAlert { active_at: -5, until: 7 }) },
        Change::RestoredAlert { rule, labels: series("y"), alert: None },
        Change::Written { rule: 1, series: series("r") },
        Change::Ended { rule: 1, series: series("r2") },
        Change::Unlisted { rule: 2, is_unlisted: true },
        Change::Unlisted { rule: 1, is_unlisted: false },
        Change::Written { rule: 1, series: series("r") },
    ]
}

fn record(before: Option<RecordId>, slot: TimestampMs, changes: Vec<Change>) -> Record {
    Record { before, slot, part: Part::Whole, changes }
}

#[test]
fn only_a_record_that_follows_the_newest_is_applied() {
    let first = apply(None, &record(None, 10, all_changes())).unwrap().unwrap();
    assert_eq!(first.record_id, RecordId { slot: 10, number: 10 });
    for before in [None, Some(RecordId { slot: 10, number: 11 }), Some(RecordId { slot: 9, number: 10 })] {
        assert_eq!(apply(Some(&first), &record(before, 20, Vec::new())), Err(RejectReason::Overtaken), "{before:?}");
    }
    let second = apply(Some(&first), &record(Some(first.record_id), 20, Vec::new())).unwrap().unwrap();
    assert_eq!((second.record_id, second.rules[0].alerts.len()), (RecordId { slot: 20, number: 11 }, 1));
    // If two nodes evaluate the same slot, the second record is rejected.
    assert_eq!(apply(Some(&second), &record(Some(first.record_id), 20, Vec::new())), Err(RejectReason::Overtaken));
    let nobody = Change::Written { rule: 7, series: series("r") };
    assert_eq!(apply(Some(&second), &record(Some(second.record_id), 30, vec![nobody])), Err(RejectReason::NoRule(7)));
    assert_eq!(apply(Some(&second), &record(Some(second.record_id), 20, vec![Change::Forgotten])), Ok(None));
}

#[test]
fn ended_series_are_remembered_until_the_next_slot() {
    let first = apply(None, &record(None, 10, all_changes())).unwrap().unwrap();
    let same_slot = apply(Some(&first), &record(Some(first.record_id), 10, Vec::new())).unwrap().unwrap();
    assert_eq!(same_slot.rules[1].ended, BTreeSet::from([series("r2")]));
    let next_slot = apply(Some(&same_slot), &record(Some(same_slot.record_id), 20, Vec::new())).unwrap().unwrap();
    assert!(next_slot.rules[1].ended.is_empty());
}

#[test]
fn rules_go_on_wherever_they_are_in_the_file() {
    let first = apply(None, &record(None, 10, all_changes())).unwrap().unwrap();
    let rules = [("s", None), ("r", Some(1)), ("A", Some(0)), ("B", Some(0))];
    let rules = rules.map(|(name, from)| Change::Rule { identity: identity(name), from });
    let changes = [Change::Rules].into_iter().chain(rules).collect();
    let second = apply(Some(&first), &record(Some(first.record_id), 20, changes)).unwrap().unwrap();
    let replicated: Vec<_> = second.rules.iter().map(|rule| (rule.alerts.len(), rule.written.len())).collect();
    assert_eq!(replicated, [(0, 0), (0, 1), (1, 0), (0, 0)], "one rule goes on with the state of one");
}

#[test]
fn changes_count_once_their_last_record_is_there() {
    let mut group = None;
    let mut write = |slot, part, changes| {
        let before = group.as_ref().map(|group: &ReplicatedGroup| group.record_id);
        group = apply(group.as_ref(), &Record { part, ..record(before, slot, changes) }).unwrap();
        let ReplicatedGroup { slot, rules, unfinished, .. } = group.clone().unwrap();
        (slot, rules.into_iter().map(|rule| rule.identity.name).collect::<Vec<_>>().join(" "), unfinished.len())
    };
    let rule = |name| Change::Rule { identity: identity(name), from: None };
    assert_eq!(write(10, Part::First, vec![Change::Rules, rule("A")]), (None, String::new(), 1));
    assert_eq!(write(10, Part::Middle, vec![rule("B")]), (None, String::new(), 2));
    assert_eq!(write(10, Part::Last, vec![rule("C")]), (Some(10), "A B C".to_owned(), 0));
    assert_eq!(write(20, Part::First, vec![Change::Rules]), (Some(10), "A B C".to_owned(), 1));
    // The node that wrote that record has died. The next leader writes all changes again.
    assert_eq!(write(30, Part::First, vec![Change::Rules]), (Some(10), "A B C".to_owned(), 1));
    assert_eq!(write(30, Part::Last, vec![rule("D")]), (Some(30), "D".to_owned(), 0));
    write(40, Part::First, vec![Change::Rules]);
    assert_eq!(write(50, Part::Whole, Vec::new()), (Some(50), "D".to_owned(), 0));
}

#[test]
fn commands_round_trip() {
    for before in [None, Some(RecordId { slot: -5, number: u64::MAX - 1 })] {
        let command = Command { group: KEY(), record: record(before, 1_790_000_000_000, all_changes()) };
        let bytes = command.encode();
        assert_eq!(Command::decode(&bytes), Ok(command.clone()));
        for cut in 0..bytes.len() {
            assert_ne!(Command::decode(&bytes[..cut]).as_ref(), Ok(&command));
        }
    }
}

#[test]
fn any_bytes_are_a_record_or_an_error() {
    let bytes = Command { group: KEY(), record: record(None, 1_790_000_000_000, all_changes()) }.encode();
    let mut random = fastrand::Rng::with_seed(7);
    for _ in 0..20_000 {
        let mut bytes = bytes.clone();
        for _ in 0..random.usize(1..4) {
            let at = random.usize(1..bytes.len());
            bytes[at] = random.u8(..);
        }
        if let Ok(command) = Command::decode(&bytes) {
            assert!(command.encode().len() <= bytes.len());
            let _ = apply(None, &command.record);
        }
    }
}
