//! The fault plan of a run, which is a pure function of the seed.

use std::time::Duration;

/// The zero-based index of a host.
pub(super) type Host = usize;

/// A temporary fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The machines lose power, and with it all unsynced data.
    PowerLoss(Vec<Host>),
    /// The machine loses power in the middle of a write, after this many disk operations.
    PowerLossSoon { host: Host, operations: u64 },
    /// The processes are killed, but the machines keep running.
    Kill(Vec<Host>),
    /// These hosts are partitioned from all others.
    Split(Vec<Host>),
    /// The host that leads the most groups is isolated.
    LeaderAlone,
    /// All messages from the host are dropped.
    Mute(Host),
    /// All messages to the host are dropped.
    Deaf(Host),
    /// Each host reaches its two neighbours only.
    Ring,
    /// The link between the two hosts has this latency.
    SlowLink(Host, Host, Duration),
    /// One in this many messages between the two hosts is lost, which breaks their connections.
    LossyLink(Host, Host, u32),
    /// Messages between the two hosts are held back and delivered all at once when the fault ends.
    HeldLink(Host, Host),
    /// The host's wall clock is offset by this many milliseconds.
    WrongClock(Host, i64),
    /// The wall clocks of all hosts are offset by this many milliseconds.
    WrongClocks(i64),
    /// Each write and its sync take up to this long.
    SlowDisk(Host, Duration),
    /// The disk has only this many bytes free.
    FullDisk(Host, u64),
    /// Every write fails.
    BrokenDisk(Host),
    /// No file can be deleted.
    NoDeletions(Host),
    /// The host can neither open nor accept connections, because its certificate is renewed too late.
    ExpiredCertificate(Host),
    /// The next sync fails, which forces the process to exit.
    FailedSync(Host),
    /// The process is killed, and finds part of its disk damaged when it restarts. Skipped while another disk's loss is
    /// being repaired, or if there are only two replicas.
    Damage(Host),
}

/// A change of the cluster that an operator makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Join,
    Drain(Host),
    Undrain(Host),
    /// Drains the host, removes it, and tries to start it again.
    Remove(Host),
    /// Replaces the machine with an empty one at the same address.
    Replace(Host),
}

/// A host gets an old copy of its disk back, and starts while all its peers are reachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rollback {
    pub host: Host,
    /// The time between the copy and its return.
    pub age: Duration,
    /// A host that is cut off during that time, so that the quorums have to include the other one.
    pub lagging: Option<Host>,
    /// Whether all other processes are killed and restarted too.
    pub restarts_all: bool,
}

/// A fault, its duration, and the delay from its start to the next fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Timed {
    pub fault: Fault,
    pub lasts: Duration,
    pub pause: Duration,
}

/// A change and the faults that happen while it is made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PlanPhase {
    pub change: Option<Change>,
    /// The number of partitions by which the cluster starts to grow.
    pub added_partitions: Option<u16>,
    pub faults: Vec<Timed>,
    /// A rollback that follows once the cluster has converged.
    pub rollback: Option<Rollback>,
}

/// A whole run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Plan {
    /// Number of hosts that bootstrap the cluster.
    pub hosts: usize,
    pub partitions: u16,
    /// Whether faults also occur while the cluster is being bootstrapped.
    pub faults_at_start: bool,
    pub acts: Vec<PlanPhase>,
}

const DAY_MS: i64 = 86_400_000;
/// Maximum number of hosts, including those that join later.
const HOSTS_MAX: usize = 6;

impl Plan {
    pub(super) fn of(seed: u64) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        let hosts = random.usize(3..=5);
        let mut plan =
            Self { hosts, partitions: random.u16(3..=5), faults_at_start: random.u8(..4) == 0, acts: Vec::new() };
        let mut population = Population { hosts, present: (0..hosts).collect(), drained: Vec::new() };
        for _ in 0..random.usize(1..=3) {
            let change = (random.u8(..4) > 0).then(|| population.change(&mut random)).flatten();
            let mut faults: Vec<Timed> =
                (0..random.usize(1..=8)).map(|_| timed(&mut random, population.hosts)).collect();
            // With only two active nodes, data that one of them loses may be lost altogether.
            if population.active() < 3 {
                faults.retain(|timed| !matches!(timed.fault, Fault::Damage(_)));
            }
            plan.acts.push(PlanPhase { change, added_partitions: None, faults, rollback: None });
        }
        for act in &mut plan.acts {
            act.added_partitions = (random.u8(..4) == 0).then(|| random.u16(1..=3));
        }
        for act in &mut plan.acts {
            act.rollback = (random.u8(..3) == 0).then(|| rollback(&mut random, hosts));
        }
        plan
    }

    /// Returns a plan in which nothing happens but this rollback.
    pub(super) fn of_rollback(rollback: Rollback) -> Self {
        let act = PlanPhase { change: None, added_partitions: None, faults: Vec::new(), rollback: Some(rollback) };
        Self { hosts: 3, partitions: 3, faults_at_start: false, acts: vec![act] }
    }

    /// Returns a plan in which all machines lose power at once.
    pub(super) fn blackout() -> Self {
        let seconds = Duration::from_secs;
        let calm = Timed { fault: Fault::WrongClock(0, 0), lasts: seconds(1), pause: seconds(5) };
        let dark = Timed { fault: Fault::PowerLoss(vec![0, 1, 2]), lasts: seconds(1), pause: seconds(2) };
        let act = PlanPhase { change: None, added_partitions: None, faults: vec![calm, dark], rollback: None };
        Self { hosts: 3, partitions: 3, faults_at_start: false, acts: vec![act] }
    }
}

