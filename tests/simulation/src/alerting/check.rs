//! The oracle: compares what the receiver of the cluster got with what that of the reference got, within the bounds of
//! promise A5 and of `docs/manual/monitoring.md`. All times are in seconds.

mod tests;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::config::GROUP_INTERVAL_SECONDS;
use super::plan::{FaultKind, Plan, State, Symptom, WARM_UP_SECONDS};
use super::rule::{EVALUATION_SECONDS, INSTANCES, Rule};
use super::sender::PUSH_SECONDS;
use super::trace::{Alert, Notification, Trace};
use crate::cluster::peer_address;

/// How much later than a healthy cluster an emergency evaluation may notify.
const EMERGENCY_DELAY: u64 = 40;
/// For how long a gap may hold alerts back after it has ended.
pub(super) const HOLD_SECONDS: u64 = 120;
/// While there is a quorum, no page is later than this, however often other faults recur.
pub(super) const PAGE_DELAY_MAX: u64 = 300;
/// The same for the page about a dead sender, while others get through.
const DEAD_SENDER_DELAY_MAX: u64 = 60;
/// Heartbeats stop after this long without a quorum, without a successful write, and without an evaluation.
const HEARTBEAT_WITHOUT_QUORUM: u64 = 20;
const HEARTBEAT_WITHOUT_WRITES: u64 = 60;
const HEARTBEAT_WITHOUT_EVALUATION: u64 = 2 * EVALUATION_SECONDS + 60;
/// A built-in alert is resolved this long after it was last raised.
const BUILT_IN_VALIDITY: u64 = 30;
/// Time in which the nodes notice that a peer has gone or returned.
const DETECTION: u64 = 10;

/// A broken promise, and when it was broken.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Finding {
    pub second: u64,
    pub text: String,
}

pub(super) struct Oracle<'a> {
    pub plan: &'a Plan,
    pub cluster: &'a Trace,
    pub reference: &'a Trace,
}

