//! Encodings of the openraft state that is stored in the WAL or in checkpoints: memberships and the applied state.
//!
//! The layout is in `docs/format/log.md`. Decoding never panics, whatever the input.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use openraft::BasicNode;
use pharos_model::NodeId;
use pharos_model::binary::{Malformed, Reader, put_len32, put_prefixed32, put_u64, require};
use pharos_wal::entry;

use super::{LeaderId, LogId, Membership, StoredMembership};

const STATE_VERSION: u8 = 1;

/// The applied position and membership of a state machine. Checkpoints store it as opaque bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AppliedState {
    pub applied: Option<LogId>,
    pub membership: StoredMembership,
    /// The [running hash](crate::log_hash) up to `applied`, once it has started.
    pub hash: Option<u64>,
}

impl AppliedState {
    /// Returns the state of a single-member group in which everything up to `last` is applied.
    pub(crate) fn alone(node: NodeId, last: Option<entry::LogId>) -> Self {
        let applied = last.map(from_log_id);
        let membership = Membership::from(BTreeMap::from([(node, BasicNode::default())]));
        Self { applied, membership: StoredMembership::new(applied, membership), hash: None }
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut out = vec![STATE_VERSION];
        self.put(&mut out);
        Bytes::from(out)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        require(reader.u8("version")? == STATE_VERSION, "version")?;
        Self::read(&mut reader)
    }

    /// Writes the state without a version byte, for embedding at the end of a message that has its own.
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_option_id(out, self.applied);
        put_option_id(out, *self.membership.log_id());
        put_membership(out, self.membership.membership());
        // A hash starts only once all members can read it.
        if let Some(hash) = self.hash {
            put_u64(out, hash);
        }
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let applied = option_id(reader)?;
        let log_id = option_id(reader)?;
        let membership = membership(reader)?;
        let hash = if reader.is_empty() { None } else { Some(reader.u64("hash")?) };
        Ok(Self { applied, membership: StoredMembership::new(log_id, membership), hash })
    }
}

pub(super) fn encode_membership(membership: &Membership) -> Bytes {
    let mut out = Vec::new();
    put_membership(&mut out, membership);
    Bytes::from(out)
}

pub(super) fn decode_membership(bytes: &[u8]) -> Result<Membership, Malformed> {
    membership(&mut Reader::new(bytes))
}

pub(crate) fn to_log_id(id: &LogId) -> entry::LogId {
    entry::LogId { term: id.leader_id.term, node: id.leader_id.node_id, index: id.index }
}

pub(crate) fn from_log_id(id: entry::LogId) -> LogId {
    LogId::new(LeaderId { term: id.term, node_id: id.node }, id.index)
}

pub(super) fn put_option_id(out: &mut Vec<u8>, id: Option<LogId>) {
    out.push(u8::from(id.is_some()));
    if let Some(id) = id {
        for part in [id.leader_id.term, id.leader_id.node_id.0, id.index] {
            put_u64(out, part);
        }
    }
}

fn put_membership(out: &mut Vec<u8>, membership: &Membership) {
    put_len32(out, membership.get_joint_config().len());
    for voters in membership.get_joint_config() {
        put_len32(out, voters.len());
        for &voter in voters {
            put_u64(out, voter.0);
        }
    }
    put_len32(out, membership.nodes().count());
    for (&id, node) in membership.nodes() {
        put_u64(out, id.0);
        put_prefixed32(out, node.addr.as_bytes());
    }
}

/// Reads an optional log id. The index `u64::MAX` is rejected, so that every index has a successor.
pub(super) fn option_id(reader: &mut Reader<'_>) -> Result<Option<LogId>, Malformed> {
    reader.option("log id", |reader| {
        let leader = LeaderId { term: reader.u64("term")?, node_id: NodeId(reader.u64("node")?) };
        let index = reader.u64("index")?;
        require(index < u64::MAX, "index").map(|()| LogId::new(leader, index))
    })
}

fn membership(reader: &mut Reader<'_>) -> Result<Membership, Malformed> {
    let mut configs = Vec::new();
    for _ in 0..reader.u32("count")? {
        let mut voters = BTreeSet::new();
        for _ in 0..reader.u32("count")? {
            voters.insert(NodeId(reader.u64("node")?));
        }
        configs.push(voters);
    }
    let mut nodes = BTreeMap::new();
    for _ in 0..reader.u32("count")? {
        let id = NodeId(reader.u64("node")?);
        nodes.insert(id, BasicNode::new(reader.prefixed32_str("address")?));
    }
    Membership::new(configs, nodes).map_err(|_| Malformed("voter"))
}
