//! The history of a run: what clients did and observed, as one event per line in Jepsen's format.
//!
//! A timeout is recorded as [`Kind::Info`], because the operation may have taken effect. The client then continues
//! under a new process number, so that a process never has more than one operation in flight.

mod recorder;
mod samples;

pub use recorder::{EventDetails, Recorder, read};
pub use samples::Samples;

use std::collections::HashMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The stage or outcome of an operation that an event records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Invoke,
    /// The operation certainly took effect.
    Ok,
    /// The operation certainly had no effect.
    Fail,
    /// The operation may or may not have taken effect.
    Info,
}

/// One line of a history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Event {
    pub process: u32,
    #[serde(rename = "type")]
    pub kind: Kind,
    #[serde(flatten)]
    pub action: Action,
    /// Nanoseconds since the start of the run, on a single monotonic clock.
    pub t_ns: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The operation or occurrence that an event records.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "f", content = "value", rename_all = "kebab-case")]
pub enum Action {
    /// W-set: a write of samples that no other operation writes.
    Add(Samples),
    /// W-set: a read of one writer's series.
    ReadSet(Read),
    /// W-append: a write of the next samples of a writer's only series. Values increase by one.
    Append(Samples),
    /// W-append: a read of one writer's series.
    ReadList(Read),
    /// Q-partial: a count of all W-set samples.
    Count(Count),
    /// R-ends: a query as its user sees it, including any retries on other nodes.
    Ask(QueryPath),
    /// M-reg: a call on a register.
    Register(RegisterOp),
    /// M-lease: the partition leaders that the event's node reports for the first time.
    Claims(Vec<Claim>),
    /// S-scrape: a target was scraped by the event's node.
    Scrape(Scrape),
    /// S-whole: what one query on the event's node saw of a target.
    ScrapeView(ScrapeView),
    /// W-forward: the samples of one W-set writer that the remote write destination has at the end of the run.
    Forwarded(Read),
    /// A-pending: the event's node reports for the first time that an alert has been pending since this time.
    Pending { alert: String, since: String },
    /// A-told: a source posts alerts to the nodes.
    Alerts(AlertOp),
    /// A-told: a receiver recorded a notification from the event's node. The kind is `info` if the node gets no
    /// response.
    Notice(Notice),
    /// A-told: the event's node lost contact with another node.
    ContactLost,
    /// R-ends: the event's node shut down after SIGTERM.
    Farewell(ShutdownReport),
    /// R-health: `pharos cluster status` against the event's node. `all_well` is false in an invocation.
    Health { all_well: bool },
    /// D-loss: a quorum of disks is about to be destroyed, together with the samples that were not shipped.
    DisksLost { ship_interval_ms: u64 },
    /// D-state: what the script of a disaster expected and found.
    Observation { subject: String, expected: String, found: String },
    /// A fault begins.
    Fault(FaultEvent),
    /// The fault is healed, and all nodes are ready again.
    Heal(FaultEvent),
    /// A boundary between two phases of the run.
    Mark(Mark),
}

impl Action {
    /// Returns the name of the action in a history.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Add(_) => "add",
            Self::ReadSet(_) => "read-set",
            Self::Append(_) => "append",
            Self::ReadList(_) => "read-list",
            Self::Count(_) => "count",
            Self::Register(_) => "register",
            Self::Claims(_) => "claims",
            Self::Scrape(_) => "scrape",
            Self::ScrapeView(_) => "scrape-view",
            Self::Ask(_) => "ask",
            Self::Forwarded(_) => "forwarded",
            Self::Pending { .. } => "pending",
            Self::Alerts(_) => "alerts",
            Self::Notice(_) => "notice",
            Self::ContactLost => "contact-lost",
            Self::Farewell(_) => "farewell",
            Self::Health { .. } => "health",
            Self::DisksLost { .. } => "disks-lost",
            Self::Observation { .. } => "observation",
            Self::Fault(_) => "fault",
            Self::Heal(_) => "heal",
            Self::Mark(_) => "mark",
        }
    }
}

