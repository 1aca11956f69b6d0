//! The history of how a cluster assigns series to partitions. See `docs/adr/0040-eras.md`.
//!
//! Sample time is divided into *eras*, and the timestamp of a sample selects the layout that routes it. Eras are only
//! appended, so their numbers are the same on every node, and a sample has one home forever. An era that has no
//! samples yet is cancelled by appending one that starts no later, which leaves it *void*.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::layout::{Layout, SpreadTarget};
use crate::matcher::Matcher;
use crate::partition::PartitionId;
use crate::tenant::TenantId;
use crate::time::{TimeRange, TimestampMs};

/// Maximum number of partitions in a cluster.
pub const PARTITIONS_MAX: u16 = 1024;
/// Maximum number of eras, including the first. A series handle has eight bits for the number of its era.
pub const ERAS_MAX: usize = 256;

/// An era after the first, which lasts until the next one starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Era {
    pub from_ms: TimestampMs,
    pub partitions: u16,
    /// All targets that are spread in this era, by tenant.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub spread: BTreeMap<String, Arc<[SpreadTarget]>>,
}

impl Era {
    pub fn has_layout_of(&self, other: &Self) -> bool {
        (self.partitions, &self.spread) == (other.partitions, &other.spread)
    }
}

/// The eras of a cluster. Era 0 starts at the beginning of time, and has the partitions that the cluster was created
/// with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    founding: u16,
    later: Arc<[Era]>,
}

/// The layouts of one tenant in all eras.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layouts {
    schedule: Schedule,
    tenant: TenantId,
    registered: Layout,
}

/// What a read across eras needs from one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionRead {
    pub partition: PartitionId,
    pub range: TimeRange,
    /// If set, the partition has wanted series only of these jobs.
    pub jobs: Option<BTreeSet<String>>,
}

impl Schedule {
    /// A void era gets the start of the one that replaces it, so that the eras are ordered by time.
    pub fn new(founding: u16, mut later: Arc<[Era]>) -> Self {
        if !later.is_sorted_by_key(|era| era.from_ms) {
            let mut end_ms = TimestampMs::MAX;
            for era in Arc::make_mut(&mut later).iter_mut().rev() {
                end_ms = end_ms.min(era.from_ms);
                era.from_ms = end_ms;
            }
        }
        Self { founding, later }
    }

    /// Returns the schedule of a cluster that has never changed.
    pub fn fixed(partitions: u16) -> Self {
        Self::new(partitions, Arc::default())
    }

    /// Returns the eras after the first.
    pub fn later(&self) -> &Arc<[Era]> {
        &self.later
    }

    pub fn newest_era(&self) -> usize {
        self.later.len()
    }

    /// Returns the number of partitions that can have samples. Those of a void era count, because they may be in the
    /// shard of a tenant.
    pub fn partitions(&self) -> u16 {
        self.later.iter().map(|era| era.partitions).fold(self.founding, u16::max)
    }

    /// Returns an era, which must exist.
    pub fn era(&self, era: usize) -> Era {
        let first = || Era { from_ms: TimestampMs::MIN, partitions: self.founding, spread: BTreeMap::new() };
        era.checked_sub(1).map_or_else(first, |at| self.later[at].clone())
    }

    /// Returns the era in which the newest layout begins.
    pub fn newest_change(&self) -> usize {
        let newest = self.era(self.newest_era());
        let same = self.eras_in(TimeRange::ALL).rev().take_while(|era| self.era(*era).has_layout_of(&newest));
        same.last().unwrap_or_default()
    }

    /// Returns the era that would cancel the newest change, if there is one.
    pub fn cancellation(&self) -> Option<Era> {
        let from_ms = self.later[self.newest_change().checked_sub(1)?].from_ms;
        Some(Era { from_ms, ..self.era(self.era_at(from_ms.saturating_sub(1))) })
    }

    #[inline]
    pub fn era_at(&self, ts: TimestampMs) -> usize {
        self.later.partition_point(|era| era.from_ms <= ts)
    }

    /// Leaves out the eras that are void.
    pub fn eras_in(&self, range: TimeRange) -> impl DoubleEndedIterator<Item = usize> {
        (self.era_at(range.start_ms)..=self.era_at(range.end_ms)).filter(|era| !self.times_of(*era).is_empty())
    }

    /// Returns the sample times of an era, which must exist.
    pub fn times_of(&self, era: usize) -> TimeRange {
        let start_ms = era.checked_sub(1).map_or(TimestampMs::MIN, |at| self.later[at].from_ms);
        TimeRange::new(start_ms, self.later.get(era).map_or(TimestampMs::MAX, |next| next.from_ms - 1))
    }

    /// Returns the layouts of a tenant that uses all partitions.
    pub fn of_wide_tenant(self, tenant: &TenantId) -> Layouts {
        let registered = Layout::all(self.founding);
        self.of_tenant(tenant, registered)
    }

