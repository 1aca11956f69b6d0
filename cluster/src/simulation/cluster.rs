//! The hosts of a run and the network between them. This module starts the hosts, and injects and heals faults.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use pharos_fs::sim::Sim as Disk;
use pharos_model::PartitionId;
use pharos_watch::Latest;
use tokio::sync::watch;
use turmoil::Sim;

use super::checks;
use super::checks::leaders::Seen;
use super::damage;
use super::faults::{Fault, Host};
use super::history::History;
use super::host::{Ended, HostClock, Shared, SimHost};
use super::network::PORT;
use super::quiescence::convergence_blocker;
use crate::bootstrap::BootstrapFlags;
use pharos_wal::entry::{META_GROUP, group_of};

const TICK: Duration = Duration::from_millis(4);
const LATENCY_MIN: Duration = Duration::from_millis(1);
const LATENCY_MAX: Duration = Duration::from_millis(12);
/// Number of ticks between checks of the groups' statuses.
const LOOK_EVERY: u64 = 4;

pub(super) struct SimCluster {
    sim: RefCell<Sim<'static>>,
    now_ms: Arc<AtomicU64>,
    /// The clock offset that applies to all hosts.
    all_off_ms: Arc<AtomicI64>,
    shared: Shared,
    pub works: watch::Sender<bool>,
    pub sim_hosts: Vec<SimHost>,
    /// The hosts whose process is down, each with its restart time, or `None` if it stays down.
    down: BTreeMap<Host, Option<Duration>>,
    /// The hosts that have left the cluster.
    pub gone: Vec<Host>,
    /// Whether a disk has lost data that may not be fully re-replicated yet.
    pub is_hurt: bool,
    /// The active faults and the times at which they end.
    active_faults: Vec<(Duration, Fault)>,
    seen: Seen,
    random: fastrand::Rng,
    /// A human-readable log of events.
    pub events: Vec<String>,
    ticks: u64,
}

fn name(host: Host) -> String {
    format!("n{}", host + 1)
}

fn address(host: Host) -> String {
    format!("{}:{PORT}", name(host))
}

impl SimCluster {
    pub(super) fn new(seed: u64, hosts: usize, partitions: u16) -> Self {
        let (works, working) = watch::channel(true);
        let sim = turmoil::Builder::new()
            .rng_seed(seed)
            .tick_duration(TICK)
            .min_message_latency(LATENCY_MIN)
            .max_message_latency(LATENCY_MAX)
            .tcp_capacity(1 << 16)
            .simulation_duration(Duration::from_secs(86_400))
            .enable_random_order()
            .build();
        let shared = Shared {
            seed,
            partitions,
            wanted_partitions: Arc::new(partitions.into()),
            history: Arc::new(Mutex::new(History::default())),
            works: working,
        };
        let mut cluster = Self {
            sim: RefCell::new(sim),
            now_ms: Arc::new(AtomicU64::new(0)),
            all_off_ms: Arc::default(),
            shared,
            works,
            sim_hosts: Vec::new(),
            down: BTreeMap::new(),
            gone: Vec::new(),
            is_hurt: false,
            active_faults: Vec::new(),
            seen: Seen::default(),
            random: fastrand::Rng::with_seed(!seed),
            events: Vec::new(),
            ticks: 0,
        };
        let list: Vec<String> = (0..hosts).map(address).collect();
        for host in 0..hosts {
            cluster.build(BootstrapFlags { initial_nodes: list.clone(), ..flags(host) });
        }
        cluster
    }

    /// Adds a host and starts its process immediately.
    fn build(&mut self, flags: BootstrapFlags) {
        let host = self.sim_hosts.len();
        let now_ms = Arc::clone(&self.now_ms);
        let all_off_ms = Arc::clone(&self.all_off_ms);
        let clock = Arc::new(HostClock { now_ms, all_off_ms, ..HostClock::default() });
        let sim_host = SimHost::new(name(host), flags, clock, self.shared.clone());
        self.sim_hosts.push(sim_host.clone());
        let live = move || {
            let sim_host = sim_host.clone();
            async move {
                Box::pin(sim_host.live()).await;
                Ok(())
            }
        };
        self.sim.get_mut().host(name(host), live);
    }