impl Oracle<'_> {
    /// Returns the findings in the order of their times.
    pub(super) fn findings(&self) -> BTreeSet<Finding> {
        let mut findings = BTreeSet::new();
        for change in self.cluster.changes().filter(|change| change.second >= WARM_UP_SECONDS) {
            findings.extend(self.false_change(change));
            findings.extend(self.late_outage_report(change));
            findings.extend(self.early_end_of_outage(change));
            findings.extend(self.blamed_sender(change));
        }
        for rule in &self.plan.rules {
            for instance in 0..INSTANCES {
                let alert = rule.alert(instance);
                findings.extend(self.missed_page(*rule, &alert));
                findings.extend(self.overdue_page(*rule, &alert));
                findings.extend(self.missed_resolution(*rule, &alert));
            }
        }
        findings.extend(self.cluster.heartbeats.iter().find_map(|heartbeat| self.false_heartbeat(heartbeat.second)));
        findings.extend(self.missed_heartbeat());
        findings
    }

    /// Each page and each resolution matches the state of the reference at about that time.
    fn false_change(&self, Notification { second, alert, is_firing, .. }: &Notification) -> Option<Finding> {
        let mut around = second.saturating_sub(self.delay())..=second + self.skew();
        // A sender that is cut off cannot be told from one that has fallen silent.
        let is_cut_off = *is_firing
            && alert.name == Rule::HostAbsent.name()
            && last(*second, self.skew()).any(|at| self.plan.has_fault(FaultKind::LateSender, at));
        if alert.is_built_in() || is_cut_off || around.any(|at| self.reference.is_firing(alert, at) == *is_firing) {
            return None;
        }
        let kind = if *is_firing { "page" } else { "resolution" };
        Some(Finding { second: *second, text: format!("false {kind}: {alert}") })
    }

    /// What the reference has paged is paged soon, unless a built-in alert says that the rule cannot run and A5 allows that.
    fn missed_page(&self, rule: Rule, alert: &Alert) -> Option<Finding> {
        let is_excused = |second: u64| {
            let faulty = self.plan.faulty_machines(second);
            let has_witness = !self.plan.has_fault(FaultKind::StoreOutage, second);
            let must_run = rule.runs_in_emergency() && has_witness && faulty <= 2;
            let is_reported = self.cluster.outage_alerts(second).next().is_some();
            faulty == self.plan.machines || self.lacks_input(rule, alert, second) || (is_reported && !must_run)
        };
        let second = self.first_lag(rule, alert, true, is_excused)?;
        Some(Finding { second, text: format!("missed page: {alert}") })
    }

    /// No sequence of excuses delays a page beyond a bound, as long as there is a quorum and the sender is not blocked for good.
    fn overdue_page(&self, rule: Rule, alert: &Alert) -> Option<Finding> {
        let is_exempt = |second: u64| {
            let is_cut_off = last(second, DEAD_SENDER_DELAY_MAX).all(|at| self.plan.blocks_sender(at));
            self.is_outage(second) || self.plan.has_fault(FaultKind::Overloaded, second) || is_cut_off
        };
        let is_waiting =
            |second: u64| self.reference.is_firing(alert, second) && !self.cluster.is_firing(alert, second);
        let is_overdue = |second: &u64| {
            let others_get_through = !last(*second, PAGE_DELAY_MAX).any(|at| self.plan.blocks_sender(at));
            let is_of_sender = rule == Rule::HostAbsent && self.plan.hosts_are_sources && others_get_through;
            let bound = if is_of_sender { DEAD_SENDER_DELAY_MAX } else { PAGE_DELAY_MAX };
            last(*second, bound).all(is_waiting) && !last(*second, PAGE_DELAY_MAX).any(is_exempt)
        };
        let second = (WARM_UP_SECONDS..self.plan.seconds).filter(|second| is_waiting(*second)).find(is_overdue)?;
        Some(Finding { second, text: format!("overdue page: {alert}") })
    }

    /// What the reference has resolved is resolved soon, unless an outage holds it back.
    fn missed_resolution(&self, rule: Rule, alert: &Alert) -> Option<Finding> {
        let is_excused = |second: u64| self.is_outage(second) || self.lacks_input(rule, alert, second);
        let second = self.first_lag(rule, alert, false, is_excused)?;
        Some(Finding { second, text: format!("missed resolution: {alert}") })
    }

    /// Returns when the cluster has first failed to follow the reference into a state for too long. After an excuse,
    /// the rule gets the time for the hold, its window and its `for`.
    fn first_lag(&self, rule: Rule, alert: &Alert, is_firing: bool, is_excused: impl Fn(u64) -> bool) -> Option<u64> {
        let fill = rule.window_seconds(self.plan.scrape_seconds) + rule.for_seconds();
        let delay = self.delay() + if rule.runs_in_emergency() { 0 } else { fill };
        let recovery = self.skew() + HOLD_SECONDS + fill;

        let mut deadline = WARM_UP_SECONDS;
        (0..self.plan.seconds - self.skew()).find(|&second| {
            if self.reference.is_firing(alert, second) != is_firing {
                deadline = deadline.max(second + delay);
            }
            if is_excused(second) {
                deadline = deadline.max(second + recovery);
            }
            // The cluster may be the first to leave the state.
            let is_steady = self.reference.is_firing(alert, second + self.skew()) == is_firing;
            second > deadline && is_steady && self.cluster.is_firing(alert, second) != is_firing
        })
    }

    /// An outage is reported while it lasts, and not once more under another name when it is over.
    fn late_outage_report(&self, Notification { second, alert, is_firing, .. }: &Notification) -> Option<Finding> {
        if !*is_firing || !alert.reports_outage() || self.is_outage(*second) {
            return None;
        }
        let is_whole = last(*second, 2 * DETECTION).all(|at| self.plan.faulty_machines(at) == 0);
        let ended = last(*second, HOLD_SECONDS).rfind(|at| self.is_outage(*at));
        let is_repeated = ended.is_some_and(|at| self.cluster.outage_alerts(at).any(|other| other.name != alert.name));
        (is_whole || is_repeated).then(|| Finding { second: *second, text: format!("late outage report: {alert}") })
    }

    /// The alert about a node is not resolved while that node is still down and there is still no quorum.
    fn early_end_of_outage(&self, Notification { second, alert, is_firing, .. }: &Notification) -> Option<Finding> {
        if *is_firing || alert.name != "PharosNodeMissing" {
            return None;
        }

        let machine = (0..self.plan.machines).find(|machine| peer_address(*machine) == alert.subject)?;
        let is_down = |at| self.plan.is_down_throughout(machine, at) && self.lacks_quorum(at);
        let goes_on = last(*second, BUILT_IN_VALIDITY + DETECTION).all(is_down);
        goes_on.then(|| Finding { second: *second, text: format!("early end of an outage: {alert}") })
    }

    /// An outage of the cluster does not make its sender late.
    fn blamed_sender(&self, Notification { second, alert, is_firing, .. }: &Notification) -> Option<Finding> {
        let was_late = last(*second, HOLD_SECONDS).any(|at| self.plan.has_fault(FaultKind::LateSender, at));
        let has_died = |symptom: &Symptom| symptom.rule == Rule::HostAbsent && symptom.from < *second;
        let was_dead = self.plan.hosts_are_sources && self.plan.symptoms.iter().any(has_died);
        let is_blamed = *is_firing && alert.name == "PharosSourceLate" && !was_late && !was_dead;
        is_blamed.then(|| Finding { second: *second, text: "false page about a late sender".to_owned() })
    }

    /// While rules cannot run, the heartbeat stops.
    fn false_heartbeat(&self, second: u64) -> Option<Finding> {
        let mut unstored = last(second, HEARTBEAT_WITHOUT_WRITES + PUSH_SECONDS + DETECTION);
        let is_blocked = |at| !self.cluster.stored.contains(&at) && !self.plan.blocks_sender(at);
        // A new leader sends the alerts that it has restored just before it evaluates their rules.
        let vouched = second.saturating_sub(HEARTBEAT_WITHOUT_EVALUATION + DETECTION)..=second + EVALUATION_SECONDS;
        let reason = if last(second, HEARTBEAT_WITHOUT_QUORUM + DETECTION).all(|at| self.lacks_quorum(at)) {
            "without a quorum"
        } else if second >= WARM_UP_SECONDS && unstored.all(is_blocked) {
            "while no sample is stored"
        } else if !self.cluster.heartbeats.iter().any(|heartbeat| vouched.contains(&heartbeat.evaluated)) {
            "without an evaluation"
        } else {
            return None;
        };
        Some(Finding { second, text: format!("false heartbeat: {reason}") })
    }

    /// While they can, it goes on.
    fn missed_heartbeat(&self) -> Option<Finding> {
        let is_missed = |second: &u64| {
            let recent = last(*second, EMERGENCY_DELAY);
            !self.cluster.heartbeats.iter().any(|heartbeat| recent.contains(&heartbeat.second))
                && !last(*second, HOLD_SECONDS + EMERGENCY_DELAY).any(|at| self.is_outage(at))
        };
        let second = (WARM_UP_SECONDS..self.plan.seconds).find(is_missed)?;
        Some(Finding { second, text: "missed heartbeat".to_owned() })
    }

    /// Returns by how much two healthy clusters can differ, because they scrape, evaluate and notify at other moments.
    fn skew(&self) -> u64 {
        self.plan.scrape_seconds + EVALUATION_SECONDS + GROUP_INTERVAL_SECONDS
    }

    fn delay(&self) -> u64 {
        self.skew() + EMERGENCY_DELAY
    }

    /// Returns whether some partition may lack a quorum.
    fn is_outage(&self, second: u64) -> bool {
        self.plan.faulty_machines(second) >= 2
    }

    /// Returns whether all partitions lack a quorum for the whole second.
    fn lacks_quorum(&self, second: u64) -> bool {
        let is_running = |machine: &usize| {
            let mut moments = (0..1000).step_by(100).map(|ms| Duration::from_millis(second * 1000 + ms));
            moments.any(|at| self.plan.state(*machine, at) == State::Running)
        };
        (0..self.plan.machines).filter(is_running).count() < 2
    }

    /// Returns whether the sender of an alert's series is blocked, or a node has had no memory to scrape its target.
    fn lacks_input(&self, rule: Rule, alert: &Alert, second: u64) -> bool {
        if rule.is_pushed() {
            return self.plan.blocks_sender(second);
        }
        self.cluster.starved.contains(&(second, alert.clone()))
    }
}

/// Returns the period of the given length that ends at `second`.
fn last(second: u64, length: u64) -> RangeInclusive<u64> {
    second.saturating_sub(length)..=second
}
