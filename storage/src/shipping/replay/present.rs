//! Finds out which shipped samples a live head has already, so that they need not pass through the Raft log again.

use std::collections::HashMap;
use std::hash::BuildHasher;

use pharos_model::{LabelSet, TimeRange, TimestampMs};

use crate::head::HeadSelection;
use crate::read::SampleColumns;

/// The series of a live head in one window.
pub(super) struct PresentSeries {
    selection: HeadSelection,
    /// Positions in `selection` by the hash of their labels. A collision only causes a series to be replayed.
    positions: HashMap<u64, usize>,
    samples: SampleColumns,
}

impl PresentSeries {
    pub(super) fn new(selection: HeadSelection) -> Self {
        let mut positions = HashMap::with_capacity(selection.len());
        for at in 0..selection.len() {
            positions.insert(positions.hasher().hash_one(selection.labels(at)), at);
        }
        Self { selection, positions, samples: SampleColumns::default() }
    }

    /// Returns whether the head has a readable sample of this series for each shipped timestamp.
    pub(super) fn has_all(&mut self, labels: &LabelSet, shipped: &SampleColumns) -> bool {
        let Some(&at) = self.positions.get(&self.positions.hasher().hash_one(labels)) else { return false };
        self.selection.labels(at) == *labels
            && self.selection.read(at, TimeRange::ALL, &mut self.samples).is_ok()
            && includes(&self.samples.ts, &shipped.ts)
            && includes(&self.samples.histogram_ts, &shipped.histogram_ts)
    }
}

/// Both lists are ascending.
fn includes(all: &[TimestampMs], part: &[TimestampMs]) -> bool {
    let mut rest = all.iter();
    part.iter().all(|wanted| rest.any(|ts| ts == wanted))
}
