//! Plans an import from the metadata of its blocks. It reads no file and contacts no server.

use std::collections::BTreeSet;

use pharos_model::duration::format_ms;
use pharos_model::{BlockSpan, LabelSet, TimestampMs};
use pharos_storage::downsample::RESOLUTIONS_MS;
use pharos_tsdb_block::Block;

use super::replica_labels::ReplicaLabel;
use crate::spans::Spans;

/// Anything shorter is the time between two scrapes, because a block may end with its last sample.
pub(super) const GAP_MIN_MS: i64 = 60_000;
const DAY_MS: i64 = 24 * 3600 * 1000;

/// The selected blocks, ordered by resolution, by replica, and then by time.
#[derive(Debug)]
pub(super) struct Plan {
    pub blocks: Vec<PlannedBlock>,
    pub replica_labels: Vec<ReplicaLabel>,
}

#[derive(Debug)]
pub(super) struct PlannedBlock {
    pub block: Block,
    /// The external labels that its series get.
    pub labels: LabelSet,
    /// The external labels that are removed.
    pub replica: LabelSet,
    /// The part of the block that `--since` and `--until` select.
    pub selected: BlockSpan,
}

/// A time of one set of external labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Period {
    pub span: BlockSpan,
    /// The finest resolution that its blocks have, or `None` for a gap between the blocks.
    pub resolution_ms: Option<i64>,
}

impl PlannedBlock {
    pub(super) fn span(&self) -> BlockSpan {
        BlockSpan::new(self.block.meta.min_time, self.block.meta.max_time)
    }

    pub(super) fn is_raw(&self) -> bool {
        self.resolution_ms() == 0
    }

    pub(super) fn resolution_ms(&self) -> i64 {
        self.block.meta.resolution_ms()
    }

    /// Returns whether the blocks give their series the same labels, and have a time in common.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.span().start_ms < other.span().end_ms
            && other.span().start_ms < self.span().end_ms
            && self.labels == other.labels
    }
}

impl Plan {
    pub(super) fn new(blocks: Vec<Block>, replica_labels: &[ReplicaLabel], times: BlockSpan) -> Self {
        let is_replica = |name: &str| replica_labels.iter().any(|label| label.name == name);
        let planned = |block: Block| {
            let external = LabelSet::from_pairs(block.meta.external_labels());
            PlannedBlock {
                labels: external.filter(|name| !is_replica(name)),
                replica: external.filter(is_replica),
                selected: BlockSpan {
                    start_ms: block.meta.min_time.max(times.start_ms),
                    end_ms: block.meta.max_time.min(times.end_ms),
                },
                block,
            }
        };
        let mut blocks: Vec<_> = blocks.into_iter().map(planned).collect();

        let mut replica_labels = replica_labels.to_vec();
        for ReplicaLabel { name, of_blocks, .. } in &mut replica_labels {
            of_blocks.extend(blocks.iter().filter_map(|planned| planned.replica.get(name)).map(str::to_owned));
        }

        blocks.retain(|planned| planned.selected.start_ms < planned.selected.end_ms);
        blocks.sort_by_cached_key(|planned| (planned.resolution_ms(), planned.replica.clone(), planned.span()));
        Self { blocks, replica_labels }
    }

    pub(super) fn label_sets(&self) -> BTreeSet<&LabelSet> {
        self.blocks.iter().map(|planned| &planned.labels).collect()
    }

    /// Returns the periods in order.
    pub(super) fn periods(&self, labels: &LabelSet) -> Vec<Period> {
        let mut periods = Vec::new();
        let mut finer = Spans::default();
        for resolution_ms in resolutions_ms() {
            let times = self.times(labels, resolution_ms);
            periods
                .extend(times.without(&finer).iter().map(|span| Period { span, resolution_ms: Some(resolution_ms) }));
            finer = times;
        }
        periods.extend(finer.gaps().iter().map(|span| Period { span, resolution_ms: None }));
        periods.sort_unstable();
        periods
    }

    /// Returns the times that have blocks of this resolution or a finer one.
    fn times(&self, labels: &LabelSet, resolution_ms: i64) -> Spans {
        let blocks = self.blocks.iter().filter(|it| it.labels == *labels && it.resolution_ms() <= resolution_ms);
        without_short_gaps(&blocks.map(|it| it.selected).collect())
    }

