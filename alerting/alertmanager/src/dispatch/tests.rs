//! Tests of the dispatcher on a single node and in a healthy cluster. The simulation covers faults between nodes.

mod imported;
mod json;
mod routes;
mod several;
mod stale;
mod steps;
mod without_quorum;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pharos_model::{LabelSet, Matcher};

use super::{ActiveConfig, Attempt, Command, Context, Dispatcher, Options, PeerMessage, Read, Record};
use crate::alerts::merge::PostedAlert;
use crate::alerts::store::{AsOfEvaluation, Limits};
use crate::alerts::{Alert, End};
use crate::config::Config;
use crate::matcher::Grammar;
use crate::mute::silence::Silence;
use crate::send::{Failure, FailureReason, SendResult};

const CONFIG: &str = r#"
route:
  receiver: all
  group_by: [alertname]
  group_wait: 10s
  group_interval: 1m
  routes:
    - {matchers: [team="db"], receiver: db}
inhibit_rules:
  - {source_matchers: [severity="page"], target_matchers: [severity="info"], equal: [job]}
receivers:
  - {name: all, webhook_configs: [{url: "http://a"}], pagerduty_configs: [{routing_key: x}]}
  - {name: db, webhook_configs: [{url: "http://b", send_resolved: false}]}
"#;

/// A single node, and the notifications that its receivers got.
struct SingleNode {
    config: &'static str,
    dispatcher: Dispatcher,
    now: i64,
    /// The number of members. All the others are down.
    members: usize,
    disk: Vec<Record>,
    /// Produces the result of each attempt.
    send_result: fn() -> SendResult,
}

fn active_config(text: &str) -> Arc<ActiveConfig> {
    ActiveConfig::new(Config::parse(text, Path::new(""), Grammar::Either).unwrap(), 1)
}

fn at_slot(slot: i64) -> AsOfEvaluation {
    AsOfEvaluation { record: 0, slot }
}

fn context(now: i64) -> Context {
    let monotonic = Duration::from_secs(now as u64);
    Context { now: now * 1000, monotonic, alive_peers: Arc::default(), members: 1, acquires_no_leases: false }
}

fn accepted() -> SendResult {
    SendResult::Accepted { receiver_data: BTreeMap::new() }
}

fn options() -> Options {
    Options {
        settle_timeout: Duration::from_secs(60),
        retention_ms: 3_600_000,
        alerts: Limits::default(),
        external_url: "http://localhost".into(),
    }
}

impl SingleNode {
    fn new() -> Self {
        Self::with(CONFIG)
    }

    fn with(config: &'static str) -> Self {
        let dispatcher = Dispatcher::new(1, options(), active_config(config), Vec::new(), &context(0));
        Self { config, dispatcher, now: 0, members: 1, disk: Vec::new(), send_result: accepted }
    }

    fn post(&mut self, labels: &str, lasts: i64) {
        let pairs = labels.split(' ').filter_map(|pair| pair.split_once('='));
        let alert = PostedAlert {
            labels: pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            starts_at: Some(self.now * 1000),
            ends_at: Some((self.now + lasts) * 1000),
            ..PostedAlert::default()
        };
        let posted = self.dispatcher.post(vec![alert], false, &self.context());
        assert_eq!(posted.accepted.len(), 1, "{posted:?}");
        self.save();
    }

    fn context(&self) -> Context {
        Context { members: self.members, ..context(self.now) }
    }

    fn save(&mut self) {
        self.disk.extend(self.dispatcher.unsaved());
    }

    /// Runs until `end` and returns the notifications, each as `SECOND RECEIVER/KIND: ALERTS firing, ALERTS resolved
    /// (REASON)`.
    fn notified_until(&mut self, end: i64) -> Vec<String> {
        let mut notified = Vec::new();
        while self.now < end {
            self.now += 1;
            let ctx = self.context();
            let mut commands = self.dispatcher.tick(&ctx);
            while let Some(command) = commands.pop() {
                match command {
                    Command::Send { .. } => panic!("nobody is there"),
                    Command::Save(key) => {
                        self.save();
                        commands.extend(self.dispatcher.saved(&key, &ctx));
                    }
                    Command::Attempt(key) => {
                        let (more, attempt) = self.dispatcher.begin(&key, &ctx);
                        self.save();
                        commands.extend(more);
                        if let Some(attempt) = attempt {
                            notified.push(format!("{} {}", self.now, shown(&attempt)));
                            commands.extend(self.dispatcher.attempted(&key, (self.send_result)(), 0.5, &ctx));
                        }
                    }
                }
            }
        }
        notified.sort();
        notified
    }

