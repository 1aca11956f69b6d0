use std::collections::BTreeMap;

use pharos_model::matcher::all_match;
use pharos_model::{LabelSet, MatchOp, Matcher};
use proptest::prelude::*;

use super::*;

fn names() -> impl Strategy<Value = String> {
    "[a-d]".prop_map(|name| name)
}

fn label_sets() -> impl Strategy<Value = LabelSet> {
    prop::collection::btree_map(names(), "[xyz]{0,3}", 0..4).prop_map(LabelSet::from_pairs)
}

fn matchers() -> impl Strategy<Value = Matcher> {
    let patterns = prop_oneof![
        "[xyz]{0,2}",
        Just("x.*".to_owned()),
        Just("x|y|zz|x".to_owned()),
        Just(".+".to_owned()),
        Just("|y".to_owned())
    ];
    let ops = prop_oneof![Just(MatchOp::Equal), Just(MatchOp::NotEqual), Just(MatchOp::Regex), Just(MatchOp::NotRegex)];
    (ops, names(), patterns).prop_map(|(op, name, value)| Matcher::new(op, name, value).unwrap())
}

fn labels_of(index: &Index, slot: Slot) -> LabelSet {
    let mut bytes = Vec::new();
    index.copy_labels(slot, &mut bytes);
    LabelSet::from_canonical(&bytes).unwrap()
}

/// Applies inserts and removals to an index and to the simple map that it must agree with.
fn build(steps: Vec<(bool, LabelSet)>) -> (Index, BTreeMap<LabelSet, Slot>) {
    let mut index = Index::new(7);
    let mut model = BTreeMap::new();
    for (add, labels) in steps {
        let found = index.find(labels.as_bytes());
        assert_eq!(found, model.get(&labels).copied());
        match (add, found) {
            (true, None) => drop(model.insert(labels.clone(), index.insert(labels.as_bytes()))),
            (false, Some(slot)) => {
                index.remove(slot);
                model.remove(&labels);
            }
            _ => {}
        }
    }
    (index, model)
}

proptest! {
    #[test]
    fn agrees_with_a_map_of_label_sets(
        steps in prop::collection::vec((prop::bool::weighted(0.7), label_sets()), 0..120),
        matchers in prop::collection::vec(matchers(), 0..4),
        name in names(),
    ) {
        let (mut index, model) = build(steps);
        index.optimize();
        prop_assert_eq!(index.len(), model.len());
        for (labels, &slot) in &model {
            prop_assert_eq!(&labels_of(&index, slot), labels);
        }
        let selected = index.select(&matchers);
        let expected: Vec<_> = model.iter().filter(|(labels, _)| all_match(&matchers, labels)).collect();
        let mut found: Vec<_> = selected.iter().map(|slot| labels_of(&index, Slot(slot))).collect();
        found.sort();
        prop_assert_eq!(found, expected.iter().map(|(labels, _)| (*labels).clone()).collect::<Vec<_>>());
        prop_assert!(index.may_match(&matchers) || selected.is_empty());
        prop_assert!(index.series_bound(&matchers) >= Some(selected.len() as usize));
        prop_assert!(index.select_cost(&matchers).is_none_or(|cost| cost >= selected.len() as usize));

        for among in [Some(&selected), None] {
            let of: Vec<_> = if among.is_some() { expected.iter().map(|e| e.0).collect() } else { model.keys().collect() };
            let expected_names: std::collections::BTreeSet<_> = of.iter().flat_map(|l| l.iter().map(|label| label.name)).collect();
            prop_assert_eq!(index.label_names(among), expected_names);
            let expected_values: std::collections::BTreeSet<_> = of.iter().filter_map(|l| l.get(&name)).collect();
            prop_assert_eq!(index.label_values(&name, among), expected_values.into_iter().collect());
        }
    }
}

#[test]
fn long_and_empty_label_sets_are_series_too() {
    let long = "v".repeat(70_000);
    let mut index = Index::new(1);
    let sets =
        [LabelSet::empty(), LabelSet::from_pairs([("a", long.as_str())]), LabelSet::from_pairs([("a", &long[1..])])];
    let slots: Vec<_> = sets.iter().map(|set| index.insert(set.as_bytes())).collect();
    for (set, slot) in sets.iter().zip(slots) {
        assert_eq!(index.find(set.as_bytes()), Some(slot));
        assert_eq!(&labels_of(&index, slot), set);
    }
}

