//! The simulated cluster, with its time, disks and clocks. It executes the planned events and the nodes' commands.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use pharos_model::Matcher;

use super::fault::{Fault, Planted};
use super::node::{Node, active_config};
use super::plan::{Disk, Plan, PlannedEvent, Receiver};
use super::receiver::{ReceivedNotification, SendAttempt};
use super::rules::{RULE_GROUPS, RuleGroup};
use super::trace::Trace;
use super::{EVALUATION_INTERVAL, GROUP_INTERVAL, Ms, SECOND};
use crate::alerts::Alert;
use crate::deliver::NodeId;
use crate::deliver::notification_log::LogKey;
use crate::dispatch::{ActiveConfig, Command, Context, PeerMessage, Record};
use crate::mute::silence::{Silence, Silencer};
use crate::send::SendResult;

const STEP: Ms = 250;
/// A message to a paused node is dropped if it would wait longer than this.
const MESSAGE_TIMEOUT: Ms = 10 * SECOND;
/// How often nodes remove outdated state.
const FORGET_INTERVAL: Ms = 300 * SECOND;
/// Maximum time for a log entry to reach all nodes despite lost messages.
const CONVERGENCE_MAX: Ms = 20 * SECOND;
/// Maximum time for a new configuration to reach all nodes.
pub(super) const RELOAD_MAX: Ms = 60 * SECOND;

/// A list of periods, each a start and an end.
pub(super) type Spans = Vec<(Ms, Ms)>;

#[derive(Debug)]
pub(super) enum Scheduled {
    PeerMessage {
        from: NodeId,
        to: NodeId,
        message: PeerMessage,
    },
    /// A request arrives at the receiver.
    Received(ReceivedNotification),
    Responded {
        node: NodeId,
        run: u64,
        key: LogKey,
        attempt: usize,
        send_result: SendResult,
    },
    Saved {
        node: NodeId,
        run: u64,
        key: LogKey,
    },
    Starts {
        node: NodeId,
        disk: Vec<Record>,
        /// Whether the node had a notification in progress when it died.
        was_at_work: bool,
    },
    /// A node applies the newest configuration.
    Reloads(NodeId),
    /// The evaluation of a rule group at a slot completes.
    Evaluated {
        group: usize,
        leader: (NodeId, u64),
        slot: Ms,
        alerts: Arc<[Arc<Alert>]>,
    },
}

#[derive(Debug)]
pub(super) struct Cluster {
    pub plan: Plan,
    pub fault: Option<Fault>,
    pub planted: Planted,
    pub rng: Rng,
    pub now: Ms,
    pub nodes: BTreeMap<NodeId, Node>,
    /// The number of times that each node has started, so that events for an earlier run do not reach a restarted node.
    pub runs: BTreeMap<NodeId, u64>,
    pub side: Vec<NodeId>,
    /// The pairs of sender and recipient whose last message was lost. Their next message is not.
    pub lost: BTreeSet<(NodeId, NodeId)>,
    pub last_contact: BTreeMap<(NodeId, NodeId), Ms>,
    /// The live peers of each node, recomputed every second.
    pub alive_peers: BTreeMap<NodeId, Arc<BTreeSet<NodeId>>>,
    pub receiver: Receiver,
    /// If set, the next node that delivers a notification dies. Holds its downtime, and whether the alerts that it sent
    /// are resolved at that moment.
    dies_after_notifying: Option<(Ms, bool)>,
    /// The pending events, keyed by time and then by the order in which they were scheduled.
    pub due: BTreeMap<(Ms, u64), Scheduled>,
    scheduled_count: u64,
    pub rule_groups: [RuleGroup; RULE_GROUPS],
    pub firing: Vec<Spans>,
    pub silenced: Vec<Spans>,
    /// For each alert, the resolution that its source has posted and need not post again.
    pub known_over: Vec<Option<Ms>>,
    /// The history of the route's receiver, as pairs of start time and receiver.
    pub routes: Vec<(Ms, usize)>,
    pub notifications: Vec<ReceivedNotification>,
    pub send_attempts: Vec<SendAttempt>,
    /// The times of faults after which it is impossible to know whether the receiver was notified. They excuse
    /// duplicates.
    pub causes: Vec<(Ms, Ms)>,
    pub trace: Trace,
}

