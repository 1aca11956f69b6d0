//! Finds out and logs when the node is too small for its senders, and takes what the series
//! cache needs beyond its share from the queries.

use std::time::Duration;

use pharos_ingest::receive::CacheUsage;
use pharos_memory::{Loan, MemoryBudget};
use tokio::time::Instant;
use tracing::{info, warn};

use crate::connection_limit::ConnectionUsage;

/// The connections are a problem from the first percentage of their limit on, until they fall below the second.
const CROWDED_FROM_PERCENT: usize = 90;
const CROWDED_UNTIL_PERCENT: usize = 80;
/// The series cache is too small if at least this percentage of the samples finds no room in it.
const UNCACHED_PERCENT_MIN: u64 = 1;
/// That is a problem once it has lasted for the first time, until it has not happened for the second. The second spans the
/// usual scrape intervals, because senders may send in bursts.
const MISSES_LAST_MIN: Duration = Duration::from_secs(60);
const MISSES_REMEMBERED_FOR: Duration = Duration::from_secs(150);

#[derive(Debug)]
pub(crate) struct SenderHealth {
    connections: ConnectionUsage,
    is_crowded: bool,
    misses: CacheMisses,
    cache_share_bytes: usize,
    loan: Loan,
}

impl SenderHealth {
    pub(crate) fn new(connections: ConnectionUsage, cache_share_bytes: usize, queries: &MemoryBudget) -> Self {
        Self { connections, is_crowded: false, misses: CacheMisses::default(), cache_share_bytes, loan: queries.loan() }
    }

    /// Returns the current problems, each as the predicate of a sentence.
    pub(crate) fn check(&mut self, cache: CacheUsage) -> Vec<String> {
        self.loan.resize(cache.bytes.saturating_sub(self.cache_share_bytes));
        [self.check_connections(), check_misses(&mut self.misses, cache)].into_iter().flatten().collect()
    }

    fn check_connections(&mut self) -> Option<String> {
        let is_crowded = &mut self.is_crowded;
        let open = usize::try_from(self.connections.open.get()).unwrap_or(0);
        let limit = self.connections.limit;
        let percent = if *is_crowded { CROWDED_UNTIL_PERCENT } else { CROWDED_FROM_PERCENT };
        let was_crowded = std::mem::replace(is_crowded, open * 100 >= limit.saturating_mul(percent));

        match (was_crowded, *is_crowded) {
            (false, true) => warn!(open, limit, "connections are near their limit, at which idle ones are closed"),
            (true, false) => info!(open, limit, "connections are no longer near their limit"),
            _ => {}
        }
        is_crowded.then(|| {
            format!("is near its limit of {limit} connections (--web.max-connections), at which it closes idle ones")
        })
    }
}

fn check_misses(misses: &mut CacheMisses, cache: CacheUsage) -> Option<String> {
    let were_lasting = misses.are_lasting();
    misses.observe(cache, Instant::now());

    match (were_lasting, misses.are_lasting()) {
        (false, true) => warn!(bytes = cache.bytes, "the series cache is too small for the pushed series"),
        (true, false) => info!(bytes = cache.bytes, "the pushed series fit into the series cache again"),
        _ => {}
    }
    let problem = "receives more series than fit into its series cache, which costs CPU time and traffic: give it more \
                   memory, or keep each sender on one node";
    misses.are_lasting().then(|| problem.to_owned())
}

/// Tracks for how long samples have found no room in the series cache.
#[derive(Debug, Default)]
struct CacheMisses {
    before: CacheUsage,
    /// The first and the last time.
    span: Option<(Instant, Instant)>,
}

impl CacheMisses {
    fn observe(&mut self, cache: CacheUsage, now: Instant) {
        let before = std::mem::replace(&mut self.before, cache);
        let uncached = cache.uncached_samples - before.uncached_samples;

        self.span = self.span.filter(|(_, last)| now < *last + MISSES_REMEMBERED_FOR);
        if uncached > 0 && uncached * 100 >= (cache.samples - before.samples) * UNCACHED_PERCENT_MIN {
            self.span = Some((self.span.map_or(now, |(first, _)| first), now));
        }
    }

    fn are_lasting(&self) -> bool {
        self.span.is_some_and(|(first, last)| last >= first + MISSES_LAST_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends 1,000 samples every 30 seconds, of which the given numbers find no room. Returns when that is a problem.
    fn problems<const N: usize>(uncached: [u64; N]) -> [bool; N] {
        let mut misses = CacheMisses::default();
        let mut cache = CacheUsage::default();
        let mut now = Instant::now();
        uncached.map(|uncached| {
            cache.samples += 1_000;
            cache.uncached_samples += uncached;
            now += Duration::from_secs(30);
            misses.observe(cache, now);
            misses.are_lasting()
        })
    }

    #[test]
    fn only_misses_that_are_frequent_and_last_are_a_problem_and_it_ends_after_them() {
        assert_eq!(problems([9, 9, 9, 9]), [false; 4]);
        assert_eq!(problems([500, 0, 0, 0, 0, 500]), [false; 6]);
        assert_eq!(problems([10, 0, 10, 0, 0, 0, 0, 0]), [false, false, true, true, true, true, true, false]);
    }
}
