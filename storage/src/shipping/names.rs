//! The names of shipped objects, and the chains that a listing of them forms.

use std::fmt;

use pharos_model::binary::{Malformed, Reader, put_varint};
use pharos_model::{PartitionId, TimestampMs};

use crate::keys::{SHIPPED_ROOT, WriterTerm};

/// The name of the object that exists while a partition's chains are needed for a replay.
const PROTECTION: &str = "replay.pending";
/// The name of the object that names the last object of the newest chain. It sorts before the chains, so that a tool
/// which copies in key order reads it first.
const END: &str = "chain.end";
/// The name of the object that lists the chains which the operator has given up.
const GIVEN_UP: &str = "chains.given-up";

/// Identifies a chain. A later chain has a greater id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChainId {
    /// Increases when the Raft group has been recreated, which resets its terms.
    epoch: u32,
    term: u64,
    node: u64,
    /// Distinguishes the chains of one leader. It is the time at which the chain was started, if the clock allows.
    serial: u64,
}

impl ChainId {
    /// Returns an id for `owner` that is greater than `newest`. The owner must have confirmed its leadership after it
    /// saw `newest`, so that a chain with a later term can only be from an earlier Raft group.
    pub(super) fn after(newest: Option<Self>, owner: WriterTerm, now_ms: TimestampMs) -> Self {
        let WriterTerm { node, term } = owner;
        let id = Self { epoch: 0, term, node, serial: now_ms.max(0) as u64 };
        match newest {
            None => id,
            Some(newest) if newest.owner() == owner => {
                Self { serial: id.serial.max(newest.serial.saturating_add(1)), ..newest }
            }
            Some(newest) if newest.owner().precedes(owner) => Self { epoch: newest.epoch, ..id },
            Some(newest) => Self { epoch: newest.epoch.saturating_add(1), ..id },
        }
    }

    pub(super) fn owner(self) -> WriterTerm {
        WriterTerm { node: self.node, term: self.term }
    }

    pub(super) fn encode(self, out: &mut Vec<u8>) {
        [u64::from(self.epoch), self.term, self.node, self.serial].into_iter().for_each(|field| put_varint(out, field));
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        const FIELD: &str = "ID of a chain";
        Ok(Self {
            epoch: reader.varint(FIELD)?.try_into().map_err(|_| Malformed(FIELD))?,
            term: reader.varint(FIELD)?,
            node: reader.varint(FIELD)?,
            serial: reader.varint(FIELD)?,
        })
    }
}

/// The role of an object in its chain. A chain has any number of parts, then one base, and then any number of segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ObjectKind {
    /// A piece of the Raft snapshot other than the last.
    Part,
    /// The last piece of the Raft snapshot.
    Base,
    Segment,
}

impl ObjectKind {
    pub(super) const ALL: [Self; 3] = [Self::Part, Self::Base, Self::Segment];

    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Part => "part",
            Self::Base => "base",
            Self::Segment => "segment",
        }
    }
}

/// The name of a shipped object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ObjectName {
    pub chain: ChainId,
    /// The position in the chain, counted from 0.
    pub number: u32,
    /// The chain up to this object has every command that the leader had applied at this time.
    pub until_ms: TimestampMs,
    pub kind: ObjectKind,
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { chain: ChainId { epoch, term, node, serial }, number, until_ms, kind } = *self;
        write!(f, "e{epoch}-s{serial}-{number:08}-u{}-n{node}-t{term}.{}", until_ms.max(0), kind.as_str())
    }
}

impl ObjectName {
    pub(crate) fn key(&self, partition: PartitionId) -> String {
        format!("{}/{self}", folder(partition))
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (fields, suffix) = name.split_once('.')?;
        let mut fields = fields.split('-');
        let mut field = |prefix: &str| fields.next()?.strip_prefix(prefix)?.parse::<u64>().ok();
        let epoch = field("e")?.try_into().ok()?;
        let serial = field("s")?;
        let number = field("")?.try_into().ok()?;
        let until_ms = field("u")?.try_into().ok()?;
        let node = field("n")?;
        let term = field("t")?;
        let kind = ObjectKind::ALL.into_iter().find(|kind| kind.as_str() == suffix)?;
        let parsed = Self { chain: ChainId { epoch, term, node, serial }, number, until_ms, kind };
        (parsed.to_string() == name).then_some(parsed)
    }
}

pub(super) fn folder(partition: PartitionId) -> String {
    format!("{SHIPPED_ROOT}/{:05}", partition.0)
}

pub(super) fn protection_key(partition: PartitionId) -> String {
    format!("{}/{PROTECTION}", folder(partition))
}

