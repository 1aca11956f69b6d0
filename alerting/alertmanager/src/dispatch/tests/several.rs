//! Tests with three nodes on a network without delay. One node can be disconnected.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use pharos_model::Matcher;

use super::{CONFIG, accepted, active_config, at_slot, context, of_rule, options, shown};
use crate::alerts::merge::PostedAlert;
use crate::alerts::store::AsOfEvaluation;
use crate::alerts::{Alert, End};
use crate::dispatch::{Command, Context, Dispatcher, PeerMessage};
use crate::mute::silence::Silence;

const NODES: usize = 3;
const RULE_GROUP: &str = "rules.yml;g";

type ReportAlerts = fn(&mut Dispatcher, &Arc<str>, AsOfEvaluation, Arc<[Arc<Alert>]>, &Context) -> Vec<Command>;

struct TestCluster {
    nodes: Vec<Dispatcher>,
    now: i64,
    cut_off: Option<usize>,
    /// Whether the disconnected node is also stalled, so that it does not notice the disconnection.
    stands_still: bool,
    notified: Vec<String>,
    /// The number of messages sent that contained all alerts of a rule group.
    rules_sent: usize,
}

impl TestCluster {
    fn new() -> Self {
        let mut several =
            Self { nodes: Vec::new(), now: 0, cut_off: None, stands_still: false, notified: Vec::new(), rules_sent: 0 };
        for me in 0..NODES {
            let ctx = several.context(me);
            several.nodes.push(Dispatcher::new(me as u64, options(), active_config(CONFIG), Vec::new(), &ctx));
        }
        several
    }

    fn context(&self, me: usize) -> Context {
        let reaches = |other: &usize| *other != me && !self.is_cut(me, *other);
        let alive_peers = Arc::new((0..NODES).filter(reaches).map(|other| other as u64).collect());
        Context { alive_peers, members: NODES, ..context(self.now) }
    }

    fn is_cut(&self, one: usize, other: usize) -> bool {
        self.cut_off == Some(one) || self.cut_off == Some(other)
    }

    fn carry_out(&mut self, node: usize, commands: Vec<Command>) {
        let mut queue: VecDeque<_> = commands.into_iter().map(|command| (node, command)).collect();
        while let Some((me, command)) = queue.pop_front() {
            let ctx = self.context(me);
            let (next, more) = match command {
                Command::Send { to, .. } if self.is_cut(me, to as usize) => continue,
                Command::Send { to, message } => {
                    self.rules_sent += usize::from(matches!(message, PeerMessage::Rules { .. }));
                    let ctx = self.context(to as usize);
                    (to as usize, self.nodes[to as usize].receive(me as u64, message, &ctx))
                }
                Command::Save(key) => (me, self.nodes[me].saved(&key, &ctx)),
                Command::Attempt(key) => {
                    let (mut more, attempt) = self.nodes[me].begin(&key, &ctx);
                    if let Some(attempt) = attempt {
                        self.notified.push(format!("{} {}", self.now, shown(&attempt)));
                        more.extend(self.nodes[me].attempted(&key, accepted(), 0.5, &ctx));
                    }
                    (me, more)
                }
            };
            queue.extend(more.into_iter().map(|command| (next, command)));
        }
    }

    /// Posts an alert to one node, with the given start and end in seconds.
    fn post(&mut self, node: usize, start: i64, end: i64) {
        let alert = PostedAlert {
            labels: [("alertname", "Down"), ("job", "b"), ("team", "db")].map(|(a, b)| (a.into(), b.into())).into(),
            starts_at: Some(start * 1000),
            ends_at: Some(end * 1000),
            ..PostedAlert::default()
        };
        let ctx = self.context(node);
        let message = PeerMessage::Posted(self.nodes[node].post(vec![alert], false, &ctx).accepted);
        let report = |to: &u64| Command::Send { to: *to, message: message.clone() };
        self.carry_out(node, ctx.alive_peers.iter().map(report).collect());
    }

    /// Makes a node evaluate the rule group, and delivers the resulting messages.
    fn evaluate(&mut self, node: usize, alerts: &[Arc<Alert>]) {
        self.report(node, Dispatcher::evaluated, 0, alerts);
    }

    /// Makes a node report the rule group's alerts as of `record`.
    fn report(&mut self, node: usize, report: ReportAlerts, record: u64, alerts: &[Arc<Alert>]) {
        let as_of = AsOfEvaluation { record, slot: self.now * 1000 };
        let ctx = self.context(node);
        let commands = report(&mut self.nodes[node], &RULE_GROUP.into(), as_of, alerts.into(), &ctx);
        self.carry_out(node, commands);
    }

    /// Returns whether an alert is firing on any node.
    fn fires(&self) -> bool {
        let as_of = self.context(0).as_of();
        self.nodes.iter().any(|node| node.alerts().iter(as_of).any(|alert| alert.fires(as_of)))
    }

