//! All nodes keep asking for permission to stop, while leaders change, links fail and clocks jump. Some of the nodes
//! that get it are restarted, and the others leave it unused.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use pharos_model::Clock;
use tokio::time::sleep;

use super::cluster::SimCluster;
use super::faults::{Fault, Host};
use super::host::{Job, SimHost};
use crate::determinism::Running;
use crate::member::Member;

const HOSTS: usize = 3;
const LEASE: Duration = Duration::from_secs(3);
const FAULT_INTERVAL: Duration = Duration::from_secs(5);
const DAY_MS: i64 = 86_400_000;
/// Simulated time within which a lease of the longest duration must end after its node has restarted.
const RESTART_MAX: Duration = Duration::from_secs(30);

/// A lease that a process of a host was told of.
#[derive(Clone, Copy, Debug)]
struct Permission {
    host: Host,
    process: u64,
    until: Duration,
}

type Permissions = Arc<Mutex<Vec<Permission>>>;

/// Returns a job that asks until it has a lease, and then lets the other hosts have their turn.
fn request(host: Host, sim_host: &SimHost, lease: Duration, granted: &Permissions) -> Job {
    let sim_host = sim_host.clone();
    let granted = Arc::clone(granted);
    Box::new(move |member: Arc<Member>| {
        async move {
            loop {
                let until = sim_host.0.clock.monotonic() + lease;
                if member.request_stop(lease).await == Ok(true) {
                    granted.lock().push(Permission { host, process: sim_host.0.state.lock().started, until });
                    return sleep(LEASE * 2).await;
                }
                sleep(Duration::from_millis(100)).await;
            }
        }
        .boxed_local()
    })
}

fn formed(seed: u64) -> SimCluster {
    let mut cluster = SimCluster::new(seed, HOSTS, 2);
    run_until(&mut cluster, "the cluster is formed", |cluster| {
        cluster.has_three_of_all() && cluster.convergence_blocker().is_none()
    });
    cluster
}

fn run_until(cluster: &mut SimCluster, what: &str, is_so: impl Fn(&SimCluster) -> bool) {
    let until = cluster.now() + RESTART_MAX;
    while !is_so(cluster) {
        assert!(cluster.now() < until, "not in time: {what}\n{}", cluster.events.join("\n"));
        (0..10).for_each(|_| cluster.step());
    }
}

fn fault(random: &mut fastrand::Rng) -> Fault {
    let host = random.usize(..HOSTS);
    match random.u8(..4) {
        0 => Fault::LeaderAlone,
        1 => Fault::HeldLink(host, (host + 1) % HOSTS),
        2 => Fault::WrongClock(host, if random.bool() { DAY_MS } else { -DAY_MS }),
        _ => Fault::Mute(host),
    }
}

/// Returns the number of leases that were granted.
fn run(seed: u64) -> usize {
    let _running = Running::with_seed(seed);
    let mut cluster = formed(seed);
    let mut random = fastrand::Rng::with_seed(seed);
    let granted = Permissions::default();
    let mut held = BTreeMap::<Host, Permission>::new();
    let mut count = 0;
    let end = cluster.now() + FAULT_INTERVAL * 10;
    let mut next_fault = cluster.now() + FAULT_INTERVAL;
    while cluster.now() < end {
        for (host, sim_host) in cluster.sim_hosts.iter().enumerate() {
            sim_host.0.state.lock().job.get_or_insert_with(|| request(host, sim_host, LEASE, &granted));
        }
        cluster.step();
        let new = std::mem::take(&mut *granted.lock());
        for permission in new {
            for other in held.values().filter(|other| other.host != permission.host && other.until > cluster.now()) {
                let state = cluster.sim_hosts[other.host].0.state.lock();
                let is_back = state.started > other.process && state.member.is_some();
                assert!(is_back, "seed {seed}: {permission:?} overlaps {other:?}\n{}", cluster.events.join("\n"));
            }
            held.insert(permission.host, permission);
            count += 1;
            if random.bool() {
                cluster.begin(&Fault::Kill(vec![permission.host]), Duration::from_millis(random.u64(100..2000)));
            }
        }
        if cluster.now() >= next_fault {
            next_fault += FAULT_INTERVAL;
            cluster.begin(&fault(&mut random), Duration::from_millis(random.u64(1000..3500)));
        }
    }
    assert_eq!(cluster.history().violations, [""; 0], "seed {seed}");
    count
}

#[test]
fn two_nodes_of_three_never_have_permission_to_stop_together() {
    for seed in 1..=4 {
        let granted = run(seed);
        assert!(granted >= 5, "seed {seed}: only {granted} leases were granted");
    }
}

#[test]
fn a_restart_ends_a_lease_early() {
    let _running = Running::with_seed(1);
    let mut cluster = formed(1);
    let granted = Permissions::default();
    for host in 0..HOSTS {
        let sim_host = cluster.sim_hosts[host].clone();
        sim_host.0.state.lock().job = Some(request(host, &sim_host, crate::member::STOP_LEASE_MAX, &granted));
        run_until(&mut cluster, "the next node has permission", |_| granted.lock().len() > host);
        cluster.begin(&Fault::Kill(vec![host]), Duration::from_secs(1));
    }
}