impl Cluster {
    pub(super) fn new(plan: Plan, fault: Option<Fault>, trace: Trace) -> Self {
        let alerts = plan.alerts;
        let mut cluster = Self {
            rng: Rng::with_seed(plan.seed),
            fault,
            planted: Planted::default(),
            now: 0,
            nodes: BTreeMap::new(),
            runs: BTreeMap::new(),
            side: Vec::new(),
            lost: BTreeSet::new(),
            last_contact: BTreeMap::new(),
            alive_peers: BTreeMap::new(),
            receiver: Receiver::Accepts(SECOND),
            dies_after_notifying: None,
            due: BTreeMap::new(),
            scheduled_count: 0,
            rule_groups: Default::default(),
            firing: vec![Vec::new(); alerts],
            silenced: vec![Vec::new(); alerts],
            known_over: vec![None; alerts],
            routes: vec![(0, 0)],
            notifications: Vec::new(),
            send_attempts: Vec::new(),
            causes: Vec::new(),
            trace,
            plan,
        };
        for node in cluster.plan.nodes.clone() {
            cluster.start(node, Vec::new());
        }
        cluster
    }

    /// Runs to the end of the plan, and then until the nodes' logs have converged.
    pub(super) fn run(&mut self) {
        let mut events = std::mem::take(&mut self.plan.events).into_iter().peekable();
        while self.now < self.plan.until || self.now < self.plan.until + CONVERGENCE_MAX && !self.logs_are_equal() {
            self.now = self.next_step(events.peek().map(|(at, _)| *at));
            while let Some((_, event)) = events.next_if(|(at, _)| *at <= self.now) {
                self.trace.record(self.now, || format!("{event:?}"));
                self.apply_event(event);
            }
            if self.now % SECOND == 0 {
                self.gossip();
                self.elect_rule_leaders();
            }
            if self.now % EVALUATION_INTERVAL == 0 {
                self.evaluate_all();
                self.post_alerts();
            }
            while let Some(first) = self.due.first_entry().filter(|first| first.key().0 <= self.now) {
                let due = first.remove();
                self.carry_out(due);
            }
            for node in self.nodes.keys().copied().collect::<Vec<_>>() {
                self.act(node, |it, ctx| {
                    if ctx.monotonic.as_millis() as Ms % FORGET_INTERVAL == 0 {
                        it.dispatcher.forget_outdated(ctx);
                    }
                    it.dispatcher.tick(ctx)
                });
                self.plant_forgotten_groups(node);
            }
            self.trace_nodes();
        }
    }

    /// Returns the time of the next event or node timer. Nodes also tick every second.
    fn next_step(&self, event: Option<Ms>) -> Ms {
        let timers = self.nodes.iter().filter(|(id, _)| !self.is_paused(**id)).map(|(id, node)| {
            let wait = node.dispatcher.wake_after(&self.context(*id, node.clock)).as_millis();
            self.now.saturating_add(wait as Ms)
        });
        let due = self.due.keys().next().map(|(at, _)| *at);
        let next = timers.chain(due).chain(event).min().unwrap_or(Ms::MAX);
        let next_second = (self.now / SECOND + 1) * SECOND;
        let next = next.min(next_second);
        ((next + STEP - 1) / STEP * STEP).max(self.now + STEP)
    }

    fn apply_event(&mut self, event: PlannedEvent) {
        let now = self.now;
        match event {
            PlannedEvent::Fires(alert) if self.firing[alert].last().is_none_or(|(_, until)| *until <= now) => {
                self.firing[alert].push((now, Ms::MAX));
                self.spread_silences();
            }
            PlannedEvent::Fires(_) => {}
            PlannedEvent::Ends(alert) => self.end(alert),
            PlannedEvent::Silence(alert) => {
                self.silenced[alert].push((now, Ms::MAX));
                self.spread_silences();
            }
            PlannedEvent::Unsilence(alert) => {
                self.silenced[alert].last_mut().expect("it is silenced").1 = now;
                self.spread_silences();
            }
            PlannedEvent::Dies { node, starts_at, disk } => self.stop(node, starts_at, disk),
            PlannedEvent::DiesAfterNotifying { downtime, all_ends } => {
                self.dies_after_notifying = Some((downtime, all_ends))
            }
            PlannedEvent::Pauses { node, until } => {
                self.causes.push((now, until));
                self.nodes.get_mut(&node).into_iter().for_each(|it| it.paused_until = until);
            }
            PlannedEvent::Clock { node, by } => {
                let clock = self.clock_of(node) + by;
                self.nodes.get_mut(&node).into_iter().for_each(|it| it.clock = clock);
            }
            PlannedEvent::Splits(side) => {
                self.side = side;
                self.causes.push((now, Ms::MAX));
            }
            PlannedEvent::Heals => {
                self.side.clear();
                self.causes.iter_mut().for_each(|(_, until)| *until = (*until).min(now));
                self.plant_empty_sets();
            }
            PlannedEvent::Receiver(receiver) => self.receiver = receiver,
            PlannedEvent::Reload(receiver) => {
                self.routes.push((now, receiver));
                for node in self.plan.nodes.clone() {
                    let at = now + self.rng.i64(1..=RELOAD_MAX);
                    self.later(at, Scheduled::Reloads(node));
                }
            }
        }
    }