#[test]
fn a_value_that_no_series_has_any_more_is_seen_at_a_glance() {
    let mut index = Index::new(1);
    let slot = index.insert(LabelSet::from_pairs([("a", "x"), ("b", "y")]).as_bytes());
    let has_none = |index: &Index, op, name: &str, value: &str| {
        index.select_cost(&[Matcher::equal("b", "y"), Matcher::new(op, name, value).unwrap()]) == Some(0)
    };
    assert!(has_none(&index, MatchOp::Equal, "a", "z") && has_none(&index, MatchOp::Regex, "c", "x"));
    assert!(!has_none(&index, MatchOp::Equal, "a", "x") && !has_none(&index, MatchOp::Equal, "c", ""));
    assert!(!has_none(&index, MatchOp::NotEqual, "a", "z"));
    index.remove(slot);
    assert!(has_none(&index, MatchOp::Equal, "a", "x"));
}

#[test]
fn the_few_series_of_a_pod_are_checked_without_a_union_of_all_containers() {
    let mut index = Index::new(1);
    for pod in 0..200 {
        for (container, job) in [("", "kubelet"), ("app", "kubelet"), ("proxy", "mesh")] {
            index.insert(
                LabelSet::from_pairs([("pod", &*pod.to_string()), ("container", container), ("job", job)]).as_bytes(),
            );
        }
    }
    let pod = Matcher::equal("pod", "7");
    let job = Matcher::equal("job", "kubelet");
    let of_pod = index.select(std::slice::from_ref(&pod));
    for (op, value, slot) in [
        (MatchOp::NotEqual, "", 22),
        (MatchOp::Equal, "", 21),
        (MatchOp::Regex, ".+", 22),
        (MatchOp::NotRegex, "|POD", 22),
    ] {
        let container = Matcher::new(op, "container", value).unwrap();
        assert!(index.should_scan_series(&of_pod, &container), "{container}");
        assert!(!index.should_scan_series(index.live_slots(), &container), "{container}");
        assert_eq!(index.select(&[job.clone(), container, pod.clone()]), RoaringBitmap::from([slot]));
    }
}

#[test]
fn the_bound_counts_the_series_that_a_metric_has_in_a_namespace() {
    for pods in [1, 4, 30] {
        let mut index = Index::new(1);
        for series in 0..15 * pods {
            let values = [("__name__", series % 3), ("namespace", series % 5), ("pod", series)];
            index.insert(LabelSet::from_pairs(values.map(|(name, value)| (name, value.to_string()))).as_bytes());
        }
        let mut matchers = [Matcher::equal("__name__", "1"), Matcher::equal("namespace", "2")];
        assert_eq!(index.series_bound(&matchers), Some(pods));
        matchers.reverse();
        assert_eq!(index.series_bound(&matchers), Some(pods));
    }
}

#[test]
fn stats_name_the_largest_first() {
    let mut index = Index::new(1);
    for i in 0..5 {
        let set = LabelSet::from_pairs([
            ("__name__", if i < 3 { "big" } else { "small" }.to_owned()),
            ("i", format!("{i:03}")),
        ]);
        index.insert(set.as_bytes());
    }
    let gone = LabelSet::from_pairs([("__name__", "gone")]);
    let slot = index.insert(gone.as_bytes());
    index.remove(slot);
    let stats = index.stats(2);
    assert_eq!((stats.series, stats.label_pairs), (5, 7));
    assert_eq!(stats.series_by_metric, [("big".into(), 3), ("small".into(), 2)]);
    assert_eq!(stats.values_by_label, [("i".into(), 5), ("__name__".into(), 2)]);
    assert_eq!(stats.value_bytes_by_label, [("__name__".into(), 19), ("i".into(), 15)]);
    assert_eq!(stats.series_by_pair[0], ("__name__=big".into(), 3));
}

