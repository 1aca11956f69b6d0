//! Plans an import from the metadata of its blocks. It reads no file and contacts no server.
//!
//! Invariant: each time of a set of external labels is taken from one replica. Interleaved samples of two replicas would
//! count twice, and their counters could appear to reset.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::{BlockSpan, LabelSet, TimestampMs};
use pharos_tsdb_block::Block;

use crate::spans::Spans;

/// Anything shorter is the time between two scrapes, because a block may end with its last sample.
pub(super) const GAP_MIN_MS: i64 = 60_000;
const DAY_MS: i64 = 24 * 3600 * 1000;

/// The selected blocks, in the order in which they are imported: by replica, and then by time.
#[derive(Debug)]
pub(super) struct Plan {
    pub blocks: Vec<PlannedBlock>,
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

/// The times of one set of external labels, by the finest resolution that its blocks have.
#[derive(Debug)]
pub(super) struct Periods {
    pub raw: Spans,
    pub downsampled: Spans,
    pub missing: Spans,
}

impl PlannedBlock {
    pub(super) fn span(&self) -> BlockSpan {
        BlockSpan::new(self.block.meta.min_time, self.block.meta.max_time)
    }

    pub(super) fn is_raw(&self) -> bool {
        self.block.meta.resolution_ms() == 0
    }
}

impl Plan {
    pub(super) fn new(blocks: Vec<Block>, replica_labels: &[String], times: BlockSpan) -> Self {
        let is_replica = |name: &str| replica_labels.iter().any(|label| label == name);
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
        blocks.retain(|planned| planned.selected.start_ms < planned.selected.end_ms);
        blocks.sort_by_cached_key(|planned| (planned.replica.clone(), planned.span()));
        Self { blocks }
    }

    pub(super) fn label_sets(&self) -> BTreeSet<&LabelSet> {
        self.blocks.iter().map(|planned| &planned.labels).collect()
    }

    pub(super) fn raw_blocks(&self) -> impl Iterator<Item = &PlannedBlock> {
        self.blocks.iter().filter(|planned| planned.is_raw())
    }

    pub(super) fn periods(&self, labels: &LabelSet) -> Periods {
        let blocks = || self.blocks.iter().filter(|planned| planned.labels == *labels);
        let raw = without_short_gaps(&blocks().filter(|it| it.is_raw()).map(|it| it.selected).collect());
        let all = without_short_gaps(&blocks().map(|it| it.selected).collect());
        Periods { downsampled: all.without(&raw), missing: all.gaps(), raw }
    }

    /// Returns the times at which a replica that comes later in the plan could stand in for a block.
    pub(super) fn fallback(&self, of: &PlannedBlock) -> Spans {
        let later = self.raw_blocks().filter(|other| other.labels == of.labels && other.replica > of.replica);
        without_short_gaps(&later.map(PlannedBlock::span).collect())
    }

    fn oldest_ms(&self) -> Option<TimestampMs> {
        self.raw_blocks().map(|planned| planned.selected.start_ms).min()
    }

    /// Returns a retention that keeps all selected samples for at least another day.
    pub(super) fn needed_retention(&self, now_ms: TimestampMs) -> Option<String> {
        Some(format!("{}d", (now_ms - self.oldest_ms()?).max(0) / DAY_MS + 2))
    }

    /// Returns the labels that are the only difference between blocks of the same time.
    pub(super) fn possible_replica_labels(&self) -> BTreeSet<&str> {
        let mut names = BTreeSet::new();
        let mut seen: BTreeMap<(&str, LabelSet), Spans> = BTreeMap::new();
        let undeclared = self.raw_blocks().filter(|planned| planned.replica.is_empty());
        for labels in BTreeSet::from_iter(undeclared.map(|planned| &planned.labels)) {
            let raw = self.periods(labels).raw;
            for label in labels.iter() {
                let others = seen.entry((label.name, labels.without(label.name))).or_default();
                if !raw.within(others).is_empty() {
                    names.insert(label.name);
                }
                *others = others.with(&raw);
            }
        }
        names
    }
}

/// The times that belong to each replica, by external labels.
#[derive(Debug, Default)]
pub(super) struct Assignment(BTreeMap<LabelSet, BTreeMap<LabelSet, Spans>>);

impl Assignment {
    pub(super) fn assign(&mut self, to: &PlannedBlock, spans: &Spans) {
        let assigned = self.0.entry(to.labels.clone()).or_default().entry(to.replica.clone()).or_default();
        *assigned = assigned.with(spans);
    }

    /// Returns the selected times of a block that belong to no other replica.
    pub(super) fn open_to(&self, planned: &PlannedBlock) -> Spans {
        let replicas = self.0.get(&planned.labels).into_iter().flatten();
        let others = replicas.filter(|(replica, _)| **replica != planned.replica);
        let others: Spans = others.flat_map(|(_, spans)| spans.iter()).collect();
        let selected = Spans::from(planned.selected);
        let open = selected.without(&others);
        if open == selected { open } else { open.at_least(GAP_MIN_MS) }
    }
}

fn without_short_gaps(spans: &Spans) -> Spans {
    let gaps = spans.gaps();
    spans.with(&gaps.without(&gaps.at_least(GAP_MIN_MS)))
}