    fn pass_a_second(&mut self) {
        self.now += 1;
        for node in 0..NODES {
            if self.stands_still && self.cut_off == Some(node) {
                continue;
            }
            let ctx = self.context(node);
            let commands = self.nodes[node].tick(&ctx);
            self.carry_out(node, commands);
        }
    }
}

const FIRST: &str = "30 db/webhook: b firing,  resolved (first notification)";

#[test]
fn a_node_that_was_cut_off_or_stood_still_learns_that_an_alert_went_on() {
    for (cut_off, stands_still) in [(1, false), (2, false), (1, true), (2, true)] {
        let mut nodes = TestCluster { stands_still, ..TestCluster::new() };
        while nodes.now < 1500 {
            if nodes.now >= 20 && nodes.now % 20 == 0 {
                nodes.post(0, 20, nodes.now + 80);
            }
            match nodes.now {
                200 => nodes.cut_off = Some(cut_off),
                500 => nodes.cut_off = None,
                _ => {}
            }
            nodes.pass_a_second();
        }
        assert_eq!(nodes.notified, [FIRST], "{cut_off} was cut off");
    }
}

#[test]
fn an_alert_may_fire_again_when_only_some_nodes_remember_it() {
    for posted_to in 0..NODES {
        let mut nodes = TestCluster::new();
        while nodes.now < 1700 {
            match nodes.now {
                now @ (20..100 | 1200..) if now % 20 == 0 => {
                    nodes.post(posted_to, if now < 100 { 20 } else { 1200 }, now + 80)
                }
                100 => nodes.post(posted_to, 20, 100),
                1100 => {
                    let ctx = nodes.context(posted_to);
                    nodes.nodes[posted_to].forget_outdated(&ctx);
                }
                _ => {}
            }
            nodes.pass_a_second();
        }
        assert_eq!(nodes.notified, [FIRST, "1210 db/webhook: b firing,  resolved (first notification)"], "{posted_to}");
    }
}

#[test]
fn a_rolling_change_of_a_receiver_notifies_once_for_each_setting_and_then_shares_again() {
    let changed = active_config(&CONFIG.replace("http://b", "http://c"));
    for first in 0..NODES {
        let mut nodes = TestCluster::new();
        let mut counts = Vec::new();
        while nodes.now < 900 {
            match nodes.now {
                20 => nodes.post(0, 20, 2000),
                400 => nodes.post(0, 20, 400),
                600 => nodes.post(0, 600, 2000),
                _ => {}
            }
            for node in 0..NODES {
                let reloads_at = if node == first { 10 } else { 200 + node as i64 * 10 };
                if nodes.now == reloads_at {
                    let ctx = nodes.context(node);
                    nodes.nodes[node].apply(changed.clone(), &ctx);
                }
            }

            nodes.pass_a_second();
            if matches!(nodes.now, 40 | 590 | 900) {
                counts.push(nodes.notified.len());
            }
        }
        assert_eq!(counts, [2, 2, 3], "{first} was first: {:?}", nodes.notified);
    }
}

#[test]
fn a_group_that_others_knew_first_goes_by_its_route() {
    for late in 0..NODES {
        let posted_to = usize::from(late == 0);
        let mut nodes = TestCluster::new();
        while nodes.now < 1500 {
            match nodes.now {
                400 => nodes.cut_off = Some(late),
                520 => nodes.cut_off = None,
                _ => {}
            }
            match nodes.now {
                now @ 20..100 if now % 20 == 0 => nodes.post(posted_to, 20, now + 80),
                100 => nodes.post(posted_to, 20, 100),
                now @ 420.. if now % 20 == 0 => nodes.post(posted_to, 420, now + 400),
                _ => {}
            }
            nodes.pass_a_second();
        }
        assert_eq!(
            nodes.notified,
            [FIRST, "430 db/webhook: b firing,  resolved (first notification)"],
            "{late} was late"
        );
    }
}

#[test]
fn an_end_that_one_node_has_sent_outlives_its_restart() {
    // Try every node, because the order of the nodes determines whether it or its peers fetch changes first.
    for node in 0..NODES {
        let mut nodes = TestCluster::new();
        let mut disk = Vec::new();
        while nodes.now < 900 {
            match nodes.now {
                20 => nodes.post(node, 20, 2000),
                100 => nodes.cut_off = Some(node),
                // Only this node receives the resolution.
                110 => nodes.post(node, 20, 110),
                200 => {
                    disk.extend(nodes.nodes[node].unsaved());
                    let ctx = nodes.context(node);
                    nodes.nodes[node] =
                        Dispatcher::new(node as u64, options(), active_config(CONFIG), disk.clone(), &ctx);
                    nodes.cut_off = None;
                }
                _ => {}
            }
            nodes.pass_a_second();
            disk.extend(nodes.nodes[node].unsaved());
        }
        assert_eq!(nodes.notified, [FIRST], "node {node}");
        assert!(!nodes.fires(), "all know the end that node {node} has heard");
    }
}