#[test]
fn an_index_of_mostly_removed_series_needs_a_rebuild() {
    let mut index = Index::new(1);
    let slots: Vec<_> =
        (0..100).map(|i| index.insert(LabelSet::from_pairs([("i", i.to_string())]).as_bytes())).collect();
    assert!(!index.is_mostly_dead());
    for slot in slots.into_iter().take(60) {
        index.remove(slot);
    }
    assert!(index.is_mostly_dead());
}

/// With many values and an expensive pattern, a selection matches almost none of them under the lock.
#[test]
fn a_pattern_that_takes_long_is_matched_before_the_selection() {
    let mut index = Index::new(1);
    let set = |i: usize| LabelSet::from_pairs([("__name__", "m".to_owned()), ("i", format!("{i:03}"))]);
    let insert = |index: &mut Index, i| index.insert(set(i).as_bytes());
    (0..100).for_each(|i| _ = insert(&mut index, i));
    index.insert(LabelSet::from_pairs([("__name__", "m")]).as_bytes());
    let name = || Matcher::equal("__name__", "m");
    for (op, expected) in [(MatchOp::Regex, 50), (MatchOp::NotRegex, 51)] {
        for matchers in [vec![name()], vec![]] {
            let matchers = [matchers, vec![Matcher::new(op, "i", "[0-9]+[02468]").unwrap()]].concat();
            let mut regex_matches = RegexMatches::default();
            let undecided = index.select_by(&matchers, &regex_matches).unwrap_err();
            assert_eq!(regex_matches.decide(undecided, || Err("nobody waits")), Err("nobody waits"));
            let undecided = index.select_by(&matchers, &regex_matches).unwrap_err();
            regex_matches.decide(undecided, || Ok::<_, ()>(())).unwrap();
            assert_eq!(index.select_by(&matchers, &regex_matches).unwrap().len(), expected, "{matchers:?}");
        }
    }

    // A few newly added values are matched under the lock. Many new values, or those of a rebuilt index, are not.
    let matchers = [Matcher::new(MatchOp::Regex, "i", "[0-9]+[02468]").unwrap()];
    let mut regex_matches = RegexMatches::default();
    regex_matches.decide(index.select_by(&matchers, &regex_matches).unwrap_err(), || Ok::<_, ()>(())).unwrap();
    (100..110).for_each(|i| _ = insert(&mut index, i));
    assert_eq!(index.select_by(&matchers, &regex_matches).unwrap().len(), 55);
    (110..200).for_each(|i| _ = insert(&mut index, i));
    regex_matches.decide(index.select_by(&matchers, &regex_matches).unwrap_err(), || Ok::<_, ()>(())).unwrap();
    assert_eq!(index.select_by(&matchers, &regex_matches).unwrap().len(), 100);
    let mut rebuilt = Index::new(1);
    (100..200).for_each(|i| _ = insert(&mut rebuilt, i));
    rebuilt.select_by(&matchers, &regex_matches).unwrap_err();
}

#[test]
fn the_cost_of_a_read_follows_its_most_selective_matcher_and_the_size_of_labels() {
    let mut index = Index::new(1);
    for i in 0..1000 {
        index.insert(
            LabelSet::from_pairs([("job", "a".to_owned()), ("host", (i / 10).to_string()), ("i", i.to_string())])
                .as_bytes(),
        );
    }
    let matcher = |op, name: &str, value: &str| Matcher::new(op, name, value).unwrap();
    let job = Matcher::equal("job", "a");
    let hosts = matcher(MatchOp::Regex, "host", "7|8");
    let one_host = [job.clone(), Matcher::equal("host", "7")];
    assert_eq!(index.series_bound(&one_host), Some(10));
    assert_eq!(index.series_bound(&[job.clone(), hosts]), Some(20));
    assert_eq!(index.series_bound(&[job.clone(), matcher(MatchOp::NotEqual, "host", "7")]), Some(1000));
    assert_eq!(index.select_cost(&one_host), Some(11));
    assert_eq!(index.select_cost(&[job, matcher(MatchOp::Regex, "host", "(1+2*)+")]), None);
    index.insert(LabelSet::from_pairs([("long", "v".repeat(5120))]).as_bytes());
    assert_eq!(index.select_cost(&one_host), Some(111));
}
