//! An Alertmanager's node: its alerts, silences, aggregation groups and notification log, joined.
//!
//! A [`Dispatcher`] takes events and answers with commands. It knows no clock, network or disk: the process carries its commands out
//! ([`crate::alertmanager`]), and so does the simulation.

mod active_config;
mod group;
mod import;
mod incoming;
mod log_key;
mod notifications;
mod peer_message;
mod pipeline;
mod record;
mod reload;
mod settling;
mod unevaluated;

#[cfg(test)]
mod planted;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use pharos_model::{LabelSet, TimestampMs};

use crate::alerts::store::{Limits, Store};
use crate::alerts::{Alert, AsOf};
use crate::deliver::NodeId;
use crate::deliver::lease::{Event, LeaseContext};
use crate::deliver::notification_log::{Log, LogKey};
use crate::mute::inhibit::Inhibitor;
use crate::mute::silence::Silences;

pub use active_config::{ActiveConfig, IntegrationRef};
use group::AggregationGroup;
pub use incoming::PostResult;
pub use log_key::{GroupId, LogKeyParts};
pub use notifications::{GroupNotifications, ReceiverNotifications, ShownAlert};
pub use peer_message::{Changes, PeerMessage, Read};
pub use pipeline::Attempt;
use pipeline::Pipeline;
pub use record::Record;
use settling::Settling;
use unevaluated::RuleGroupHealth;

/// How often a node says how far its log is.
const GOSSIP_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub struct Options {
    /// How long a node that starts waits until it has what others know (`--alertmanager.settle-timeout`).
    pub settle_timeout: Duration,
    /// How long notifications are remembered once nothing fires by it (`--alertmanager.data.retention`).
    pub retention_ms: i64,
    pub alerts: Limits,
    /// Where users reach this cluster, without a slash at its end.
    pub external_url: Arc<str>,
}

/// The clock and the cluster, as a node sees them when something happens.
#[derive(Clone, Debug)]
pub struct Context {
    pub now: TimestampMs,
    /// Monotonic.
    pub monotonic: Duration,
    /// Other nodes that are alive.
    pub alive_peers: Arc<BTreeSet<NodeId>>,
    /// Of the cluster, this one among them.
    pub members: usize,
    /// When there was a quorum last.
    pub quorum_at: TimestampMs,
    /// This node is to end, or other nodes do not know yet how to agree on leases.
    pub acquires_no_leases: bool,
    /// All nodes know what stands for the alerts of a rule group.
    pub knows_digests: bool,
}

/// What is to be done, in this order.
#[derive(Clone, Debug)]
pub enum Command {
    Send {
        to: NodeId,
        message: PeerMessage,
    },
    /// [`Dispatcher::begin`] an attempt as soon as the integration may send, and say how it ended ([`Dispatcher::attempted`]).
    Attempt(LogKey),
    /// Write to disk what [`Dispatcher::unsaved`] has, and say so ([`Dispatcher::saved`]).
    Save(LogKey),
}

/// Where alerts go, by the configuration in force.
type Routed = HashMap<LabelSet, Arc<[GroupId]>>;

#[derive(Debug)]
pub struct Dispatcher {
    me: NodeId,
    /// When this node started.
    run: TimestampMs,
    options: Options,
    active_config: Arc<ActiveConfig>,
    alerts: Store,
    silences: Silences,
    inhibitor: Inhibitor,
    log: Log,
    groups: BTreeMap<GroupId, AggregationGroup>,
    pipelines: HashMap<LogKey, Pipeline>,
    routed: Routed,
    /// When flushes are due.
    flushes: BTreeSet<(TimestampMs, GroupId)>,
    /// When leases that are under way want to be looked at, by the monotonic clock.
    timers: BTreeSet<(Duration, LogKey)>,
    /// As of the end of the last tick: the peers that were alive, and whether this one takes leases.
    seen: (Arc<BTreeSet<NodeId>>, bool),
    /// The configured ones.
    rule_groups: BTreeMap<Arc<str>, RuleGroupHealth>,
    /// Alerts about those that nobody evaluates.
    unevaluated: BTreeMap<Arc<str>, Arc<Alert>>,
    last_now: TimestampMs,
    gossiped_at: Option<Duration>,
    settling: Settling,
    unsaved: record::Unsaved,
}

