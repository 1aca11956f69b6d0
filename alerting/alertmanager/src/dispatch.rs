//! The state machine of one Alertmanager node, which combines its alerts, silences, aggregation groups and notification
//! log.
//!
//! A [`Dispatcher`] takes events and returns commands. It does not access a clock, network or disk. Its commands are
//! executed by [`crate::alertmanager`] in a real process, and by the simulation in tests.

mod active_config;
mod draft;
mod group;
mod import;
mod incoming;
mod log_key;
mod notifications;
mod peer_message;
mod pieces;
mod pipeline;
mod record;
mod reload;
mod settling;
mod sharing;
mod steps;
mod unevaluated;

#[cfg(test)]
mod planted;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use pharos_model::{LabelSet, TimestampMs};

use crate::alerts::labels::AlertLabels;
use crate::alerts::store::{Limits, Store};
use crate::alerts::{Alert, AsOf};
use crate::deliver::NodeId;
use crate::deliver::lease::{Event, LeaseContext};
use crate::deliver::notification_log::{Log, LogKey};
use crate::mute::inhibit::Inhibitor;
use crate::mute::silence::Silencer;

pub use active_config::{ActiveConfig, IntegrationRef};
pub(crate) use draft::Draft;
use group::AggregationGroup;
pub(crate) use group::Progress;
pub use incoming::PostResult;
pub use log_key::{GroupId, LogKeyParts};
pub use notifications::{GroupNotifications, ReceiverNotifications, ShownAlert};
pub use peer_message::{Changes, LogRow, PeerMessage, Read};
pub(crate) use pieces::PIECE_ALERTS;
pub use pipeline::Attempt;
use pipeline::Pipeline;
pub use record::Record;
use settling::Settling;
pub(crate) use steps::{ALERT_WORK, STEP_WORK};
use unevaluated::RuleGroupHealth;
pub use unevaluated::StaleRules;

/// How often a node announces its newest sequence numbers to its peers.
const GOSSIP_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub struct Options {
    /// Maximum time that a starting node waits to catch up with its peers (`--cluster.settle-timeout`).
    pub settle_timeout: Duration,
    /// How long a log entry without firing alerts is kept (`--alertmanager.retention`).
    pub retention_ms: i64,
    pub alerts: Limits,
    /// The URL at which users reach this cluster, without a trailing slash.
    pub external_url: Arc<str>,
}

/// A node's view of the time and the cluster when an event happens.
#[derive(Clone, Debug)]
pub struct Context {
    pub now: TimestampMs,
    /// The time on the monotonic clock.
    pub monotonic: Duration,
    /// Other nodes that are alive.
    pub alive_peers: Arc<BTreeSet<NodeId>>,
    /// The number of cluster members, including this node.
    pub members: usize,
    /// Whether leases are disabled, because this node is within its start delay or is shutting down.
    pub acquires_no_leases: bool,
}

/// An action for the caller to execute. Commands must be executed in order.
#[derive(Clone, Debug)]
pub enum Command {
    Send {
        to: NodeId,
        message: PeerMessage,
    },
    /// Call [`Dispatcher::begin`] as soon as the integration may send, make the attempt, and report its result with
    /// [`Dispatcher::attempted`].
    Attempt(LogKey),
    /// Write the records from [`Dispatcher::unsaved`] to disk, then call [`Dispatcher::saved`].
    Save(LogKey),
}

/// The groups to which the current configuration routes each alert.
type Routed = HashMap<LabelSet, Arc<[GroupId]>>;

#[derive(Debug)]
pub struct Dispatcher {
    me: NodeId,
    /// The time at which this node started, which identifies its current run.
    run: TimestampMs,
    options: Options,
    active_config: Arc<ActiveConfig>,
    alerts: Store,
    silencer: Silencer,
    inhibitor: Inhibitor,
    log: Log,
    groups: BTreeMap<GroupId, AggregationGroup>,
    pipelines: HashMap<LogKey, Pipeline>,
    routed: Routed,
    /// The time of each group's next flush.
    flushes: BTreeSet<(TimestampMs, GroupId)>,
    /// The times on the monotonic clock at which active leases need their next tick.
    timers: BTreeSet<(Duration, LogKey)>,
    /// The live peers, and whether this node acquired leases, as of the end of the last tick.
    seen: (Arc<BTreeSet<NodeId>>, bool),
    /// The configured rule groups.
    rule_groups: BTreeMap<Arc<str>, RuleGroupHealth>,
    /// The configured rule groups, ordered by the evaluation time of their newest alerts.
    rule_slots: BTreeSet<(TimestampMs, Arc<str>)>,
    /// Alerts about rule groups that are not being evaluated, by group name.
    unevaluated: BTreeMap<Arc<str>, Arc<Alert>>,
    stale_rules: StaleRules,
    alert_labels: AlertLabels,
    last_now: TimestampMs,
    gossiped_at: Option<Duration>,
    settling: Settling,
    unsaved: record::Unsaved,
}