    /// Returns the layouts of a tenant that stays on the shard of `registered`, if that has one.
    pub fn of_tenant(self, tenant: &TenantId, registered: Layout) -> Layouts {
        Layouts { schedule: self, tenant: tenant.clone(), registered }
    }
}

impl Layouts {
    pub fn schedule(&self) -> &Schedule {
        &self.schedule
    }

    /// Returns the layout in an era, which must exist.
    pub fn in_era(&self, era: usize) -> Layout {
        match era.checked_sub(1).map(|at| &self.schedule.later[at]) {
            Some(era) => self.registered.in_era(era.partitions, era.spread.get(self.tenant.as_str()).cloned()),
            None => self.registered.in_era(self.schedule.founding, None),
        }
    }

    pub fn at(&self, ts: TimestampMs) -> Layout {
        self.in_era(self.schedule.era_at(ts))
    }

    /// Returns the layout in the newest era, whose partitions have all of the tenant's samples.
    pub fn newest(&self) -> Layout {
        self.in_era(self.schedule.newest_era())
    }

    /// Returns the first era, and each later one in which the layout differs from that of the era before.
    pub fn changes(&self) -> Vec<(usize, Layout)> {
        let mut changes: Vec<_> = self.schedule.eras_in(TimeRange::ALL).map(|era| (era, self.in_era(era))).collect();
        changes.dedup_by(|later, earlier| later.1 == earlier.1);
        changes
    }

    /// Returns whether all matching samples in `range` are where the layout of `era` would have routed them.
    pub fn is_uniform(&self, era: usize, matchers: &[Matcher], range: TimeRange) -> bool {
        self.schedule
            .eras_in(range)
            .all(|other| other == era || self.in_era(other).agrees_with(&self.in_era(era), matchers))
    }

    /// Returns the jobs that may have matching series, and that are not spread as in `era` during all of `range`.
    pub fn rehashed_jobs(&self, era: usize, matchers: &[Matcher], range: TimeRange) -> BTreeSet<String> {
        let dividing = self.in_era(era);
        let mut jobs = BTreeSet::new();
        for other in self.schedule.eras_in(range).map(|other| self.in_era(other)) {
            let targets = dividing.rehashed_targets(&other).filter(|target| target.may_match(matchers));
            jobs.extend(targets.map(|target| target.job.clone()));
        }
        jobs
    }

    /// Returns the partitions that can have samples in `range` of series that satisfy the matchers.
    pub fn partitions_of(&self, matchers: &[Matcher], range: TimeRange) -> BTreeSet<PartitionId> {
        let mut partitions = BTreeSet::new();
        for layout in self.schedule.eras_in(range).map(|era| self.in_era(era)) {
            match layout.of_matchers(&self.tenant, matchers) {
                Some(only) => partitions.extend([only]),
                None => partitions.extend(layout.partitions()),
            }
        }
        partitions
    }

    /// Returns where to find all samples in `range` of the matching series that the layout of `era` assigns to `home`.
    /// The partitions also have other series, which the reader must skip.
    pub fn reads_of(
        &self,
        era: usize,
        home: PartitionId,
        matchers: &[Matcher],
        range: TimeRange,
    ) -> Vec<PartitionRead> {
        let dividing = self.in_era(era);
        let mut reads = BTreeMap::<PartitionId, PartitionRead>::new();
        for other in self.schedule.eras_in(range).filter(|_| dividing.contains(home)) {
            let layout = self.in_era(other);
            let times = self.schedule.times_of(other);
            let range = TimeRange::new(range.start_ms.max(times.start_ms), range.end_ms.min(times.end_ms));

            let mut add = |partition, jobs: Option<&BTreeSet<String>>| {
                let read = reads.entry(partition).or_insert(PartitionRead { partition, range, jobs: jobs.cloned() });
                read.range = read.range.union(range);
                read.jobs = read.jobs.take().zip(jobs).map(|(own, more)| &own | more);
            };

            if let Some(only) = layout.of_matchers(&self.tenant, matchers) {
                add(only, None);
                continue;
            }

            layout.overlapping(&dividing, home).into_iter().for_each(|partition| add(partition, None));
            let jobs = self.rehashed_jobs_at(&dividing, &layout, home, matchers);
            if !jobs.is_empty() {
                layout.partitions().for_each(|partition| add(partition, Some(&jobs)));
            }
        }

        reads.into_values().collect()
    }

    /// Returns the jobs that may have matching series at `home` in `dividing`, and whose keys differ in `other`.
    fn rehashed_jobs_at(
        &self,
        dividing: &Layout,
        other: &Layout,
        home: PartitionId,
        matchers: &[Matcher],
    ) -> BTreeSet<String> {
        let may_be_at_home = |target: &&SpreadTarget| {
            let only = target.instance.as_ref().and_then(|it| dividing.of_target(&self.tenant, &target.job, it));
            only.is_none_or(|only| only == home) && target.may_match(matchers)
        };
        dividing.rehashed_targets(other).filter(may_be_at_home).map(|target| target.job.clone()).collect()
    }
}