impl Context {
    pub fn as_of(&self) -> AsOf {
        let has_quorum = (self.alive_peers.len() + 1) * 2 > self.members;
        AsOf { now: self.now, quorum_at: if has_quorum { self.now } else { self.quorum_at.min(self.now - 1) } }
    }
}

impl Dispatcher {
    /// A node that starts with what is on its disk.
    pub fn new(
        me: NodeId,
        options: Options,
        active_config: Arc<ActiveConfig>,
        disk: Vec<Record>,
        ctx: &Context,
    ) -> Self {
        let mut dispatcher = Self {
            me,
            run: ctx.now,
            alerts: Store::new(options.alerts),
            options,
            silences: Silences::default(),
            inhibitor: Inhibitor::new(active_config.config.inhibit_rules.clone()),
            active_config,
            log: Log::default(),
            groups: BTreeMap::new(),
            pipelines: HashMap::new(),
            rule_groups: BTreeMap::new(),
            unevaluated: BTreeMap::new(),
            routed: HashMap::new(),
            flushes: BTreeSet::new(),
            timers: BTreeSet::new(),
            seen: Default::default(),
            last_now: ctx.now,
            gossiped_at: None,
            settling: Settling::new(ctx),
            unsaved: record::Unsaved::default(),
        };
        dispatcher.restore(disk, ctx);
        dispatcher
    }

    pub fn active_config(&self) -> &Arc<ActiveConfig> {
        &self.active_config
    }

    pub fn alerts(&self) -> &Store {
        &self.alerts
    }

    pub fn silences(&self) -> &Silences {
        &self.silences
    }

    pub fn inhibitor(&self) -> &Inhibitor {
        &self.inhibitor
    }

    /// Whether somebody is being notified, or will be as soon as this node has the lease.
    pub fn is_busy(&self) -> bool {
        !self.timers.is_empty()
    }

    /// Groups that have alerts, or had some of whose end somebody is to be notified.
    pub fn groups(&self) -> usize {
        self.groups.len()
    }

    pub fn log(&self) -> &Log {
        &self.log
    }

    /// To be kept like those of the cluster.
    pub fn silences_mut(&mut self) -> &mut Silences {
        &mut self.silences
    }

    /// Puts another configuration into force. Sendings under way end with the old one, and groups that go on keep their rhythm.
    pub fn apply(&mut self, active_config: Arc<ActiveConfig>, ctx: &Context) {
        self.inhibitor = Inhibitor::new(active_config.config.inhibit_rules.clone());
        self.active_config = active_config;
        self.routed.clear();
        self.groups.values_mut().for_each(AggregationGroup::clear_route);
        self.forget_receivers();
        let mut alerts: Vec<_> = self.alerts.iter(ctx.as_of()).cloned().collect();
        // The first one opens its group.
        alerts.sort_unstable_by(|one, other| one.labels.cmp(&other.labels));
        alerts.iter().for_each(|alert| self.process(alert, ctx));
        for (key, entry) in self.log.since(0).map(|(key, entry)| (key.clone(), entry.clone())).collect::<Vec<_>>() {
            self.track_notified(&key, &entry, ctx);
        }
        self.schedule_all();
    }

    /// Nobody is notified any more by integrations that are not configured, once they have sent what they are sending.
    fn forget_receivers(&mut self) {
        let (active_config, groups) = (&self.active_config, &mut self.groups);
        self.pipelines.retain(|key, pipeline| {
            let IntegrationRef { kind, index, .. } = pipeline.integration_ref;
            let stays =
                pipeline.is_sending() || active_config.integration(&pipeline.group.receiver, kind, index).is_some();
            if !stays && let Some(group) = groups.get_mut(&pipeline.group) {
                group.pipelines.retain(|other| other != key);
            }
            stays
        });
        let pipelines = &self.pipelines;
        self.timers.retain(|(_, key)| pipelines.contains_key(key));
    }