/// Tracks the cluster's hosts while the plan is generated.
struct Population {
    hosts: usize,
    present: Vec<Host>,
    drained: Vec<Host>,
}

impl Population {
    fn active(&self) -> usize {
        self.present.len() - self.drained.len()
    }

    fn change(&mut self, random: &mut fastrand::Rng) -> Option<Change> {
        let host = self.present[random.usize(..self.present.len())];
        match random.u8(..5) {
            0 if self.hosts < HOSTS_MAX => {
                self.present.push(self.hosts);
                self.hosts += 1;
                Some(Change::Join)
            }
            1 if !self.drained.contains(&host) && self.active() > 2 => {
                self.drained.push(host);
                Some(Change::Drain(host))
            }
            2 => {
                let host = self.drained.pop()?;
                Some(Change::Undrain(host))
            }
            3 if self.present.len() > 3 => {
                self.present.retain(|present| *present != host);
                self.drained.retain(|drained| *drained != host);
                Some(Change::Remove(host))
            }
            // With two active nodes, every group needs both voters, so neither can be lost.
            4 if self.active() >= 3 => {
                self.drained.retain(|drained| *drained != host);
                Some(Change::Replace(host))
            }
            _ => None,
        }
    }
}

fn rollback(random: &mut fastrand::Rng, hosts: usize) -> Rollback {
    let host = random.usize(..hosts);
    let other = (host + random.usize(1..hosts)) % hosts;
    let age = Duration::from_millis(random.u64(100..8000));
    Rollback { host, age, lagging: random.bool().then_some(other), restarts_all: random.bool() }
}

fn timed(random: &mut fastrand::Rng, hosts: usize) -> Timed {
    let fault = fault(random, hosts);
    let lasts = Duration::from_millis(if random.bool() { random.u64(50..2000) } else { random.u64(1000..9000) });
    Timed { fault, lasts, pause: Duration::from_millis(random.u64(10..4000)) }
}

fn fault(random: &mut fastrand::Rng, hosts: usize) -> Fault {
    let host = random.usize(..hosts);
    let other = (host + random.usize(1..hosts)) % hosts;
    let ms = |random: &mut fastrand::Rng, most| Duration::from_millis(random.u64(20..most));
    match random.u8(..25) {
        0 | 1 => Fault::PowerLoss(vec![host]),
        2 => Fault::PowerLoss(some(random, hosts)),
        3 | 4 => Fault::PowerLossSoon { host, operations: random.u64(..60) },
        5 => Fault::Kill(vec![host]),
        6 => Fault::Kill(some(random, hosts)),
        7 | 8 => Fault::Split(some(random, hosts)),
        9 | 10 => Fault::LeaderAlone,
        11 => Fault::Mute(host),
        12 => Fault::Deaf(host),
        13 => Fault::Ring,
        14 => Fault::SlowLink(host, other, ms(random, 800)),
        15 => Fault::LossyLink(host, other, random.u32(5..200)),
        16 => Fault::HeldLink(host, other),
        17 => Fault::WrongClock(host, clock_error(random)),
        22 => Fault::WrongClocks(clock_error(random)),
        23 => Fault::NoDeletions(host),
        24 => Fault::ExpiredCertificate(host),
        18 => Fault::SlowDisk(host, ms(random, 3000)),
        19 | 20 => Fault::Damage(host),
        _ => match random.u8(..3) {
            0 => Fault::FullDisk(host, random.u64(..100_000)),
            1 => Fault::BrokenDisk(host),
            _ => Fault::FailedSync(host),
        },
    }
}

/// Returns a random clock offset, usually one day.
fn clock_error(random: &mut fastrand::Rng) -> i64 {
    match random.u8(..4) {
        0 | 1 => DAY_MS,
        2 => -DAY_MS,
        _ => random.i64(-DAY_MS..DAY_MS),
    }
}

/// Returns a random non-empty subset of the hosts.
fn some(random: &mut fastrand::Rng, hosts: usize) -> Vec<Host> {
    let mut all: Vec<Host> = (0..hosts).collect();
    random.shuffle(&mut all);
    all.truncate(random.usize(1..=hosts));
    all.sort_unstable();
    all
}

mod tests {
    use super::*;

    #[test]
    fn a_plan_is_a_function_of_its_seed() {
        assert_eq!(Plan::of(7), Plan::of(7));
        assert_ne!(Plan::of(7), Plan::of(8));
    }

    #[test]
    fn every_kind_of_change_comes_in_some_plan() {
        let changes: Vec<Change> = (0..200).flat_map(|seed| Plan::of(seed).acts).filter_map(|act| act.change).collect();
        let kinds: [fn(&Change) -> bool; 5] = [
            |change| matches!(change, Change::Join),
            |change| matches!(change, Change::Drain(_)),
            |change| matches!(change, Change::Undrain(_)),
            |change| matches!(change, Change::Remove(_)),
            |change| matches!(change, Change::Replace(_)),
        ];
        for (at, kind) in kinds.iter().enumerate() {
            assert!(changes.iter().any(kind), "kind {at}");
        }
    }
}
