//! The state of all pushed groups. It is identical on every replica that has applied the same Raft log.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::RwLock;
use prost::Message;

use crate::check::{Check, sanitize};
use crate::command::{Change, Command, Labels, PushResult, labels, pairs};
use crate::family::{LabelPair, MetricFamily};
use crate::limits::GROUP_BYTES_MAX;
use crate::stored_family::StoredFamily;

/// Maximum total size of all groups, in bytes. Every checkpoint and Raft snapshot of the partition includes them.
pub const GROUPS_BYTES_MAX: usize = 16 << 20;

const PUSHED: &str = "push_time_seconds";
const PUSHED_HELP: &str = "Last Unix time when changing this group in the Pushgateway succeeded.";
pub(crate) const FAILED: &str = "push_failure_time_seconds";
const FAILED_HELP: &str = "Last Unix time when changing this group in the Pushgateway failed.";

pub(crate) type Group = BTreeMap<String, StoredFamily>;

/// The pushed groups, keyed by their grouping labels.
#[derive(Debug, Default)]
pub struct Groups(RwLock<State>);

#[derive(Debug, Default)]
struct State {
    groups: BTreeMap<Labels, Group>,
    /// For each family name, the groups that have such a family.
    names: BTreeMap<String, BTreeSet<Labels>>,
    bytes: usize,
}

