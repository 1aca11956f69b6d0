//! One simulation run: bootstraps a cluster, injects faults, waits for it to converge and checks the result.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pharos_model::{NodeId, PartitionId};
use pharos_watch::Latest;

use super::checks;
use super::cluster::SimCluster;
use super::faults::{Change, Fault, Host, Plan, PlanPhase, Rollback};
use super::host::{Ended, SimHost};
use super::quiescence::all_apply;
use crate::determinism::Running;
use crate::member::Member;
use crate::meta::{MemberChange, MemberState, Topology};

/// Simulated time within which a cluster must converge after the last fault.
const REST_MAX: Duration = Duration::from_secs(240);
/// Simulated time within which the followers of a converged cluster must apply the entries that they have.
const APPLY_MAX: Duration = Duration::from_secs(5);
/// Simulated time within which an operator's change must complete.
const CHANGE_MAX: Duration = Duration::from_secs(120);
/// Interval at which an operator action that had no effect is repeated.
const ORDER_EVERY: Duration = Duration::from_secs(6);

/// The result of a run.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Outcome {
    /// The violations found. Empty if the run passed.
    pub violations: Vec<String>,
    /// The events of the run, in order.
    pub events: Vec<String>,
    pub completed: usize,
    pub reads: u64,
    pub terms: usize,
    /// The simulated duration of the run.
    pub lasted: Duration,
    /// A hash of everything that the clients saw and the replicas hold.
    pub digest: u64,
}

/// A planted fault that the checks must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Planted {
    Nothing,
    /// After the cluster first converges, disks report WAL syncs as done but lose that data on power loss.
    LyingDisks,
}

/// Runs a plan. The seed determines everything that the plan leaves open.
pub(super) fn run(seed: u64, plan: &Plan, planted: Planted) -> Outcome {
    let _running = Running::with_seed(seed);
    let cluster = SimCluster::new(seed, plan.hosts, plan.partitions);
    let mut run = Run { cluster, ordered_at: None };
    run.play(plan, planted);
    run.outcome()
}

struct Run {
    cluster: SimCluster,
    /// The time of the last operator action.
    ordered_at: Option<Duration>,
}

impl Run {
    fn play(&mut self, plan: &Plan, planted: Planted) {
        if !plan.faults_at_start {
            self.rest();
        }
        if planted == Planted::LyingDisks {
            self.cluster
                .sim_hosts
                .iter()
                .for_each(|sim_host| sim_host.disk().lie_about_syncs_in(Path::new("/node/log")));
        }
        for act in &plan.acts {
            self.act(act);
            if self.failed() {
                return;
            }
        }
        self.cluster.heal_all();
        self.rest();
        self.cluster.works.send_replace(false);
        self.cluster.log_event("clients have ended".to_owned());
        self.run_for(Duration::from_secs(6));
        self.rest();
        self.check_removed();
        self.check_elements();
        self.check_registers();
    }

    fn failed(&self) -> bool {
        !self.cluster.history().violations.is_empty()
    }

    fn run_for(&mut self, time: Duration) {
        let until = self.cluster.now() + time;
        while self.cluster.now() < until {
            self.cluster.step();
        }
    }

    /// Runs until `is_so` returns true. Returns `false` if that does not happen within `most`.
    fn run_until(&mut self, most: Duration, mut is_so: impl FnMut(&mut Self) -> bool) -> bool {
        let until = self.cluster.now() + most;
        while !is_so(self) {
            if self.cluster.now() >= until || self.failed() {
                return false;
            }
            self.run_for(Duration::from_millis(100));
        }
        true
    }

    fn rest(&mut self) {
        if !self.run_until(REST_MAX, |run| run.cluster.convergence_blocker().is_none()) && !self.failed() {
            let reason = self.cluster.convergence_blocker().unwrap_or_default();
            self.cluster.history().violated(format!("it does not come to rest within {REST_MAX:?}: {reason}"));
        }
        let are_applied = all_apply(&self.cluster.present());
        if !self.run_until(APPLY_MAX, |_| are_applied()) && !self.failed() {
            self.cluster.history().violated(format!("a replica does not apply its entries within {APPLY_MAX:?}"));
        }
        self.cluster.is_hurt = false;
        self.cluster.log_event("at rest".to_owned());
    }

    fn act(&mut self, act: &PlanPhase) {
        if let Some(change) = act.change {
            self.begin_change(change);
        }
        if let Some(added) = act.added_partitions {
            self.cluster.grow(added);
        }
        for timed in &act.faults {
            if self.failed() {
                return;
            }
            self.cluster.begin(&timed.fault, timed.lasts);
            self.run_for(timed.pause);
        }
        if let Some(change) = act.change {
            self.finish_change(change);
        }
        if let Some(rollback) = act.rollback {
            self.roll_back(rollback);
        }
    }

    /// No other fault overlaps with a rollback, because it may cost writes while the peers that have them are unreachable.
    fn roll_back(&mut self, rollback: Rollback) {
        self.cluster.heal_all();
        self.rest();
        if self.failed() || self.cluster.gone.contains(&rollback.host) {
            return;
        }
        self.cluster.log_event(format!("{rollback:?}"));
        let copy = self.cluster.sim_hosts[rollback.host].disk().kill();
        if let Some(lagging) = rollback.lagging {
            self.cluster.begin(&Fault::Split(vec![lagging]), rollback.age);
        }
        self.run_for(rollback.age);

        let pause = Duration::from_millis(50);
        self.cluster.stop(rollback.host, copy, Some(pause));
        if rollback.restarts_all {
            self.cluster.begin(&Fault::Kill((0..self.cluster.sim_hosts.len()).collect()), pause);
        }
        self.rest();
    }

