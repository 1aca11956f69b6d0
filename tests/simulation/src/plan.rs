//! The steps of a history, and how a seed chooses them.
//!
//! A step never depends on an earlier one: if it does not apply, it is skipped. Any subset of a history is therefore a
//! history too, which is what makes shrinking simple.

use fastrand::Rng;
use serde::{Deserialize, Serialize};

pub(crate) const TENANTS: [&str; 2] = ["anonymous", "shop"];
pub(crate) const JOBS: u8 = 2;
const STEPS_MAX: usize = 16;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Plan {
    /// Determines what the steps leave open, such as latencies and election timeouts.
    pub seed: u64,
    pub machines: usize,
    pub partitions: u16,
    /// Whether samples of any age are accepted. Otherwise the out-of-order window is off.
    pub has_window: bool,
    /// Whether recoveries leave the heads open, and the store has lost the counters when old disks start.
    #[serde(default)]
    pub lacks_safeguards: bool,
    /// Whether writes have many more samples in their time range, so that chunks fill up and move to chunk files.
    #[serde(default)]
    pub is_dense: bool,
    /// Whether senders write as scrapers do: they have their series created first, and store the samples as one unit.
    #[serde(default)]
    pub writes_as_scrapes: bool,
    /// The retention of downsampled data. Without it, that data expires with the raw samples.
    #[serde(default)]
    pub long_term: Option<LongTerm>,
    /// Limits of compaction that the few files and series of a history reach.
    #[serde(default)]
    pub small_merges: Option<SmallMerges>,
    /// The value of `--cluster.repair-after`, if it is not the default.
    #[serde(default)]
    pub repair_seconds: Option<u16>,
    pub settings: Settings,
    pub steps: Vec<Step>,
}

/// The retention of 5-minute and of hourly files in hours, or 0 for that of raw samples.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct LongTerm {
    pub five_minute_hours: u16,
    pub hourly_hours: u16,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct SmallMerges {
    pub inputs_max: usize,
    pub memory_bytes: usize,
    /// The size at which an output is divided into shards.
    pub shard_bytes: Option<usize>,
}

/// The flags that a restart may change.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub block_minutes: u8,
    pub ship_seconds: u8,
    pub checkpoint_seconds: u8,
    pub retention_hours: u16,
}

/// A client that writes the series of one job. Each has its own position in time, so some lag behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Sender {
    /// An index into [`TENANTS`].
    pub tenant: usize,
    pub job: u8,
}

/// Where in time a write begins.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Pace {
    /// After the sender's previous write.
    Steady,
    /// Just before the newest sample of any sender.
    CatchUp,
    /// So far after the newest sample that all blocks before it are sealed.
    Jump,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Crash {
    pub machine: usize,
    pub loses_power: bool,
}

/// How the nodes get another retention.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum RetentionChange {
    /// All nodes restart with it, one after another.
    Restarts,
    /// An empty node with it takes the place of a machine.
    Join { machine: usize },
    /// All disks are lost, and the nodes of the restored cluster have it.
    Restore,
}

/// What happens to a node that has recorded a read in its memory.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum AfterRead {
    /// It runs until it has stored the read.
    Wait,
    Restart,
    Crash,
}

