//! Simulated rule groups: their leaders and the results of their evaluations. The last completed evaluation is in the
//! Raft log of the group's partition.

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
/// How long resolved alerts are still reported.
const RESOLVED_RETENTION: Ms = 15 * 60 * SECOND;
/// Maximum duration of an evaluation in a plan with faults.
pub(super) const EVALUATION_MAX: Ms = 20 * SECOND;

#[derive(Clone, Debug, Default)]
pub(super) struct RuleGroup {
    /// The leader, with its run number.
    leader: Option<(NodeId, u64)>,
    newest: Evaluation,
    evaluates_until: Ms,
    /// A former leader that may not know that it was replaced, with the last evaluation that it knows.
    former: Option<(NodeId, Evaluation)>,
}

#[derive(Clone, Debug, Default)]
struct Evaluation {
    /// The number of the group's newest record in the Raft log. An evaluation without changes writes no record.
    record: u64,
    slot: Ms,
    alerts: Arc<[Arc<Alert>]>,
}

/// The dispatcher method through which a node reports a group's alerts: `evaluated` after it has read the Raft log, or
/// `repeated`.
type ReportAlerts = fn(&mut Dispatcher, &Arc<str>, AsOfEvaluation, Arc<[Arc<Alert>]>, &Context) -> Vec<Command>;

pub(super) fn rule_group(group: usize) -> Arc<str> {
    format!("rules.yml;{group}").into()
}

fn newest_slot(now: Ms) -> Ms {
    now / EVALUATION_INTERVAL * EVALUATION_INTERVAL
}

impl Cluster {
    /// Elects a node with a quorum for each group that has no working leader. A new leader reports the alerts from the
    /// Raft log and continues from there.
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

    /// Runs at each slot, and evaluates each group or repeats its alerts.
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
            Some(Arc::new(Alert {
                labels,
                annotations,
                starts_at,
                end,
                generator_url,
                updated_at: slot,
                offsets: Default::default(),
                rule_labels: None,
            }))
        };
        mine.filter_map(of).collect()
    }

    /// Repeats the alerts of the last evaluation while the evaluation of the newest slot is incomplete.
    fn repeat_alerts(&mut self, group: usize, report: ReportAlerts) {
        let RuleGroup { leader: Some((leader, _)), newest, .. } = &self.rule_groups[group] else { return };
        let leader = *leader;
        let newest = newest.clone();
        self.send_alerts(
            group,
            leader,
            Evaluation { slot: newest.slot.max(newest_slot(self.now) - 1), ..newest },
            report,
        );
    }

    fn send_as_former_leader(&mut self, group: usize) {
        let Some((node, newest)) = self.rule_groups[group].former.take() else { return };
        if self.is_paused(node) {
            self.rule_groups[group].former = Some((node, newest));
        } else if self.rule_groups[group].leader.is_none_or(|(leader, _)| leader != node) {
            let known = Evaluation { slot: newest_slot(self.now) - 1, ..newest };
            self.send_alerts(group, node, known, Dispatcher::repeated);
        }
    }

    /// Reports a group's alerts on `node`, which forwards them to every node that it can reach.
    fn send_alerts(
        &mut self,
        group: usize,
        node: NodeId,
        Evaluation { record, slot, alerts }: Evaluation,
        report: ReportAlerts,
    ) {
        let as_of = AsOfEvaluation { record, slot };
        self.act(node, |it, ctx| report(&mut it.dispatcher, &rule_group(group), as_of, alerts, ctx));
    }
}
