//! The past periods in which the cluster could not store samples. Nodes remember them for minutes, and a backfill needs
//! them for as long as the samples around them exist.

use pharos_model::{Periods, TimeRange};
use serde::{Deserialize, Serialize};

/// Maximum number of outages. Beyond it, the oldest is forgotten.
const OUTAGES_MAX: usize = 1000;

/// Sorted and disjoint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Outages(Vec<Outage>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Outage {
    pub from_ms: i64,
    pub to_ms: i64,
}

impl Outages {
    pub(super) fn periods(&self) -> Periods {
        self.0.iter().map(|outage| TimeRange::new(outage.from_ms, outage.to_ms)).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn record(&mut self, Outage { from_ms, to_ms }: Outage) {
        let mut periods = self.periods();
        periods.insert(TimeRange::new(from_ms, to_ms));
        let newest = &periods[periods.len().saturating_sub(OUTAGES_MAX)..];
        self.0 = newest.iter().map(|range| Outage { from_ms: range.start_ms, to_ms: range.end_ms }).collect();
    }
}
