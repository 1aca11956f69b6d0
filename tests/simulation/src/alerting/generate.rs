//! Chooses the history of a seed: a few rules, one or two incidents of the cluster, and symptoms around them.

use fastrand::Rng;

use super::check::{HOLD_SECONDS, PAGE_DELAY_MAX};
use super::plan::{Fault, FaultKind, Plan, State, Symptom, WARM_UP_SECONDS};
use super::rule::{INSTANCES, Rule};

/// Time after the last fault, in which late pages and resolutions would come.
const TAIL_SECONDS: u64 = 300;
/// A node of a rolling restart is down for this long.
const RESTART_SECONDS: u64 = 10;
/// No evaluation can see a symptom of this length for the whole `for` of [`Rule::TargetStaysDown`].
const BLIP_SECONDS: u64 = 60;

pub(super) fn generate(seed: u64) -> Plan {
    let mut random = Rng::with_seed(seed);
    let machines = pick(&mut random, [3, 3, 3, 3, 3, 3, 4, 5]);
    let mut rules = Rule::ALL.to_vec();
    random.shuffle(&mut rules);
    if machines > 3 {
        // Only here can a partition keep its quorum while another one blocks the sender.
        rules.sort_by_key(|rule| *rule != Rule::HostAbsent);
    }
    rules.truncate(3);

    let began = WARM_UP_SECONDS + random.u64(30..60);
    let mut ended = began + random.u64(10..220);
    let mut faults = incident(&mut random, machines, began, ended);
    if random.u8(..16) == 0 {
        // The sender's last samples leave the lookback.
        ended = began + random.u64(310..420);
        faults = vec![Fault { kind: FaultKind::LateSender, from: began, until: ended }];
        rules.retain(|rule| *rule != Rule::DiskFull);
        rules[0] = Rule::DiskFull;
    }
    if random.u8(..4) == 0 {
        let from = ended + random.u64(5..90);
        ended = from + random.u64(10..120);
        faults.extend(incident(&mut random, machines, from, ended));
    }
    if random.u8(..3) == 0 {
        let from = random.u64(began..ended);
        faults.push(Fault { kind: FaultKind::Reload, from, until: from + random.u64(5..120) });
    }

    let mut plan = Plan {
        seed,
        machines,
        partitions: if machines == 3 { 2 } else { 4 },
        scrape_seconds: pick(&mut random, [10, 15, 30]),
        seconds: ended + TAIL_SECONDS,
        rules,
        chains_span_groups: false,
        sender_records: false,
        hosts_are_sources: false,
        symptoms: Vec::new(),
        faults,
    };
    for rule in plan.rules.clone() {
        for instance in 0..INSTANCES {
            let period = symptom_period(&mut random, &plan, rule, began, ended);
            plan.symptoms.extend(period.map(|(from, until)| Symptom { rule, instance, from, until }));
        }
    }

    plan.chains_span_groups = random.bool();
    if plan.rules.iter().any(|rule| rule.is_pushed()) && random.u8(..6) == 0 {
        // The sender is cut off at about the time at which the cluster has its own faults.
        let from = random.u64(began - 20..ended);
        plan.faults.push(Fault { kind: FaultKind::LateSender, from, until: random.u64(from + 10..ended + 30) });
    }
    if random.u8(..6) == 0 {
        // It may go on into an incident, in which the starved machine falls silent or is the survivor.
        let machine = random.usize(..machines);
        let from = random.u64(began - 30..ended);
        let until = (from + random.u64(10..120)).min(ended + 30);
        plan.faults.push(Fault { kind: FaultKind::Starved { machine }, from, until });
    }
    if plan.rules.iter().any(|rule| rule.is_pushed()) && random.u8(..3) == 0 {
        // The backlog of an outage often overloads the nodes that have just returned.
        let from = ended + random.u64(..60) - 20;
        plan.faults.push(Fault { kind: FaultKind::Overloaded, from, until: from + random.u64(10..180) });
    }
    if random.u8(..8) == 0 {
        plan.seconds += PAGE_DELAY_MAX;
        plan.hosts_are_sources = true;
        plan.faults = endless_faults(&mut random, machines, plan.seconds);
        plan.symptoms.iter_mut().filter(|it| it.until > ended + 20).for_each(|it| it.until = plan.seconds);
    }
    plan
}

