use super::*;

/// Returns the inputs of a node with these targets, which all belong to partition 0.
fn targets(names: &[u64]) -> Items {
    let mut items = Items::default();
    names.iter().for_each(|name| items.add(Input::Targets("web".into()), Owner::LeaderOf(0), name, ()));
    items
}

/// Compares three nodes every five seconds, as the first of them. Each leads the partition with its index.
fn after(seconds: u64, inputs_at: impl Fn(u64) -> [Items; 3]) -> Differences {
    let mut comparison = Comparison::default();
    let mut found = Differences::default();
    for second in (0..=seconds).step_by(5) {
        let all = inputs_at(second);
        let nodes = [0u16, 1, 2].map(|index| {
            let buckets = all[usize::from(index)].differing_from(&all[0].digests());
            (NodeId(u64::from(index + 1) << 60), NodeInputs { led: [index].into(), buckets })
        });
        found = comparison.update(&all[0], &nodes, &[], Duration::from_secs(second));
    }
    found
}

#[test]
fn targets_that_their_owner_lacks_are_reported_after_one_minute_and_alerted_after_five() {
    let inputs = |_| [targets(&[1]), targets(&[1, 2, 3]), targets(&[1])];
    let expected = "Nodes differ in the targets of job web: node 20000000 versus nodes 10000000, 30000000. \
                    2 targets are not scraped, because they are unknown to node 10000000.";
    assert_eq!(after(55, inputs).count(), 0);
    assert_eq!(after(60, inputs).problems(), [expected]);
    assert!(after(60, inputs).unscraped("web").is_some());
    assert!(after(295, inputs).overdue().is_empty());
    assert_eq!(after(300, inputs).overdue(), [expected]);
}

#[test]
fn a_target_that_its_owner_has_is_only_reported() {
    let found = after(300, |_| [targets(&[1]), targets(&[]), targets(&[1])]);
    assert_eq!(found.count(), 1);
    assert!(found.overdue().is_empty() && found.unscraped("web").is_none());
}

#[test]
fn a_missing_rule_is_alerted_although_another_has_its_name() {
    let rules = |count: u64| {
        let mut items = Items::default();
        for rule in 0..count {
            items.add_numbered(Input::Rules("rules.yml".into()), Owner::LeaderOf(0), "DiskFull", rule);
        }
        items
    };
    assert_eq!(after(300, |_| [rules(1), rules(2), rules(1)]).overdue().len(), 1);
}

#[test]
fn an_alert_outlasts_missed_responses_and_a_silent_node_is_reported() {
    let own = targets(&[]);
    let peer = NodeId(2 << 60);
    let nodes = [
        (NodeId(1 << 60), NodeInputs { led: [0].into(), ..NodeInputs::default() }),
        (peer, NodeInputs { led: [1].into(), buckets: targets(&[1]).differing_from(&own.digests()) }),
    ];
    let mut comparison = Comparison::default();
    for second in (0..=300).step_by(5) {
        comparison.update(&own, &nodes, &[], Duration::from_secs(second));
    }
    let mut alone = |second| comparison.update(&own, &nodes[..1], &[peer], Duration::from_secs(second));
    assert_eq!(alone(305).overdue().len(), 1);
    assert!(alone(335).overdue().is_empty());
    let expected = "The inputs of node 20000000 cannot be compared, because requests for them fail.";
    assert_eq!(alone(365).problems(), [expected]);
}

#[test]
fn a_node_that_lags_behind_constant_changes_is_no_problem() {
    assert_eq!(after(300, |second| [second, second + 10, second + 10].map(|name| targets(&[name]))).count(), 0);
}

#[test]
fn a_difference_ends_at_once_but_a_short_gap_does_not_restart_its_timer() {
    let inputs = |second| [targets(&[1]), targets(&[1]), targets(&[u64::from(second == 70)])];
    assert_eq!([65, 70, 75].map(|seconds| after(seconds, inputs).count()), [1, 0, 1]);
}