    /// Time went by, or other peers are alive. To be called when [`Self::wake_after`] says so, and whenever the context changes.
    pub fn tick(&mut self, ctx: &Context) -> Vec<Command> {
        let mut commands = Vec::new();
        self.gossip(ctx, &mut commands);
        if ctx.now < self.last_now {
            // The clock was set back: flushes are looked for from now.
            self.schedule_all();
        }
        self.last_now = ctx.now;
        if self.acquires_leases(ctx) {
            while let Some((at, id)) = self.flushes.first().cloned()
                && at <= ctx.now
            {
                self.flushes.remove(&(at, id.clone()));
                self.flush(&id, ctx, &mut commands);
            }
        }
        for key in self.due_leases(ctx) {
            self.handle(&key, Event::Tick, ctx, &mut commands);
        }
        commands
    }

    /// Leases whose time has come; all of them if other peers are alive than before.
    fn due_leases(&mut self, ctx: &Context) -> Vec<LogKey> {
        let seen = (ctx.alive_peers.clone(), self.acquires_leases(ctx));
        let until = if seen == self.seen { ctx.monotonic } else { Duration::MAX };
        self.seen = seen;
        self.timers.iter().take_while(|(at, _)| *at <= until).map(|(_, key)| key.clone()).collect()
    }

    /// How long from now [`Self::tick`] has nothing to do, unless something happens.
    pub fn wake_after(&self, ctx: &Context) -> Duration {
        let gossip_at = self.gossiped_at.map_or(Duration::ZERO, |at| at + GOSSIP_INTERVAL);
        let flush = self.flushes.first().map_or(GOSSIP_INTERVAL, |(at, _)| {
            let ms = if self.acquires_leases(ctx) { at.saturating_sub(ctx.now).max(0) } else { 1000 };
            Duration::from_millis(ms as u64)
        });
        let monotonic = self.timers.first().map_or(gossip_at, |(at, _)| gossip_at.min(*at));
        flush.min(monotonic.saturating_sub(ctx.monotonic))
    }

    /// Forgets what is over and was notified. To be called each `--alerts.gc-interval`.
    pub fn forget_outdated(&mut self, ctx: &Context) {
        let as_of = ctx.as_of();
        let notified: HashSet<_> = self.log.since(0).flat_map(|(_, entry)| entry.notified.keys()).collect();
        let is_node_away = ctx.alive_peers.len() + 1 < ctx.members;
        self.alerts.forget_resolved(as_of, is_node_away, |labels| notified.contains(labels));
        let rule_groups = &self.rule_groups;
        self.alerts.forget_rule_groups(|name| name == unevaluated::GROUP || rule_groups.contains_key(name), as_of);
        let active_config = &self.active_config;
        let is_configured = |key: &LogKey| {
            LogKeyParts::of(key).is_some_and(|parts| !active_config.integrations(&parts.group.receiver).is_empty())
        };
        self.log.forget_outdated(ctx.now, self.options.retention_ms, is_configured);
        let alerts = &self.alerts;
        self.inhibitor.retain(as_of, |labels| alerts.get(labels, as_of).is_some());
        self.routed.retain(|labels, _| alerts.get(labels, as_of).is_some());
        self.routed.shrink_to(2 * self.routed.len());
    }

    /// Whether a node that started has what others know, or goes on without.
    pub fn has_settled(&self, ctx: &Context) -> bool {
        self.settling.is_done(ctx, self.options.settle_timeout)
    }

    fn acquires_leases(&self, ctx: &Context) -> bool {
        !ctx.acquires_no_leases && self.has_settled(ctx)
    }

    fn lease_context<'a>(&self, ctx: &'a Context) -> LeaseContext<'a> {
        LeaseContext {
            now: ctx.monotonic,
            alive_peers: &ctx.alive_peers,
            config_version: self.active_config.version,
            acquires_leases: self.acquires_leases(ctx),
        }
    }
}