/// Fields named `back` choose an earlier write, and 0 is the latest.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    Write {
        sender: Sender,
        pace: Pace,
        samples: u8,
    },
    /// Repeats a write, `offset_ms` later. Its block may be sealed by now, or its samples deleted.
    Rewrite {
        back: usize,
        offset_ms: i64,
    },
    /// Repeats a write with new timestamps, and crashes a machine while it is in flight.
    CrashDuringWrite {
        crash: Crash,
        after_ms: u64,
    },
    /// Crashes a machine while deltas are in flight, and then sends them again between late ones.
    CrashDuringDeltas {
        sender: Sender,
        crash: Crash,
        after_ms: u64,
    },
    Delete {
        back: usize,
        is_one_series: bool,
    },
    /// Replaces and removes samples of a write. A machine may crash `after_ms` into the first attempt.
    ReplaceSamples {
        back: usize,
        crash: Option<Crash>,
        after_ms: u64,
    },
    /// Replaces samples of a write. While that waits as it would for a seal, the other tenant deletes series and all disks
    /// are copied.
    CopyDisksDuringReplacement {
        back: usize,
    },
    /// Ends the series of a write's sender with staleness markers, and lets the running nodes release ended series from
    /// now on. The next step begins after `wait_ms`, so it may meet a release in progress.
    EndSeries {
        back: usize,
        wait_ms: u64,
    },
    /// Makes `drop.yml` drop only this instance, and sends a new sample of each instance.
    WriteWhileDropping {
        sender: Sender,
        instance: u8,
    },
    /// Queries a metric that nobody has read before. Later checks expect it in the recorded usage.
    ReadMetric {
        machine: usize,
        then: AfterRead,
    },
    /// Imports a block that Thanos has downsampled, and then may delete one of its series.
    ImportWindows {
        tenant: usize,
        deletes: bool,
    },
    /// Defines a view of all tenants. Later checks read through it, on each node that knows it.
    DefineView,
    DeleteTenant,
    /// Sets the number of partitions that the second tenant gets when it is next registered.
    SetShardSize(u16),
    Grow {
        added: u16,
    },
    Spread(Sender),
    /// Cancels the newest era, unless it has samples.
    Cancel,
    /// Cancels a growth that may still be in preparation.
    GrowAndCancel {
        added: u16,
        after_ms: u64,
    },
    Wait {
        seconds: u64,
    },
    /// Waits until the cluster reports that it has shipped everything.
    Ship,

    Crash(Crash),
    Isolate {
        machine: usize,
    },
    StoreOutage,
    /// Single requests to the store fail or take long.
    UnreliableStore,
    /// All clocks are 30 days ahead until the faults end.
    JumpClocks,
    /// Ends all faults.
    Heal,
    /// All machines lose power, and start again.
    Blackout,
    Restart {
        machine: usize,
        settings: Settings,
    },
    ChangeRetention {
        hours: u16,
        by: RetentionChange,
    },
    ConfirmRetention,
    CancelRetention,
    /// A machine loses its disk, and starts again with an empty one.
    Replace {
        machine: usize,
    },
    /// A machine stays down until the cluster has rebuilt its replicas on the others.
    Abandon {
        machine: usize,
        loses_disk: bool,
    },

    /// All disks are lost, and a new cluster restores from the store. All its nodes may crash once on the way.
    Restore {
        crash_after_ms: Option<u64>,
    },
    /// All disks but one are lost, and the cluster is recovered from that one.
    Recover {
        survivor: usize,
    },
    TakeSnapshot,
    /// Restores the last snapshot or copy of the store.
    RestoreSnapshot,
    /// Moves the cluster to a copy of its store. If it `starts_early`, the last run of the copy comes after the start.
    MoveStore {
        sender: Sender,
        starts_early: bool,
    },
    /// Runs `pharos backup copy` while a block is sealed. A second run may follow, which is interrupted.
    CopyStore {
        sender: Sender,
        interrupt_after_ms: Option<u64>,
    },
    /// Another tool copies the store while blocks are sealed, and all disks are lost. The restore from that copy is
    /// complete, or refuses.
    RestoreMixedCopy {
        sender: Sender,
        /// The number of leading parts of a key that determine the moment at which its object is copied.
        key_parts: usize,
        restarts: bool,
        /// The number of objects or folders that the tool leaves out.
        omitted: u8,
    },
    /// A forced restore takes the store from the running cluster. The other cluster seals, compacts and may delete
    /// series, until the store is given back.
    TakeAndGiveBack {
        sender: Sender,
        seconds: u64,
        deletes: bool,
        /// Whether the last tenant is being deleted at the takeover. The sender must belong to another.
        #[serde(default)]
        during_tenant_deletion: bool,
    },
    /// Copies of all disks run beside the cluster, and both seal until they notice each other. The copies are then stopped,
    /// and the cluster catches up.
    RunTwin {
        sender: Sender,
        /// Whether the cluster seals between the copying and their start, so that they adopt its manifests.
        seals_before: bool,
    },
    CopyDisks,
    /// All nodes start from the copies of their disks, and take over what is newer in the store.
    StartFromCopies,
    /// The same while the store is down.
    StartFromCopiesInOutage,
    /// All nodes start from the copies of their disks without a flag, and the operator asks for the catch-up later. With
    /// `backlog`, they first accept a repetition of that write while the store is down.
    StartFromCopiesUnnoticed {
        backlog: Option<usize>,
    },
    /// As [`Step::StartFromCopies`], but one machine follows only when the faults end.
    StartFromCopiesWithout {
        machine: usize,
    },
}

