//! Assigns series to the shards that send them.
//!
//! Invariant: a series has one shard throughout a cycle, which keeps its samples in order. It may have another in the
//! next cycle, which begins after all requests have ended.

use std::collections::HashMap;

use pharos_model::labels::iter_encoded;
use twox_hash::XxHash3_64;

/// The maximum number of series in a cycle that are grouped by labels. Further series are spread by their hash.
const GROUPED_SERIES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct Sharding {
    /// The names in `shard_by_labels`.
    names: Vec<String>,
    /// The number of series of a group after which the next shard gets them, so that a large group uses all shards.
    stripe_series: u64,
    /// The number of series so far, by the hash of their group's labels.
    group_sizes: HashMap<u64, u64>,
    /// The number that selects the shard of each grouped series, by the hash of the series.
    keys: HashMap<u64, u64>,
    group_labels: Vec<u8>,
}

impl Sharding {
    pub(crate) fn new(names: Vec<String>, stripe_series: usize) -> Self {
        let stripe_series = stripe_series.max(1) as u64;
        Self { names, stripe_series, group_sizes: HashMap::new(), keys: HashMap::new(), group_labels: Vec::new() }
    }

    pub(crate) fn begin_cycle(&mut self) {
        self.group_sizes.clear();
        self.keys.clear();
    }

    /// Returns the index of the shard for a series, given its labels before and after relabelling.
    pub(crate) fn shard_of(&mut self, stored: &[u8], sent: &[u8], shards: usize) -> usize {
        let hash = XxHash3_64::oneshot(stored);
        let key = self.grouped_key(hash, sent).unwrap_or(hash);
        (key % shards.max(1) as u64) as usize
    }

    fn grouped_key(&mut self, series_hash: u64, labels: &[u8]) -> Option<u64> {
        if self.names.is_empty() {
            return None;
        }
        if let Some(key) = self.keys.get(&series_hash) {
            return Some(*key);
        }

        self.group_labels.clear();
        for label in iter_encoded(labels) {
            if self.names.iter().any(|name| name.as_bytes() == label.name) {
                self.group_labels.extend_from_slice(label.encoded);
            }
        }
        if self.group_labels.is_empty() || self.keys.len() >= GROUPED_SERIES_MAX {
            return None;
        }

        let group_hash = XxHash3_64::oneshot(&self.group_labels);
        let size = self.group_sizes.entry(group_hash).or_default();
        let key = group_hash.wrapping_add(*size / self.stripe_series);
        *size += 1;
        self.keys.insert(series_hash, key);
        Some(key)
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::LabelSet;

    use super::*;

    #[test]
    fn a_group_fills_one_shard_after_another_and_its_series_stay_there() {
        let mut sharding = Sharding::new(vec!["job".to_owned()], 2);
        let sent = LabelSet::from_pairs([("job", "a"), ("other", "b")]);
        let shards =
            ["v", "w", "x", "y", "z", "v", "x"].map(|stored| sharding.shard_of(stored.as_bytes(), sent.as_bytes(), 8));
        assert_eq!(shards.map(|shard| (shard + 8 - shards[0]) % 8), [0, 0, 1, 1, 2, 0, 1]);

        let without = LabelSet::from_pairs([("other", "b")]);
        let by_hash = Sharding::new(Vec::new(), 2).shard_of(b"u", without.as_bytes(), 1000);
        assert_eq!(sharding.shard_of(b"u", without.as_bytes(), 1000), by_hash);
    }
}