/// The error for bytes that cannot be decoded as groups.
#[derive(Debug, thiserror::Error)]
#[error("pushed metrics: {0}")]
pub struct Malformed(#[from] prost::DecodeError);

#[derive(Clone, PartialEq, Message)]
struct GroupsMessage {
    #[prost(message, repeated, tag = "1")]
    groups: Vec<GroupMessage>,
}

#[derive(Clone, PartialEq, Message)]
struct GroupMessage {
    #[prost(message, repeated, tag = "1")]
    labels: Vec<LabelPair>,
    #[prost(message, repeated, tag = "2")]
    families: Vec<FamilyMessage>,
}

#[derive(Clone, PartialEq, Message)]
struct FamilyMessage {
    #[prost(int64, tag = "1")]
    pushed_at_ns: i64,
    #[prost(bytes = "vec", tag = "2")]
    family: Vec<u8>,
}

impl Groups {
    /// Applies a command from the Raft log and returns its result.
    pub fn apply(&self, command: &[u8]) -> PushResult {
        let Some((Command { at_ns, change }, bounds_failure)) = Command::decode(command) else {
            return PushResult::Refused(
                "cannot decode the record: this node may run an older version than the node that wrote it".into(),
            );
        };
        let mut state = self.0.write();
        match change {
            Change::Wipe => *state = State::default(),
            Change::Delete { group } => state.delete(&group),
            Change::Push { group, families, replace } => {
                if let Err(reason) = state.push(at_ns, &group, families, replace) {
                    state.note_failure(at_ns, &group, bounds_failure);
                    return PushResult::Refused(reason);
                }
            }
        }
        PushResult::Done
    }

    /// Replaces all groups with those from another replica's Raft snapshot.
    pub fn replace(&self, other: Self) {
        *self.0.write() = other.0.into_inner();
    }

    pub fn is_empty(&self) -> bool {
        self.0.read().groups.is_empty()
    }

    /// Returns the number of groups and their total size in bytes.
    pub fn size(&self) -> (usize, usize) {
        let state = self.0.read();
        (state.groups.len(), state.bytes)
    }

    /// Encodes all groups for checkpoints and Raft snapshots. The result is empty if there are no groups.
    pub fn encode(&self) -> Vec<u8> {
        let group = |(labels, group): (&Labels, &Group)| GroupMessage {
            labels: pairs(labels),
            families: group
                .values()
                .map(|own| FamilyMessage { pushed_at_ns: own.pushed_at_ns, family: own.message.clone() })
                .collect(),
        };
        GroupsMessage { groups: self.0.read().groups.iter().map(group).collect() }.encode_to_vec()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut state = State::default();
        for group in GroupsMessage::decode(bytes)?.groups {
            let labels = labels(&group.labels);
            state.groups.entry(labels.clone()).or_default();
            for FamilyMessage { pushed_at_ns, family } in group.families {
                let family = MetricFamily::decode(family.as_slice())?;
                state.insert(&labels, family.name().to_owned(), StoredFamily::new(pushed_at_ns, &family));
            }
        }
        Ok(Self(RwLock::new(state)))
    }

    /// Calls `take` for each group, in the order of the grouping labels.
    pub(crate) fn each(&self, mut take: impl FnMut(&Labels, &Group)) {
        self.0.read().groups.iter().for_each(|(labels, group)| take(labels, group));
    }
}

impl State {
    fn push(
        &mut self,
        at_ns: i64,
        group: &Labels,
        mut families: BTreeMap<String, MetricFamily>,
        replace: bool,
    ) -> Result<(), String> {
        if families.values().flat_map(|family| &family.metric).any(|metric| metric.timestamp_ms.is_some()) {
            return Err("pushed metrics must not have timestamps".into());
        }

        let known = self.groups.get(group);
        families.insert(PUSHED.into(), MetricFamily::gauge(PUSHED, PUSHED_HELP, seconds(at_ns)));
        // An existing failure time is preserved.
        if !known.is_some_and(|known| known.contains_key(FAILED)) {
            families.insert(FAILED.into(), MetricFamily::gauge(FAILED, FAILED_HELP, 0.0));
        }
        families.values_mut().for_each(|family| sanitize(family, group));

        let stays = |of: &Labels, name: &str| {
            of != group || !families.contains_key(name) && (!replace || matches!(name, PUSHED | FAILED))
        };
        let elsewhere = |name: &str| {
            let holders = self.names.get(name).into_iter().flatten().filter(|of| stays(of, name));
            holders.filter_map(|of| self.groups.get(of)?.get(name)).collect::<Vec<_>>()
        };
        Check::new(&families, elsewhere).run()?;

        let stored: Group =
            families.iter().map(|(name, family)| (name.clone(), StoredFamily::new(at_ns, family))).collect();
        let kept = known.into_iter().flatten().filter(|(name, _)| stays(group, name)).map(|(_, own)| own.message.len());
        let own_bytes = stored.values().map(|own| own.message.len()).chain(kept).sum::<usize>();
        let before = known.map_or(0, bytes_of);

        let too_much = |what: &str, max: usize| {
            Err(format!(
                "{what} would take more than {max} bytes: push fewer metrics, or delete groups that are no longer needed"
            ))
        };
        if own_bytes > GROUP_BYTES_MAX {
            return too_much("the group", GROUP_BYTES_MAX);
        }
        if self.bytes - before + own_bytes > GROUPS_BYTES_MAX {
            return too_much("all groups together", GROUPS_BYTES_MAX);
        }

        let gone: Vec<String> =
            known.into_iter().flatten().map(|(name, _)| name).filter(|name| !stays(group, name)).cloned().collect();
        gone.iter().for_each(|name| self.remove(group, name));
        self.groups.entry(group.clone()).or_default();
        stored.into_iter().for_each(|(name, own)| self.insert(group, name, own));
        Ok(())
    }

    /// Records the time of a failed push, creating the group if necessary. Does nothing if the group's time series
    /// would collide with those of another group, or if `is_bounded` and a new group would exceed the total size.
    fn note_failure(&mut self, at_ns: i64, group: &Labels, is_bounded: bool) {
        let mut times = vec![(FAILED, FAILED_HELP, seconds(at_ns))];
        if !self.groups.get(group).is_some_and(|known| known.contains_key(PUSHED)) {
            times.push((PUSHED, PUSHED_HELP, 0.0));
        }

        let stored = times.into_iter().map(|(name, help, seconds)| {
            let mut family = MetricFamily::gauge(name, help, seconds);
            sanitize(&mut family, group);
            (name, StoredFamily::new(at_ns, &family))
        });
        let stored: Vec<_> = stored.collect();

        let bytes: usize = stored.iter().map(|(_, own)| own.message.len()).sum();
        if is_bounded && !self.groups.contains_key(group) && self.bytes + bytes > GROUPS_BYTES_MAX {
            return;
        }

        let is_of_another = |(name, own): &(&str, StoredFamily)| {
            let others = self.names.get(*name).into_iter().flatten().filter(|of| *of != group);
            others.filter_map(|of| self.groups.get(of)?.get(*name)).any(|other| !own.series.is_disjoint(&other.series))
        };
        if stored.iter().any(is_of_another) {
            return;
        }

        self.groups.entry(group.clone()).or_default();
        for (name, own) in stored {
            self.remove(group, name);
            self.insert(group, name.to_owned(), own);
        }
    }

    fn delete(&mut self, group: &Labels) {
        let names: Vec<String> = self.groups.get(group).into_iter().flatten().map(|(name, _)| name.clone()).collect();
        names.iter().for_each(|name| self.remove(group, name));
        self.groups.remove(group);
    }

    /// Inserts a family. The group must not already have a family of this name.
    fn insert(&mut self, group: &Labels, name: String, family: StoredFamily) {
        self.bytes += family.message.len();
        self.names.entry(name.clone()).or_default().insert(group.clone());
        self.groups.get_mut(group).expect("the group was made").insert(name, family);
    }

    fn remove(&mut self, group: &Labels, name: &str) {
        let Some(gone) = self.groups.get_mut(group).and_then(|own| own.remove(name)) else { return };
        self.bytes -= gone.message.len();
        let holders = self.names.get_mut(name).expect("each family is known by its name");
        holders.remove(group);
        if holders.is_empty() {
            self.names.remove(name);
        }
    }
}

fn bytes_of(group: &Group) -> usize {
    group.values().map(|own| own.message.len()).sum()
}

fn seconds(at_ns: i64) -> f64 {
    at_ns as f64 / 1e9
}

#[cfg(test)]
mod tests;
