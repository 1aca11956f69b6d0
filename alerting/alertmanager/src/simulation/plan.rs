//! Plans, which list the events of a simulation run and their times.

use fastrand::Rng;
use pharos_model::LabelSet;

use super::rules::RULE_GROUPS;
use super::{GROUP_INTERVAL, Ms, REPEAT_INTERVAL, SECOND};
use crate::deliver::NodeId;

/// The length of the period without events at the end of a run. It is long enough for every notification to be sent and
/// repeated.
const QUIET: Ms = REPEAT_INTERVAL + GROUP_INTERVAL + 90 * SECOND;

#[derive(Clone, Debug)]
pub(super) enum PlannedEvent {
    Fires(usize),
    Ends(usize),
    Silence(usize),
    Unsilence(usize),
    /// The node dies, and restarts at `starts_at`.
    Dies {
        node: NodeId,
        starts_at: Ms,
        disk: Disk,
    },
    /// The next node that sends a notification dies as soon as the receiver has it. With `all_ends`, the alerts that it
    /// sent are resolved at that moment.
    DiesAfterNotifying {
        downtime: Ms,
        all_ends: bool,
    },
    /// The node stalls until the given time, without being aware of it.
    Pauses {
        node: NodeId,
        until: Ms,
    },
    /// The node's clock is shifted by `by` from its initial offset.
    Clock {
        node: NodeId,
        by: Ms,
    },
    /// A network partition separates these nodes from all others.
    Splits(Vec<NodeId>),
    Heals,
    Receiver(Receiver),
    /// The route changes to this receiver. Each node follows when it gets the new configuration.
    Reload(usize),
}

/// The state of a node's disk when the node restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disk {
    Intact,
    /// The disk is rolled back to an earlier state.
    Old,
    Lost,
}

#[derive(Clone, Debug)]
pub(super) enum Receiver {
    /// Accepts the notification within at most this time.
    Accepts(Ms),
    /// Responds with 500, or with 429 and the given `Retry-After`.
    Fails(Option<Ms>),
    /// Responds with 400.
    Rejects,
    /// The connection breaks before the response. `is_recorded` says whether the receiver processed the request.
    Breaks { is_recorded: bool },
    /// Processes the request, but responds only after the attempt has timed out.
    Hangs,
    /// Is reachable only from this node.
    OnlyFrom(NodeId),
}

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub seed: u64,
    pub nodes: Vec<NodeId>,
    /// The initial offset of each node's clock.
    pub clocks: Vec<Ms>,
    pub message_delay_max: Ms,
    /// The probability that a message is lost, and also that it is duplicated.
    pub loss: f64,
    pub alerts: usize,
    pub groups: usize,
    /// Sorted by time.
    pub events: Vec<(Ms, PlannedEvent)>,
    /// The time from which there are no more events.
    pub quiet_from: Ms,
    pub until: Ms,
    pub is_healthy: bool,
    /// Whether the configuration is a tenant's upload.
    pub is_of_tenant: bool,
    /// A further member that is always alive, but on which this Alertmanager does not run.
    pub unresponsive_member: Option<NodeId>,
    /// One of `nodes`, whose receivers have the usual names but send elsewhere.
    pub foreign_node: Option<NodeId>,
}

struct Size {
    alerts: usize,
    groups: usize,
    faults: std::ops::Range<usize>,
    busy: Ms,
    /// Maximum time for which an alert stays firing or resolved.
    state_max: Ms,
    /// Maximum duration of a fault.
    fault_max: Ms,
}

const SMALL: Size =
    Size { alerts: 6, groups: 2, faults: 1..8, busy: 900 * SECOND, state_max: 300 * SECOND, fault_max: 150 * SECOND };

impl Plan {
    /// Generates a plan without faults, in which only alerts and silences change.
    pub(super) fn healthy(seed: u64) -> Self {
        Self::new(seed, Size { faults: 0..1, ..SMALL })
    }

    pub(super) fn faulty(seed: u64) -> Self {
        Self::new(seed, SMALL)
    }