    /// Adds a host that joins the running cluster.
    pub(super) fn join(&mut self) -> Host {
        let host = self.sim_hosts.len();
        let through = (0..host).filter(|host| !self.gone.contains(host)).map(address).collect();
        self.build(BootstrapFlags { join: through, ..flags(host) });
        self.log_event(format!("{} comes", name(host)));
        host
    }

    /// Makes the cluster grow by some partitions.
    pub(super) fn grow(&mut self, added: u16) {
        self.shared.wanted_partitions.fetch_add(added, Ordering::SeqCst);
        self.log_event(format!("it grows by {added} partitions"));
    }

    /// Returns the reason why the cluster has not converged, or `None` if it has.
    pub(super) fn convergence_blocker(&self) -> Option<String> {
        let present = self.present();
        let wanted = self.shared.wanted_partitions.load(Ordering::SeqCst);
        let is_growing = present.iter().filter_map(SimHost::member).any(|member| member.node().partitions() < wanted);
        is_growing.then(|| format!("it has not grown to {wanted} partitions")).or_else(|| convergence_blocker(&present))
    }

    pub(super) fn now(&self) -> Duration {
        Duration::from_millis(self.now_ms.load(Ordering::SeqCst))
    }

    pub(super) fn log_event(&mut self, event: String) {
        let now = self.now();
        self.events.push(format!("{:>8.3} {event}", now.as_secs_f64()));
    }

