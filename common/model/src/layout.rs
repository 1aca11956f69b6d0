//! The partitions over which the series of a tenant are spread. See `docs/adr/0036-tenant-layouts.md`.
//!
//! Invariant: removing a partition from a layout moves only the series of that partition. The partitions that hold a
//! tenant's data therefore form a layout that finds all of it, which replaces a layout that was lost.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::labels::LabelSet;
use crate::matcher::{MatchOp, Matcher};
use crate::partition::{PartitionId, TargetKey, fixed_target, pick, series_key, spread_key, target_key};
use crate::tenant::TenantId;

/// Assigns the series of a tenant to partitions. Stored data depends on the result, so it must never change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// The number of partitions that the cluster uses in the [era](crate::Era) of this layout.
    count: u16,
    shard: Option<Arc<[u16]>>,
    spread: Option<Arc<[SpreadTarget]>>,
}

/// A target whose series are hashed one by one, instead of sharing a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SpreadTarget {
    pub job: String,
    /// `None` for all instances of the job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<String>,
}

/// Selects the series that a layout assigns to one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeriesFilter {
    pub layout: Layout,
    pub partition: u16,
}

impl SpreadTarget {
    pub fn covers(&self, job: &str, instance: &str) -> bool {
        self.job == job && self.instance.as_ref().is_none_or(|own| own == instance)
    }

    /// Returns whether a series of this target may satisfy the matchers.
    pub(crate) fn may_match(&self, matchers: &[Matcher]) -> bool {
        // Regular expressions are not run, because compiling one can be expensive.
        let allows = |matcher: &Matcher, value: &str| match matcher.op {
            MatchOp::NotEqual => matcher.value != value,
            _ => matcher.single_value().is_none_or(|only| only == value),
        };
        matchers.iter().all(|matcher| match (matcher.name.as_str(), &self.instance) {
            ("job", _) => allows(matcher, &self.job),
            ("instance", Some(own)) => allows(matcher, own),
            _ => true,
        })
    }
}

impl SeriesFilter {
    pub fn accepts(&self, tenant: &TenantId, labels: &LabelSet) -> bool {
        self.layout.of_series(tenant, labels).0 == self.partition
    }
}

impl Layout {
    /// Returns layout 0, which uses all `count` partitions as [`crate::partition::of_series`] does.
    pub fn all(count: u16) -> Self {
        Self { count, shard: None, spread: None }
    }

    /// Returns the layout on the partitions of `shard`, or `None` unless they are ascending, below `count`, and at
    /// least one. Without a shard, it returns layout 0.
    pub fn new(count: u16, shard: Option<Arc<[u16]>>) -> Option<Self> {
        let is_valid = |shard: &[u16]| shard.is_sorted_by(|a, b| a < b) && shard.last().is_some_and(|it| *it < count);
        shard.as_deref().is_none_or(is_valid).then_some(Self { count, shard, spread: None })
    }

    /// Returns the layout on the same shard in another era. The shard may have partitions that were added after it.
    pub(crate) fn in_era(&self, count: u16, spread: Option<Arc<[SpreadTarget]>>) -> Self {
        // A single partition has all series in every era, and equal layouts are cheaper to read.
        if self.only().is_some() { self.clone() } else { Self { count, shard: self.shard.clone(), spread } }
    }

    /// Returns a number above that of every partition of this layout.
    pub fn cluster_partitions(&self) -> u16 {
        self.shard().and_then(<[u16]>::last).map_or(self.count, |last| self.count.max(last + 1))
    }

    /// Returns the partitions, unless this is layout 0.
    pub fn shard(&self) -> Option<&[u16]> {
        self.shard.as_deref()
    }

    pub fn width(&self) -> u16 {
        self.shard().map_or(self.count, |shard| shard.len() as u16)
    }

    /// Returns the partitions in ascending order.
    pub fn partitions(&self) -> impl ExactSizeIterator<Item = PartitionId> + use<> {
        let shard = self.shard.clone();
        (0..self.width()).map(move |at| PartitionId(shard.as_ref().map_or(at, |shard| shard[usize::from(at)])))
    }

    pub fn contains(&self, partition: PartitionId) -> bool {
        self.shard().map_or(partition.0 < self.count, |shard| shard.contains(&partition.0))
    }

    pub fn of_series(&self, tenant: &TenantId, labels: &LabelSet) -> PartitionId {
        self.only().unwrap_or_else(|| {
            let target = self.spread.as_ref().and_then(|_| labels.get("job").zip(labels.get("instance")));
            let is_spread = target.is_some_and(|(job, instance)| self.spreads(job, instance));
            self.of_key(if is_spread { spread_key(tenant, labels) } else { series_key(tenant, labels) })
        })
    }

    /// Returns the partition whose leader scrapes the target with these labels, whether or not it is spread.
    pub fn of_scrape_target(&self, tenant: &TenantId, labels: &LabelSet) -> PartitionId {
        self.of_target_key(TargetKey::new(tenant, labels))
    }

    /// Like [`Self::of_scrape_target`], for a caller that has not kept the labels.
    pub fn of_target_key(&self, key: TargetKey) -> PartitionId {
        self.of_key(key.0)
    }

    /// Returns the only partition that can contain series that satisfy the matchers, or `None` if several can.
    pub fn of_matchers(&self, tenant: &TenantId, matchers: &[Matcher]) -> Option<PartitionId> {
        self.only().or_else(|| fixed_target(matchers).and_then(|(job, instance)| self.of_target(tenant, job, instance)))
    }