/// A fault and the nodes that it affects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultEvent {
    pub fault: String,
    pub nodes: Vec<String>,
    /// Whether the unaffected nodes are too few for a quorum.
    pub whole: bool,
    /// The number of partitions that the affected nodes led when the fault began, according to the cluster status.
    #[serde(default)]
    pub leads: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mark {
    /// All nodes are ready, and the clients start.
    LoadBegins,
    /// The current fault has been injected completely.
    FaultInEffect,
    /// The current fault is about to be healed.
    RepairBegins,
    /// The last fault has been healed.
    Healed,
    /// Receivers have had time to be notified of all resolved alerts.
    AlertsSettled,
    /// The clients have stopped, and the final reads follow.
    LoadEnds,
}

/// A sample of the workload series with the number `series`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Sample {
    pub series: u32,
    pub ts_ms: i64,
    pub value: i64,
}

/// A read of one writer's samples with `from_ms < ts <= to_ms`. An invocation has no samples.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Read {
    pub writer: u32,
    pub from_ms: i64,
    pub to_ms: i64,
    /// The samples read. For W-append they are in response order. For W-set they are sorted by time and series, as they
    /// were sent.
    pub samples: Samples,
    /// Whether the response is flagged as possibly incomplete.
    pub flagged: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    pub count: Option<u64>,
    pub flagged: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterOp {
    pub key: String,
    pub call: RegisterCall,
}

/// A call on a register. A register is initially empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RegisterCall {
    /// A read with the value that it returned, which is `None` in an invocation.
    Read(Option<u64>),
    Write(u64),
    /// A compare-and-swap. `swapped` is its result.
    Cas {
        from: Option<u64>,
        to: u64,
        swapped: bool,
    },
}

/// A node's report of the leader of a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Claim {
    pub partition: u16,
    pub term: u64,
    pub leader: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scrape {
    pub target: String,
}

/// The numbers of the scrapes that the series of a target show. A series without a current sample has none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrapeView {
    pub target: String,
    pub first: Option<i64>,
    pub last: Option<i64>,
    /// The highest number among the series that each scrape creates.
    pub newest_series: Option<i64>,
    /// How much newer the sample of `up` is than that of the first series, if `up` is 1.
    pub up_ahead_ms: Option<i64>,
}

/// The numbers of the alerts that newly fire or are newly resolved.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertOp {
    pub fires: Vec<u32>,
    pub over: Vec<u32>,
}

/// A notification as a receiver recorded it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    /// The idempotency key, which is the same for all delivery attempts.
    pub key: String,
    #[serde(default)]
    pub receiver: String,
    pub firing: Vec<u32>,
    pub resolved: Vec<u32>,
}

/// How a client chooses the nodes for a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum QueryPath {
    /// The client tries one node after another until one responds.
    Retried,
    /// The client tries one node that was ready at its last check, as a load balancer would.
    Balanced,
}

/// The responses of a node on `/-/ready` during its shutdown. Times are in milliseconds since SIGTERM.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShutdownReport {
    /// When the node last reported that it was ready.
    pub ready_ms: Option<u64>,
    /// When the node first and last reported that it was not ready.
    pub unready_ms: Option<(u64, u64)>,
    /// Whether the node reported ready after it had reported not ready.
    pub ready_again: bool,
    pub ended_ms: u64,
}

impl ShutdownReport {
    /// Records one readiness response.
    pub fn note(&mut self, ready: bool, ms: u64) {
        if ready {
            self.ready_again |= self.unready_ms.is_some();
            self.ready_ms = Some(ms);
        } else {
            self.unready_ms = Some((self.unready_ms.map_or(ms, |(first, _)| first), ms));
        }
    }
}

/// An invocation and its completion.
#[derive(Clone, Copy, Debug)]
pub struct Operation<'a> {
    pub invoke: &'a Event,
    /// The completion, or `None` if the run finished first.
    pub complete: Option<&'a Event>,
}

