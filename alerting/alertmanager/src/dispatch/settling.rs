//! Settling: how a node catches up before it acquires leases. It must receive the alerts of all rule groups, and the
//! log of the notifications that its peers have sent. A node settles when it starts, whenever it regains a quorum, and
//! after it has stalled.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pharos_model::{LabelSet, TimestampMs};

use super::peer_message::Read;
use super::{Command, Context, Dispatcher, GOSSIP_INTERVAL, PeerMessage, RuleGroupHealth};
use crate::alerts::store::{AsOfEvaluation, RESOLVED_RETENTION_MS, RESOLVED_RETENTION_NODE_DOWN_MS, RuleGroupAlerts};
use crate::alerts::{Alert, End, Validity};
use crate::deliver::NodeId;

/// A node that has not ticked for this long has stalled. Its peers considered it dead, and messages to it were lost.
const STALL_MIN: Duration = Duration::from_secs(10);
/// While `PharosNodeMissing` fires, a node waits no longer than this. What it lacks cannot arrive, and alerts are urgent.
const OUTAGE_WAIT_MAX: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(super) struct Settling {
    since: Duration,
    /// The time of the last tick, on the monotonic clock.
    last_tick_at: Duration,
    /// Whether this node has read the log of a settled peer, or the logs of all live peers.
    pub has_log: bool,
    /// The start time of this node or, if earlier, of the oldest settled peer whose state it has read completely.
    pub up_since: TimestampMs,
    /// Peers whose state has been read completely, but which have not settled themselves.
    unsettled_peers: BTreeSet<NodeId>,
    /// Rule groups whose alerts have not arrived since settling began.
    pub missing_rule_groups: BTreeSet<Arc<str>>,
    had_quorum: bool,
    /// Whether an outage has ended the wait.
    has_given_up: bool,
    /// Posted alerts that were restored from disk and have not been reported since, with their validity on disk. They
    /// may have been resolved while this node was down, so they are not sent to peers.
    pub unconfirmed: BTreeMap<LabelSet, Validity>,
    /// The position up to which each peer's log and posted alerts have been read.
    pub read: BTreeMap<NodeId, Read>,
}

impl Settling {
    pub(super) fn new(ctx: &Context) -> Self {
        Self {
            since: ctx.monotonic,
            last_tick_at: ctx.monotonic,
            has_log: false,
            up_since: ctx.now,
            unsettled_peers: BTreeSet::new(),
            missing_rule_groups: BTreeSet::new(),
            had_quorum: ctx.as_of().has_quorum,
            has_given_up: false,
            unconfirmed: BTreeMap::new(),
            read: BTreeMap::new(),
        }
    }

    /// Records that a peer's state has been read completely.
    pub(super) fn peer_read(&mut self, node: NodeId, is_settled: bool, alive_peers: &BTreeSet<NodeId>) {
        self.unsettled_peers.insert(node);
        self.has_log = is_settled || alive_peers.is_subset(&self.unsettled_peers);
    }

    /// Returns whether the node has caught up, or whether `timeout` has passed and it proceeds without the missing
    /// state.
    pub(super) fn is_done(&self, ctx: &Context, timeout: Duration) -> bool {
        let has_all = self.missing_rule_groups.is_empty() && (self.has_log || ctx.members == 1);
        has_all || self.has_given_up || ctx.monotonic >= self.since + timeout
    }
}

impl Dispatcher {
    /// Sets the configured rule groups, named `FILE;NAME`, and their intervals.
    pub fn set_rule_groups(&mut self, groups: &BTreeMap<Arc<str>, Duration>, ctx: &Context) {
        let gone: Vec<_> = self.rule_groups.keys().filter(|name| !groups.contains_key(*name)).cloned().collect();
        for gone in &gone {
            self.expire_rule_group(gone, ctx);
            self.settling.missing_rule_groups.remove(gone);
        }
        if self.rule_groups.is_empty() {
            self.settling.missing_rule_groups = groups.keys().cloned().collect();
        }
        let known = std::mem::take(&mut self.rule_groups);
        let group = |(name, interval): (&Arc<str>, &Duration)| {
            let fresh = RuleGroupHealth::new(*interval, ctx.monotonic);
            (name.clone(), known.get(name).map_or(fresh, |known| known.with(*interval)))
        };
        self.rule_groups = groups.iter().map(group).collect();
        self.rule_slots = self.rule_groups.iter().map(|(name, group)| (group.slot(), name.clone())).collect();
    }

    /// Lets the alerts of a removed group expire. They are not dropped at once, because their rules may have moved to a
    /// group that has not been evaluated yet. The group's leader resolves the others.
    fn expire_rule_group(&mut self, group: &Arc<str>, ctx: &Context) {
        let end = End::ExpiresAt(ctx.now.saturating_add(self.rule_groups[group].timeout().as_millis() as i64));
        let expiring = |alert: &Arc<Alert>| match alert.end {
            End::Open => Arc::new(Alert { end, ..Alert::clone(alert) }),
            _ => alert.clone(),
        };
        let alerts: Arc<[_]> = self.alerts.remove_rule_group(group).iter().map(expiring).collect();
        // Their rules may be gone for good, so they must not keep other alerts from being notified.
        self.forget_inhibitors(alerts.iter().map(|alert| &alert.labels), ctx);
        // Any report of the group replaces this one.
        let as_of = AsOfEvaluation { record: 0, slot: TimestampMs::MIN };
        self.alerts.replace_rule_group(group, &RuleGroupAlerts { as_of, digest: None, alerts });
    }