#[test]
fn an_end_counts_though_its_node_does_not_know_the_beginning() {
    // The node either knows of the alert's earlier resolution, or has missed that too.
    for cut_off_at in [110, 90] {
        let mut nodes = TestCluster::new();
        while nodes.now < 900 {
            match nodes.now {
                now if now == cut_off_at => nodes.cut_off = Some(2),
                20 => nodes.post(0, 20, 2000),
                100 => nodes.post(0, 20, 100),
                200 => nodes.post(0, 200, 2000),
                300 => nodes.post(2, 200, 300),
                320 => nodes.cut_off = None,
                _ => {}
            }
            nodes.pass_a_second();
        }
        assert!(!nodes.fires(), "all know the end though a node was cut off at {cut_off_at}");
    }
}

#[test]
fn a_resolved_alert_does_not_come_back_where_no_peer_is_alive() {
    for cut_off in 0..NODES {
        let mut nodes = TestCluster::new();
        while nodes.now < 900 {
            match nodes.now {
                20 => nodes.post(0, 20, 100),
                400 => nodes.cut_off = Some(cut_off),
                420 => {
                    let ctx = nodes.context(cut_off);
                    nodes.nodes[cut_off].apply(active_config(CONFIG), &ctx);
                }
                _ => {}
            }
            nodes.pass_a_second();
        }
        assert_eq!(nodes.notified, [FIRST], "{cut_off} was cut off");
    }
}

#[test]
fn an_alert_that_resolved_while_a_node_was_down_stays_resolved() {
    let mut nodes = TestCluster::new();
    let mut disk = Vec::new();
    while nodes.now < 1500 {
        match nodes.now {
            20 => nodes.post(0, 20, 2000),
            60 => {
                disk = nodes.nodes[1].unsaved();
                nodes.cut_off = Some(1);
            }
            110 => nodes.post(0, 20, 110),
            1200 => {
                // The other nodes forget the resolution.
                for node in [0, 2] {
                    let ctx = nodes.context(node);
                    nodes.nodes[node].forget_outdated(&ctx);
                }
                let ctx = nodes.context(1);
                nodes.nodes[1] = Dispatcher::new(1, options(), active_config(CONFIG), std::mem::take(&mut disk), &ctx);
                nodes.cut_off = None;
            }
            _ => {}
        }
        nodes.pass_a_second();
    }
    assert_eq!(nodes.notified, [FIRST]);
}

#[test]
fn an_alert_that_one_node_alone_has_accepted_outlives_its_restart() {
    // The other nodes either restart together with it, or have been up for longer than the alert's validity.
    for (node, all_restart) in (0..NODES).flat_map(|node| [(node, false), (node, true)]) {
        let mut nodes = TestCluster::new();
        while nodes.now < 600 {
            match nodes.now {
                400 => {
                    nodes.cut_off = Some(node);
                    nodes.post(node, 400, 700);
                }
                405 => {
                    nodes.cut_off = None;
                    for restarted in (0..NODES).filter(|other| all_restart || *other == node) {
                        let disk = nodes.nodes[restarted].records();
                        let ctx = nodes.context(restarted);
                        nodes.nodes[restarted] =
                            Dispatcher::new(restarted as u64, options(), active_config(CONFIG), disk, &ctx);
                    }
                }
                _ => {}
            }
            nodes.pass_a_second();
        }
        assert_eq!(nodes.notified.len(), 1, "node {node}, all restart: {all_restart}: {:?}", nodes.notified);
    }
}

#[test]
fn a_resolution_is_remembered_while_a_node_is_down() {
    let mut nodes = TestCluster::new();
    let mut disk = Vec::new();
    while nodes.now < 1500 {
        match nodes.now {
            20 => nodes.post(0, 20, 2000),
            60 => {
                disk = nodes.nodes[1].unsaved();
                nodes.cut_off = Some(1);
            }
            110 => nodes.post(0, 20, 110),
            1180 => {
                let ctx = nodes.context(0);
                nodes.nodes[0].forget_outdated(&ctx);
                nodes.cut_off = Some(0);
            }
            1200 => {
                // The restarted node reaches only a peer that had no quorum either, and so may have missed updates.
                let ctx = nodes.context(1);
                nodes.nodes[1] = Dispatcher::new(1, options(), active_config(CONFIG), std::mem::take(&mut disk), &ctx);
                nodes.cut_off = Some(2);
            }
            _ => {}
        }
        nodes.pass_a_second();
    }
    assert_eq!(nodes.notified, [FIRST]);
}

