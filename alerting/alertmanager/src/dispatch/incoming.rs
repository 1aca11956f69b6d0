//! Alerts that come in: posted ones, and those of the cluster's own rules.

use std::sync::Arc;

use pharos_model::LabelSet;

use super::{Command, Context, Dispatcher, PeerMessage};
use crate::alerts::merge::{AcceptOptions, InvalidAlert, PostedAlert};
use crate::alerts::store::{AsOfEvaluation, DigestMatch, LimitReached, RuleGroupAlerts, VersionedAlert};
use crate::alerts::{Alert, digest};

/// What became of posted alerts.
#[derive(Debug, Default)]
pub struct PostResult {
    /// To be taken in by other nodes, too.
    pub accepted: Vec<VersionedAlert>,
    pub invalid: Vec<InvalidAlert>,
    pub limited: Vec<LimitReached>,
}

impl Dispatcher {
    /// Whether the node knows what the others know of posted alerts. Before that, what a source says to it could pass for older than that.
    pub fn accepts_alerts(&self, ctx: &Context) -> bool {
        self.settling.has_log || ctx.members == 1 || self.settling.is_done(ctx, self.options.settle_timeout)
    }

    /// Alerts from outside. The valid ones are taken whatever the others are.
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

    fn take(&mut self, alert: Alert, ctx: &Context) -> Result<VersionedAlert, LimitReached> {
        let versioned = self.alerts.post(alert, ctx.as_of())?;
        if self.settling.unconfirmed.remove(&versioned.alert.labels).is_some() {
            self.alerts.republish(&versioned.alert.labels);
        }
        self.process(&versioned.alert, ctx);
        Ok(versioned)
    }

    /// What another node knows of a posted alert, or this one's disk.
    pub(super) fn merge_posted(&mut self, versioned: VersionedAlert, ctx: &Context) {
        let labels = versioned.alert.labels.clone();
        let was_unconfirmed = self.settling.unconfirmed.remove(&labels).is_some();
        match self.alerts.merge_posted(versioned, ctx.as_of()) {
            Some(alert) => self.process(&alert, ctx),
            // Others have asked for changes before it was certain that this one holds.
            None if was_unconfirmed => self.alerts.republish(&labels),
            None => {}
        }
    }

    /// All alerts of a rule group that this node evaluates, and what it says of them to the others: all that there is, or that it is as it was.
    pub fn evaluated(
        &mut self,
        group: &Arc<str>,
        as_of: AsOfEvaluation,
        alerts: Arc<[Arc<Alert>]>,
        ctx: &Context,
    ) -> Vec<Command> {
        let digest = digest(&alerts);
        let is_as_before = self.confirm_rule_alerts(group, as_of, digest, ctx);
        let message = if is_as_before && ctx.knows_digests {
            PeerMessage::Unchanged { group: group.clone(), as_of, digest }
        } else {
            let group_alerts = RuleGroupAlerts { as_of, digest: Some(digest), alerts };
            if !is_as_before {
                self.apply_rule_alerts(group, &group_alerts, ctx);
            }
            PeerMessage::of_rules(group.clone(), group_alerts, ctx)
        };
        ctx.alive_peers.iter().map(|to| Command::Send { to: *to, message: message.clone() }).collect()
    }

    /// The same between evaluations. A node that was away may have been the group's leader before and not know yet that another one is: until it has
    /// received how the group is, what it knew does not count.
    pub fn repeated(
        &mut self,
        group: &Arc<str>,
        as_of: AsOfEvaluation,
        alerts: Arc<[Arc<Alert>]>,
        ctx: &Context,
    ) -> Vec<Command> {
        self.detect_standstill(ctx);
        if self.settling.missing_rule_groups.contains(group) {
            Vec::new()
        } else {
            self.evaluated(group, as_of, alerts, ctx)
        }
    }

    /// All alerts of a rule group, from whoever evaluates it.
    pub(super) fn apply_rule_alerts(&mut self, group: &Arc<str>, group_alerts: &RuleGroupAlerts, ctx: &Context) {
        self.settling.missing_rule_groups.remove(group);
        if let Some(before) = self.alerts.replace_rule_group(group, group_alerts) {
            self.rule_group_evaluated(group, group_alerts.as_of, ctx);
            self.forget_inhibitors(before.iter().map(|alert| &alert.labels), ctx);
            group_alerts.alerts.iter().for_each(|alert| self.process(alert, ctx));
        }
    }

    /// The alerts of a rule group are those that a digest stands for. False if this node does not know them.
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
            // They are in their groups. What came from elsewhere since may have taken their place as sources, or name them.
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
        self.rule_groups.get_mut(group).into_iter().for_each(|it| it.record_evaluation(as_of.slot, ctx.monotonic));
    }

    /// Alerts that nobody has any more keep no others quiet.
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