/// The kinds of steps. Each seed uses only some, so that combinations of few kinds are frequent.
#[derive(Clone, Copy)]
enum Kind {
    Write,
    Late,
    Delete,
    Tenants,
    Eras,
    Wait,
    Fault,
    Restart,
    Retention,
    Replace,
    Restore,
    Recover,
    Snapshot,
    OldDisks,
    StoreCopy,
    Takeover,
    Ended,
}

const OPTIONAL_KINDS: [Kind; 16] = {
    use Kind::*;
    [
        Late, Delete, Tenants, Eras, Wait, Fault, Restart, Retention, Replace, Restore, Recover, Snapshot, OldDisks,
        StoreCopy, Takeover, Ended,
    ]
};

impl Plan {
    pub(crate) fn of(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let mut kinds = OPTIONAL_KINDS.to_vec();
        random.shuffle(&mut kinds);
        kinds.truncate(random.usize(3..=6));
        kinds.extend([Kind::Write; 2]);
        let machines = pick(&mut random, &[1, 1, 3, 3, 3, 3, 3, 4]);
        let tenants = random.usize(1..=TENANTS.len());
        let mut planner = Planner { random, machines, tenants, steps: Vec::new() };
        planner.add(Kind::Write);
        let length = planner.random.usize(STEPS_MAX / 2..=STEPS_MAX);
        while planner.steps.len() < length {
            let kind = pick(&mut planner.random, &kinds);
            planner.add(kind);
        }
        let Planner { mut random, mut steps, .. } = planner;
        let partitions = random.u16(1..=3);
        let has_window = random.u8(..8) > 0;
        let mut settings = Settings::random(&mut random);
        // These choices have a generator of their own, so that they change nothing else that a seed does.
        let mut of_storage = Rng::with_seed(!seed);
        let small_merges = of_storage.bool().then(|| SmallMerges::random(&mut of_storage));
        let long_term = (of_storage.u8(..3) == 0).then(|| LongTerm::random(&mut of_storage));
        if long_term.is_some() && of_storage.u8(..4) > 0 {
            settings.retention_hours = 2;
            // Two jumps make the earlier raw samples expire, and a late sample may follow them.
            let sender = Sender { tenant: TENANTS.len() - 1, job: 0 };
            let jump = Step::Write { sender, pace: Pace::Jump, samples: 1 };
            steps.extend([jump, jump, Step::Wait { seconds: 10 }, Step::Rewrite { back: 2, offset_ms: 3 }]);
        }
        // These steps come last, so that they change nothing that a seed does before. The second undoes the first drop.
        if random.u8(..4) == 0 {
            let sender = Sender { tenant: TENANTS.len() - 1, job: random.u8(..JOBS) };
            steps.extend([0, 1].map(|instance| Step::WriteWhileDropping { sender, instance }));
        }
        if random.u8(..4) == 0 {
            steps.insert(0, Step::DefineView);
        }
        if random.u8(..8) == 0 {
            let machine = random.usize(..machines);
            // The current samples of these steps would postpone a later era beyond the samples of all senders.
            let requests_era =
                |step: &Step| matches!(step, Step::Grow { .. } | Step::GrowAndCancel { .. } | Step::Spread(_));
            let first = steps.iter().rposition(requests_era).map_or(0, |at| at + 1);
            for _ in 0..2 {
                let then = pick(&mut random, &[AfterRead::Wait, AfterRead::Restart, AfterRead::Crash]);
                steps.insert(random.usize(first..=steps.len()), Step::ReadMetric { machine, then });
            }
        }
        add_store_faults(seed, &mut steps);
        if long_term.is_some() {
            add_imports(seed, &mut steps);
        }
        let repair_seconds = (machines > 3).then(|| add_abandonment(seed, machines, &mut steps));
        add_replacements(seed, machines, &mut steps);
        add_twin(seed, &mut steps);
        let lacks_safeguards = seed.is_multiple_of(3);
        Self {
            seed,
            machines,
            partitions,
            has_window,
            lacks_safeguards,
            is_dense: seed.is_multiple_of(4),
            writes_as_scrapes: seed.is_multiple_of(3),
            long_term,
            small_merges,
            repair_seconds,
            settings,
            steps,
        }
    }
}

