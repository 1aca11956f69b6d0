//! Sorts many label sets.
//!
//! The label sets of a large head do not fit into the CPU cache, and have long common prefixes. Sorting their texts
//! took half of the time of a seal. Each distinct label is therefore ranked once, and the sets are sorted by ranks.

use std::ops::Range;

use hashbrown::HashMap;
use pharos_model::labels::iter_encoded;

/// Sorts `items` by their canonical labels, in the order of [`pharos_model::LabelSet`].
pub(super) fn sort_by_labels<'a, T: Copy>(items: &mut [T], labels_of: impl Fn(&T) -> &'a [u8]) {
    let mut numbers: HashMap<&[u8], u32> = HashMap::new();
    let mut distinct: Vec<(&[u8], &[u8], u32)> = Vec::new();
    let mut labels: Vec<u32> = Vec::new();
    let mut sets: Vec<(Range<usize>, T)> = Vec::with_capacity(items.len());
    for item in items.iter() {
        let start = labels.len();
        for label in iter_encoded(labels_of(item)) {
            let number = numbers.entry(label.encoded).or_insert_with(|| {
                let number = distinct.len() as u32;
                distinct.push((label.name, label.value, number));
                number
            });
            labels.push(*number);
        }
        sets.push((start..labels.len(), *item));
    }
    drop(numbers);

    distinct.sort_unstable();
    let mut ranks = vec![0_u32; distinct.len()];
    for (rank, (_, _, number)) in distinct.into_iter().enumerate() {
        ranks[number as usize] = rank as u32;
    }
    labels.iter_mut().for_each(|label| *label = ranks[*label as usize]);

    sets.sort_unstable_by(|(a, _), (b, _)| labels[a.clone()].cmp(&labels[b.clone()]));
    for (item, (_, sorted)) in items.iter_mut().zip(sets) {
        *item = sorted;
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::LabelSet;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::sort_by_labels;

    proptest! {
        /// Short texts are often prefixes of each other, and their length prefixes are in another order than they are.
        #[test]
        fn the_order_is_that_of_label_sets(pairs in vec(vec(("[ab]{1,2}", "[abé]{1,3}"), 0..4), 0..40)) {
            let sets: Vec<LabelSet> = pairs.into_iter().map(LabelSet::from_pairs).collect();
            let mut found: Vec<&LabelSet> = sets.iter().collect();
            let mut expected = found.clone();
            expected.sort();
            sort_by_labels(&mut found, |set| LabelSet::as_bytes(set));
            prop_assert_eq!(found, expected);
        }
    }
}