impl Context {
    pub fn as_of(&self) -> AsOf {
        AsOf { now: self.now, has_quorum: (self.alive_peers.len() + 1) * 2 > self.members }
    }
}

impl Dispatcher {
    /// Creates the dispatcher of a starting node from the records on its disk.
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
            silencer: Silencer::default(),
            inhibitor: Inhibitor::new(active_config.config.inhibit_rules.clone()),
            active_config,
            log: Log::default(),
            groups: BTreeMap::new(),
            pipelines: HashMap::new(),
            rule_groups: BTreeMap::new(),
            rule_slots: BTreeSet::new(),
            unevaluated: BTreeMap::new(),
            stale_rules: StaleRules::default(),
            alert_labels: AlertLabels::default(),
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

    /// Creates a dispatcher with the same configuration and silences, and no other state.
    pub(crate) fn without_alerts(&self, ctx: &Context) -> Self {
        let empty = Self::new(self.me, self.options.clone(), self.active_config.clone(), Vec::new(), ctx);
        Self { silencer: self.silencer.silences().into(), ..empty }
    }

    pub fn active_config(&self) -> &Arc<ActiveConfig> {
        &self.active_config
    }

    pub fn alerts(&self) -> &Store {
        &self.alerts
    }

    pub(crate) fn set_posted_ceiling(&mut self, bytes: usize) {
        self.alerts.set_ceiling(bytes);
    }

    pub fn set_alert_limits(&mut self, limits: Limits) {
        self.alerts.set_limits(limits);
    }

    pub fn silencer(&self) -> &Silencer {
        &self.silencer
    }

    pub fn inhibitor(&self) -> &Inhibitor {
        &self.inhibitor
    }

    /// Returns whether any lease is active, which means that a notification is being sent or is waiting to be sent.
    pub fn is_busy(&self) -> bool {
        !self.timers.is_empty()
    }

    /// Returns the number of groups that have alerts or still need a resolved notification.
    pub fn groups(&self) -> usize {
        self.groups.len()
    }

    /// Returns roughly how many alerts, groups and silences a pass over the whole state visits.
    pub(crate) fn size(&self) -> usize {
        self.routed.len() + self.groups.len() + self.silencer.silences().iter().len()
    }

    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Returns the silences for modification. The caller keeps them in sync with the cluster's silences.
    pub fn silencer_mut(&mut self) -> &mut Silencer {
        &mut self.silencer
    }

    /// Applies a new configuration. Attempts in flight finish with the old one, and groups that remain keep their flush
    /// schedules unless they have a change to send.
    pub fn apply(&mut self, active_config: Arc<ActiveConfig>, ctx: &Context) {
        if active_config.config.receiver_digests != self.active_config.config.receiver_digests {
            // Fetch the entries again that were skipped because their senders already had the new settings.
            self.settling.read.values_mut().for_each(|read| read.log = 0);
        }

        self.inhibitor = Inhibitor::new(active_config.config.inhibit_rules.clone());
        self.active_config = active_config;
        self.routed.clear();
        self.groups.values_mut().for_each(AggregationGroup::clear_route);
        self.forget_receivers();
        let mut alerts: Vec<_> = self.alerts.iter(ctx.as_of()).cloned().collect();
        // Sort for determinism, because the first alert of a group opens it.
        alerts.sort_unstable_by(|one, other| one.labels.cmp(&other.labels));
        alerts.iter().for_each(|alert| self.process(alert, ctx));
        for (key, entry) in self.log.since(0).map(|(key, entry)| (key.clone(), entry.clone())).collect::<Vec<_>>() {
            self.track_notified(&key, &entry, ctx);
        }
        self.schedule_all();
        self.flush_pending_changes(ctx);
    }