pub(super) fn end_key(partition: PartitionId) -> String {
    format!("{}/{END}", folder(partition))
}

pub(super) fn given_up_key(partition: PartitionId) -> String {
    format!("{}/{GIVEN_UP}", folder(partition))
}

/// The contents of a partition's folder. Objects with unknown names are ignored, and so never deleted.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// Sorted by chain and by position in the chain.
    pub objects: Vec<ObjectName>,
    pub is_protected: bool,
    pub has_end: bool,
}

impl Listing {
    pub(super) fn of(partition: PartitionId, keys: &[String]) -> Self {
        let prefix = format!("{}/", folder(partition));
        let mut objects: Vec<_> = keys.iter().filter_map(|key| ObjectName::parse(key.strip_prefix(&prefix)?)).collect();
        objects.sort_unstable();
        let is_protected = keys.contains(&protection_key(partition));
        let has_end = keys.contains(&end_key(partition));
        Self { objects, is_protected, has_end }
    }

    fn chains(&self) -> impl DoubleEndedIterator<Item = &[ObjectName]> {
        self.objects.chunk_by(|a, b| a.chain == b.chain)
    }

    /// Returns the chain to replay: the newest one whose Raft snapshot is complete. If there is none, returns the
    /// newest chain that has lost an object, so that the loss is reported.
    pub(super) fn current(&self) -> Option<&[ObjectName]> {
        let complete = self.chains().rfind(|chain| {
            let base = chain.iter().position(|object| object.kind == ObjectKind::Base);
            base.is_some_and(|at| chain[at].number as usize == at)
        });
        complete.or_else(|| self.chains().rfind(|chain| !is_unfinished(chain)))
    }

    /// Returns the last object of each chain that has more than an unfinished upload.
    pub(super) fn ends(&self) -> impl Iterator<Item = ObjectName> {
        self.chains().filter(|chain| !is_unfinished(chain)).filter_map(|chain| chain.last().copied())
    }

    /// Returns the ends of the chains that no complete base has replaced.
    pub(super) fn live_ends(&self) -> impl Iterator<Item = ObjectName> {
        let current = self.current().map(|chain| chain[0].chain);
        self.ends().filter(move |end| Some(end.chain) >= current)
    }

    /// Returns the parts of the chains that `owner` has started and not finished.
    pub(super) fn abandoned_by(&self, owner: WriterTerm) -> Vec<ObjectName> {
        self.chains()
            .filter(|chain| chain[0].chain.owner() == owner && is_unfinished(chain))
            .flatten()
            .copied()
            .collect()
    }
}

fn is_unfinished(chain: &[ObjectName]) -> bool {
    chain.iter().all(|object| object.kind == ObjectKind::Part)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listing(names: &[&str]) -> Listing {
        Listing::of(PartitionId(3), &names.iter().map(|name| format!("wal-v1/00003/{name}")).collect::<Vec<_>>())
    }

    #[test]
    fn a_new_chain_follows_every_chain_that_its_leader_has_seen() {
        let writer = |term, node| WriterTerm { node, term };
        let newest = ChainId::after(None, writer(9, 2), 500);
        for (owner, epoch) in [(writer(9, 2), 0), (writer(9, 3), 0), (writer(10, 1), 0), (writer(1, 7), 1)] {
            let next = ChainId::after(Some(newest), owner, 100);
            assert!(next > newest, "{next:?}");
            assert_eq!((next.owner(), next.epoch), (owner, epoch));
        }
    }

    #[test]
    fn the_newest_chain_with_a_complete_base_is_current() {
        let older = ["e0-s7-00000000-u7-n1-t9.base", "e0-s7-00000001-u8-n1-t9.segment"];
        let part = "e0-s5-00000000-u9-n2-t10.part";
        let base = "e0-s5-00000001-u9-n2-t10.base";
        let term = |names: &[&str]| listing(names).current().map(|chain| chain[0].chain.term);
        assert_eq!(term(&[older[0], older[1], part]), Some(9));
        assert_eq!(term(&[older[0], older[1], base]), Some(9), "a part is missing");
        assert_eq!(term(&[older[0], older[1], part, base]), Some(10));
        assert_eq!(term(&[part]), None);
        assert_eq!(term(&[older[1]]), Some(9), "the missing base must be reported");
    }

    #[test]
    fn other_objects_are_ignored() {
        let found = listing(&["notes.txt", "e0-s7-0-u7-n1-t9.base", "x/e0-s7-00000000-u7-n1-t9.base", PROTECTION]);
        assert!(found.objects.is_empty() && found.is_protected);
    }
}
