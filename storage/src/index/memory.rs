//! The memory that an index needs, and the labels that are responsible for it.

use std::collections::{BTreeMap, HashSet};

use pharos_model::Matcher;
use pharos_model::labels::METRIC_NAME;

use super::{Entry, Index, PairId, Postings, Slot};

// The two constants below, and the formula that uses them, are part of the format of append records with a ceiling.
/// The charge for each label of a series: its pair number and its entry in the postings.
const LABEL_BYTES: usize = 6;
/// The charge for each distinct label pair, apart from its text.
const PAIR_BYTES: usize = 40;

/// Number of series from which the label with the most values is determined.
const SAMPLED_SERIES_MAX: usize = 1_000;

impl Index {
    /// Returns the charge for the labels of the live series. Leftovers of removed series do not count, because they
    /// differ between replicas.
    pub(crate) fn charged_bytes(&self) -> usize {
        let labels = self.label_pairs.len() - self.dead_labels;
        let text = self.pairs.live_bytes();
        labels * LABEL_BYTES + self.pairs.live_len() * PAIR_BYTES + text + text / 8
    }

    /// Estimates the allocated memory, including the leftovers of removed series.
    pub(crate) fn allocated_bytes(&self) -> usize {
        self.pairs.allocated_bytes()
            + self.postings.capacity() * size_of::<Postings>()
            + self.label_pairs.capacity() * LABEL_BYTES
            + self.entries.capacity() * size_of::<Entry>()
            + self.free_slots.capacity() * size_of::<Slot>()
            + self.by_labels.allocation_size()
    }

    /// Returns the label that has the most distinct values in a sample of the metric's series, or `None` if the metric
    /// has no series.
    pub(crate) fn most_varied_label(&self, metric: &str) -> Option<&str> {
        let series = self.select(&[Matcher::equal(METRIC_NAME, metric)]);
        // High slots tend to hold the newest series.
        let sampled = series.iter().rev().take(SAMPLED_SERIES_MAX);
        let pairs: HashSet<PairId> = sampled.flat_map(|slot| self.pairs_of(Slot(slot))).collect();
        let mut values = BTreeMap::<&str, usize>::new();
        for pair in pairs {
            *values.entry(self.pairs.name(pair)).or_default() += 1;
        }
        values.into_iter().max_by_key(|&(_, count)| count).map(|(name, _)| name)
    }

    /// Returns the metric with the most series, and the label that varies most among them. If there are more metrics
    /// than that metric has series, the names themselves are what varies, and the label is `__name__`.
    pub(crate) fn largest_metric(&self) -> Option<(&str, &str)> {
        let names = self.pairs.of_name(METRIC_NAME);
        let sizes = names.iter().map(|&pair| (self.postings[pair as usize].len(), PairId(pair)));
        let (series, largest) = sizes.max().filter(|(series, _)| *series > 0)?;
        let metric = self.pairs.value(largest);
        Some((metric, if names.len() as u64 > series { METRIC_NAME } else { self.most_varied_label(metric)? }))
    }
}