    /// Returns the time up to which the evaluations of all rule groups have arrived, or `None` while some groups are
    /// missing.
    pub(super) fn rules_known_until(&self) -> Option<TimestampMs> {
        let oldest = self.rule_slots.first().map_or(TimestampMs::MAX, |(slot, _)| *slot);
        self.settling.missing_rule_groups.is_empty().then_some(oldest)
    }

    /// Restarts settling if the node has stalled or has regained a quorum since its last tick, because its state is
    /// then stale. A single node that has stalled extends the ends of its posted alerts instead.
    pub(super) fn detect_stall(&mut self, ctx: &Context) {
        let has_quorum = ctx.as_of().has_quorum;
        let rest = ctx.monotonic.saturating_sub(self.settling.last_tick_at);
        let stood_still = ctx.members > 1 && rest >= STALL_MIN;
        if ctx.members == 1 && rest >= STALL_MIN {
            self.alerts.extend_ends(rest.as_millis() as i64);
        }
        if stood_still {
            // This node could not hear of evaluations, and has not seen whether missing nodes explain their lack.
            self.rule_groups.values_mut().for_each(|group| group.excuse(ctx.monotonic));
        }
        self.settling.last_tick_at = ctx.monotonic;

        // A node that has stalled sees no peers at first, and must not take the alerts that they renewed for expired.
        if stood_still || has_quorum && !self.settling.had_quorum {
            // The local state dates from before the network partition or the stall.
            self.settling.has_log = false;
            self.settling.unsettled_peers.clear();
            // Renewals have no sequence numbers, so all posted alerts must be fetched again.
            self.settling.read.values_mut().for_each(|read| read.alerts = 0);
            self.settling.since = ctx.monotonic;
            self.settling.has_given_up = false;
            self.settling.missing_rule_groups = self.rule_groups.keys().cloned().collect();
        }

        // The quorum was back only for a moment. A node in a crash loop would otherwise keep restarting the wait.
        self.settling.has_given_up |= self.stale_rules.are_nodes_missing && self.settling.had_quorum && !has_quorum;
        self.settling.had_quorum = has_quorum;
    }

    /// Resolves or publishes the alerts that only this node's disk has. An alert is dropped if a settled peer lacks it
    /// (`others_know`) and it must have been resolved meanwhile. Otherwise it is made available to peers.
    pub(super) fn forget_unconfirmed(&mut self, others_know: bool, ctx: &Context) {
        let unconfirmed = std::mem::take(&mut self.settling.unconfirmed);
        for (labels, validity) in &unconfirmed {
            if others_know && has_ended_meanwhile(*validity, self.settling.up_since, ctx.now) {
                self.alerts.remove_posted(labels);
                self.unsaved.alert_resolved(labels);
            } else {
                self.alerts.republish(labels);
            }
        }
        self.forget_inhibitors(unconfirmed.keys(), ctx);
    }

    pub(super) fn gossip(&mut self, ctx: &Context, commands: &mut Vec<Command>) {
        self.detect_stall(ctx);
        self.settling.has_given_up |=
            self.stale_rules.are_nodes_missing && ctx.monotonic >= self.settling.since + OUTAGE_WAIT_MAX;
        if self.has_settled(ctx) {
            self.forget_unconfirmed(false, ctx);
        }
        let is_due = self.gossiped_at.is_none_or(|at| ctx.monotonic >= at + GOSSIP_INTERVAL);
        if is_due {
            self.gossiped_at = Some(ctx.monotonic);
            self.check_unevaluated(ctx);
        }
        // A peer that has just become alive is informed immediately. What it missed may be known only here, and would
        // be lost if this node failed.
        let (before, _) = &self.seen;
        let peers = ctx.alive_peers.iter().filter(|peer| is_due || !before.contains(peer));
        commands.extend(peers.map(|to| Command::Send { to: *to, message: PeerMessage::Newest(self.newest()) }));
    }
}

/// Returns whether an alert from disk must have been resolved, given that peers which have been up since `up_since`
/// lack it. Its absence alone proves nothing, because they may never have received it.
fn has_ended_meanwhile(validity: Validity, up_since: TimestampMs, now: TimestampMs) -> bool {
    let age_ms = now.saturating_sub(validity.from);
    let end_would_be_known = age_ms < RESOLVED_RETENTION_MS && now < validity.until;
    age_ms >= RESOLVED_RETENTION_NODE_DOWN_MS || !end_would_be_known && validity.is_overdue(up_since, now)
}
