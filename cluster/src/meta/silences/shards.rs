//! The map of silences, whose versions share what has not changed. Readers hold on to old versions, so a plain map would
//! be copied for each write, and compared in full to find the change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize, Serializer};

use super::SilenceText;

/// All silences by id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "BTreeMap<String, SilenceText>")]
pub struct Silences {
    /// Ids are random UUIDs, so there are up to 256 shards of similar size. None is empty.
    shards: BTreeMap<Prefix, Arc<Shard>>,
}

/// The first two bytes of an id. Prefixes have the same order as their ids.
type Prefix = [Option<u8>; 2];

#[derive(Debug, PartialEq, Eq)]
struct Shard {
    by_id: BTreeMap<String, Arc<SilenceText>>,
    bytes: usize,
    /// The earliest time after which one of the silences may be deleted.
    keep_until_ms: i64,
}

impl Silences {
    pub fn get(&self, id: &str) -> Option<&SilenceText> {
        self.shards.get(&prefix(id))?.by_id.get(id).map(Arc::as_ref)
    }

    /// Returns the silences in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &SilenceText)> {
        self.shards.values().flat_map(|shard| &shard.by_id).map(|(id, silence)| (id.as_str(), &**silence))
    }

    pub fn len(&self) -> usize {
        self.shards.values().map(|shard| shard.by_id.len()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.shards.is_empty()
    }

    /// Returns the total size of all ids and contents, in bytes.
    pub fn bytes(&self) -> usize {
        self.shards.values().map(|shard| shard.bytes).sum()
    }

    /// Returns the ids of the silences that have been created, changed or deleted since `earlier`.
    pub fn changed_since<'a>(&'a self, earlier: &'a Self) -> BTreeSet<&'a str> {
        let unshared = self.unshared_ids(earlier).chain(earlier.unshared_ids(self));
        unshared.filter(|id| self.get(id) != earlier.get(id)).collect()
    }

    /// Returns the ids in the shards that `other` does not share.
    pub(super) fn unshared_ids<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a str> {
        let is_shared = |prefix, shard| other.shards.get(prefix).is_some_and(|other| Arc::ptr_eq(shard, other));
        let unshared = self.shards.iter().filter(move |(prefix, shard)| !is_shared(*prefix, *shard));
        unshared.flat_map(|(_, shard)| shard.by_id.keys().map(String::as_str))
    }

    /// Adds or replaces silences.
    pub(super) fn extend(&mut self, silences: impl IntoIterator<Item = (String, SilenceText)>) {
        let mut changed = BTreeMap::<Prefix, BTreeMap<_, _>>::new();
        for (id, silence) in silences {
            let prefix = prefix(&id);
            let known = || self.shards.get(&prefix).map(|shard| shard.by_id.clone()).unwrap_or_default();
            changed.entry(prefix).or_insert_with(known).insert(id, Arc::new(silence));
        }
        self.shards.extend(changed.into_iter().map(|(prefix, by_id)| (prefix, Shard::new(by_id))));
    }

    /// Deletes the silences whose retention ends before `before_ms`.
    pub(super) fn forget(&mut self, before_ms: i64) {
        self.shards.retain(|_, shard| {
            if shard.keep_until_ms < before_ms {
                let mut by_id = shard.by_id.clone();
                by_id.retain(|_, silence| silence.keep_until_ms >= before_ms);
                *shard = Shard::new(by_id);
            }
            !shard.by_id.is_empty()
        });
    }
}

impl Shard {
    fn new(by_id: BTreeMap<String, Arc<SilenceText>>) -> Arc<Self> {
        let bytes = by_id.iter().map(|(id, silence)| id.len() + silence.content.len()).sum();
        let keep_until_ms = by_id.values().map(|silence| silence.keep_until_ms).min().unwrap_or(i64::MAX);
        Arc::new(Self { by_id, bytes, keep_until_ms })
    }
}

fn prefix(id: &str) -> Prefix {
    [0, 1].map(|at| id.as_bytes().get(at).copied())
}

impl From<BTreeMap<String, SilenceText>> for Silences {
    fn from(by_id: BTreeMap<String, SilenceText>) -> Self {
        let mut silences = Self::default();
        silences.extend(by_id);
        silences
    }
}

impl Serialize for Silences {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}
