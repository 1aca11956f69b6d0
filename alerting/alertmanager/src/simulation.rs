//! A deterministic simulation of a cluster that sends notifications while nodes, the network, clocks and receivers
//! fail. Each run is derived from a seed.
//!
//! - [`plan`] generates the events, [`cluster`] simulates time and disks, and [`network`] simulates connectivity.
//! - [`node`] wraps a [`crate::dispatch::Dispatcher`], [`rules`] and [`sources`] produce alerts, and [`receiver`]
//!   records notifications.
//! - [`checker`] compares the notifications with the true history of the alerts. It must detect every injected
//!   [`fault::Fault`].
//!
//! `PHAROS_SIM_SEEDS` sets the number of seeds for each kind of plan, `PHAROS_SIM_FROM` sets the first seed, and
//! `PHAROS_SIM_SEED` runs a single seed.

mod checker;
mod cluster;
mod fault;
mod knowledge;
mod network;
mod node;
mod plan;
mod receiver;
mod rules;
mod sources;
mod trace;

use cluster::Cluster;
use fault::Fault;
use plan::Plan;
use trace::Trace;

/// Milliseconds since the simulation began.
type Ms = i64;

const SECOND: Ms = 1000;
const GROUP_WAIT: Ms = 10 * SECOND;
const GROUP_INTERVAL: Ms = 60 * SECOND;
const REPEAT_INTERVAL: Ms = 300 * SECOND;
/// The evaluation interval of rule groups. Other sources post at the same interval.
const EVALUATION_INTERVAL: Ms = 15 * SECOND;

/// The default number of seeds for each kind of plan.
const SEEDS: u64 = 40;
/// The number of seeds within which the checker must detect each injected fault.
const FAULT_SEEDS_MAX: u64 = 400;

fn seeds(share: u64) -> std::ops::Range<u64> {
    let variable = |name| std::env::var(name).ok().and_then(|value| value.parse::<u64>().ok());
    if let Some(seed) = variable("PHAROS_SIM_SEED") {
        return seed..seed + 1;
    }
    let from = variable("PHAROS_SIM_FROM").unwrap_or(0);
    from..from + variable("PHAROS_SIM_SEEDS").unwrap_or(SEEDS).div_ceil(share)
}

fn run(plan: Plan, fault: Option<Fault>, trace: Trace) -> Cluster {
    let mut cluster = Cluster::new(plan, fault, trace);
    cluster.run();
    cluster
}

fn fails(plan: Plan, fault: Option<Fault>) -> bool {
    !checker::violations(&run(plan, fault, Trace::default())).is_empty()
}

#[track_caller]
fn check(plan: fn(u64) -> Plan, seeds: impl Iterator<Item = u64>) {
    let failed: Vec<_> = seeds.filter(|seed| fails(plan(*seed), None)).collect();
    let Some(seed) = failed.first() else { return };
    let cluster = run(plan(*seed), None, Trace::recording());
    let Plan { clocks, message_delay_max, loss, .. } = &cluster.plan;
    let network = format!("clocks {clocks:?}, messages take up to {message_delay_max}, {loss} are lost");
    let trace = cluster.trace.text();
    let violations = checker::violations(&cluster).join("\n");
    panic!("seeds {failed:?} fail; again: PHAROS_SIM_SEED={seed}\n{network}\n{trace}{violations}");
}

#[test]
fn healthy_nodes_send_everything_once_and_in_time() {
    check(Plan::healthy, seeds(1));
}

#[test]
fn whatever_fails_all_is_sent_and_nothing_twice_without_a_cause() {
    check(Plan::faulty, seeds(1));
}

#[test]
fn the_guarantees_hold_when_outages_outlast_the_retention_of_resolutions() {
    check(Plan::long, seeds(10));
}

#[test]
fn so_it_is_with_hundreds_of_alerts_in_many_groups() {
    check(Plan::many, seeds(10));
}

#[test]
fn a_tenant_is_notified_even_if_its_alertmanager_does_not_run_on_every_node() {
    check(Plan::of_tenant, seeds(2));
}

#[test]
fn a_node_with_other_receiver_settings_takes_no_notification_away() {
    check(Plan::with_foreign_node, seeds(2));
}

#[test]
fn seeds_that_have_found_a_fault_stay_clean() {
    check(Plan::faulty, [4159].into_iter());
    check(Plan::long, [1025, 1224, 1467].into_iter());
}

#[test]
fn planted_faults_are_found() {
    for (fault, plan, known_seed) in fault::ALL {
        // A change to the plans gives the seeds another meaning, so the known seed is only a shortcut.
        let found = [known_seed].into_iter().chain(0..FAULT_SEEDS_MAX).any(|seed| fails(plan(seed), Some(fault)));
        assert!(found, "{fault:?} is not found in {FAULT_SEEDS_MAX} seeds");
    }
}