    pub(super) fn history(&self) -> parking_lot::MutexGuard<'_, History> {
        self.shared.history.lock()
    }

    /// Returns the hosts that should be in the cluster.
    pub(super) fn present(&self) -> Vec<SimHost> {
        let present = self.sim_hosts.iter().enumerate().filter(|(host, _)| !self.gone.contains(host));
        present.map(|(_, sim_host)| sim_host.clone()).collect()
    }

    /// Returns the number of leaderships seen in all groups.
    pub(super) fn terms(&self) -> usize {
        self.seen.terms()
    }

    /// Advances the simulation by one tick.
    pub(super) fn step(&mut self) {
        self.now_ms.fetch_add(TICK.as_millis() as u64, Ordering::SeqCst);
        self.ticks += 1;
        if let Err(error) = self.sim.get_mut().step() {
            self.history().violated(format!("a host failed: {error}"));
        }
        let now = self.now();
        for host in 0..self.sim_hosts.len() {
            self.attend(host);
        }
        let due: Vec<Host> =
            self.down.iter().filter(|(_, at)| at.is_some_and(|at| at <= now)).map(|(host, _)| *host).collect();
        for host in due {
            self.start(host);
        }
        let mut ended = Vec::new();
        self.active_faults.retain(|(at, fault)| {
            let over = *at <= now;
            if over {
                ended.push(fault.clone());
            }
            !over
        });
        for fault in ended {
            self.heal(&fault);
        }
        if self.ticks.is_multiple_of(LOOK_EVERY) {
            self.look();
        }
    }

    /// Handles a process that has exited by itself, or whose machine has lost power.
    fn attend(&mut self, host: Host) {
        if self.down.contains_key(&host) {
            return;
        }
        let sim_host = self.sim_hosts[host].clone();
        let ended = sim_host.0.state.lock().ended.clone();
        let pause = Duration::from_millis(self.random.u64(20..3000));
        match ended {
            Some(Ended::Refused(_)) if self.gone.contains(&host) => {}
            // The node was removed. The operator action that removed it stops the host shortly.
            Some(Ended::Removed) => {}
            Some(Ended::Refused(reason)) => {
                self.history().violated(format!("{} is refused: {reason}", name(host)));
                self.stop(host, sim_host.disk().kill(), None);
            }
            Some(Ended::Failed(reason)) => {
                self.log_event(format!("{} ended: {reason}", name(host)));
                let seed = self.random.u64(..);
                let disk =
                    if sim_host.disk().is_dark() { sim_host.disk().reboot(seed) } else { sim_host.disk().kill() };
                self.stop(host, disk, Some(pause));
            }
            None if sim_host.disk().is_dark() => {
                self.log_event(format!("{} is dark", name(host)));
                self.stop(host, sim_host.disk().reboot(0), Some(pause));
            }
            None => {}
        }
    }

    /// Kills the process of a host. `disk` is the disk that it finds at its next start.
    pub(super) fn stop(&mut self, host: Host, disk: Disk, again_after: Option<Duration>) {
        let sim_host = self.sim_hosts[host].clone();
        let member = {
            let mut state = sim_host.0.state.lock();
            (state.disk, state.ended, state.agreed_clock) = (Some(disk), None, None);
            state.operator_actions.clear();
            state.member.take()
        };
        drop(member);
        self.sim.get_mut().crash(name(host));
        sim_host.0.state.lock().stores = super::host::Stores::default();
        self.down.insert(host, again_after.map(|pause| self.now() + pause));
    }

    pub(super) fn start(&mut self, host: Host) {
        self.log_event(format!("{} starts", name(host)));
        self.down.remove(&host);
        self.sim.get_mut().bounce(name(host));
    }

    /// Replaces the machine with an empty one at the same address.
    pub(super) fn replace(&mut self, host: Host) {
        self.log_event(format!("{} is replaced", name(host)));
        self.is_hurt = true;
        self.stop(host, Disk::new(), Some(Duration::from_millis(500)));
    }

    /// Marks the host as having left the cluster, kills its process and starts it once more.
    pub(super) fn leave(&mut self, host: Host) {
        self.log_event(format!("{} has left", name(host)));
        self.gone.push(host);
        let disk = self.sim_hosts[host].disk().kill();
        self.stop(host, disk, Some(Duration::from_secs(1)));
    }

    fn look(&mut self) {
        self.look_at_clocks();
        let members: Vec<_> = self.sim_hosts.iter().filter_map(SimHost::member).collect();
        for member in members {
            let node = member.node().node_id();
            for group in member.node().groups() {
                let applied = group.applied().latest();
                if let Some(wrong) = self.seen.note(node, group.id(), &group.status(), applied) {
                    self.history().violated(wrong);
                }
                for mark in group.hash_marks() {
                    if let Some(wrong) = self.seen.note_hash(node, group.id(), mark) {
                        self.history().violated(wrong);
                    }
                }
            }
        }
    }

    fn look_at_clocks(&self) {
        let states: Vec<_> = self.sim_hosts.iter().map(|sim_host| sim_host.0.state.lock()).collect();
        if states.iter().any(|state| state.began_wrong) {
            return;
        }
        let clocks = states.iter().filter_map(|state| state.agreed_clock.clone()).enumerate();
        let wrong: Vec<String> =
            clocks.filter_map(|(at, clock)| checks::clocks::check(at, &*clock, self.now())).collect();
        drop(states);
        wrong.into_iter().for_each(|wrong| self.history().violated(wrong));
    }

    /// Returns whether every group has at least three voters and no membership change in progress.
    pub(super) fn has_three_of_all(&self) -> bool {
        let members: Vec<_> = self.present().iter().filter_map(SimHost::member).collect();
        let newest = members.iter().map(|member| member.node().meta().topology().latest());
        let Some(topology) = newest.max_by_key(|topology| topology.revision) else { return false };
        let has_three = |group| {
            let open = members.iter().flat_map(|member| member.node().groups()).filter(|open| open.id() == group);
            let newest = open.filter_map(|group| group.report()).max_by_key(|report| report.term);
            newest.is_some_and(|report| report.is_stable && report.voters.len() >= 3)
        };
        let placed = (0..).map(PartitionId).zip(&topology.placement);
        let mut partitions = placed.map(|(at, placed)| placed.replica_move.is_none() && has_three(group_of(at)));
        let has_grown = topology.partitions_in_use() >= self.shared.wanted_partitions.load(Ordering::SeqCst);
        has_grown && has_three(META_GROUP) && partitions.all(|has_three| has_three)
    }

    pub(super) fn begin(&mut self, fault: &Fault, lasts: Duration) {
        let up = |hosts: &[Host]| -> Vec<Host> {
            hosts.iter().copied().filter(|host| !self.down.contains_key(host) && !self.gone.contains(host)).collect()
        };
        self.events.push(format!("{:>8.3} {fault:?} for {lasts:?}", self.now().as_secs_f64()));
        match fault {
            Fault::PowerLoss(hosts) => {
                for host in up(hosts) {
                    let disk = self.sim_hosts[host].disk().reboot(self.random.u64(..));
                    self.stop(host, disk, Some(lasts));
                }
            }
            Fault::Kill(hosts) => {
                for host in up(hosts) {
                    let disk = self.sim_hosts[host].disk().kill();
                    self.stop(host, disk, Some(lasts));
                }
            }
            Fault::PowerLossSoon { host, operations } => {
                let seed = self.random.u64(..);
                self.sim_hosts[*host].disk().lose_power_after(*operations, seed);
            }
            Fault::Split(side) => self.cut(|a, b| side.contains(&a) != side.contains(&b)),
            Fault::LeaderAlone => {
                let leads = |sim_host: &SimHost| {
                    let member = sim_host.member()?;
                    Some(member.node().groups().iter().filter(|group| group.status().is_leader).count())
                };
                let leader = (0..self.sim_hosts.len()).max_by_key(|host| leads(&self.sim_hosts[*host])).unwrap_or(0);
                self.cut(|a, b| a == leader || b == leader);
            }
            Fault::Mute(host) => self.cut(|from, _| from == *host),
            Fault::Deaf(host) => self.cut(|_, to| to == *host),
            Fault::Ring => {
                let hosts = self.sim_hosts.len();
                self.cut(|a, b| (a + 1) % hosts != b && (b + 1) % hosts != a);
            }
            Fault::SlowLink(a, b, latency) => self.sim.borrow().set_link_latency(name(*a), name(*b), *latency),
            Fault::LossyLink(a, b, one_in) => {
                self.sim.get_mut().set_link_fail_rate(name(*a), name(*b), 1.0 / f64::from(*one_in));
            }
            Fault::HeldLink(a, b) => self.sim.borrow().hold(name(*a), name(*b)),
            Fault::WrongClock(host, by) => drop(self.sim_hosts[*host].0.clock.off_ms.fetch_add(*by, Ordering::SeqCst)),
            Fault::WrongClocks(by) => drop(self.all_off_ms.fetch_add(*by, Ordering::SeqCst)),
            Fault::SlowDisk(host, most) => {
                let seed = self.random.u64(..);
                self.sim_hosts[*host].disk().set_latency(Duration::from_millis(1), *most, seed);
            }
            Fault::FullDisk(host, bytes) => self.sim_hosts[*host].disk().set_space_left(Some(*bytes)),
            Fault::BrokenDisk(host) => self.sim_hosts[*host].disk().set_write_error(Some(std::io::ErrorKind::Other)),
            Fault::FailedSync(host) => self.sim_hosts[*host].disk().fail_next_sync(),
            Fault::NoDeletions(host) => self.sim_hosts[*host].disk().fail_removals(true),
            Fault::ExpiredCertificate(host) => self.set_expired(*host, true),
            Fault::Damage(host) => {
                // Skip a node that has never been open. It may restart without a WAL, because it does not know whether
                // it had one.
                let runs = !up(&[*host]).is_empty() && self.sim_hosts[*host].member().is_some();
                if !runs || self.is_hurt || !self.has_three_of_all() {
                    return;
                }
                let disk = self.sim_hosts[*host].disk().kill();
                if let Some(harm) = damage::corrupt_disk(&disk, &mut self.random) {
                    self.log_event(format!("on {} {harm}", name(*host)));
                    self.is_hurt = true;
                }
                self.stop(*host, disk, Some(lasts));
            }
        }
        self.active_faults.push((self.now() + lasts, fault.clone()));
    }

    fn set_expired(&self, host: Host, has_expired: bool) {
        self.sim_hosts[host].0.certificate_has_expired.store(has_expired, Ordering::SeqCst);
    }

    /// Cuts the link from one host to another wherever `is_cut` returns true.
    fn cut(&self, is_cut: impl Fn(Host, Host) -> bool) {
        for (from, to) in self.pairs().filter(|(from, to)| is_cut(*from, *to)) {
            self.sim.borrow().partition_oneway(name(from), name(to));
        }
    }

    /// Returns all ordered pairs of distinct hosts.
    fn pairs(&self) -> impl Iterator<Item = (Host, Host)> + use<> {
        let hosts = self.sim_hosts.len();
        (0..hosts).flat_map(move |from| (0..hosts).filter(move |to| *to != from).map(move |to| (from, to)))
    }

    fn heal(&mut self, fault: &Fault) {
        match fault {
            Fault::Split(_) | Fault::LeaderAlone | Fault::Mute(_) | Fault::Deaf(_) | Fault::Ring => self.reconnect(),
            Fault::HeldLink(a, b) => self.sim.borrow().release(name(*a), name(*b)),
            Fault::SlowLink(a, b, _) => self.sim.borrow().set_link_latency(name(*a), name(*b), LATENCY_MAX / 2),
            Fault::LossyLink(a, b, _) => self.sim.get_mut().set_link_fail_rate(name(*a), name(*b), 0.0),
            Fault::SlowDisk(host, _) => {
                let seed = self.random.u64(..);
                self.sim_hosts[*host].disk().set_latency(Duration::from_micros(100), Duration::from_millis(4), seed);
            }
            Fault::FullDisk(host, _) => self.sim_hosts[*host].disk().set_space_left(None),
            Fault::BrokenDisk(host) => self.sim_hosts[*host].disk().set_write_error(None),
            Fault::NoDeletions(host) => self.sim_hosts[*host].disk().fail_removals(false),
            Fault::ExpiredCertificate(host) => self.set_expired(*host, false),
            Fault::WrongClock(host, by) => drop(self.sim_hosts[*host].0.clock.off_ms.fetch_sub(*by, Ordering::SeqCst)),
            Fault::WrongClocks(by) => drop(self.all_off_ms.fetch_sub(*by, Ordering::SeqCst)),
            // These faults end by themselves or are permanent.
            Fault::PowerLoss(_) | Fault::PowerLossSoon { .. } | Fault::Kill(_) => {}
            Fault::FailedSync(_) | Fault::Damage(_) => {}
        }
    }

    fn reconnect(&self) {
        for (from, to) in self.pairs() {
            self.sim.borrow().repair_oneway(name(from), name(to));
        }
    }

    /// Heals all faults.
    pub(super) fn heal_all(&mut self) {
        self.log_event("all is mended".to_owned());
        for (_, fault) in std::mem::take(&mut self.active_faults) {
            self.heal(&fault);
        }
        self.reconnect();
        for (host, sim_host) in self.sim_hosts.iter().enumerate() {
            sim_host.0.state.lock().disk.as_ref().expect("a host has a disk").spare_power();
            if let Some(Some(at)) = self.down.get_mut(&host) {
                *at = Duration::ZERO;
            }
        }
    }
}

fn flags(host: Host) -> BootstrapFlags {
    BootstrapFlags { name: "main".to_owned(), address: address(host), ..BootstrapFlags::default() }
}
