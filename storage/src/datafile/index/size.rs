//! Divides series among data files before they are written, so that no index exceeds its limit.
//!
//! Invariant: the size that is counted here is at least that of [`super::IndexBuilder::encoded_bytes`], even if some
//! series turn out to have no samples.

use std::ops::Range;

use hashbrown::HashSet;
use pharos_model::labels::{EncodedLabel, iter_encoded};

use super::builder::{NUMBER_BYTES, ROW_BYTES};

/// Divides sorted series into as few runs as keep each index within `bytes_max`. There is always at least one run.
/// `labels_of` returns the canonical labels of a series.
pub(crate) fn divide_series<'a>(
    count: usize,
    labels_of: impl Fn(usize) -> &'a [u8],
    bytes_max: usize,
) -> Vec<Range<usize>> {
    let mut runs = Vec::new();
    let mut start = 0;

    // Most blocks would fit even if their series shared no label, which is much cheaper to find out.
    let bound: usize = (0..count).map(|at| unshared_bytes(labels_of(at))).sum();
    if bound > bytes_max {
        let mut size = IndexSize::default();
        for at in 0..count {
            let labels = labels_of(at);
            size.add(labels);
            // The writer requires room for all labels of a row, whether or not they are new.
            if size.bytes + labels.len() > bytes_max && start < at {
                runs.push(start..at);
                start = at;
                size = IndexSize::default();
                size.add(labels);
            }
        }
    }

    runs.push(start..count);
    runs
}

/// An upper bound on the size of an index.
#[derive(Default)]
struct IndexSize<'a> {
    bytes: usize,
    distinct: HashSet<&'a [u8]>,
    last_row: &'a [u8],
}

impl<'a> IndexSize<'a> {
    fn add(&mut self, labels: &'a [u8]) {
        let has_same_names = iter_encoded(labels).map(|it| it.name).eq(iter_encoded(self.last_row).map(|it| it.name));
        self.last_row = labels;

        self.bytes += ROW_BYTES;
        for label in iter_encoded(labels) {
            // A row has a value id for each label, and column numbers if it begins a run.
            self.bytes += if has_same_names { NUMBER_BYTES } else { 2 * NUMBER_BYTES };
            if self.distinct.insert(label.encoded) {
                self.bytes += dictionary_bytes(label);
            }
        }
    }
}

/// Returns the most that a row can add to an index.
fn unshared_bytes(labels: &[u8]) -> usize {
    ROW_BYTES + iter_encoded(labels).map(|label| 2 * NUMBER_BYTES + dictionary_bytes(label)).sum::<usize>()
}

/// Returns the size of a new value in a new column.
fn dictionary_bytes(label: EncodedLabel<'_>) -> usize {
    label.encoded.len() + 3 * NUMBER_BYTES
}

#[cfg(test)]
mod tests {
    use pharos_model::LabelSet;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::super::{IndexBuilder, RowLayout, RowMetadata};
    use super::divide_series;

    const ROW: RowMetadata = RowMetadata {
        first_ts: 0,
        last_ts: 0,
        samples: 1,
        layout: RowLayout { scale: None, doubles: true, histograms: false, start_timestamps: false, tail_secs: None },
    };

    proptest! {
        #[test]
        fn each_series_is_in_one_run_that_a_writer_accepts(
            pairs in vec(vec(("[a-c]{1,2}", "[ab]{1,3}"), 1..4), 0..60),
            bytes_max in 200_usize..4_000,
        ) {
            let mut sets: Vec<LabelSet> = pairs.into_iter().map(LabelSet::from_pairs).collect();
            sets.sort();
            sets.dedup();

            let runs = divide_series(sets.len(), |at| sets[at].as_bytes(), bytes_max);
            prop_assert!(runs.clone().into_iter().flatten().eq(0..sets.len()));
            for run in runs {
                let mut index = IndexBuilder::default();
                for labels in &sets[run] {
                    prop_assert!(index.encoded_bytes() as usize + labels.as_bytes().len() <= bytes_max);
                    index.push_row(labels, ROW);
                }
                prop_assert!(index.encoded_bytes() as usize <= bytes_max);
            }
        }
    }

    #[test]
    fn a_label_that_all_series_share_is_counted_once() {
        let long = "x".repeat(1_000);
        let series = |id: u32| LabelSet::from_pairs([("id", id.to_string().as_str()), ("long", long.as_str())]);
        let sets: Vec<LabelSet> = (100..200).map(series).collect();
        assert_eq!(divide_series(sets.len(), |at| sets[at].as_bytes(), 10_000).len(), 1);
    }
}
