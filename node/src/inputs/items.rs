//! A node's inputs as hashed items. They are spread over buckets, so that nodes exchange only the buckets that differ.
//! The hashes are part of the protocol: see `docs/format/wire.md`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

/// With this many, a hundred targets that have just changed make nodes exchange a tenth of their items.
const BUCKETS: usize = 1024;

/// Something that each node reads or discovers by itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Input {
    /// The targets of this job.
    Targets(Arc<str>),
    /// The rules of this file.
    Rules(Arc<str>),
    RemoteWrite,
    Configuration,
    ExternalLabels,
    TimeZone,
    AlertmanagerConfiguration,
    Templates,
    ExternalAlertmanagers,
}

/// The nodes that must have an item for its work to be done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Owner {
    /// The item is only a setting.
    Nobody,
    LeaderOf(u16),
    EveryLeader,
}

/// A target, a rule, a destination or a setting.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Item {
    pub input: Input,
    pub owner: Owner,
    pub content: u64,
}

/// Items by the hash of their input and name.
pub(super) type Bucket = BTreeMap<u64, Item>;

#[derive(Debug)]
pub(super) struct Items {
    buckets: Vec<Bucket>,
    digests: Vec<u64>,
    /// How often each name has been passed to `add_numbered`, by its hash.
    occurrences: BTreeMap<u64, u64>,
}

impl Default for Items {
    fn default() -> Self {
        Self { buckets: vec![Bucket::new(); BUCKETS], digests: vec![0; BUCKETS], occurrences: BTreeMap::new() }
    }
}

impl Items {
    /// Adds an item. Items with the same name become one, whatever their order.
    pub(super) fn add(&mut self, input: Input, owner: Owner, name: impl Serialize, content: impl Serialize) {
        let id = hash((&input, name));
        self.add_hashed(input, owner, id, hash((id, content)));
    }

    /// Like [`Self::add`], for an item of which only the hashes were kept.
    pub(super) fn add_hashed(&mut self, input: Input, owner: Owner, id: u64, content: u64) {
        let bucket = (id % BUCKETS as u64) as usize;
        let item = self.buckets[bucket].entry(id).or_insert(Item { input, owner, content: 0 });
        item.content = item.content.wrapping_add(content);
        self.digests[bucket] = self.digests[bucket].wrapping_add(content);
    }

    /// Adds an item that is separate work even if an earlier one has the same name.
    pub(super) fn add_numbered(&mut self, input: Input, owner: Owner, name: impl Serialize, content: impl Serialize) {
        let count = self.occurrences.entry(hash((&input, &name))).or_insert(0);
        *count += 1;
        let numbered = (name, *count);
        self.add(input, owner, numbered, content);
    }

    pub(super) fn buckets(&self) -> &[Bucket] {
        &self.buckets
    }

    pub(super) fn total_digest(&self) -> u64 {
        self.digests.iter().copied().fold(0, u64::wrapping_add)
    }

    pub(super) fn digests(&self) -> Vec<u64> {
        self.digests.clone()
    }

    /// Returns the buckets whose digests differ from those of another node, by their number.
    pub(super) fn differing_from(&self, digests: &[u64]) -> BTreeMap<usize, Bucket> {
        let differing = (0..BUCKETS).filter(|bucket| digests.get(*bucket) != self.digests.get(*bucket));
        differing.map(|bucket| (bucket, self.buckets[bucket].clone())).collect()
    }
}

fn hash(value: impl Serialize) -> u64 {
    XxHash3_64::oneshot(&serde_json::to_vec(&value).expect("texts, numbers and lists of them always have a JSON form"))
}

impl fmt::Display for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Targets(job) => return write!(f, "the targets of job {job}"),
            Self::Rules(file) => return write!(f, "the rule file {file}"),
            Self::RemoteWrite => "the remote write destinations",
            Self::Configuration => "the configuration",
            Self::ExternalLabels => "the external labels",
            Self::TimeZone => "the time zone",
            Self::AlertmanagerConfiguration => "the Alertmanager configuration",
            Self::Templates => "the notification templates",
            Self::ExternalAlertmanagers => "the external Alertmanagers",
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use pharos_config::{TargetGroup, load};
    use pharos_fs::InMemory;
    use pharos_ingest::scrape::summary::TargetDigest;
    use pharos_ingest::scrape::target::{RelabelOutcome, targets_of};

    use super::*;

    #[test]
    fn the_digest_of_a_target_is_the_one_that_older_releases_compute() {
        let files = InMemory::new([("/p.yml", "scrape_configs: [{job_name: j}]".to_owned())]);
        let loaded = load(Path::new("/p.yml"), &files, &|_| None).unwrap();
        let group = TargetGroup { targets: vec!["h:1".to_owned()], ..TargetGroup::default() };
        let Ok(RelabelOutcome::Target(target)) = targets_of(&group, &loaded.scrape_configs[0]).remove(0) else {
            panic!("no target")
        };
        let digest = TargetDigest::new("j", &target);

        let mut items = Items::default();
        let name = ("anonymous", [("instance", "h:1"), ("job", "j")]);
        items.add(Input::Targets("j".into()), Owner::Nobody, name, ("http://h:1/metrics", 60_000));
        let ids: Vec<u64> = items.buckets().iter().flat_map(|bucket| bucket.keys().copied()).collect();
        assert_eq!((ids, items.total_digest()), (vec![digest.name], digest.content));
    }
}
