//! The replicated record of the shipped objects whose commands a partition has.
//!
//! A leader commits the name of each object to the Raft log before it uploads the object, and a replay commits the
//! chains that it has brought back. Invariant: a replica whose ledger has an object has also applied its commands,
//! because they precede the name in the same log.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use pharos_model::RecordKind;
use pharos_model::binary::{Malformed, Reader, put_varint};

use super::names::{ChainId, ObjectName};

/// Maximum number of chains in a set. A chain is started only once all stored ones are known, so the chains that
/// precede a full set have been replaced many times over.
const CHAINS_MAX: usize = 64;

/// A set of shipped objects. For each chain, it has the objects up to a number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownChains(BTreeMap<ChainId, u32>);

impl KnownChains {
    /// Returns the objects of a chain up to and including `last`.
    pub(super) fn up_to(last: ObjectName) -> Self {
        Self(BTreeMap::from([(last.chain, last.number)]))
    }

    /// Returns whole chains, including the objects that a writer which has lost the store may still add.
    pub(super) fn whole(chains: impl Iterator<Item = ChainId>) -> Self {
        Self(chains.map(|chain| (chain, u32::MAX)).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn newest(&self) -> Option<ChainId> {
        self.0.keys().next_back().copied()
    }

    pub(super) fn contains(&self, name: ObjectName) -> bool {
        match self.0.get(&name.chain) {
            Some(last) => name.number <= *last,
            None => self.0.len() >= CHAINS_MAX && self.0.keys().all(|chain| name.chain < *chain),
        }
    }

    pub(super) fn extend(&mut self, other: &Self) {
        for (chain, number) in &other.0 {
            let last = self.0.entry(*chain).or_default();
            *last = (*last).max(*number);
        }
        while self.0.len() > CHAINS_MAX {
            self.0.pop_first();
        }
    }

    /// Encodes the command that adds these objects to a partition's ledger. Its response is the whole ledger.
    pub(super) fn command(&self) -> Bytes {
        [&[RecordKind::ChainLedger as u8][..], &self.encode()].concat().into()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (chain, last) in &self.0 {
            chain.encode(&mut out);
            put_varint(&mut out, u64::from(*last));
        }
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        const FIELD: &str = "number of a shipped object";
        let mut reader = Reader::new(bytes);
        let mut chains = BTreeMap::new();
        while !reader.is_empty() {
            let chain = ChainId::decode(&mut reader)?;
            chains.insert(chain, reader.varint(FIELD)?.try_into().map_err(|_| Malformed(FIELD))?);
        }
        Ok(Self(chains))
    }
}

/// The ledger of one replica. Releases before protocol version 9 have left it empty.
#[derive(Debug, Default)]
pub struct ChainLedger(Mutex<KnownChains>);

impl ChainLedger {
    /// Applies a command of kind [`RecordKind::ChainLedger`]. A malformed one adds nothing.
    pub fn apply(&self, command: &[u8]) -> Bytes {
        let added = KnownChains::decode(command.get(1..).unwrap_or_default()).unwrap_or_default();
        self.0.lock().extend(&added);
        self.encode().into()
    }

    pub fn get(&self) -> KnownChains {
        self.0.lock().clone()
    }

    pub fn encode(&self) -> Vec<u8> {
        self.0.lock().encode()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        KnownChains::decode(bytes).map(Mutex::new).map(Self)
    }

    pub fn replace(&self, other: Self) {
        *self.0.lock() = other.0.into_inner();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(serial: usize, number: u32) -> ObjectName {
        ObjectName::parse(&format!("e1-s{serial}-{number:08}-u7-n3-t2.segment")).unwrap()
    }

    #[test]
    fn the_kept_command_of_protocol_version_9_is_applied_and_a_late_duplicate_removes_nothing() {
        let kept = include_bytes!("../../testdata/chain-ledger-v1.bin");
        assert_eq!(KnownChains::up_to(name(300, 5)).command(), kept[..]);
        let ledger = ChainLedger::default();
        ledger.apply(kept);
        assert_eq!(ledger.apply(&KnownChains::up_to(name(300, 4)).command()), kept[1..]);
        let known = ChainLedger::decode(&kept[1..]).unwrap().get();
        let names = [name(300, 5), name(300, 6), name(299, 0), name(301, 0)];
        assert_eq!(names.map(|name| known.contains(name)), [true, false, false, false]);
    }

    #[test]
    fn a_full_ledger_forgets_its_oldest_chain_and_still_rejects_newer_ones() {
        let mut known = KnownChains::default();
        (0..=CHAINS_MAX).for_each(|at| known.extend(&KnownChains::up_to(name(2 * at, 0))));
        assert_eq!(known.0.len(), CHAINS_MAX);
        assert_eq!([0, 2, 3, 999].map(|serial| known.contains(name(serial, 0))), [true, true, false, false]);
    }
}
