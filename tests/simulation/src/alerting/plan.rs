//! A history: its rules, when their conditions hold, and the faults of the cluster.
//!
//! All times are seconds since the start. No part depends on another, so any subset of a history is a history too.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::rule::Rule;

/// Until then, nodes start and windows fill, so notifications are not compared.
pub(super) const WARM_UP_SECONDS: u64 = 120;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Plan {
    /// Determines what the plan leaves open, such as election timeouts and the partitions of rule groups.
    pub seed: u64,
    pub machines: usize,
    pub partitions: u16,
    pub scrape_seconds: u64,
    pub seconds: u64,
    pub rules: Vec<Rule>,
    /// Whether a recording rule that an alert reads has a group of its own, which another node may evaluate.
    #[serde(default)]
    pub chains_span_groups: bool,
    /// Whether the sender pushes the results of a recording rule that the cluster has too.
    #[serde(default)]
    pub sender_records: bool,
    /// Whether each host of [`Rule::HostAbsent`] is a source of its own, so that its symptom is the death of a sender.
    #[serde(default)]
    pub hosts_are_sources: bool,
    pub symptoms: Vec<Symptom>,
    pub faults: Vec<Fault>,
}

/// A period in which a target or a host has the problem that a rule looks for.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Symptom {
    pub rule: Rule,
    pub instance: usize,
    pub from: u64,
    pub until: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Fault {
    pub kind: FaultKind,
    pub from: u64,
    pub until: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum FaultKind {
    Lasting {
        machine: usize,
        state: State,
    },
    /// The machine alternates between the state and running: a crash loop, or a flapping link.
    Recurring {
        machine: usize,
        state: State,
        broken_ms: u64,
        running_ms: u64,
    },
    /// The nodes reload rules with other annotations, and the first ones at the end.
    Reload,
    StoreOutage,
    /// The sender cannot reach the cluster, and catches up afterwards.
    LateSender,
    /// The nodes have no capacity for the pushes of the sender, and tell it to retry.
    Overloaded,
    /// Every ten seconds, a node has no capacity for the push of another sender.
    RefusingOthers,
    /// The machine has no memory for its scrapes, but works otherwise.
    Starved {
        machine: usize,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum State {
    Running,
    /// It reaches no other node.
    Isolated,
    /// It reaches only the object store and the receiver.
    CutOff,
    /// It got SIGSTOP.
    Hung,
    /// It got SIGTERM.
    Stopped,
    Killed,
    PoweredOff,
}

impl Fault {
    fn covers(&self, second: u64) -> bool {
        (self.from..self.until).contains(&second)
    }
}

impl Plan {
    pub(super) fn state(&self, machine: usize, at: Duration) -> State {
        let state_by = |fault: &Fault| match fault.kind {
            FaultKind::Lasting { machine: own, state } if own == machine => Some(state),
            FaultKind::Recurring { machine: own, state, broken_ms, running_ms } if own == machine => {
                let since_ms = at.as_millis() as u64 - fault.from * 1000;
                (since_ms % (broken_ms + running_ms) < broken_ms).then_some(state)
            }
            _ => None,
        };
        self.faults.iter().filter(|fault| fault.covers(at.as_secs())).find_map(state_by).unwrap_or(State::Running)
    }

    /// Counts the machines that have a fault. One with a recurring fault counts while it runs too.
    pub(super) fn faulty_machines(&self, second: u64) -> usize {
        let affects = |fault: &Fault, wanted: usize| match fault.kind {
            FaultKind::Lasting { machine, .. } | FaultKind::Recurring { machine, .. } => machine == wanted,
            _ => false,
        };
        let is_faulty = |machine: &usize| self.faults.iter().any(|it| it.covers(second) && affects(it, *machine));
        (0..self.machines).filter(is_faulty).count()
    }

    /// Returns whether a lasting fault keeps the process of a machine from running.
    pub(super) fn is_down_throughout(&self, machine: usize, second: u64) -> bool {
        let states = [State::Hung, State::Stopped, State::Killed, State::PoweredOff];
        states.into_iter().any(|state| self.has_fault(FaultKind::Lasting { machine, state }, second))
    }

    pub(super) fn has_fault(&self, kind: FaultKind, second: u64) -> bool {
        self.faults.iter().any(|fault| fault.kind == kind && fault.covers(second))
    }

    /// Returns whether the sender gets no sample through, even if the cluster has a quorum.
    pub(super) fn blocks_sender(&self, second: u64) -> bool {
        self.has_fault(FaultKind::LateSender, second) || self.has_fault(FaultKind::Overloaded, second)
    }

    pub(super) fn has_symptom(&self, rule: Rule, instance: usize, at: Duration) -> bool {
        self.symptoms_of(rule, instance).any(|symptom| (symptom.from..symptom.until).contains(&at.as_secs()))
    }

    /// Returns for how long an instance has had its symptom in total.
    pub(super) fn time_with_symptom(&self, rule: Rule, instance: usize, at: Duration) -> Duration {
        let lasted = |it: &Symptom| at.min(Duration::from_secs(it.until)).saturating_sub(Duration::from_secs(it.from));
        self.symptoms_of(rule, instance).map(lasted).sum()
    }

    fn symptoms_of(&self, rule: Rule, instance: usize) -> impl Iterator<Item = &Symptom> {
        self.symptoms.iter().filter(move |symptom| symptom.rule == rule && symptom.instance == instance)
    }
}
