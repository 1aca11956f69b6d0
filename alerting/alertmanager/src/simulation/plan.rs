//! What happens in a simulation, and when.

use fastrand::Rng;
use pharos_model::LabelSet;

use super::rules::RULE_GROUPS;
use super::{GROUP_INTERVAL, Ms, REPEAT_INTERVAL, SECOND};
use crate::deliver::NodeId;

/// Nothing happens for so long at the end: long enough for everything to be sent and repeated.
const QUIET: Ms = REPEAT_INTERVAL + GROUP_INTERVAL + 90 * SECOND;

#[derive(Clone, Debug)]
pub(super) enum PlannedEvent {
    Fires(usize),
    Ends(usize),
    Silence(usize),
    Unsilence(usize),
    /// It starts again later.
    Dies {
        node: NodeId,
        starts_at: Ms,
        disk: Disk,
    },
    /// Whoever sends something next dies as soon as the receiver has it, and what was sent may end at that moment.
    DiesAfterNotifying {
        away: Ms,
        all_ends: bool,
    },
    /// It does nothing until then, and does not know.
    Pauses {
        node: NodeId,
        until: Ms,
    },
    /// Its clock is so much further than it was at first.
    Clock {
        node: NodeId,
        by: Ms,
    },
    /// These nodes reach each other and nobody else.
    Splits(Vec<NodeId>),
    Heals,
    Receiver(Receiver),
    /// Alerts go to this receiver from now on, as soon as nodes have the configuration.
    Reload(usize),
}

/// What a node finds when it starts again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disk {
    Intact,
    /// As it was some time ago.
    Old,
    Lost,
}

#[derive(Clone, Debug)]
pub(super) enum Receiver {
    /// Answers after at most so long.
    Accepts(Ms),
    /// 500, or 429 with a wait.
    Fails(Option<Ms>),
    /// 400.
    Rejects,
    /// The connection breaks before there is an answer. The request was noted, or not.
    Breaks { is_recorded: bool },
    /// Takes it, and answers when nobody listens any more.
    Hangs,
    /// Can be reached from this node alone.
    OnlyFrom(NodeId),
}

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub seed: u64,
    pub nodes: Vec<NodeId>,
    /// How far each node's clock is ahead.
    pub clocks: Vec<Ms>,
    pub message_delay_max: Ms,
    /// How many messages are lost, and how many come twice.
    pub loss: f64,
    pub alerts: usize,
    pub groups: usize,
    /// By time.
    pub events: Vec<(Ms, PlannedEvent)>,
    /// Nothing happens any more.
    pub quiet_from: Ms,
    pub until: Ms,
    pub is_healthy: bool,
}

struct Size {
    alerts: usize,
    groups: usize,
    faults: std::ops::Range<usize>,
    busy: Ms,
    /// Longest time that an alert fires or does not.
    state_max: Ms,
    /// Longest time that something is wrong.
    fault_max: Ms,
}

const SMALL: Size =
    Size { alerts: 6, groups: 2, faults: 1..8, busy: 900 * SECOND, state_max: 300 * SECOND, fault_max: 150 * SECOND };

impl Plan {
    /// Only alerts and silences change.
    pub(super) fn healthy(seed: u64) -> Self {
        Self::new(seed, Size { faults: 0..1, ..SMALL })
    }

    pub(super) fn faulty(seed: u64) -> Self {
        Self::new(seed, SMALL)
    }

    pub(super) fn long(seed: u64) -> Self {
        let (busy, state_max, fault_max) = (3 * 3600 * SECOND, 3000 * SECOND, 2400 * SECOND);
        Self::new(seed, Size { faults: 5..30, busy, state_max, fault_max, ..SMALL })
    }

    pub(super) fn many(seed: u64) -> Self {
        Self::new(seed, Size { alerts: 300, groups: 15, faults: 1..5, ..SMALL })
    }

    fn new(seed: u64, size: Size) -> Self {
        let mut rng = Rng::with_seed(seed);
        let is_healthy = size.faults.end == 1;
        let nodes: Vec<NodeId> = (1..=rng.u64(1..=5)).collect();
        let clock_max = if is_healthy { 500 } else { *rng.choice(&[500, 5_000, 30_000]).expect("one of three") };
        let mut events = Vec::new();
        for alert in 0..size.alerts {
            let change = |fires| if fires { PlannedEvent::Fires(alert) } else { PlannedEvent::Ends(alert) };
            events.extend(toggle(&mut rng, size.busy, size.state_max, change));
        }
        let silenced = rng.usize(0..size.alerts);
        let silence = |on| if on { PlannedEvent::Silence(silenced) } else { PlannedEvent::Unsilence(silenced) };
        events.extend(toggle(&mut rng, size.busy, size.state_max, silence));
        if !is_healthy {
            let faults = rng.usize(size.faults.clone());
            events.extend((0..faults).flat_map(|_| fault(&mut rng, &nodes, &size)));
            events.push((size.busy, PlannedEvent::Heals));
            events.push((size.busy, PlannedEvent::Receiver(Receiver::Accepts(SECOND))));
        }
        events.sort_by_key(|(at, _)| *at);
        let loses = !is_healthy && rng.bool();
        Self {
            seed,
            clocks: nodes.iter().map(|_| rng.i64(0..=clock_max)).collect(),
            // A claim holds for three seconds without a word.
            message_delay_max: if is_healthy { 100 } else { rng.i64(100..=if loses { 500 } else { 1500 }) },
            loss: if loses { 0.1 } else { 0.0 },
            nodes,
            alerts: size.alerts,
            groups: size.groups,
            events,
            quiet_from: size.busy,
            until: size.busy + QUIET,
            is_healthy,
        }
    }