#[test]
fn a_repeat_does_not_come_early_where_a_node_has_known_its_group_for_less_time() {
    let text = CONFIG.replace("group_interval: 1m", "group_interval: 1m\n  repeat_interval: 5m");
    let silence = || Silence {
        id: "1".to_owned(),
        matchers: vec![Matcher::equal("job", "b")],
        starts_at: 0,
        ends_at: 640_000,
        updated_at: 0,
        created_by: String::new(),
        comment: String::new(),
        annotations: BTreeMap::new(),
    };
    for late in 0..NODES {
        let mut nodes = TestCluster::new();
        while nodes.now < 890 {
            let started = if nodes.now == 0 { 0..NODES } else { late..late + usize::from(nodes.now == 400) };
            for node in started {
                let ctx = nodes.context(node);
                nodes.nodes[node] = Dispatcher::new(node as u64, options(), active_config(&text), Vec::new(), &ctx);
                nodes.nodes[node].silencer_mut().put(silence());
            }
            if nodes.now >= 20 && nodes.now % 20 == 0 {
                nodes.post(usize::from(late == 0), 20, nodes.now + 80);
            }
            nodes.pass_a_second();
        }
        assert_eq!(nodes.notified.len(), 1, "{late} was late: {:?}", nodes.notified);
    }
}

#[test]
fn alerts_of_rules_are_sent_when_they_change_and_to_those_who_lack_them() {
    let mut nodes = TestCluster::new();
    let over = || Arc::new(Alert { end: End::Resolved(70_000), ..Alert::clone(&of_rule(80)) });
    while nodes.now < 160 {
        nodes.pass_a_second();
        match nodes.now {
            70 => nodes.cut_off = Some(2),
            90 => nodes.cut_off = None,
            110 => {
                let ctx = nodes.context(1);
                nodes.nodes[1] = Dispatcher::new(1, options(), active_config(CONFIG), Vec::new(), &ctx);
            }
            _ => {}
        }
        let (evaluates, alerts, sent) = match nodes.now {
            20 | 40 | 60 => (0, of_rule(nodes.now), 2),
            80 => (0, over(), 3),
            // The node that was disconnected fetches the alerts, and so does the node that restarted.
            100 => (0, over(), 4),
            120 => (0, over(), 5),
            // Another node evaluates the group.
            140 => (2, over(), 5),
            _ => continue,
        };
        nodes.evaluate(evaluates, std::slice::from_ref(&alerts));
        assert_eq!(nodes.rules_sent, sent, "at {}", nodes.now);
        for node in (0..NODES).filter(|node| nodes.cut_off != Some(*node)) {
            let known = nodes.nodes[node].alerts().rule_group(RULE_GROUP).unwrap();
            assert_eq!(
                (known.as_of, known.alerts[0].end),
                (at_slot(nodes.now * 1000), alerts.end),
                "{node} at {}",
                nodes.now
            );
        }
    }
}

#[test]
fn a_former_leader_that_stood_still_does_not_take_its_old_alerts_for_those_of_now() {
    let text = CONFIG.replace(", send_resolved: false", "");
    let fires = || Arc::new(Alert { starts_at: 120_000, ..Alert::clone(&of_rule(120)) });
    for former in 0..NODES {
        let mut nodes = TestCluster { stands_still: true, ..TestCluster::new() };
        for node in 0..NODES {
            let ctx = nodes.context(node);
            nodes.nodes[node] = Dispatcher::new(node as u64, options(), active_config(&text), Vec::new(), &ctx);
            nodes.nodes[node].set_rule_groups(&[(RULE_GROUP.into(), Duration::from_secs(300))].into(), &ctx);
        }
        let next = (former + 1) % NODES;
        while nodes.now < 700 {
            match nodes.now {
                0 => nodes.report(former, Dispatcher::evaluated, 1, &[]),
                100 => nodes.cut_off = Some(former),
                120 | 600 => nodes.report(next, Dispatcher::evaluated, 2, &[fires()]),
                400 => nodes.cut_off = None,
                // The former leader repeats its alerts once before it has caught up, and once afterwards.
                401 | 410 => nodes.report(former, Dispatcher::repeated, 1, &[]),
                _ => {}
            }
            nodes.pass_a_second();
        }
        assert_eq!(
            nodes.notified,
            ["130 db/webhook: r firing,  resolved (first notification)"],
            "{former} led the group"
        );
    }
}

#[test]
fn a_reconnected_node_fetches_the_notification_log_immediately() {
    let mut several = TestCluster::new();
    several.cut_off = Some(2);
    several.post(0, 0, 600);
    // Advance to just after a round of gossip.
    while several.now < 62 {
        several.pass_a_second();
    }
    assert_eq!((several.notified.len(), several.nodes[2].log().entries()), (1, 0));
    several.cut_off = None;
    several.pass_a_second();
    assert_eq!(several.nodes[2].log().entries(), 1);
}