    fn end(&mut self, alert: usize) {
        self.firing[alert].last_mut().into_iter().for_each(|(_, until)| *until = (*until).min(self.now));
    }

    fn stop(&mut self, node: NodeId, starts_at: Ms, disk: Disk) {
        let Some(gone) = self.nodes.remove(&node) else { return };
        let was_at_work = gone.dispatcher.is_busy();
        if was_at_work {
            self.causes.push((self.now, self.now));
        }
        // The last running node keeps its disk, because all records of sent notifications could otherwise be lost.
        let disk = if self.nodes.is_empty() { Disk::Intact } else { disk };
        self.trace.record(self.now, || format!("node {node} dies, disk {disk:?}, at work: {was_at_work}"));
        let is_damaged = disk != Disk::Intact;
        let disk = gone.into_disk(disk, self.rng.f64());
        self.later(starts_at.max(self.now + 1), Scheduled::Starts { node, disk, was_at_work });
        if is_damaged {
            self.record_losses();
        }
    }

    fn start(&mut self, node: NodeId, disk: Vec<Record>) {
        let clock = self.clock_of(node);
        let ctx = self.context(node, clock);
        self.trace.record(self.now, || format!("node {node} starts"));
        self.nodes.insert(node, Node::new(node, clock, disk, self.active_config(node), &ctx));
        *self.runs.entry(node).or_default() += 1;
        self.spread_silences();
        self.plant_empty_sets();
    }

    /// Returns the offset that a node's clock has at startup.
    fn clock_of(&self, node: NodeId) -> Ms {
        let rank = self.plan.nodes.iter().position(|it| *it == node).expect("it is in the plan");
        self.plan.clocks[rank]
    }

    fn active_config(&self, node: NodeId) -> Arc<ActiveConfig> {
        active_config(
            &self.plan,
            node,
            self.routes.last().expect("there is one from the beginning").1,
            self.routes.len() as u64,
        )
    }

    fn spread_silences(&mut self) {
        let silences = || {
            let mut silences = Silencer::default();
            for (alert, spans) in self.silenced.iter().enumerate() {
                let until = |until| if self.fault == Some(Fault::EndOfSilenceMissed) { Ms::MAX } else { until };
                spans.last().into_iter().for_each(|(from, to)| silences.put(silence(alert, *from, until(*to))));
            }
            self.planted_silence().into_iter().for_each(|alert| silences.put(silence(alert, self.now, Ms::MAX)));
            silences
        };
        let all: Vec<_> = self.nodes.keys().map(|_| silences()).collect();
        for (node, silences) in self.nodes.values_mut().zip(all) {
            *node.dispatcher.silencer_mut() = silences;
        }
    }

    /// Returns the context of a node whose clock is offset by `clock`.
    pub(super) fn context(&self, node: NodeId, clock: Ms) -> Context {
        let alive_peers = self.alive_peers.get(&node).cloned().unwrap_or_default();
        let monotonic = Duration::from_millis(self.now as u64);
        Context {
            now: self.now + clock,
            monotonic,
            alive_peers,
            members: self.plan.nodes.len() + usize::from(self.plan.unresponsive_member.is_some()),
            acquires_no_leases: false,
        }
    }