    /// Starts a change. A machine is lost or given up only while the others have all data.
    fn begin_change(&mut self, change: Change) {
        self.cluster.log_event(format!("{change:?}"));
        match change {
            Change::Join => drop(self.cluster.join()),
            Change::Drain(host) | Change::Remove(host) => {
                if !self.cluster.is_hurt && self.spares(host) {
                    self.order_of(host, MemberChange::Drain);
                }
            }
            Change::Undrain(host) => self.order_of(host, MemberChange::Undrain),
            Change::Replace(host) => {
                self.cluster.heal_all();
                self.rest();
                // The cluster may have taken longer than planned to restore three replicas of every group.
                if !self.failed() && self.cluster.has_three_of_all() {
                    self.cluster.replace(host);
                }
            }
        }
    }

    fn finish_change(&mut self, change: Change) {
        let Change::Remove(host) = change else { return };
        self.cluster.heal_all();
        self.rest();
        let Some(id) = self.cluster.sim_hosts[host].id().filter(|_| self.spares(host)) else { return };
        let removed = self.run_until(CHANGE_MAX, |run| match run.state(id) {
            Some(MemberState::Removed) => true,
            state => {
                let drained = state != Some(MemberState::Active);
                let remove = MemberChange::Remove { node: id, force: false };
                run.order(id, if drained { remove } else { MemberChange::Drain(id) });
                false
            }
        });
        if removed {
            self.cluster.leave(host);
        } else if !self.failed() {
            self.cluster.history().violated(format!("node {id} was not removed within {CHANGE_MAX:?}"));
        }
    }

    /// Returns whether two active members remain without the host. An earlier operator action may not have taken
    /// effect.
    fn spares(&self, host: Host) -> bool {
        let Some(id) = self.cluster.sim_hosts[host].id() else { return false };
        let topology = self.topology();
        topology.is_some_and(|topology| topology.active().filter(|member| member.spec.id != id).count() >= 2)
    }

    fn order_of(&mut self, host: Host, change: fn(NodeId) -> MemberChange) {
        if let Some(id) = self.cluster.sim_hosts[host].id() {
            self.ordered_at = None;
            self.order(id, change(id));
        }
    }

    /// Has another member request `change` for the node `id`, at most once per `ORDER_EVERY`.
    fn order(&mut self, id: NodeId, change: MemberChange) {
        if self.ordered_at.is_some_and(|at| self.cluster.now() < at + ORDER_EVERY) {
            return;
        }
        let other = self.cluster.present().into_iter().find(|sim_host| sim_host.id().is_some_and(|other| other != id));
        if let Some(sim_host) = other {
            self.ordered_at = Some(self.cluster.now());
            sim_host.0.state.lock().operator_actions.push_back(change);
        }
    }

    fn state(&self, id: NodeId) -> Option<MemberState> {
        self.topology()?.state(id)
    }

    /// Returns the newest topology that any member has.
    fn topology(&self) -> Option<Arc<Topology>> {
        let members = self.members();
        let topologies = members.iter().map(|member| member.node().meta().topology().latest());
        topologies.max_by_key(|topology| topology.revision)
    }

    fn members(&self) -> Vec<Arc<Member>> {
        self.cluster.present().iter().filter_map(SimHost::member).collect()
    }

    /// Checks that every removed node learns of its removal: at its restart, or later if no node that knew was
    /// reachable.
    fn check_removed(&mut self) {
        for host in self.cluster.gone.clone() {
            let sim_host = self.cluster.sim_hosts[host].clone();
            let reported =
                |_: &mut Self| matches!(sim_host.0.state.lock().ended, Some(Ended::Refused(_) | Ended::Removed));
            if !self.run_until(CHANGE_MAX, reported) && !self.failed() {
                self.cluster.history().violated(format!("{} left, and does not know", sim_host.0.name));
            }
        }
    }

    fn check_elements(&mut self) {
        if self.failed() {
            return;
        }
        let elements = self.cluster.history().elements.clone();
        for (partition, elements) in &elements {
            let replicas: Vec<_> = self.replicas(PartitionId(*partition));
            for wrong in checks::elements::check(*partition, elements, &replicas) {
                self.cluster.history().violated(wrong);
            }
        }
    }

    fn replicas(&self, partition: PartitionId) -> Vec<(NodeId, Vec<u64>)> {
        let kept = self.cluster.present().into_iter().filter_map(|sim_host| {
            let member = sim_host.member()?;
            member.node().replica(partition)?;
            let stores = sim_host.0.state.lock().stores.clone();
            let store = stores.lock().get(&partition)?.elements();
            Some((member.node().node_id(), store))
        });
        kept.collect()
    }

    fn check_registers(&mut self) {
        let registers = std::mem::take(&mut self.cluster.history().registers);
        for (document, accesses) in &registers {
            for wrong in checks::registers::check(document, accesses) {
                self.cluster.history().violated(wrong);
            }
        }
        self.cluster.history().registers = registers;
    }

    fn outcome(self) -> Outcome {
        let partitions: Vec<u16> = self.cluster.history().elements.keys().copied().collect();
        let kept: Vec<_> = partitions.into_iter().map(|partition| self.replicas(PartitionId(partition))).collect();
        let history = self.cluster.history();
        let digest = digest(&(&kept, &history.elements, &history.registers, &self.cluster.events));
        Outcome {
            violations: history.violations.clone(),
            events: self.cluster.events.clone(),
            completed: history.elements.values().map(|elements| elements.completed.len()).sum(),
            reads: history.reads,
            terms: self.cluster.terms(),
            lasted: self.cluster.now(),
            digest,
        }
    }
}

fn digest(of: &impl std::fmt::Debug) -> u64 {
    u64::from(crc32fast::hash(format!("{of:?}").as_bytes()))
}