    /// Removes the pipelines of integrations that are no longer configured, except those with an attempt in flight.
    fn forget_receivers(&mut self) {
        let active_config = &self.active_config;
        let groups = &mut self.groups;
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

    /// Runs the lease timers and announcements that are due, and one step of the due flushes. Must be called after the
    /// delay from [`Self::wake_after`], and whenever the context changes.
    pub fn tick(&mut self, ctx: &Context) -> Vec<Command> {
        let mut commands = Vec::new();
        self.gossip(ctx, &mut commands);

        if ctx.now < self.last_now {
            // The clock was set back, so the index of flush times is rebuilt.
            self.schedule_all();
        }
        self.last_now = ctx.now;
        self.silencer.release_patterns(ctx.now);

        if self.acquires_leases(ctx) {
            self.flush_due(ctx, &mut commands);
        }

        for key in self.due_leases(ctx) {
            self.handle(&key, Event::Tick, ctx, &mut commands);
        }
        commands
    }

    /// Returns the leases whose timers have expired. Returns all active leases if the live peers or this node's ability
    /// to acquire leases have changed.
    fn due_leases(&mut self, ctx: &Context) -> Vec<LogKey> {
        let seen = (ctx.alive_peers.clone(), self.acquires_leases(ctx));
        let until = if seen == self.seen { ctx.monotonic } else { Duration::MAX };
        self.seen = seen;
        self.timers.iter().take_while(|(at, _)| *at <= until).map(|(_, key)| key.clone()).collect()
    }

    /// Returns the time until [`Self::tick`] next has work to do, if no other event happens first.
    pub fn wake_after(&self, ctx: &Context) -> Duration {
        let gossip_at = self.gossiped_at.map_or(Duration::ZERO, |at| at + GOSSIP_INTERVAL);
        let flush = self.flushes.first().map_or(GOSSIP_INTERVAL, |(at, _)| {
            let ms = if self.acquires_leases(ctx) { at.saturating_sub(ctx.now).max(0) } else { 1000 };
            Duration::from_millis(ms as u64)
        });
        let monotonic = self.timers.first().map_or(gossip_at, |(at, _)| gossip_at.min(*at));
        flush.min(monotonic.saturating_sub(ctx.monotonic))
    }

    /// Returns the time of the next flush or lease timer. A node without peers has no other reason to tick.
    pub(crate) fn next_due_at(&self, ctx: &Context) -> Option<TimestampMs> {
        let timer = self.timers.first().map(|(at, _)| at.saturating_sub(ctx.monotonic).as_nanos().div_ceil(1_000_000));
        timer.map(|ms| ctx.now + ms as i64).into_iter().chain(self.flushes.first().map(|(at, _)| *at)).min()
    }

    /// Removes outdated alerts and log entries that need no further notification. Must be called every
    /// `--alerts.gc-interval`.
    pub fn forget_outdated(&mut self, ctx: &Context) {
        let as_of = ctx.as_of();
        let notified: HashSet<_> = self.log.since(0).flat_map(|(_, entry)| entry.notified.keys()).collect();
        let is_node_down = ctx.alive_peers.len() + 1 < ctx.members;
        self.alerts.forget_resolved(as_of, is_node_down, |labels| notified.contains(labels));
        let rule_groups = &self.rule_groups;
        self.alerts.forget_rule_groups(|name| name == unevaluated::GROUP || rule_groups.contains_key(name), as_of);
        let active_config = &self.active_config;
        let is_configured = |key: &LogKey| {
            LogKeyParts::of(key).is_some_and(|parts| !active_config.integrations(&parts.group.receiver).is_empty())
        };
        self.log.forget_outdated(ctx.now, self.options.retention_ms, is_configured);
        let alerts = &self.alerts;
        self.inhibitor.retain(as_of, |labels| alerts.get(labels, as_of).is_some());
        self.silencer.retain(|labels| alerts.get(labels, as_of).is_some());
        self.routed.retain(|labels, _| alerts.get(labels, as_of).is_some());
        self.routed.shrink_to(2 * self.routed.len());
    }

    /// Returns whether this node has caught up with its peers, or has stopped waiting because of the settle timeout.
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