impl<'a> Operation<'a> {
    /// Returns the completion if the operation certainly took effect.
    pub fn ok(&self) -> Option<&'a Event> {
        self.complete.filter(|event| event.kind == Kind::Ok)
    }

    pub fn failed(&self) -> bool {
        self.complete.is_some_and(|event| event.kind == Kind::Fail)
    }
}

/// Returns the invocations of the actions that `keep` accepts, in order, each with its completion.
pub fn operations(events: &[Event], keep: impl Fn(&Action) -> bool) -> Vec<Operation<'_>> {
    let mut operations: Vec<Operation<'_>> = Vec::new();
    let mut open: HashMap<u32, usize> = HashMap::new();
    for event in events.iter().filter(|event| keep(&event.action)) {
        if event.kind == Kind::Invoke {
            open.insert(event.process, operations.len());
            operations.push(Operation { invoke: event, complete: None });
        } else if let Some(at) = open.remove(&event.process) {
            operations[at].complete = Some(event);
        }
    }
    operations
}

/// Returns the periods, in nanoseconds, in which so many nodes were down or recovering that there was no quorum.
pub fn outages(events: &[Event]) -> Vec<Range<u64>> {
    let mut outages = Vec::new();
    let mut open = None;
    for event in events {
        match &event.action {
            Action::Fault(trouble) if trouble.whole => open = Some(event.t_ns),
            Action::Heal(trouble) if trouble.whole => outages.extend(open.take().map(|from| from..event.t_ns)),
            _ => {}
        }
    }
    let last = events.last().map_or(0, |event| event.t_ns);
    outages.extend(open.map(|from| from..last));
    outages
}

/// Returns how many nanoseconds of `time` overlap with outages.
pub fn excused_ns(outages: &[Range<u64>], time: &Range<u64>) -> u64 {
    outages.iter().map(|outage| outage.end.min(time.end).saturating_sub(outage.start.max(time.start))).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outages_last_until_healed_or_the_end() {
        let event = |t_ns, action| Event { process: 0, kind: Kind::Info, action, t_ns, node: None, error: None };
        let trouble = |whole| FaultEvent { fault: "kill".into(), nodes: Vec::new(), whole, leads: 0 };
        let events = [
            event(1, Action::Fault(trouble(true))),
            event(4, Action::Heal(trouble(true))),
            event(5, Action::Fault(trouble(false))),
            event(6, Action::Heal(trouble(false))),
            event(7, Action::Fault(trouble(true))),
            event(9, Action::Mark(Mark::LoadEnds)),
        ];
        assert_eq!(outages(&events), [1..4, 7..9]);
        assert_eq!(excused_ns(&outages(&events), &(2..8)), 3);
    }

    #[test]
    fn an_event_is_one_line_in_jepsens_shape() {
        let event = Event {
            process: 3,
            kind: Kind::Ok,
            action: Action::Add([Sample { series: 1, ts_ms: 2, value: 3 }].into_iter().collect()),
            t_ns: 4,
            node: Some("n1".into()),
            error: None,
        };
        let line = serde_json::to_string(&event).unwrap();
        assert_eq!(line, r#"{"process":3,"type":"ok","f":"add","value":[[1,2,3]],"t_ns":4,"node":"n1"}"#);
        assert_eq!(serde_json::from_str::<Event>(&line).unwrap(), event);
    }

    #[test]
    fn completions_are_paired_by_process() {
        let event = |process, kind| Event {
            process,
            kind,
            action: Action::Count(Count::default()),
            t_ns: 0,
            node: None,
            error: None,
        };
        let events = [event(1, Kind::Invoke), event(2, Kind::Invoke), event(2, Kind::Fail), event(3, Kind::Invoke)];
        let paired = operations(&events, |_| true);
        assert_eq!(paired.iter().map(Operation::failed).collect::<Vec<_>>(), [false, true, false]);
        assert!(paired[0].complete.is_none());
    }
}
