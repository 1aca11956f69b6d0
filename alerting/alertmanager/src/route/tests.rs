use std::path::Path;

use pharos_model::LabelSet;

use super::*;
use crate::config::Config;
use crate::matcher::Grammar;

fn tree(routes: &str) -> Tree {
    let names = ["all", "db", "db-night", "web", "log"].map(|name| format!("  - name: {name}\n"));
    let text = format!("receivers:\n{}route:\n  receiver: all\n{routes}", names.concat());
    Tree::new(&Config::parse(&text, Path::new(""), Grammar::Either).unwrap().route)
}

const ROUTES: &str = r#"
  group_by: [alertname]
  labels: {owner: ops, tier: "1"}
  routes:
    - matchers: [severity="info"]
      receiver: log
      continue: true
    - match: {service: db}
      match_re: {env: "prod|stage"}
      receiver: db
      group_by: ['...']
      group_wait: 0s
      labels: {owner: dba}
      routes:
        - matchers: ['time="night"']
          receiver: db-night
          repeat_interval: 1d
    - matchers: ['service=~"web|api", team!=""']
      receiver: web
"#;

fn alert(labels: &str) -> LabelSet {
    LabelSet::from_pairs(labels.split(' ').filter_map(|pair| pair.split_once('=')))
}

#[track_caller]
fn check(labels: &str, receivers: &[&str]) {
    let tree = tree(ROUTES);
    let found: Vec<&str> = tree.find(&alert(labels)).iter().map(|node| &*node.receiver).collect();
    assert_eq!(found, receivers, "{labels}");
}

#[test]
fn an_alert_goes_to_the_deepest_node_that_takes_it() {
    check("service=db env=prod", &["db"]);
    check("service=db env=prod time=night", &["db-night"]);
    check("service=db env=test", &["all"]);
    check("service=web team=a", &["web"]);
    check("service=web", &["all"]);
    check("", &["all"]);
}

#[test]
fn a_node_that_continues_leaves_the_alert_to_others_too() {
    check("severity=info", &["log"]);
    check("severity=info service=db env=stage", &["log", "db"]);
}

#[test]
fn a_route_inherits_unset_options_from_its_parent() {
    let tree = tree(ROUTES);
    let night = tree.find(&alert("service=db env=prod time=night"))[0];
    assert_eq!(night.group_by, crate::config::GroupBy::All);
    assert_eq!((night.group_wait.as_secs(), night.group_interval.as_secs()), (0, 300));
    assert_eq!(night.repeat_interval.as_secs(), 86_400);
    let labels: Vec<_> = night.labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
    assert_eq!(labels, ["owner=dba", "tier=1"]);
    assert_eq!(tree.root().group_wait.as_secs(), 30);
}

#[test]
fn keys_of_groups_are_the_alertmanagers() {
    let tree = tree(ROUTES);
    let key = |labels: &str| {
        let alert = alert(labels);
        let node = *tree.find(&alert).last().unwrap();
        group_key(node, &group_labels(&node.group_by, &alert))
    };
    assert_eq!(key("alertname=Down job=a"), r#"{}:{alertname="Down"}"#);
    assert_eq!(key("job=a"), "{}:{}");
    assert_eq!(
        key("alertname=Slow service=db env=prod"),
        r#"{}/{env=~"^(?:prod|stage)$",service="db"}:{alertname="Slow", env="prod", service="db"}"#
    );
    assert_eq!(key("alertname=Slow service=api team=ä"), r#"{}/{service=~"web|api",team!=""}:{alertname="Slow"}"#);
}

#[test]
fn nodes_with_one_key_are_numbered() {
    let tree = tree(
        "
  routes:
    - {matchers: [a=b], receiver: db, continue: true}
    - {matchers: [a=b], receiver: web, continue: true}
    - {matchers: [a=b], receiver: log, group_by: [job]}
",
    );
    let numbers: Vec<usize> = tree.find(&alert("a=b")).iter().map(|node| node.duplicates_before).collect();
    assert_eq!(numbers, [0, 1, 0]);
}