    fn restart(&mut self, after: i64) {
        self.now += after;
        let disk = self.disk.clone();
        self.dispatcher = Dispatcher::new(1, options(), active_config(self.config), disk, &context(self.now));
    }
}

fn shown(attempt: &Attempt) -> String {
    let names = |alerts: &[Arc<Alert>]| {
        alerts.iter().map(|it| it.labels.get_or_empty("job").to_owned()).collect::<Vec<_>>().join("+")
    };
    let message = &attempt.message;
    format!(
        "{}/{}: {} firing, {} resolved ({})",
        attempt.receiver,
        attempt.integration_ref.kind,
        names(&message.firing),
        names(&message.resolved),
        message.reason.as_str()
    )
}

#[test]
fn each_integration_is_notified_of_each_group() {
    let mut node = SingleNode::new();
    node.post("alertname=Down job=a", 100);
    node.post("alertname=Down job=b team=db", 100);
    assert_eq!(
        node.notified_until(200),
        [
            "10 all/pagerduty: a firing,  resolved (first notification)",
            "10 all/webhook: a firing,  resolved (first notification)",
            "10 db/webhook: b firing,  resolved (first notification)",
            "130 all/pagerduty:  firing, a resolved (all alerts resolved)",
            "130 all/webhook:  firing, a resolved (all alerts resolved)",
        ]
    );
    assert_eq!(node.dispatcher.groups.len(), 0, "groups that are over are forgotten");
}

#[test]
fn a_failure_is_retried_and_a_rejection_waits_for_the_next_flush() {
    let mut node = SingleNode::new();
    node.send_result = || SendResult::Later {
        retry_after: Some(Duration::from_secs(20)),
        failure: Failure { reason: FailureReason::Other, message: String::new() },
    };
    node.post("alertname=Down job=b team=db", 1000);
    assert_eq!(node.notified_until(60).len(), 3);
    node.send_result = || SendResult::Rejected(Failure { reason: FailureReason::ClientError, message: String::new() });
    assert_eq!(node.notified_until(135).len(), 2);
    node.send_result = accepted;
    assert_eq!(node.notified_until(800), ["190 db/webhook: b firing,  resolved (first notification)"]);
}

#[test]
fn a_partial_delivery_is_retried_with_its_state_and_is_followed_by_the_resolution() {
    let mut node = SingleNode::new();
    node.send_result = || SendResult::Partial {
        receiver_data: [("done".to_owned(), "a".to_owned())].into(),
        failure: Failure { reason: FailureReason::Other, message: String::new() },
    };
    node.post("alertname=Down job=b", 30);
    assert!(node.notified_until(20).len() > 2);
    assert!(node.dispatcher.log().since(0).all(|(_, entry)| entry.receiver_data["done"] == "a"));
    node.notified_until(30);
    node.send_result = accepted;
    let notified = node.notified_until(200);
    assert!(notified.len() == 2 && notified.iter().all(|it| it.contains("b resolved")), "{notified:?}");
}

#[test]
fn a_restart_repeats_no_notification_and_omits_none() {
    let mut node = SingleNode::new();
    node.post("alertname=Down job=b", 100);
    assert_eq!(node.notified_until(20).len(), 2);
    node.restart(500);
    // After the restart, the alert has its full validity again.
    assert_eq!(node.notified_until(600), Vec::<String>::new());
    assert_eq!(
        node.notified_until(700),
        [
            "670 all/pagerduty:  firing, b resolved (all alerts resolved)",
            "670 all/webhook:  firing, b resolved (all alerts resolved)",
        ]
    );
    node.restart(10);
    assert_eq!(node.notified_until(1000), Vec::<String>::new(), "it is over on disk, too");
}

#[test]
fn a_receiver_that_lost_its_route_still_gets_the_end() {
    let mut node = SingleNode::new();
    node.post("alertname=Down job=b", 100);
    assert_eq!(node.notified_until(20).len(), 2);
    let changed = CONFIG.replace("receiver: all\n  group_by", "receiver: db\n  group_by");
    node.dispatcher.apply(active_config(&changed), &context(20));
    assert_eq!(
        node.notified_until(200),
        [
            "130 all/pagerduty:  firing, b resolved (all alerts resolved)",
            "130 all/webhook:  firing, b resolved (all alerts resolved)",
            "21 db/webhook: b firing,  resolved (first notification)",
        ]
    );
}

