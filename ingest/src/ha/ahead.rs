//! A Bloom filter of the series that have had timestamps in the future. It has no bytes while there are none.
//!
//! Its size and its bits are part of format 2 of the elections.

const BYTES: usize = 2_048;

/// Returns the byte and the mask of each bit of a series.
fn bits(series: u64) -> [(usize, u8); 3] {
    [0, 16, 32].map(|shift| (series >> shift) as usize % (BYTES * 8)).map(|bit| (bit / 8, 1 << (bit % 8)))
}

pub(super) fn insert(filter: &mut Vec<u8>, series: u64) {
    filter.resize(BYTES, 0);
    for (at, mask) in bits(series) {
        filter[at] |= mask;
    }
}

pub(super) fn may_contain(filter: &[u8], series: u64) -> bool {
    bits(series).into_iter().all(|(at, mask)| filter.get(at).is_some_and(|byte| byte & mask != 0))
}

pub(super) fn includes(filter: &[u8], other: &[u8]) -> bool {
    filter.len() >= other.len() && filter.iter().zip(other).all(|(own, other)| other & !own == 0)
}

pub(super) fn merge(filter: &mut Vec<u8>, other: &[u8]) {
    if !other.is_empty() {
        filter.resize(BYTES, 0);
        filter.iter_mut().zip(other).for_each(|(own, other)| *own |= other);
    }
}