    /// Generates a plan for a tenant, whose Alertmanager can fail to start on a node that is otherwise healthy.
    pub(super) fn of_tenant(seed: u64) -> Self {
        let plan = match seed % 3 {
            0 => Self { unresponsive_member: Some(0), is_healthy: false, ..Self::healthy(seed) },
            1 => Self::healthy(seed),
            _ => Self::faulty(seed),
        };
        Self { is_of_tenant: true, ..plan }
    }

    /// Generates a plan without faults, in which the node of another team is a member.
    pub(super) fn with_foreign_node(seed: u64) -> Self {
        let mut plan = Self::healthy(seed);
        let node = plan.nodes.len() as NodeId + 1;
        plan.nodes.push(node);
        plan.clocks.push(0);
        Self { foreign_node: Some(node), ..plan }
    }

    pub(super) fn long(seed: u64) -> Self {
        let busy = 3 * 3600 * SECOND;
        let state_max = 3000 * SECOND;
        let fault_max = 2400 * SECOND;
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
            // Keep delays short enough for a claim to survive, which expires after three seconds without a renewal.
            message_delay_max: if is_healthy { 100 } else { rng.i64(100..=if loses { 500 } else { 1500 }) },
            loss: if loses { 0.1 } else { 0.0 },
            nodes,
            alerts: size.alerts,
            groups: size.groups,
            events,
            quiet_from: size.busy,
            until: size.busy + QUIET,
            is_healthy,
            is_of_tenant: false,
            unresponsive_member: None,
            foreign_node: None,
        }
    }

    pub(super) fn group_of(&self, alert: usize) -> usize {
        alert % self.groups
    }

    /// Returns the rule group that produces `alert`, or `None` if the alert is posted.
    pub(super) fn rule_group_of(&self, alert: usize) -> Option<usize> {
        let row = alert / self.groups;
        row.is_multiple_of(2).then_some(row / 2 % RULE_GROUPS)
    }

    /// Returns whether the source of `alert` gives a start time. Scripts often give only an end.
    ///
    /// The start is omitted only if the clocks agree. The first node to receive such an alert sets its start, and if
    /// that node's clock is far ahead, a short alert is resolved before that start. The resolution then takes effect
    /// only when the alert expires.
    pub(super) fn names_start(&self, alert: usize) -> bool {
        let clocks_agree = self.clocks.iter().all(|ahead| *ahead <= SECOND);
        self.rule_group_of(alert).is_some() || !alert.is_multiple_of(3) || !clocks_agree
    }

    /// Returns the source and the target of the inhibition rule.
    pub(super) fn inhibition(&self) -> (usize, usize) {
        (0, self.groups)
    }

    pub(super) fn labels(&self, alert: usize) -> LabelSet {
        let role = match alert {
            0 => "source",
            _ if alert == self.groups => "target",
            _ => "",
        };
        let name = alert.to_string();
        let group = self.group_of(alert).to_string();
        LabelSet::from_pairs([("alertname", &*name), ("group", &*group), ("role", role)])
    }
}

/// Generates events that switch something on and off, with each state lasting up to `longest`.
fn toggle(rng: &mut Rng, until: Ms, longest: Ms, what: impl Fn(bool) -> PlannedEvent) -> Vec<(Ms, PlannedEvent)> {
    let mut at = 0;
    let mut is_on = false;
    let mut all = Vec::new();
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
        10 | 11 => vec![(at, PlannedEvent::DiesAfterNotifying { downtime: over - at, all_ends: rng.bool() })],
        12 => vec![(at, PlannedEvent::Pauses { node, until: over })],
        13 => {
            let by = rng.i64(-60 * SECOND..=60 * SECOND);
            let back = (at + rng.i64(SECOND..=60 * SECOND)).min(over);
            vec![(at, PlannedEvent::Clock { node, by }), (back, PlannedEvent::Clock { node, by: 0 })]
        }
        _ => vec![(at, PlannedEvent::Reload(rng.usize(0..super::node::RECEIVERS.len())))],
    }
}