impl LongTerm {
    fn random(random: &mut Rng) -> Self {
        let (five_minute_hours, hourly_hours) =
            pick(random, &[(0, 2_000), (3, 2_000), (1_000, 2_000), (1_000, 0), (3, 4)]);
        Self { five_minute_hours, hourly_hours }
    }

    /// Returns for how long some resolution is kept.
    pub(crate) fn hours(self) -> u16 {
        self.five_minute_hours.max(self.hourly_hours)
    }
}

impl SmallMerges {
    fn random(random: &mut Rng) -> Self {
        Self {
            inputs_max: pick(random, &[2, 3, 32]),
            memory_bytes: pick(random, &[0, 4_000, 20_000]),
            shard_bytes: pick(random, &[None, Some(0), Some(600)]),
        }
    }
}

impl Settings {
    fn random(random: &mut Rng) -> Self {
        Self {
            block_minutes: pick(random, &[1, 2, 2, 4]),
            ship_seconds: pick(random, &[1, 5]),
            checkpoint_seconds: pick(random, &[3, 120]),
            retention_hours: pick(random, &[2, 720, 720, 720]),
        }
    }
}

struct Planner {
    random: Rng,
    machines: usize,
    tenants: usize,
    steps: Vec<Step>,
}

impl Planner {
    fn add(&mut self, kind: Kind) {
        let machine = self.random.usize(..self.machines);
        let back = pick(&mut self.random, &[0, 0, 1, 2, 4]);
        let sender = self.sender();
        let crash = Crash { machine, loses_power: self.random.bool() };
        let write = self.write();
        let random = &mut self.random;
        let has_pending = |is_begin: fn(&Step) -> bool| self.steps.iter().any(is_begin);
        let steps = match kind {
            Kind::Write => vec![write],
            Kind::Late => {
                let late = Step::Rewrite { back: back + 1, offset_ms: random.i64(1..10) };
                vec![Step::Write { sender, pace: Pace::Jump, samples: 1 }, Step::Wait { seconds: 5 }, late]
            }
            Kind::Delete if random.bool() => vec![Step::Delete { back, is_one_series: random.bool() }],
            Kind::Delete => vec![Step::Delete { back, is_one_series: false }, Step::Rewrite { back, offset_ms: 0 }],
            Kind::Ended => {
                let soon_ms = random.u64(..2_000);
                let end = Step::EndSeries { back, wait_ms: pick(random, &[soon_ms, 5_000]) };
                let retry = Step::Rewrite { back, offset_ms: 0 };
                let older = Step::Rewrite { back, offset_ms: 5 };
                let deletion = Step::Delete { back, is_one_series: random.bool() };
                vec![end, pick(random, &[retry, older, deletion, write, Step::Crash(crash), Step::Ship])]
            }
            Kind::Tenants => vec![pick(random, &[Step::DeleteTenant, Step::SetShardSize(1), Step::SetShardSize(2)])],
            Kind::Eras if random.u8(..3) == 0 => match random.u8(..3) {
                0 => vec![Step::Cancel],
                1 => vec![Step::Grow { added: 2 }, Step::Cancel],
                _ => vec![Step::GrowAndCancel { added: 2, after_ms: random.u64(..3_000) }],
            },
            Kind::Eras if random.bool() => vec![Step::Spread(sender)],
            Kind::Eras => vec![Step::Grow { added: pick(random, &[1, 2, 3, 8]) }],
            Kind::Wait => vec![Step::Wait { seconds: pick(random, &[1, 5, 20]) }],
            Kind::Fault => {
                let during = Step::CrashDuringWrite { crash, after_ms: random.u64(..12) };
                let deltas = Step::CrashDuringDeltas { sender, crash, after_ms: random.u64(..12) };
                let faults = [Step::Crash(crash), during, deltas, Step::Isolate { machine }, Step::StoreOutage];
                vec![pick(random, &[&faults[..], &[Step::JumpClocks, Step::Blackout, Step::Heal]].concat())]
            }
            Kind::Restart => vec![Step::Restart { machine, settings: Settings::random(random) }],
            Kind::Retention => {
                let ways = [RetentionChange::Restarts, RetentionChange::Join { machine }, RetentionChange::Restore];
                let change = Step::ChangeRetention { hours: pick(random, &[2, 2, 2, 720]), by: pick(random, &ways) };
                let then = pick(random, &[Step::ConfirmRetention, Step::CancelRetention, Step::Crash(crash), write]);
                // Two jumps make the earlier samples older than the short retention.
                let jump = Step::Write { sender, pace: Pace::Jump, samples: 1 };
                let wait = |seconds| Step::Wait { seconds };
                vec![jump, jump, Step::Ship, change, wait(3), then, wait(pick(random, &[5, 5, 50]))]
            }
            Kind::Replace => vec![write, Step::Replace { machine }],
            Kind::Restore => {
                let crash_after_ms = (random.u8(..4) == 0).then(|| random.u64(..5_000));
                after_shipping(random, Step::Restore { crash_after_ms })
            }
            Kind::Recover => vec![Step::Recover { survivor: machine }],
            Kind::Snapshot if has_pending(|step| matches!(step, Step::TakeSnapshot)) => vec![Step::RestoreSnapshot],
            Kind::Snapshot if random.bool() => vec![Step::TakeSnapshot, Step::RestoreSnapshot],
            Kind::Snapshot => vec![Step::TakeSnapshot],
            Kind::OldDisks if has_pending(|step| matches!(step, Step::CopyDisks)) => {
                let hindered = pick(random, &[Step::StartFromCopiesInOutage, Step::StartFromCopiesWithout { machine }]);
                let start = pick(random, &[Step::StartFromCopies, hindered]);
                after_shipping(random, start)
            }
            Kind::OldDisks => vec![Step::CopyDisks],
            Kind::StoreCopy if random.u8(..3) == 0 => {
                let key_parts = pick(random, &[0, 1, 1, 4, 5]);
                let omitted = pick(random, &[0, 0, 1, 3]);
                vec![Step::RestoreMixedCopy { sender, key_parts, restarts: random.bool(), omitted }]
            }
            // Each moves the samples hours ahead, and they must stay behind the clock.
            Kind::Takeover if has_pending(|step| matches!(step, Step::TakeAndGiveBack { .. })) => vec![write],
            Kind::Takeover => {
                let seconds = pick(random, &[5, 30, 30]);
                let deletes = random.bool();
                vec![Step::TakeAndGiveBack { sender, seconds, deletes, during_tenant_deletion: false }]
            }
            Kind::StoreCopy if random.u8(..3) == 0 => vec![Step::MoveStore { sender, starts_early: random.bool() }],
            Kind::StoreCopy => {
                let copy = Step::CopyStore { sender, interrupt_after_ms: random.bool().then(|| random.u64(..800)) };
                if random.bool() { vec![copy] } else { vec![copy, Step::RestoreSnapshot] }
            }
        };
        let is_disaster =
            matches!(steps.last(), Some(Step::Restore { .. } | Step::RestoreSnapshot | Step::StartFromCopies));
        self.steps.extend(steps);
        // A cluster is most fragile in the moment after it has come back.
        if is_disaster && self.random.u8(..3) == 0 {
            self.add(Kind::Replace);
        }
    }

