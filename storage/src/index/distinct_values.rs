//! A mergeable cardinality sketch (k minimum values) that counts the distinct label values across several indexes.

use twox_hash::XxHash64;

/// Number of hashes kept per label. Fewer values are counted exactly, and more are estimated to within about 3%.
const HASHES_MAX: usize = 1024;

/// The smallest hashes of the counted values, ascending. Hashes are uniformly distributed, so their density gives the
/// total count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DistinctValues(Vec<u64>);

impl DistinctValues {
    /// Builds a sketch from the hashes that another node sent.
    pub fn from_hashes(mut hashes: Vec<u64>) -> Self {
        hashes.sort_unstable();
        hashes.dedup();
        hashes.truncate(HASHES_MAX);
        Self(hashes)
    }

    pub fn into_hashes(self) -> Vec<u64> {
        self.0
    }

    pub(super) fn insert(&mut self, value: &str) {
        let hash = XxHash64::oneshot(0, value.as_bytes());
        if self.0.len() == HASHES_MAX && self.0.last().is_some_and(|last| hash >= *last) {
            return;
        }
        if let Err(at) = self.0.binary_search(&hash) {
            self.0.insert(at, hash);
            self.0.truncate(HASHES_MAX);
        }
    }

    /// Merges the sketch of another index. Values in both are counted once.
    pub fn merge(&mut self, other: Self) {
        self.0.extend(other.0);
        *self = Self::from_hashes(std::mem::take(&mut self.0));
    }

    pub fn count(&self) -> u64 {
        match self.0.last() {
            Some(last) if self.0.len() == HASHES_MAX => {
                let part_of_all = *last as f64 / u64::MAX as f64;
                ((HASHES_MAX - 1) as f64 / part_of_all).round() as u64
            }
            _ => self.0.len() as u64,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    fn of(values: Range<u32>) -> DistinctValues {
        let mut distinct = DistinctValues::default();
        values.for_each(|value| distinct.insert(&value.to_string()));
        distinct
    }

    fn together(parts: [Range<u32>; 2]) -> u64 {
        let [mut all, more] = parts.map(of);
        all.merge(more);
        all.count()
    }

    #[test]
    fn values_that_both_have_count_once() {
        assert_eq!(together([0..300, 200..1000]), 1000);
        assert_eq!(together([0..3, 0..3]), 3);
        assert_eq!(together([0..0, 0..0]), 0);
    }

    #[test]
    fn many_values_are_counted_nearly() {
        for count in [2_000, 100_000] {
            let found = together([0..count / 2 + 500, count / 2..count]) as f64;
            assert!((found / f64::from(count) - 1.0).abs() < 0.1, "{found} for {count}");
        }
    }
}
