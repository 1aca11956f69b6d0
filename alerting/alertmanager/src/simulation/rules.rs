//! Rule groups: who evaluates them, and what their evaluations say. The last one that was finished is in the log of the group's partition.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::cluster::{Cluster, Scheduled};
use super::fault::Fault;
use super::{EVALUATION_INTERVAL, Ms, SECOND};
use crate::alerts::store::AsOfEvaluation;
use crate::alerts::{Alert, End, digest};
use crate::deliver::NodeId;
use crate::dispatch::{Command, Context, Dispatcher};

pub(super) const RULE_GROUPS: usize = 2;
/// Alerts that are over are said to be so for this long.
const RESOLVED_RETENTION: Ms = 15 * 60 * SECOND;
/// Longest evaluation where something is wrong.
pub(super) const EVALUATION_MAX: Ms = 20 * SECOND;

#[derive(Clone, Debug, Default)]
pub(super) struct RuleGroup {
    /// With the number of its start.
    leader: Option<(NodeId, u64)>,
    newest: Evaluation,
    evaluates_until: Ms,
    /// A node that led it before and may not know that it does not any more, with the last evaluation that it knows.
    former: Option<(NodeId, Evaluation)>,
}

#[derive(Clone, Debug, Default)]
struct Evaluation {
    /// The number of the log's newest record. An evaluation that changes nothing writes none.
    record: u64,
    slot: Ms,
    alerts: Arc<[Arc<Alert>]>,
}

/// How a node says what the alerts of a group are: after the log was read, or again.
type ReportAlerts = fn(&mut Dispatcher, &Arc<str>, AsOfEvaluation, Arc<[Arc<Alert>]>, &Context) -> Vec<Command>;

pub(super) fn rule_group(group: usize) -> Arc<str> {
    format!("rules.yml;{group}").into()
}

fn newest_slot(now: Ms) -> Ms {
    now / EVALUATION_INTERVAL * EVALUATION_INTERVAL
}

impl Cluster {
    /// A leader reaches most nodes. Whoever becomes it says what the log has, and goes on from there.
    pub(super) fn elect_rule_leaders(&mut self) {
        for group in 0..RULE_GROUPS {
            let nodes: Vec<_> = self.nodes.keys().copied().filter(|node| self.has_quorum(*node)).collect();
            let leader = self.rule_groups[group].leader;
            if leader.is_some_and(|(node, run)| nodes.contains(&node) && self.runs[&node] == run) {
                continue;
            }
            let next = self.rng.choice(&nodes).map(|node| (*node, self.runs[node]));
            let known = &mut self.rule_groups[group];
            if let Some(node) = leader.filter(|(node, run)| self.runs[node] == *run).map(|(node, _)| node) {
                known.former = Some((node, known.newest.clone()));
            }
            (known.leader, known.evaluates_until) = (next, self.now);
            if next.is_some() {
                let is_behind = known.newest.slot < newest_slot(self.now);
                self.repeat_alerts(group, Dispatcher::evaluated);
                if is_behind {
                    self.evaluate(group);
                }
            }
        }
    }

    /// At each slot.
    pub(super) fn evaluate_all(&mut self) {
        for group in 0..RULE_GROUPS {
            self.send_as_former_leader(group);
            if self.rule_groups[group].evaluates_until > self.now {
                self.repeat_alerts(group, Dispatcher::repeated);
            } else {
                self.evaluate(group);
            }
        }
    }

    fn evaluate(&mut self, group: usize) {
        let Some(leader) = self.rule_groups[group].leader else { return };
        let is_slow = !self.plan.is_healthy && self.rng.u8(0..10) == 0;
        let takes = self.rng.i64(1..=if is_slow { EVALUATION_MAX } else { 200 });
        let slot = newest_slot(self.now);
        let alerts = self.result(group, slot);
        self.rule_groups[group].evaluates_until = self.now + takes;
        self.later(self.now + takes, Scheduled::Evaluated { group, leader, slot, alerts });
    }

    pub(super) fn evaluated(&mut self, group: usize, leader: (NodeId, u64), slot: Ms, alerts: Arc<[Arc<Alert>]>) {
        let known = &mut self.rule_groups[group];
        if known.leader == Some(leader) && slot > known.newest.slot {
            let changes = u64::from(digest(&alerts) != digest(&known.newest.alerts));
            known.newest = Evaluation { record: known.newest.record + changes, slot, alerts };
            let newest = known.newest.clone();
            self.send_alerts(group, leader.0, newest, Dispatcher::evaluated);
        }
    }

    fn result(&self, group: usize, slot: Ms) -> Arc<[Arc<Alert>]> {
        let known: BTreeSet<_> = self.rule_groups[group].newest.alerts.iter().map(|it| &it.labels).collect();
        let mine = (0..self.plan.alerts).filter(|alert| self.plan.rule_group_of(*alert) == Some(group));
        let of = |alert: usize| {
            let spans = &self.firing[alert];
            let (starts_at, until) = *spans.iter().rfind(|(start, _)| *start <= slot)?;
            let starts_at = if self.fault == Some(Fault::AnotherStartMissed) { spans[0].0 } else { starts_at };
            let labels = self.plan.labels(alert);
            let end = if until > slot { End::Open } else { End::Resolved(until) };
            if end != End::Open && (slot - until > RESOLVED_RETENTION || !known.contains(&labels)) {
                return None;
            }
            let (annotations, generator_url) = Default::default();
            Some(Arc::new(Alert { labels, annotations, starts_at, end, generator_url, updated_at: slot }))
        };
        mine.filter_map(of).collect()
    }

    /// What the last evaluation said, while the newest slot's is not done.
    fn repeat_alerts(&mut self, group: usize, report: ReportAlerts) {
        let RuleGroup { leader: Some((leader, _)), newest, .. } = &self.rule_groups[group] else { return };
        let (leader, newest) = (*leader, newest.clone());
        self.send_alerts(
            group,
            leader,
            Evaluation { slot: newest.slot.max(newest_slot(self.now) - 1), ..newest },
            report,
        );
    }

    fn send_as_former_leader(&mut self, group: usize) {
        let former = self.rule_groups[group].former.take();
        let Some((node, newest)) = former.filter(|_| self.knows_digests()) else { return };
        if self.is_paused(node) {
            self.rule_groups[group].former = Some((node, newest));
        } else if self.rule_groups[group].leader.is_none_or(|(leader, _)| leader != node) {
            let known = Evaluation { slot: newest_slot(self.now) - 1, ..newest };
            self.send_alerts(group, node, known, Dispatcher::repeated);
        }
    }

    /// To every node that this one reaches.
    fn send_alerts(
        &mut self,
        group: usize,
        node: NodeId,
        Evaluation { record, slot, alerts }: Evaluation,
        report: ReportAlerts,
    ) {
        let as_of = AsOfEvaluation { record: if self.knows_digests() { record } else { 0 }, slot };
        self.act(node, |it, ctx| report(&mut it.dispatcher, &rule_group(group), as_of, alerts, ctx));
    }
}