    pub(super) fn is_paused(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|it| it.paused_until > self.now)
    }

    pub(super) fn later(&mut self, at: Ms, due: Scheduled) {
        self.scheduled_count += 1;
        self.due.insert((at, self.scheduled_count), due);
    }

    pub(super) fn carry_out(&mut self, due: Scheduled) {
        let of = match &due {
            Scheduled::PeerMessage { to: node, .. }
            | Scheduled::Responded { node, .. }
            | Scheduled::Saved { node, .. }
            | Scheduled::Reloads(node) => Some(*node),
            Scheduled::Received(_) | Scheduled::Starts { .. } | Scheduled::Evaluated { .. } => None,
        };
        let paused_until = of.and_then(|node| self.nodes.get(&node)).map_or(0, |node| node.paused_until);
        if paused_until > self.now {
            let is_given_up = matches!(due, Scheduled::PeerMessage { .. }) && paused_until - self.now > MESSAGE_TIMEOUT;
            if !is_given_up {
                self.later(paused_until, due);
            }
            return;
        }
        match due {
            Scheduled::PeerMessage { from, to, message } if self.are_connected(from, to) => {
                let message = self.altered(to, message);
                self.act(to, |node, ctx| node.dispatcher.receive(from, message, ctx));
            }
            Scheduled::PeerMessage { .. } => {}
            Scheduled::Received(notification) => self.received(notification),
            Scheduled::Responded { node, run, key, attempt, send_result }
                if self.runs[&node] == run && self.nodes.contains_key(&node) =>
            {
                self.send_attempts[attempt].has_failed =
                    matches!(send_result, SendResult::Later { .. } | SendResult::Rejected(_));
                self.send_attempts[attempt].is_acknowledged = matches!(send_result, SendResult::Accepted { .. });
                self.trace.record(self.now, || format!("node {node}: attempt {attempt} ends {send_result:?}"));
                let jitter = self.rng.f64();
                self.act(node, |it, ctx| it.dispatcher.attempted(&key, send_result, jitter, ctx));
                self.plant_after_response(node, &key);
            }
            Scheduled::Saved { node, run, key } if self.runs[&node] == run => {
                self.act(node, |it, ctx| {
                    it.save();
                    it.dispatcher.saved(&key, ctx)
                });
            }
            Scheduled::Responded { .. } | Scheduled::Saved { .. } => {}
            Scheduled::Starts { node, disk, was_at_work } => {
                self.start(node, disk);
                // This node and the others were up at different times, which has the same effect as a network
                // partition.
                if self.has_diverged(node) {
                    self.causes.push((self.now, self.now + GROUP_INTERVAL));
                }
                if was_at_work {
                    // If no peer learned of the attempt that this node had begun, the receiver must still be sent the
                    // resolution of its alerts, whatever other nodes have sent meanwhile.
                    self.causes.push((self.now, self.now));
                }
                // The node that knows what was sent may still be down.
                if self.nodes.len() == 1 {
                    self.causes.push((self.now, self.now + GROUP_INTERVAL));
                }
            }
            Scheduled::Reloads(node) => {
                self.trace.record(self.now, || format!("node {node} reloads"));
                let active_config = self.active_config(node);
                self.act(node, |it, ctx| {
                    it.dispatcher.apply(active_config, ctx);
                    Vec::new()
                });
                self.plant_after_reload(node);
            }
            Scheduled::Evaluated { group, leader, slot, alerts } => self.evaluated(group, leader, slot, alerts),
        }
    }

    fn received(&mut self, notification: ReceivedNotification) {
        if let Some((downtime, all_ends)) = self.dies_after_notifying.take().filter(|_| self.now < self.plan.quiet_from)
        {
            if all_ends {
                notification.firing.keys().for_each(|alert| self.end(*alert));
            }
            self.stop(notification.node, (self.now + downtime).min(self.plan.quiet_from), Disk::Intact);
        }
        self.trace.record(self.now, || format!("{notification:?}"));
        self.notifications.push(notification);
    }

    pub(super) fn act(&mut self, node: NodeId, act: impl FnOnce(&mut Node, &Context) -> Vec<Command>) {
        let Some(clock) = self.nodes.get(&node).filter(|it| it.paused_until <= self.now).map(|it| it.clock) else {
            return;
        };
        let ctx = self.context(node, clock);
        let commands = act(self.nodes.get_mut(&node).expect("it was there"), &ctx);
        self.run_commands(node, commands);
    }

    fn run_commands(&mut self, node: NodeId, commands: Vec<Command>) {
        let run = self.runs[&node];
        for command in commands {
            match command {
                Command::Send { to, message } => {
                    if let Some(response) = self.planted_response(node, &message) {
                        self.act(node, |it, ctx| it.dispatcher.receive(to, response, ctx));
                    } else {
                        self.post(node, to, message);
                    }
                }
                Command::Save(key) => {
                    let at = self.now + self.rng.i64(1..=200);
                    self.later(at, Scheduled::Saved { node, run, key });
                }
                Command::Attempt(key) => {
                    let mut attempt = None;
                    let notes_first = self.fault != Some(Fault::LoggedAfterSending);
                    self.act(node, |it, ctx| {
                        let (mut commands, begun) = it.dispatcher.begin(&key, ctx);
                        if notes_first {
                            it.save();
                        } else {
                            commands
                                .retain(|it| !matches!(it, Command::Send { message: PeerMessage::Begun { .. }, .. }));
                        }
                        attempt = begun;
                        commands
                    });
                    attempt.into_iter().for_each(|attempt| self.notify(node, &key, attempt));
                }
            }
        }
    }
}

fn silence(alert: usize, now: Ms, ends_at: Ms) -> Silence {
    Silence {
        id: alert.to_string(),
        matchers: vec![Matcher::equal("alertname", alert.to_string())],
        starts_at: 0,
        ends_at,
        updated_at: now,
        created_by: String::new(),
        comment: String::new(),
        annotations: BTreeMap::new(),
    }
}
