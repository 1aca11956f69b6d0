//! Tests of a node that continues from another Alertmanager's notification log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_model::LabelSet;

use super::{SingleNode, at_slot, context, of_rule};
use crate::alerts::Alert;
use crate::alerts::merge::PostedAlert;
use crate::import::nflog::{NflogEntry, alert_hash};

/// Builds an entry in which the other Alertmanager sent the alert for `job` at second 90.
fn notified(route: &str, receiver: &str, kind: &str, job: &str) -> NflogEntry {
    let mut pairs = vec![("alertname", "Down"), ("job", job)];
    pairs.extend((receiver == "db").then_some(("team", "db")));
    NflogEntry {
        group_key: format!("{route}:{{alertname=\"Down\"}}"),
        receiver: receiver.to_owned(),
        kind: kind.to_owned(),
        index: 0,
        at: 90_000,
        expires_at: 90_000_000,
        firing: BTreeSet::from([alert_hash(&LabelSet::from_pairs(pairs))]),
        receiver_data: BTreeMap::new(),
    }
}

fn heir(notified: Vec<NflogEntry>) -> SingleNode {
    let mut node = SingleNode::new();
    node.now = 100;
    let entries = notified.len();
    assert_eq!(node.dispatcher.import_log(notified, &context(100)), (entries, Vec::new()));
    node
}

fn of_all() -> Vec<NflogEntry> {
    ["webhook", "pagerduty"].map(|kind| notified("{}", "all", kind, "a")).into()
}

#[test]
fn an_imported_notification_is_not_repeated_before_the_end() {
    let mut node = heir(of_all());
    node.post("alertname=Down job=a", 300);
    assert_eq!(node.notified_until(390), Vec::<String>::new());
    node.restart(1);
    // After the restart, the alert has its full validity again.
    assert_eq!(
        node.notified_until(800),
        [
            "750 all/pagerduty:  firing, a resolved (all alerts resolved)",
            "750 all/webhook:  firing, a resolved (all alerts resolved)",
        ]
    );
    // The imported files are still present at the next start.
    node.restart(1);
    assert_eq!(node.dispatcher.import_log(of_all(), &context(node.now)).0, 0);
    node.post("alertname=Down job=a", 3000);
    assert_eq!(node.notified_until(900).len(), 2, "it fires anew");
}

/// Another node imported the log, and its entries arrive only after the alert.
#[test]
fn an_alert_of_a_rule_that_goes_on_is_recognized() {
    let mut node = SingleNode::new();
    let labels = LabelSet::from_pairs([("alertname", "Down"), ("job", "a")]);
    let alert = Arc::new(Alert { labels, ..Alert::clone(&of_rule(0)) });
    for second in [100, 102] {
        node.now = second;
        node.dispatcher.evaluated(&"g".into(), at_slot(second * 1000), [alert.clone()].into(), &context(second));
        node.dispatcher.import_log(of_all(), &context(second));
    }
    assert_eq!(node.notified_until(390), Vec::<String>::new());
}

#[test]
fn repeats_are_counted_from_the_imported_notification() {
    let mut node = heir(vec![notified(r#"{}/{team="db"}"#, "db", "webhook", "b")]);
    node.post("alertname=Down job=b team=db", 100_000);
    let repeat = "14490 db/webhook: b firing,  resolved (repeat interval elapsed)";
    assert_eq!(node.notified_until(15_000), [repeat]);
}

#[test]
fn an_end_while_all_nodes_were_down_is_sent() {
    let mut node = heir(of_all());
    let labels = [("alertname", "Down"), ("job", "a")].map(|(name, value)| (name.to_owned(), value.to_owned()));
    let starts_at = Some(50_000);
    let ends_at = Some(95_000);
    let ended = PostedAlert { labels: labels.into(), starts_at, ends_at, ..PostedAlert::default() };
    node.dispatcher.post(vec![ended.clone()], false, &context(101));
    let notified = node.notified_until(1000);
    assert!(notified.len() == 2 && notified[0].ends_with("a resolved (all alerts resolved)"), "{notified:?}");
    // Prometheus keeps repeating a resolved alert for 15 minutes.
    node.dispatcher.post(vec![ended], false, &context(1000));
    assert_eq!(node.notified_until(2000), Vec::<String>::new());
}

#[test]
fn an_alert_that_begins_long_after_is_another() {
    let mut node = heir(of_all());
    node.now = 2000;
    node.post("alertname=Down job=a", 3000);
    let notified = node.notified_until(2100);
    assert!(notified.len() == 2 && notified[0].ends_with("(first notification)"), "{notified:?}");
}

#[test]
fn entries_that_cannot_be_imported_are_listed() {
    let mut node = SingleNode::new();
    let notified = vec![
        notified("{}", "all", "slack", "a"),
        notified("{}", "gone", "webhook", "a"),
        notified(r#"{}/{team="web"}"#, "db", "webhook", "a"),
        NflogEntry { expires_at: 1, ..notified("{}", "gone", "webhook", "a") },
    ];
    let (_, left_out) = node.dispatcher.import_log(notified, &context(100));
    assert_eq!(
        left_out,
        [
            r#"group {}:{alertname="Down"}: receiver "all" has no integration slack[0] in this configuration"#,
            r#"group {}:{alertname="Down"}: receiver "gone" has no integration webhook[0] in this configuration"#,
            r#"group {}/{team="web"}:{alertname="Down"}: no route of this configuration has this key"#,
        ]
    );
}

#[test]
fn the_alerts_of_an_imported_entry_arrive_without_copying_it() {
    let hash = |job: usize| alert_hash(&LabelSet::from_pairs([("alertname", "Down"), ("job", &job.to_string())]));
    let mut node =
        heir(vec![NflogEntry { firing: (0..50).map(hash).collect(), ..notified("{}", "all", "webhook", "") }]);
    let entry = |node: &SingleNode| node.dispatcher.log().since(0).next().map(|(_, entry)| Arc::as_ptr(entry));
    let before = entry(&node);
    for job in 0..50 {
        node.post(&format!("alertname=Down job={job}"), 300);
        node.disk.clear();
        assert_eq!(entry(&node), before);
    }
    assert!(node.notified_until(300).iter().all(|notification| notification.contains("pagerduty")));
}