#[test]
fn a_reload_sends_pending_changes_at_once_and_brings_no_repeat_forward() {
    let config = CONFIG.replace("group_interval: 1m", "group_interval: 1m\n  repeat_interval: 5m").leak();
    let mut node = SingleNode::with(config);
    node.post("alertname=Down job=a team=db", 1000);
    assert_eq!(node.notified_until(20).len(), 1);
    node.post("alertname=Down job=b team=db", 1000);
    let mut notified = Vec::new();
    while node.now < 340 {
        node.dispatcher.apply(active_config(node.config), &node.context());
        notified.extend(node.notified_until(node.now + 7));
    }
    assert_eq!(
        notified,
        [
            "21 db/webhook: a+b firing,  resolved (new alerts added)",
            "320 db/webhook: a+b firing,  resolved (repeat interval elapsed)",
        ]
    );
}

#[test]
fn a_receiver_that_is_removed_or_moved_while_it_believes_that_alerts_fire_is_named() {
    let mut node = SingleNode::new();
    node.post("alertname=Down job=b", 100);
    node.post("alertname=Slow job=b", 100);
    let without = active_config(&CONFIG.replace(", pagerduty_configs: [{routing_key: x}]", ""));
    assert_eq!(node.dispatcher.warnings_for(&without), Vec::<String>::new(), "it was not told yet");
    assert_eq!(node.notified_until(20).len(), 4);
    let warning = "pagerduty[0] of receiver \"all\" is removed while 2 alerts that it was notified of are firing: it will not be notified when they are resolved";
    assert_eq!(node.dispatcher.warnings_for(&without), [warning]);
    assert_eq!(node.dispatcher.warnings_for(&active_config(CONFIG)), Vec::<String>::new());
    let above = active_config(&CONFIG.replace(r#"[{url: "http://a"}]"#, r#"[{url: "http://new"}, {url: "http://a"}]"#));
    let warning = "webhook[0] of receiver \"all\" moves to webhook[1] while 2 alerts that it was notified of are firing: these notifications will be attributed to the integration at its old position. Add new integrations at the end of the list";
    assert_eq!(node.dispatcher.warnings_for(&above), [warning]);
    let changed = active_config(&CONFIG.replace("http://a", "http://changed"));
    assert_eq!(node.dispatcher.warnings_for(&changed), Vec::<String>::new());
    node.dispatcher.apply(without.clone(), &context(20));
    assert_eq!(node.dispatcher.warnings_for(&without), Vec::<String>::new(), "that was said");
}

#[test]
fn silenced_and_inhibited_alerts_are_not_sent() {
    let mut node = SingleNode::new();
    node.dispatcher.silencer_mut().put(Silence {
        id: "1".to_owned(),
        matchers: vec![Matcher::equal("job", "quiet")],
        starts_at: 0,
        ends_at: 100_000,
        updated_at: 0,
        created_by: String::new(),
        comment: String::new(),
        annotations: BTreeMap::new(),
    });
    node.post("alertname=A job=quiet team=db", 1000);
    node.post("alertname=B job=x severity=page team=db", 1000);
    node.post("alertname=C job=x severity=info team=db", 1000);
    assert_eq!(
        node.notified_until(200),
        [
            "10 db/webhook: x firing,  resolved (first notification)",
            "130 db/webhook: quiet firing,  resolved (first notification)",
        ]
    );
}

#[test]
fn an_alert_that_was_always_inhibited_is_listed_when_it_is_resolved_together_with_its_source() {
    for (target_lasts, resolved) in [(100, "x+x"), (30, "x")] {
        let mut node = SingleNode::new();
        node.post("alertname=A job=x severity=page", 100);
        node.post("alertname=A job=x severity=info", target_lasts);
        assert_eq!(node.notified_until(20)[1], "10 all/webhook: x firing,  resolved (first notification)");
        let expected = |kind| format!("130 all/{kind}:  firing, {resolved} resolved (all alerts resolved)");
        assert_eq!(node.notified_until(400), ["pagerduty", "webhook"].map(expected));
    }
}

#[test]
fn a_retry_between_flushes_lists_an_inhibited_alert_that_was_resolved_together_with_its_source() {
    let mut node = SingleNode::new();
    node.post("alertname=A job=x severity=page", 11);
    node.post("alertname=A job=x severity=info", 11);
    node.send_result = || SendResult::unknown(FailureReason::Other, "the connection broke");
    assert_eq!(node.notified_until(10).len(), 2);

    node.send_result = accepted;
    let notified = node.notified_until(69);
    assert_eq!(notified.len(), 2, "{notified:?}");
    assert!(notified.iter().all(|text| text.contains(":  firing, x+x resolved")), "{notified:?}");
}

#[test]
fn a_retry_does_not_list_an_inhibited_alert_as_resolved_if_it_fires_again() {
    let mut node = SingleNode::new();
    node.post("alertname=A job=x severity=page", 100);
    node.post("alertname=A job=x severity=info", 100);
    node.notified_until(129);
    node.send_result = || SendResult::unknown(FailureReason::Other, "the connection broke");
    assert_eq!(node.notified_until(130).len(), 2);

    node.post("alertname=B job=x severity=page", 100);
    node.post("alertname=A job=x severity=info", 100);
    node.send_result = accepted;
    let notified = node.notified_until(139);
    assert_eq!(notified.len(), 2, "{notified:?}");
    assert!(notified.iter().all(|text| text.contains(":  firing, x resolved")), "{notified:?}");
}

/// Builds an alert of a rule group that was evaluated at `second`.
fn of_rule(second: i64) -> Arc<Alert> {
    Arc::new(Alert {
        labels: LabelSet::from_pairs([("alertname", "R"), ("job", "r"), ("team", "db")]),
        annotations: Default::default(),
        starts_at: 0,
        end: End::Open,
        generator_url: Default::default(),
        updated_at: second * 1000,
        offsets: Default::default(),
        rule_labels: None,
    })
}

#[test]
fn a_node_waits_for_the_alerts_of_all_rule_groups_before_it_notifies() {
    let mut node = SingleNode::new();
    let group: Arc<str> = "rules.yml;g".into();
    node.dispatcher.set_rule_groups(&BTreeMap::from([(group.clone(), Duration::from_secs(15))]), &context(0));
    node.post("alertname=A job=x team=db", 1000);
    assert_eq!(node.notified_until(30), Vec::<String>::new());
    node.dispatcher.evaluated(&group, at_slot(30_000), [of_rule(30)].into(), &context(30));
    assert_eq!(
        node.notified_until(50),
        [
            "31 db/webhook: r firing,  resolved (first notification)",
            "31 db/webhook: x firing,  resolved (first notification)",
        ]
    );
}

#[test]
fn a_rule_group_that_nobody_evaluates_raises_an_alert() {
    let mut node = SingleNode::new();
    let group: Arc<str> = "rules.yml;g".into();
    node.dispatcher.set_rule_groups(&BTreeMap::from([(group.clone(), Duration::from_secs(15))]), &context(0));
    let evaluated = |node: &mut SingleNode| {
        let now = node.now;
        node.dispatcher.evaluated(&group, at_slot(now * 1000), [].into(), &context(now));
    };
    evaluated(&mut node);
    assert_eq!(node.notified_until(85), Vec::<String>::new());
    let notified = node.notified_until(120);
    assert_eq!(notified.len(), 2, "both integrations: {notified:?}");
    let as_of = context(node.now).as_of();
    let alert = node.dispatcher.alerts().iter(as_of).next().unwrap();
    assert_eq!(
        alert.labels.to_string(),
        r#"{alertname="RuleGroupNotEvaluated", rule_group="rules.yml;g", severity="critical"}"#
    );
    assert_eq!(alert.starts_at, 90_000, "the same on all nodes");
    evaluated(&mut node);
    let notified = node.notified_until(200);
    assert!(
        notified.len() == 2 && notified.iter().all(|notified| notified.ends_with("(all alerts resolved)")),
        "{notified:?}"
    );
}

#[test]
fn a_node_that_started_resolves_no_alert_of_a_rule_that_has_not_come_yet() {
    let mut node = SingleNode::new();
    let group: Arc<str> = "rules.yml;g".into();
    let groups = BTreeMap::from([(group.clone(), Duration::from_secs(300))]);
    let evaluated = |node: &mut SingleNode| {
        let ctx = context(node.now);
        node.dispatcher.evaluated(&group, at_slot(ctx.now), [of_rule(node.now)].into(), &ctx);
    };
    node.dispatcher.set_rule_groups(&groups, &context(0));
    evaluated(&mut node);
    assert_eq!(node.notified_until(40).len(), 1);
    node.restart(5);
    node.dispatcher.set_rule_groups(&groups, &context(node.now));
    assert_eq!(node.notified_until(300), Vec::<String>::new());
    evaluated(&mut node);
    assert_eq!(node.notified_until(500), Vec::<String>::new());
}

#[test]
fn an_alert_of_a_removed_group_fires_until_another_group_reports_it_or_it_expires() {
    let old: Arc<str> = "old.yml;g".into();
    let new: Arc<str> = "new.yml;g".into();
    let resolved = Arc::new(Alert { end: End::Resolved(90_000), ..Alert::clone(&of_rule(90)) });
    for (reported, resolved_at) in [(vec![of_rule(90)], None), (vec![resolved], Some(130)), (vec![], Some(190))] {
        let mut node = SingleNode::with(CONFIG.replace(", send_resolved: false", "").leak());
        let groups =
            |names: &[&Arc<str>]| names.iter().map(|name| ((*name).clone(), Duration::from_secs(30))).collect();
        node.dispatcher.set_rule_groups(&groups(&[&old, &new]), &context(0));
        node.dispatcher.evaluated(&old, at_slot(0), [of_rule(0)].into(), &context(0));
        node.dispatcher.evaluated(&new, at_slot(0), [].into(), &context(0));
        assert_eq!(node.notified_until(50).len(), 1);
        node.dispatcher.set_rule_groups(&groups(&[&new]), &context(50));
        assert_eq!(node.notified_until(90), Vec::<String>::new());
        node.dispatcher.evaluated(&new, at_slot(90_000), reported.into(), &context(90));
        let expected = resolved_at.map(|at| format!("{at} db/webhook:  firing, r resolved (all alerts resolved)"));
        assert_eq!(node.notified_until(200), Vec::from_iter(expected));
    }
}

#[test]
fn a_lone_node_that_stood_still_notifies_at_once() {
    let mut node = SingleNode::new();
    let group: Arc<str> = "rules.yml;g".into();
    node.dispatcher.set_rule_groups(&BTreeMap::from([(group.clone(), Duration::from_secs(300))]), &context(0));
    node.dispatcher.evaluated(&group, at_slot(0), [].into(), &context(0));
    assert_eq!(node.notified_until(70), Vec::<String>::new());
    node.now += 30;
    node.post("alertname=A job=x team=db", 1000);
    assert_eq!(node.notified_until(115), ["110 db/webhook: x firing,  resolved (first notification)"]);
}

#[test]
fn alerts_do_not_end_while_a_lone_node_stands_still() {
    let mut node = SingleNode::new();
    node.post("alertname=A job=x", 100);
    assert_eq!(node.notified_until(20).len(), 2);
    node.now += 600;
    assert_eq!(node.notified_until(700), Vec::<String>::new(), "its source could not say that it still fires");
    assert_eq!(node.notified_until(800).len(), 2, "it has not said so since");
}

#[test]
fn a_node_that_starts_where_nobody_evaluates_rules_is_sent_their_last_alerts() {
    let mut node = SingleNode::new();
    let group: Arc<str> = "rules.yml;g".into();
    let context = |now| Context { alive_peers: Arc::new([2].into()), members: 4, ..context(now) };
    node.dispatcher.set_rule_groups(&BTreeMap::from([(group.clone(), Duration::from_secs(15))]), &context(0));
    node.dispatcher.evaluated(&group, at_slot(1000), [of_rule(1)].into(), &context(1));
    let commands = node.dispatcher.receive(2, PeerMessage::Fetch(Read::default()), &context(100));
    let has_rules = |it: &Command| matches!(it, Command::Send { to: 2, message: PeerMessage::Rules { alerts, .. } } if alerts.len() == 1);
    assert!(commands.iter().any(has_rules), "{commands:?}");
}

#[test]
fn an_alert_that_ended_and_fires_again_does_so_after_a_restart() {
    let mut node = SingleNode::new();
    node.post("alertname=Down job=a", 60);
    assert_eq!(node.notified_until(1300).len(), 4);
    node.dispatcher.forget_outdated(&context(node.now));
    node.post("alertname=Down job=a", 3000);
    assert_eq!(node.notified_until(1400).len(), 2);
    node.restart(5);
    assert_eq!(node.notified_until(1800), Vec::<String>::new());
}

#[test]
fn an_alert_that_expired_before_the_journal_was_rewritten_stays_over() {
    let mut node = SingleNode::new();
    node.post("alertname=Down job=a", 60);
    assert_eq!(node.notified_until(400).len(), 4);
    node.disk = node.dispatcher.records();
    node.restart(5);
    assert_eq!(node.notified_until(900), Vec::<String>::new());
}

#[test]
fn a_restart_does_not_renew_an_alert_that_a_peer_has_seen_expire() {
    let mut node = SingleNode::new();
    node.post("alertname=Down job=a", 60);
    let of_peer = Vec::from_iter(node.dispatcher.alerts.all_posted());
    let ends = |node: &SingleNode| Vec::from_iter(node.dispatcher.alerts.all_posted().map(|it| it.alert.end));
    node.restart(100);
    assert_eq!(ends(&node), [End::ExpiresAt(160_000)]);

    node.dispatcher.receive(2, PeerMessage::Posted(of_peer), &context(100));
    assert_eq!(ends(&node), [End::ExpiresAt(60_000)]);
}
