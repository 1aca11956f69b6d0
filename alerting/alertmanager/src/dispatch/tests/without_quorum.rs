//! Tests of a node whose peers are all down.

use super::{CONFIG, SingleNode};
use crate::alerts::merge::PostedAlert;
use crate::dispatch::StaleRules;

#[test]
fn posted_alerts_expire_without_a_quorum() {
    for (members, is_posted_first) in [(2, false), (2, true), (3, false), (3, true)] {
        let mut node = SingleNode::with(CONFIG.replace(", send_resolved: false", "").leak());
        node.notified_until(100);
        node.members = if is_posted_first { 1 } else { members };
        node.post("alertname=Watchdog job=a team=db", 30);
        node.members = members;
        assert_eq!(
            node.notified_until(400),
            [
                "110 db/webhook: a firing,  resolved (first notification)",
                "170 db/webhook:  firing, a resolved (all alerts resolved)",
            ]
        );
    }
}

#[test]
fn a_node_that_stalled_waits_for_its_peers_before_it_resolves_expired_alerts() {
    let mut node = SingleNode { members: 3, ..SingleNode::new() };
    node.notified_until(100);
    node.post("alertname=Down job=a", 100);
    assert_eq!(node.notified_until(120).len(), 2);
    node.now += 600;
    assert_eq!(node.notified_until(775), Vec::<String>::new());
    assert_eq!(node.notified_until(790).len(), 2, "the settle timeout has passed");
}

#[test]
fn a_node_that_stalled_in_an_outage_does_not_resolve_its_report() {
    let raise_until = |node: &mut SingleNode, end: i64| {
        let mut notified = Vec::new();
        while node.now < end {
            let labels = [("alertname".to_owned(), "Missing".to_owned()), ("job".to_owned(), "a".to_owned())].into();
            let alert = PostedAlert { labels, ends_at: Some((node.now + 30) * 1000), ..PostedAlert::default() };
            node.dispatcher.raise(vec![alert], &node.context());
            notified.extend(node.notified_until(node.now + 2));
        }
        notified
    };

    let mut node = SingleNode { members: 3, ..SingleNode::new() };
    node.dispatcher.set_stale_rules(StaleRules { all: true, are_nodes_missing: true, ..StaleRules::default() });
    assert_eq!(raise_until(&mut node, 100).len(), 2);

    node.now += 15;
    assert_eq!(raise_until(&mut node, 300), Vec::<String>::new());
}
