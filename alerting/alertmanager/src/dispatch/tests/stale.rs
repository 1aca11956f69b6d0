//! Tests of alerts whose rules cannot be evaluated.

use std::sync::Arc;
use std::time::Duration;

use super::{SingleNode, at_slot, of_rule};
use crate::dispatch::{Context, StaleRules};

const CONFIG: &str = "
route: {receiver: all, group_by: [alertname], group_wait: 0s, group_interval: 10s, repeat_interval: 30s}
receivers: [{name: all, webhook_configs: [{url: 'http://a'}]}]
";
const GROUP: &str = "rules.yml;g";

fn node() -> SingleNode {
    let mut node = SingleNode::with(CONFIG);
    node.dispatcher.set_rule_groups(&[(GROUP.into(), Duration::from_secs(10))].into(), &node.context());
    node
}

/// Reports the alert of the rule every ten seconds until `end`. Returns the notifications that name it.
fn report_until(node: &mut SingleNode, end: i64) -> Vec<String> {
    let mut notified = Vec::new();
    while node.now < end {
        let ctx = node.context();
        node.dispatcher.evaluated(&Arc::from(GROUP), at_slot(ctx.now), [of_rule(node.now)].into(), &ctx);
        notified.extend(node.notified_until(node.now + 10));
    }
    notified.retain(|it| it.contains(": r") || it.contains("r resolved"));
    notified
}

#[test]
fn the_alerts_of_a_group_that_is_not_evaluated_are_neither_repeated_nor_resolved() {
    let mut node = node();
    assert_eq!(report_until(&mut node, 100).len(), 4);
    node.members = 3;
    node.notified_until(180);
    let notified = node.notified_until(600);
    // Only `RuleGroupNotEvaluated`, which has no job, is repeated.
    assert!(notified.len() > 10, "{notified:?}");
    assert!(notified.iter().all(|it| it.ends_with(":  firing,  resolved (repeat interval elapsed)")), "{notified:?}");
    node.members = 1;
    let notified = report_until(&mut node, 620);
    assert!(
        notified.len() == 1 && notified[0].ends_with("r firing,  resolved (repeat interval elapsed)"),
        "{notified:?}"
    );
}

#[test]
fn the_alerts_of_stale_rules_are_sent_once_but_not_repeated() {
    let failing =
        |name: &str| StaleRules { by_group: [(GROUP.into(), [name.into()].into())].into(), ..StaleRules::default() };
    for (stale_rules, count) in
        [(StaleRules { all: true, ..StaleRules::default() }, 1), (failing("R"), 1), (failing("Other"), 10)]
    {
        let mut node = node();
        node.dispatcher.set_stale_rules(stale_rules.clone());
        assert_eq!(report_until(&mut node, 290).len(), count, "{stale_rules:?}");
    }
}

#[test]
fn a_repeat_for_another_alert_leaves_the_stale_one_out_and_does_not_resolve_it() {
    let mut node = node();
    node.post("alertname=R job=posted", 1000);
    report_until(&mut node, 20);
    node.dispatcher.set_stale_rules(StaleRules { all: true, ..StaleRules::default() });
    assert_eq!(node.notified_until(40), ["30 all/webhook: posted firing,  resolved (repeat interval elapsed)"]);
}

#[test]
fn a_group_raises_no_alert_while_nodes_are_missing_or_just_after_they_return() {
    let mut node = node();
    node.dispatcher.set_stale_rules(StaleRules { are_nodes_missing: true, ..StaleRules::default() });
    assert_eq!(node.notified_until(300), Vec::<String>::new());
    node.dispatcher.set_stale_rules(StaleRules::default());
    assert_eq!(node.notified_until(360), Vec::<String>::new());
    assert_eq!(node.notified_until(395).len(), 1);
}

#[test]
fn a_moment_of_contact_does_not_restart_the_wait_of_an_outage() {
    let mut node = node();
    node.members = 3;
    node.dispatcher.set_stale_rules(StaleRules { are_nodes_missing: true, ..StaleRules::default() });
    node.notified_until(30);
    let in_contact = Context { alive_peers: Arc::new([2].into()), ..node.context() };
    node.dispatcher.tick(&in_contact);
    assert!(!node.dispatcher.has_settled(&in_contact));
    node.dispatcher.tick(&node.context());
    assert!(node.dispatcher.has_settled(&node.context()));
}

#[test]
fn a_tenant_gets_one_alert_for_all_groups_that_an_outage_stops() {
    let mut node = node();
    let groups = [GROUP, "rules.yml;h"].map(|name| (name.into(), Duration::from_secs(10)));
    node.dispatcher.set_rule_groups(&groups.into(), &node.context());
    let outage = StaleRules { are_nodes_missing: true, needs_outage_alert: true, ..StaleRules::default() };
    node.dispatcher.set_stale_rules(outage);
    assert!(!node.notified_until(300).is_empty());
    assert_eq!(Vec::from_iter(node.dispatcher.unevaluated.keys().map(|group| &**group)), ["*"]);
}
