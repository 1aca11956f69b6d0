//! What a node has to receive before it takes leases: alerts of all rule groups, and what the others sent meanwhile. So it is at its start,
//! whenever it reaches most members again, and when it has stood still.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pharos_model::{LabelSet, TimestampMs};

use super::peer_message::Read;
use super::{Command, Context, Dispatcher, GOSSIP_INTERVAL, PeerMessage, RuleGroupHealth};
use crate::alerts::Validity;
use crate::alerts::store::{RESOLVED_RETENTION_AWAY_MS, RESOLVED_RETENTION_MS};
use crate::deliver::NodeId;

/// A node that has done nothing for so long was not alive to the others, and messages to it were lost.
const STANDSTILL_MIN: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Settling {
    since: Duration,
    /// When the node was last at work.
    last_tick_at: Duration,
    /// Has read the log of a node that has all, or of all that are alive.
    pub has_log: bool,
    /// The start of this node, or of the oldest one that has said all that it knows and lacks nothing.
    pub up_since: TimestampMs,
    /// Nodes that have said all that they know, and lack something themselves.
    unsettled_peers: BTreeSet<NodeId>,
    /// Rule groups whose alerts have not come since.
    pub missing_rule_groups: BTreeSet<Arc<str>>,
    had_quorum: bool,
    /// Posted alerts that were on disk and which nobody has posted since: they may have ended meanwhile, and other nodes do not receive them.
    /// Each as the disk had it.
    pub unconfirmed: BTreeMap<LabelSet, Validity>,
    /// Up to where each other node's log and posted alerts were read.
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
            had_quorum: ctx.as_of().has_quorum(),
            unconfirmed: BTreeMap::new(),
            read: BTreeMap::new(),
        }
    }

    /// Another node has said all that it knows.
    pub(super) fn peer_read(&mut self, node: NodeId, is_settled: bool, alive_peers: &BTreeSet<NodeId>) {
        self.unsettled_peers.insert(node);
        self.has_log = is_settled || alive_peers.is_subset(&self.unsettled_peers);
    }

    /// A node that does not get all in time goes on without.
    pub(super) fn is_done(&self, ctx: &Context, timeout: Duration) -> bool {
        let has_all = self.missing_rule_groups.is_empty() && (self.has_log || ctx.members == 1);
        has_all || ctx.monotonic >= self.since + timeout
    }
}

impl Dispatcher {
    /// These are the configured rule groups, as `FILE;NAME`, with their intervals. Alerts of others are forgotten.
    pub fn set_rule_groups(&mut self, groups: &BTreeMap<Arc<str>, Duration>, ctx: &Context) {
        let gone: Vec<_> = self.rule_groups.keys().filter(|name| !groups.contains_key(*name)).cloned().collect();
        for gone in &gone {
            let had = self.alerts.remove_rule_group(gone);
            self.forget_inhibitors(had.iter().map(|alert| &alert.labels), ctx);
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
    }

    /// Up to when the alerts of all rule groups have come; `None` while some are missing.
    pub(super) fn rules_known_until(&self) -> Option<TimestampMs> {
        let slots = self.rule_groups.values().map(|group| group.slot().unwrap_or(TimestampMs::MIN));
        self.settling.missing_rule_groups.is_empty().then(|| slots.min().unwrap_or(TimestampMs::MAX))
    }

    /// Whether the node was away since it was last at work. What it knows is old then.
    pub(super) fn detect_standstill(&mut self, ctx: &Context) {
        let has_quorum = ctx.as_of().has_quorum();
        let rest = ctx.monotonic.saturating_sub(self.settling.last_tick_at);
        let stood_still = ctx.members > 1 && rest >= STANDSTILL_MIN;
        if ctx.members == 1 && rest >= STANDSTILL_MIN {
            self.alerts.extend_ends(rest.as_millis() as i64);
        }
        self.settling.last_tick_at = ctx.monotonic;
        if has_quorum && (stood_still || !self.settling.had_quorum) {
            // What it has is as old as the split or the standstill.
            self.settling.has_log = false;
            self.settling.unsettled_peers.clear();
            // What only went on is not among the changes: all posted alerts are read again.
            self.settling.read.values_mut().for_each(|read| read.alerts = 0);
            self.settling.since = ctx.monotonic;
            self.settling.missing_rule_groups = self.rule_groups.keys().cloned().collect();
        }
        self.settling.had_quorum = has_quorum;
    }

    /// Decides on what was on disk here and no other node has. Unless one that knows everything shows it to be over, others receive it.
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
        self.detect_standstill(ctx);
        if self.has_settled(ctx) {
            self.forget_unconfirmed(false, ctx);
        }
        let is_due = self.gossiped_at.is_none_or(|at| ctx.monotonic >= at + GOSSIP_INTERVAL);
        if is_due {
            self.gossiped_at = Some(ctx.monotonic);
            self.check_unevaluated(ctx);
        }
        // A peer that comes does not wait for the interval: what it has missed may be known here alone, and be lost with this node.
        let (before, _) = &self.seen;
        let peers = ctx.alive_peers.iter().filter(|peer| is_due || !before.contains(peer));
        commands.extend(peers.map(|to| Command::Send { to: *to, message: PeerMessage::Newest(self.newest()) }));
    }
}

/// Whether an alert from disk is over which nodes do not have that are up since a time. They may as well never have received it.
fn has_ended_meanwhile(validity: Validity, up_since: TimestampMs, now: TimestampMs) -> bool {
    let age_ms = now.saturating_sub(validity.from);
    let end_would_be_known = age_ms < RESOLVED_RETENTION_MS && now < validity.until;
    age_ms >= RESOLVED_RETENTION_AWAY_MS || !end_would_be_known && validity.is_overdue(up_since, now)
}