    pub(super) fn group_of(&self, alert: usize) -> usize {
        alert % self.groups
    }

    /// `None` for one that is posted.
    pub(super) fn rule_group_of(&self, alert: usize) -> Option<usize> {
        let row = alert / self.groups;
        row.is_multiple_of(2).then_some(row / 2 % RULE_GROUPS)
    }

    /// Whether its source says when it began. Scripts often name an end alone. The node that hears of such an alert first says when it began, and
    /// where its clock is far ahead, a short one ends before that: its end counts only once its time is up.
    pub(super) fn names_start(&self, alert: usize) -> bool {
        let clocks_agree = self.clocks.iter().all(|ahead| *ahead <= SECOND);
        self.rule_group_of(alert).is_some() || !alert.is_multiple_of(3) || !clocks_agree
    }

    /// The one that keeps the other quiet.
    pub(super) fn inhibition(&self) -> (usize, usize) {
        (0, self.groups)
    }

    pub(super) fn labels(&self, alert: usize) -> LabelSet {
        let role = match alert {
            0 => "source",
            _ if alert == self.groups => "target",
            _ => "",
        };
        let (name, group) = (alert.to_string(), self.group_of(alert).to_string());
        LabelSet::from_pairs([("alertname", &*name), ("group", &*group), ("role", role)])
    }
}

/// Something that goes on and off, each state lasting up to so long.
fn toggle(rng: &mut Rng, until: Ms, longest: Ms, what: impl Fn(bool) -> PlannedEvent) -> Vec<(Ms, PlannedEvent)> {
    let (mut at, mut is_on, mut all) = (0, false, Vec::new());
    loop {
        at += rng.i64(SECOND..=longest);
        if at >= until {
            return all;
        }
        is_on = !is_on;
        all.push((at, what(is_on)));
    }
}

fn fault(rng: &mut Rng, nodes: &[NodeId], size: &Size) -> Vec<(Ms, PlannedEvent)> {
    let at = rng.i64(0..size.busy - 200 * SECOND);
    let over = (at + rng.i64(SECOND..=size.fault_max)).min(size.busy);
    let node = *rng.choice(nodes).expect("there is a node");
    let receiver =
        |mode| vec![(at, PlannedEvent::Receiver(mode)), (over, PlannedEvent::Receiver(Receiver::Accepts(SECOND)))];
    match rng.u8(0..16) {
        0..=2 => {
            let disk = *rng.choice(&[Disk::Intact, Disk::Old, Disk::Lost]).expect("one of three");
            vec![(at, PlannedEvent::Dies { node, starts_at: over, disk })]
        }
        3 => {
            let side = nodes.iter().copied().filter(|_| rng.bool()).collect();
            vec![(at, PlannedEvent::Splits(side)), (over, PlannedEvent::Heals)]
        }
        4 => receiver(Receiver::Fails(rng.bool().then(|| rng.i64(0..=40 * SECOND)))),
        5 => receiver(Receiver::Rejects),
        6 => receiver(Receiver::Breaks { is_recorded: rng.bool() }),
        7 => receiver(Receiver::OnlyFrom(node)),
        8 => receiver(Receiver::Accepts(25 * SECOND)),
        9 => receiver(Receiver::Hangs),
        10 | 11 => vec![(at, PlannedEvent::DiesAfterNotifying { away: over - at, all_ends: rng.bool() })],
        12 => vec![(at, PlannedEvent::Pauses { node, until: over })],
        13 => {
            let by = rng.i64(-60 * SECOND..=60 * SECOND);
            let back = (at + rng.i64(SECOND..=60 * SECOND)).min(over);
            vec![(at, PlannedEvent::Clock { node, by }), (back, PlannedEvent::Clock { node, by: 0 })]
        }
        _ => vec![(at, PlannedEvent::Reload(rng.usize(0..super::node::RECEIVERS.len())))],
    }
}