/// Returns faults that leave the quorum intact, and recur until the end: restarts, refused pushes and a flapping sender.
fn endless_faults(random: &mut Rng, machines: usize, until: u64) -> Vec<Fault> {
    let every = |seconds: u64| (WARM_UP_SECONDS..until).step_by(seconds as usize);
    let mut faults = vec![Fault { kind: FaultKind::RefusingOthers, from: WARM_UP_SECONDS, until }];

    for (number, from) in every(random.u64(40..90)).enumerate() {
        let kind = FaultKind::Lasting { machine: number % machines, state: State::Stopped };
        faults.push(Fault { kind, from, until: from + RESTART_SECONDS });
    }

    if random.bool() {
        let cut_off = random.u64(20..60);
        let flap = |from| Fault { kind: FaultKind::LateSender, from, until: from + cut_off };
        faults.extend(every(cut_off + random.u64(20..40)).map(flap));
    }
    faults
}

fn incident(random: &mut Rng, machines: usize, from: u64, until: u64) -> Vec<Fault> {
    let mut order = Vec::from_iter(0..machines);
    random.shuffle(&mut order);
    let throughout = |kind| Fault { kind, from, until };
    let lasting = |machine, state| throughout(FaultKind::Lasting { machine, state });
    let recurring = |state, broken_ms, running_ms| {
        throughout(FaultKind::Recurring { machine: order[1], state, broken_ms, running_ms })
    };

    let states = [State::Killed, State::Killed, State::PoweredOff, State::Hung, State::Stopped, State::Isolated];
    let first = lasting(order[0], pick(random, states));
    let second = lasting(order[1], pick(random, states));
    let midway = random.u64(from..until);

    match random.u8(..16) {
        0 => vec![first],
        1 => vec![lasting(order[0], State::CutOff)],
        2..=4 => vec![first, second],
        5 => vec![first, Fault { from: midway, ..second }],
        6 => vec![first, Fault { until: midway, ..second }],
        7..=8 => vec![first, recurring(State::Killed, pick(random, [5_000, 10_000]), random.u64(500..3_000))],
        9..=10 => {
            let state = pick(random, [State::Isolated, State::Hung]);
            vec![first, recurring(state, random.u64(5_000..30_000), random.u64(1_000..15_000))]
        }
        11..=12 => {
            let (state, seconds) = pick(random, [(State::Killed, 5), (State::Stopped, 5), (State::Hung, 15)]);
            vec![first, second, Fault { from: midway, until: midway + seconds, ..lasting(order[2], state) }]
        }
        13 => vec![first, second, throughout(FaultKind::StoreOutage)],
        14 => order.iter().map(|machine| lasting(*machine, State::PoweredOff)).collect(),
        _ => vec![throughout(FaultKind::LateSender)],
    }
}

/// A condition stays constant for longer than its window, its `for` and the hold together, or is too short to fire.
fn symptom_period(random: &mut Rng, plan: &Plan, rule: Rule, began: u64, ended: u64) -> Option<(u64, u64)> {
    let steady_seconds = rule.window_seconds(plan.scrape_seconds) + rule.for_seconds() + HOLD_SECONDS;
    let change = random.u64(began - 20..ended + 20);
    match random.u8(..6) {
        0 | 1 if rule == Rule::TargetStaysDown => Some((began - BLIP_SECONDS, began)),
        0 => None,
        // An alert that starts together with the one that inhibits it may or may not be notified.
        _ if rule == Rule::Degraded => Some((change, plan.seconds)),
        1 | 2 => Some((0, plan.seconds)),
        3 => Some((0, change.max(steady_seconds))),
        _ => Some((change, plan.seconds)),
    }
}

fn pick<T: Copy, const N: usize>(random: &mut Rng, choices: [T; N]) -> T {
    choices[random.usize(..N)]
}
