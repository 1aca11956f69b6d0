//! Intake of alerts, both posted by clients and produced by the cluster's own rules.

use std::sync::Arc;

use pharos_model::LabelSet;

use super::{Command, Context, Dispatcher, PeerMessage};
use crate::alerts::merge::{AcceptOptions, InvalidAlert, PostedAlert};
use crate::alerts::store::{AsOfEvaluation, DigestMatch, LimitReached, RuleGroupAlerts, VersionedAlert};
use crate::alerts::{Alert, digest};

/// The result of posting alerts.
#[derive(Debug, Default)]
pub struct PostResult {
    /// The accepted alerts, which the caller must forward to the other nodes.
    pub accepted: Vec<VersionedAlert>,
    pub invalid: Vec<InvalidAlert>,
    pub limited: Vec<LimitReached>,
    /// The error of the local disk, if the accepted alerts could not be written to the disk of any node.
    pub unsaved: Option<String>,
}

impl PostResult {
    pub(crate) fn extend(&mut self, other: Self) {
        self.accepted.extend(other.accepted);
        self.invalid.extend(other.invalid);
        self.limited.extend(other.limited);
    }
}

impl Dispatcher {
    /// Returns whether this node has caught up enough to accept posted alerts. Before that, a new report could get a
    /// lower version than the state that peers have, and lose against it.
    pub fn accepts_alerts(&self, ctx: &Context) -> bool {
        self.settling.has_log || ctx.members == 1 || self.settling.is_done(ctx, self.options.settle_timeout)
    }

    /// Applies alerts that a client posted. Valid alerts are accepted even if others in the request are invalid.
    pub fn post(&mut self, alerts: Vec<PostedAlert>, legacy_names: bool, ctx: &Context) -> PostResult {
        let resolve_timeout_ms = self.active_config.config.global.resolve_timeout.as_millis() as i64;
        let accept_options = AcceptOptions { now: ctx.now, resolve_timeout_ms, legacy_names };
        let mut posted = PostResult::default();
        for alert in alerts {
            match alert.accept(accept_options) {
                Ok(alert) => match self.take(alert, ctx) {
                    Ok(alert) => posted.accepted.push(alert),
                    Err(limit) => posted.limited.push(limit),
                },
                Err(invalid) => posted.invalid.push(invalid),
            }
        }
        posted
    }

    /// Applies built-in alerts, which the caller repeats every few seconds. Returns those that were accepted.
    pub fn raise(&mut self, alerts: Vec<PostedAlert>, ctx: &Context) -> Vec<VersionedAlert> {
        // In an outage, settling lasts so long that its own report would expire, and be sent as resolved.
        if !self.accepts_alerts(ctx) && !self.stale_rules.all {
            return Vec::new();
        }
        self.post(alerts, false, ctx).accepted
    }

    fn take(&mut self, alert: Alert, ctx: &Context) -> Result<VersionedAlert, LimitReached> {
        let versioned = self.alerts.post(alert, ctx.as_of())?;
        if self.settling.unconfirmed.remove(&versioned.alert.labels).is_some() {
            self.alerts.republish(&versioned.alert.labels);
        }
        self.process(&versioned.alert, ctx);
        Ok(versioned)
    }

    /// Merges the state of a posted alert that comes from a peer or from this node's disk.
    pub(super) fn merge_posted(&mut self, versioned: VersionedAlert, ctx: &Context) {
        let labels = versioned.alert.labels.clone();
        let was_unconfirmed = self.settling.unconfirmed.remove(&labels).is_some();
        let merged = if was_unconfirmed {
            self.alerts.confirm_posted(versioned)
        } else {
            self.alerts.merge_posted(versioned, ctx.as_of())
        };
        match merged {
            Some(alert) => self.process(&alert, ctx),
            // The alert was withheld from peers that fetched changes while it was unconfirmed, so it needs a new
            // sequence number.
            None if was_unconfirmed => self.alerts.republish(&labels),
            None => {}
        }
    }

