//! Tests of routes that share a key or labels, and of inhibition sources that disappear.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pharos_model::LabelSet;

use super::{CONFIG, SingleNode, active_config, at_slot, context, of_rule};
use crate::alerts::Alert;

/// Both routes have the same key, and produce the same group labels for an alert without a `job` label.
const SAME_KEY: &str = r#"
route:
  receiver: all
  group_wait: 10s
  group_interval: 1m
  routes:
    - {matchers: [team="db"], receiver: first, group_by: [alertname], continue: true}
    - {matchers: [team="db"], receiver: second, group_by: [alertname, job], group_wait: 20s}
receivers:
  - {name: all}
  - {name: first, webhook_configs: [{url: "http://a"}]}
  - {name: second, webhook_configs: [{url: "http://b"}]}
"#;

#[test]
fn routes_with_one_key_that_group_by_other_labels_each_notify_their_receiver() {
    let mut node = SingleNode::with(SAME_KEY);
    node.post("alertname=Down team=db", 90);
    assert_eq!(
        node.notified_until(30),
        [
            "10 first/webhook:  firing,  resolved (first notification)",
            "20 second/webhook:  firing,  resolved (first notification)",
        ]
    );
    node.restart(1);
    assert_eq!(
        node.notified_until(300),
        [
            "130 first/webhook:  firing,  resolved (all alerts resolved)",
            "140 second/webhook:  firing,  resolved (all alerts resolved)",
        ]
    );
}

/// Builds a rule alert that inhibits informational alerts.
fn source() -> Arc<Alert> {
    let labels = LabelSet::from_pairs([("alertname", "S"), ("job", "x"), ("severity", "page"), ("team", "db")]);
    Arc::new(Alert { labels, ..Alert::clone(&of_rule(0)) })
}

#[test]
fn an_alert_of_a_rule_keeps_others_quiet_though_it_was_posted_too_and_that_is_over() {
    let mut node = SingleNode::new();
    let evaluated = |node: &mut SingleNode, second: i64| {
        node.dispatcher.evaluated(&"g".into(), at_slot(second * 1000), [source()].into(), &context(second));
    };
    evaluated(&mut node, 0);
    node.post("alertname=S job=x severity=page team=db", 5);
    node.post("alertname=I job=x severity=info team=db", 1000);
    assert_eq!(node.notified_until(6), Vec::<String>::new());
    evaluated(&mut node, 6);
    assert_eq!(node.notified_until(100), ["10 db/webhook: x firing,  resolved (first notification)"]);
}

#[test]
fn an_alert_whose_rule_group_is_gone_keeps_no_other_quiet() {
    let group: Arc<str> = "rules.yml;g".into();
    let groups = BTreeMap::from([(group.clone(), Duration::from_secs(3600))]);
    let removed = |node: &mut SingleNode| node.dispatcher.set_rule_groups(&BTreeMap::new(), &context(30));
    let without = |node: &mut SingleNode| {
        node.dispatcher.evaluated(&"rules.yml;g".into(), at_slot(30_000), [].into(), &context(30));
    };
    let cases: [fn(&mut SingleNode); 2] = [removed, without];
    for gone in cases {
        let mut node = SingleNode::new();
        node.dispatcher.set_rule_groups(&groups, &context(0));
        node.dispatcher.evaluated(&group, at_slot(0), [source()].into(), &context(0));
        node.post("alertname=I job=x severity=info team=db", 1000);
        assert_eq!(node.notified_until(30), ["10 db/webhook: x firing,  resolved (first notification)"]);
        gone(&mut node);
        assert_eq!(node.notified_until(100), ["70 db/webhook: x firing,  resolved (first notification)"]);
    }
}

#[test]
fn a_group_that_no_route_leads_to_is_forgotten_though_its_alert_fires_again() {
    let mut node = SingleNode::new();
    node.post("alertname=Down job=b team=db", 60);
    assert_eq!(node.notified_until(200).len(), 1);
    node.config = CONFIG.replace("receiver: db}", "receiver: all}").leak();
    node.dispatcher.apply(active_config(node.config), &context(node.now));
    node.post("alertname=Down job=b team=db", 3000);
    assert_eq!(node.notified_until(400).len(), 2);
    node.restart(5);
    assert_eq!(node.notified_until(600), Vec::<String>::new());
    assert_eq!(node.dispatcher.groups(), 1);
}