    fn sender(&mut self) -> Sender {
        Sender { tenant: TENANTS.len() - 1 - self.random.usize(..self.tenants), job: self.random.u8(..JOBS) }
    }

    fn write(&mut self) -> Step {
        let pace = pick(&mut self.random, &[Pace::Steady, Pace::Steady, Pace::CatchUp, Pace::CatchUp, Pace::Jump]);
        Step::Write { sender: self.sender(), pace, samples: self.random.u8(1..=6) }
    }
}

/// Lets old disks start without a flag, and makes the store unreliable around a write.
fn add_store_faults(seed: u64, steps: &mut Vec<Step>) {
    let mut random = Rng::with_seed(!seed);
    for step in steps.iter_mut().filter(|step| matches!(step, Step::StartFromCopies)) {
        let unnoticed = Step::StartFromCopiesUnnoticed { backlog: random.bool().then(|| random.usize(..4)) };
        *step = pick(&mut random, &[*step, unnoticed, unnoticed]);
    }
    let writes: Vec<usize> = (0..steps.len()).filter(|at| matches!(steps[*at], Step::Write { .. })).collect();
    if let Some(at) = random.choice(writes).filter(|_| random.u8(..3) == 0) {
        steps.insert(at + 1, Step::Wait { seconds: 10 });
        steps.insert(at, Step::UnreliableStore);
    }
}