    /// Returns the partition that has all series of a target, or `None` if the target is spread.
    pub fn of_target(&self, tenant: &TenantId, job: &str, instance: &str) -> Option<PartitionId> {
        (!self.spreads(job, instance)).then(|| self.of_key(target_key(tenant, job, instance)))
    }

    /// Returns the targets that only one of two layouts spreads.
    pub(crate) fn rehashed_targets<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a SpreadTarget> {
        let in_either = self.spread().iter().chain(other.spread());
        in_either.filter(|target| self.spread().contains(target) != other.spread().contains(target))
    }

    /// Returns whether both layouts assign each series that satisfies the matchers to the same partition.
    pub(crate) fn agrees_with(&self, other: &Self, matchers: &[Matcher]) -> bool {
        (self.count, &self.shard) == (other.count, &other.shard)
            && !self.rehashed_targets(other).any(|target| target.may_match(matchers))
    }

    pub(crate) fn spread(&self) -> &[SpreadTarget] {
        self.spread.as_deref().unwrap_or_default()
    }

    fn spreads(&self, job: &str, instance: &str) -> bool {
        self.spread().iter().any(|target| target.covers(job, instance))
    }

    /// Returns the partitions to which this layout can assign a key that `other` assigns to `partition`.
    pub(crate) fn overlapping(&self, other: &Self, partition: PartitionId) -> Vec<PartitionId> {
        if self.count == other.count {
            return vec![partition];
        }
        if self.shard.is_some() {
            return self.partitions().collect();
        }
        // Both layouts cut the range of keys into equal pieces.
        let own = u32::from(self.count);
        let others = u32::from(other.count);
        let at = u32::from(partition.0);
        (at * own / others..((at + 1) * own).div_ceil(others)).map(|at| PartitionId(at as u16)).collect()
    }

    fn only(&self) -> Option<PartitionId> {
        self.shard().filter(|shard| shard.len() == 1).map(|shard| PartitionId(shard[0]))
    }

    /// Rendezvous hashing, in which the partition of layout 0 always ranks first.
    fn of_key(&self, key: u64) -> PartitionId {
        let first = pick(key, self.count);
        let Some(shard) = self.shard().filter(|shard| !shard.contains(&first.0)) else { return first };
        let rank = |partition: &u16| twox_hash::XxHash64::oneshot(key, &partition.to_le_bytes());
        shard.iter().copied().max_by_key(rank).map_or(first, PartitionId)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::partition;

    fn target(instance: &str) -> LabelSet {
        LabelSet::from_pairs([("__name__", "up"), ("instance", instance), ("job", "node")])
    }

    fn on(shard: impl IntoIterator<Item = u16>) -> Option<Layout> {
        Layout::new(24, Some(shard.into_iter().collect()))
    }

    #[test]
    fn the_hashes_and_partitions_of_series_are_pinned() {
        let bucket = LabelSet::from_pairs([("__name__", "a_bucket"), ("le", "1"), ("path", "/")]);
        let pinned: [(&str, LabelSet, u64, [u16; 3]); 4] = [
            ("anonymous", target("localhost:9100"), 0x61cf_7f08_f66b_15d8, [9, 391, 2]),
            ("team-a", target("localhost:9100"), 0x6232_efce_22a6_615b, [9, 392, 2]),
            ("team-a", target("db:9100"), 0x9081_78aa_50ad_0e65, [13, 578, 3]),
            ("anonymous", bucket, 0x1d4b_af80_9f5e_76bd, [2, 117, 2]),
        ];
        let layouts = [Layout::all(24), Layout::all(1024), on([2, 3, 5, 19]).unwrap()];
        for (tenant, labels, key, partitions) in pinned {
            let tenant = TenantId::new(tenant).unwrap();
            assert_eq!(series_key(&tenant, &labels), key, "{labels}");
            assert_eq!(layouts.each_ref().map(|layout| layout.of_series(&tenant, &labels).0), partitions, "{labels}");
            assert_eq!(partition::of_series(&tenant, &labels, 24).0, partitions[0]);
        }
    }

    #[test]
    fn invalid_shards_are_rejected() {
        assert_eq!([on([]), on([24]), on([2, 1]), on([1, 1])], [None, None, None, None]);
    }

    #[test]
    fn targets_spread_evenly_over_a_shard() {
        let layout = on(0..3).unwrap();
        let mut counts = [0; 3];
        for instance in 0..3000 {
            counts[usize::from(layout.of_series(&TenantId::anonymous(), &target(&instance.to_string())).0)] += 1;
        }
        assert!(counts.iter().all(|count| (900..1100).contains(count)), "{counts:?}");
    }

    proptest! {
        #[test]
        fn the_partitions_with_data_find_every_series(
            shard in prop::option::of(prop::collection::btree_set(0..24u16, 1..12)),
            instances in prop::collection::vec(any::<u32>(), 1..12),
        ) {
            let tenant = TenantId::anonymous();
            let lost = shard.and_then(on).unwrap_or(Layout::all(24));
            let home = |instance: &u32| lost.of_series(&tenant, &target(&instance.to_string()));
            let derived = on(instances.iter().map(|instance| home(instance).0).collect::<BTreeSet<_>>()).unwrap();
            for instance in &instances {
                let name = instance.to_string();
                let matchers = [Matcher::equal("job", "node"), Matcher::equal("instance", name.as_str())];
                prop_assert!(lost.contains(home(instance)));
                prop_assert_eq!(derived.of_series(&tenant, &target(&name)), home(instance));
                prop_assert_eq!(derived.of_matchers(&tenant, &matchers), Some(home(instance)));
            }
        }
    }
}
