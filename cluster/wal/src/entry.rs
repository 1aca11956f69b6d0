//! The data that the WAL stores for a group: its entries and its vote. These types are independent of openraft.

use std::fmt;

use bytes::Bytes;
use pharos_model::{NodeId, PartitionId};

/// Identifies one Raft group within a node's WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct GroupId(pub u32);

/// The id of the metadata group. The ids of partitions follow it.
pub const META_GROUP: GroupId = GroupId(0);

/// Returns the group of a partition.
pub fn group_of(partition: PartitionId) -> GroupId {
    GroupId(META_GROUP.0 + 1 + u32::from(partition.0))
}

/// Returns the partition of a group, or `None` for the metadata group.
pub fn partition_of(group: GroupId) -> Option<PartitionId> {
    let at = group.0.checked_sub(META_GROUP.0 + 1)?;
    u16::try_from(at).ok().map(PartitionId)
}

/// Shows the name that operators know, because a group's number differs from its partition's.
impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match partition_of(*self) {
            Some(partition) => write!(f, "partition {partition}"),
            None => f.write_str("the metadata"),
        }
    }
}

/// The permanent identity of an entry: the leader that proposed it, and its index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct LogId {
    pub term: u64,
    pub node: NodeId,
    /// The zero-based position in the Raft log, which has no gaps.
    pub index: u64,
}

/// This node's vote, and whether a quorum has granted it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Vote {
    pub term: u64,
    pub node: NodeId,
    pub committed: bool,
}

/// One entry of a group's Raft log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub id: LogId,
    pub payload: Payload,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// The empty entry that a new leader writes to commit the entries before it.
    Blank,
    /// Commands for the state machine, applied in order.
    Commands(Vec<Bytes>),
    /// The group's membership, encoded by the Raft adapter.
    Membership(Bytes),
}

impl Payload {
    /// Returns the size of the content in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Blank => 0,
            Self::Commands(commands) => commands.iter().map(Bytes::len).sum(),
            Self::Membership(members) => members.len(),
        }
    }
}

/// The state that a group must persist in addition to its entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    pub vote: Option<Vote>,
    /// The newest entry that is known to be committed. It may lag behind. Entries up to it can be replayed without
    /// contacting other nodes.
    pub committed: Option<LogId>,
    /// The newest entry that a checkpoint covers. The WAL may still hold it and some entries before it.
    pub purged: Option<LogId>,
    /// Log index of the configuration at which the group was last dropped from this node. Older configurations may
    /// include this node, which no longer remembers how it acted under them.
    pub dropped: Option<u64>,
}

impl HardState {
    /// Returns the state that remains when the group is dropped at the configuration `config`.
    #[must_use]
    pub fn dropped_at(self, config: u64) -> Self {
        Self { vote: self.vote, dropped: self.dropped.max(Some(config)), ..Self::default() }
    }
}
