//! Pushgateway commands as they are stored in the Raft log. See `docs/format/pushed-metrics.md`.

use std::collections::BTreeMap;

use pharos_model::RecordKind;
use prost::Message;

use crate::family::{LabelPair, MetricFamily};

/// The grouping key: the labels that identify a group.
pub type Labels = BTreeMap<String, String>;

/// A change to the pushed metrics.
#[derive(Clone, Debug, PartialEq)]
pub struct Command {
    /// The time of the request, in nanoseconds since the Unix epoch.
    pub at_ns: i64,
    pub change: Change,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// Replaces the group's metrics that have the same names, or all of its metrics if `replace` is set.
    Push {
        group: Labels,
        families: BTreeMap<String, MetricFamily>,
        replace: bool,
    },
    Delete {
        group: Labels,
    },
    /// Deletes all groups.
    Wipe,
}

impl Change {
    /// Returns a change that only records a failure time in a group. It is a push with a timestamp, which every release
    /// rejects.
    pub fn failure(group: Labels) -> Self {
        let mut family = MetricFamily::gauge("failure", "", 0.0);
        family.metric.iter_mut().for_each(|metric| metric.timestamp_ms = Some(0));
        Self::Push { group, families: BTreeMap::from([(family.name().to_owned(), family)]), replace: false }
    }
}

/// The result of applying a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PushResult {
    Done,
    /// The push was rejected for the given reason.
    Refused(String),
}

#[derive(Clone, PartialEq, Message)]
struct CommandMessage {
    #[prost(int64, tag = "1")]
    at_ns: i64,
    #[prost(uint32, tag = "2")]
    change: u32,
    #[prost(message, repeated, tag = "3")]
    group: Vec<LabelPair>,
    #[prost(message, repeated, tag = "4")]
    families: Vec<MetricFamily>,
    #[prost(bool, tag = "5")]
    bounds_failure: bool,
}

const ADD: u32 = 1;
const REPLACE: u32 = 2;
const DELETE: u32 = 3;
const WIPE: u32 = 4;

pub(crate) fn pairs(labels: &Labels) -> Vec<LabelPair> {
    labels.iter().map(|(name, value)| LabelPair::new(name, value)).collect()
}

pub(crate) fn labels(pairs: &[LabelPair]) -> Labels {
    pairs.iter().map(|pair| (pair.name().to_owned(), pair.value().to_owned())).collect()
}

impl Command {
    /// Encodes the command so that a failed push is recorded only if the groups have room for it.
    pub fn encode(&self) -> Vec<u8> {
        self.encode_with(true)
    }

    /// Encodes the command as releases before protocol version 7 did.
    #[cfg(test)]
    pub(crate) fn encode_unbounded(&self) -> Vec<u8> {
        self.encode_with(false)
    }

    fn encode_with(&self, bounds_failure: bool) -> Vec<u8> {
        let (change, group, families) = match &self.change {
            Change::Push { group, families, replace } => {
                (if *replace { REPLACE } else { ADD }, pairs(group), families.values().cloned().collect())
            }
            Change::Delete { group } => (DELETE, pairs(group), Vec::new()),
            Change::Wipe => (WIPE, Vec::new(), Vec::new()),
        };
        let mut bytes = vec![RecordKind::PushedMetrics as u8];
        let message = CommandMessage { at_ns: self.at_ns, change, group, families, bounds_failure };
        message.encode(&mut bytes).expect("a vector has room");
        bytes
    }

    /// Returns the command, and whether its failure is recorded only if the groups have room for it.
    pub(crate) fn decode(bytes: &[u8]) -> Option<(Self, bool)> {
        let message = CommandMessage::decode(bytes.strip_prefix(&[RecordKind::PushedMetrics as u8])?).ok()?;
        let CommandMessage { at_ns, change, group, families, bounds_failure } = message;
        let group = labels(&group);
        let change = match change {
            ADD | REPLACE => {
                let families = families.into_iter().map(|family| (family.name().to_owned(), family)).collect();
                Change::Push { group, families, replace: change == REPLACE }
            }
            DELETE => Change::Delete { group },
            WIPE => Change::Wipe,
            _ => return None,
        };
        Some((Self { at_ns, change }, bounds_failure))
    }
}

impl PushResult {
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Done => vec![0],
            Self::Refused(reason) => [&[1], reason.as_bytes()].concat(),
        }
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.split_first()? {
            (0, []) => Some(Self::Done),
            (1, reason) => Some(Self::Refused(String::from_utf8_lossy(reason).into_owned())),
            _ => None,
        }
    }
}