/// Lets a machine stay down. Returns a delay of repairs that other faults may outlast too.
fn add_abandonment(seed: u64, machines: usize, steps: &mut Vec<Step>) -> u16 {
    let mut random = Rng::with_seed(seed.rotate_left(32));
    let step = Step::Abandon { machine: random.usize(..machines), loses_disk: random.bool() };
    steps.insert(random.usize(..=steps.len()), step);
    pick(&mut random, &[5, 20])
}

/// Replaces samples up to twice in every second history.
fn add_replacements(seed: u64, machines: usize, steps: &mut Vec<Step>) {
    let mut random = Rng::with_seed(seed.rotate_left(16));
    for _ in 0..pick(&mut random, &[0, 0, 1, 2]) {
        let crash = random.bool().then(|| Crash { machine: random.usize(..machines), loses_power: random.bool() });
        let back = pick(&mut random, &[0, 1, 2, 4]);
        let latest_ms = pick(&mut random, &[20, 200]);
        let step = Step::ReplaceSamples { back, crash, after_ms: random.u64(..latest_ms) };
        steps.insert(random.usize(1..=steps.len()), step);
    }
}

/// Runs a twin in every eighth history.
fn add_twin(seed: u64, steps: &mut Vec<Step>) {
    let mut random = Rng::with_seed(seed.rotate_left(8));
    if seed % 8 == 7 {
        let sender = Sender { tenant: TENANTS.len() - 1, job: random.u8(..JOBS) };
        steps.insert(random.usize(1..=steps.len()), Step::RunTwin { sender, seals_before: random.bool() });
    }
}

/// Imports a downsampled block up to twice.
fn add_imports(seed: u64, steps: &mut Vec<Step>) {
    let mut random = Rng::with_seed(seed);
    for _ in 0..random.u8(..3) {
        let import = Step::ImportWindows { tenant: TENANTS.len() - 1, deletes: random.bool() };
        steps.insert(random.usize(..=steps.len()), import);
    }
}

/// Usually lets a disaster strike only once everything is shipped, because only then is any loss a fault.
fn after_shipping(random: &mut Rng, disaster: Step) -> Vec<Step> {
    if random.u8(..4) == 0 { vec![disaster] } else { vec![Step::Ship, disaster] }
}

fn pick<T: Copy>(random: &mut Rng, choices: &[T]) -> T {
    choices[random.usize(..choices.len())]
}