    /// Returns the blocks of the same replica that have the samples of a block at a finer resolution.
    pub(super) fn finer(&self, of: &PlannedBlock) -> Vec<&PlannedBlock> {
        resolutions_ms().filter(|at_ms| *at_ms < of.resolution_ms()).flat_map(|at_ms| self.copies(of, at_ms)).collect()
    }

    /// Returns those that have them at a coarser resolution.
    pub(super) fn coarser(&self, of: &PlannedBlock) -> Vec<&PlannedBlock> {
        resolutions_ms().filter(|at_ms| *at_ms > of.resolution_ms()).flat_map(|at_ms| self.copies(of, at_ms)).collect()
    }

    fn copies(&self, of: &PlannedBlock, resolution_ms: i64) -> Vec<&PlannedBlock> {
        let is_like =
            |it: &&PlannedBlock| it.resolution_ms() == resolution_ms && it.overlaps(of) && it.replica == of.replica;
        let copies = Vec::from_iter(self.blocks.iter().filter(is_like));
        // After a backfill, blocks of the same time have different samples.
        if of.block.meta.has_sources_in(copies.iter().map(|it| &it.block.meta)) { copies } else { Vec::new() }
    }

    /// Returns the selected times of a block for which its replica has no finer block.
    pub(super) fn finest_times(&self, of: &PlannedBlock) -> Spans {
        Spans::from(of.selected).without(&without_short_gaps(&self.finer(of).iter().map(|it| it.selected).collect()))
    }

    /// Returns a retention that keeps the periods of a resolution for at least another day, if there are any.
    pub(super) fn needed_retention(&self, resolution_ms: i64, now_ms: TimestampMs) -> Option<String> {
        let periods = self.label_sets().into_iter().flat_map(|labels| self.periods(labels));
        let oldest = periods.filter(|period| period.resolution_ms == Some(resolution_ms)).min()?;
        Some(format!("{}d", (now_ms - oldest.span.start_ms).max(0) / DAY_MS + 2))
    }

    /// Returns the flags of a server that keeps each period at its finest resolution.
    pub(super) fn needed_flags(&self, now_ms: TimestampMs) -> Vec<String> {
        let flag = |of_ms: i64| Some(format!("{}={}", retention_flag(of_ms), self.needed_retention(of_ms, now_ms)?));
        resolutions_ms().filter_map(flag).collect()
    }

    /// Returns the labels that may name replicas: blocks of the same time differ in their values, and in none of the
    /// `distinct` ones. Blocks that have a declared replica label are exempt.
    pub(super) fn possible_replica_labels(&self, distinct: &[String]) -> BTreeSet<&str> {
        let undeclared = self.blocks.iter().filter(|planned| planned.replica.is_empty());
        let label_sets = BTreeSet::from_iter(undeclared.map(|planned| &planned.labels));
        let sources = Vec::from_iter(label_sets.into_iter().map(|labels| (labels, self.times(labels, i64::MAX))));

        let mut names = BTreeSet::new();
        for (at, &(ours, ref our_times)) in sources.iter().enumerate() {
            for (theirs, their_times) in &sources[..at] {
                let differing = differing_values(ours, theirs);
                if !differing.iter().any(|name| distinct.iter().any(|it| it.as_str() == *name))
                    && !our_times.within(their_times).is_empty()
                {
                    names.extend(differing);
                }
            }
        }
        names
    }
}

pub(super) fn retention_flag(resolution_ms: i64) -> String {
    match resolution_ms {
        0 => "--storage.tsdb.retention.time".to_owned(),
        _ => format!("--storage.retention.resolution-{}", format_ms(resolution_ms)),
    }
}

/// Returns the labels whose values differ, or none if the sets have different names, as a Ruler and a Prometheus do.
fn differing_values<'a>(ours: &'a LabelSet, theirs: &LabelSet) -> Vec<&'a str> {
    if !ours.iter().map(|label| label.name).eq(theirs.iter().map(|label| label.name)) {
        return Vec::new();
    }
    ours.iter().filter(|label| theirs.get(label.name) != Some(label.value)).map(|label| label.name).collect()
}

fn resolutions_ms() -> impl Iterator<Item = i64> {
    std::iter::once(0).chain(RESOLUTIONS_MS)
}

fn without_short_gaps(spans: &Spans) -> Spans {
    let gaps = spans.gaps();
    spans.with(&gaps.without(&gaps.at_least(GAP_MIN_MS)))
}