    /// Applies all alerts of a rule group that this node has evaluated. Returns messages for the peers, which contain
    /// either all alerts or, if they are unchanged, only their digest.
    pub fn evaluated(
        &mut self,
        group: &Arc<str>,
        as_of: AsOfEvaluation,
        alerts: Arc<[Arc<Alert>]>,
        ctx: &Context,
    ) -> Vec<Command> {
        let digest = digest(&alerts);
        let message = if self.confirm_rule_alerts(group, as_of, digest, ctx) {
            PeerMessage::Unchanged { group: group.clone(), as_of, digest }
        } else {
            let group_alerts = RuleGroupAlerts { as_of, digest: Some(digest), alerts };
            self.apply_rule_alerts(group, &group_alerts, ctx);
            PeerMessage::of_rules(group.clone(), group_alerts)
        };

        ctx.alive_peers.iter().map(|to| Command::Send { to: *to, message: message.clone() }).collect()
    }

    /// Like `evaluated`, for alerts that are repeated between evaluations. A node that was disconnected may not know
    /// yet that it has lost the group's leadership, so its alerts are ignored until it has received the group's current
    /// state.
    pub fn repeated(
        &mut self,
        group: &Arc<str>,
        as_of: AsOfEvaluation,
        alerts: Arc<[Arc<Alert>]>,
        ctx: &Context,
    ) -> Vec<Command> {
        self.detect_stall(ctx);
        if self.settling.missing_rule_groups.contains(group) {
            Vec::new()
        } else {
            self.evaluated(group, as_of, alerts, ctx)
        }
    }

    /// Applies all alerts of a rule group, from whichever node evaluates it.
    pub(super) fn apply_rule_alerts(&mut self, group: &Arc<str>, group_alerts: &RuleGroupAlerts, ctx: &Context) {
        self.settling.missing_rule_groups.remove(group);
        let group_alerts = &RuleGroupAlerts { alerts: self.alerts.sharing(&group_alerts.alerts), ..*group_alerts };
        if let Some(before) = self.alerts.replace_rule_group(group, group_alerts) {
            self.rule_group_evaluated(group, group_alerts.as_of, ctx);
            self.forget_inhibitors(before.iter().map(|alert| &alert.labels), ctx);
            group_alerts.alerts.iter().for_each(|alert| self.process(alert, ctx));
        }
    }

    /// Records that a rule group's alerts at an evaluation are those with `digest`. Returns false if this node does not
    /// have these alerts.
    pub(super) fn confirm_rule_alerts(
        &mut self,
        group: &Arc<str>,
        as_of: AsOfEvaluation,
        digest: u64,
        ctx: &Context,
    ) -> bool {
        let confirmed = self.alerts.confirm_rule_group(group, as_of, digest);
        if confirmed == DigestMatch::Unknown {
            return false;
        }

        self.settling.missing_rule_groups.remove(group);
        if confirmed == DigestMatch::Yes {
            self.rule_group_evaluated(group, as_of, ctx);
            // The alerts are already routed. Since then, however, other reports may have replaced them as inhibition
            // sources, or imported log entries may have arrived that refer to them.
            if !self.active_config.config.inhibit_rules.is_empty() || self.log.has_imported() {
                let alerts = self.alerts.rule_group(group).expect("it was just confirmed").alerts.clone();
                for alert in alerts.iter() {
                    self.inhibitor.put(alert);
                    self.match_imported(alert, ctx);
                }
            }
        }

        true
    }

    fn rule_group_evaluated(&mut self, group: &Arc<str>, as_of: AsOfEvaluation, ctx: &Context) {
        let Some(health) = self.rule_groups.get_mut(group) else { return };
        self.rule_slots.remove(&(health.slot(), group.clone()));
        health.record_evaluation(as_of.slot, ctx.monotonic);
        self.rule_slots.insert((health.slot(), group.clone()));
    }

    /// Removes those of the alerts in `had` that are no longer in the store from the inhibition sources.
    pub(super) fn forget_inhibitors<'a>(&mut self, had: impl IntoIterator<Item = &'a LabelSet>, ctx: &Context) {
        if !self.active_config.config.inhibit_rules.is_empty() {
            let as_of = ctx.as_of();
            let gone = had.into_iter().filter(|labels| self.alerts.get(labels, as_of).is_none());
            gone.for_each(|labels| self.inhibitor.remove(labels));
        }
    }

    pub(super) fn process(&mut self, alert: &Arc<Alert>, ctx: &Context) {
        self.inhibitor.put(alert);
        self.match_imported(alert, ctx);
        self.route(alert, ctx);
    }
}
