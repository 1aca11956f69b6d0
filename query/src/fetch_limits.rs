//! Counts the series and bytes that a query selects, against the limits of its tenants.
//!
//! A selection is counted before its samples are read. Each worker checks its own counts and reports them to the
//! coordinator, which checks the sum.

use parking_lot::Mutex;
use pharos_model::scope::{FetchLimit, ReadLimits};

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the query exceeds the limit {key} of limits.yml: it allows {max}, and the query selects at least {used}; use a more specific selector or a shorter time range",
    key = .limit.key()
)]
pub struct FetchLimitError {
    pub limit: FetchLimit,
    pub max: u64,
    pub used: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fetched {
    pub series: u64,
    pub chunk_bytes: u64,
}

#[derive(Debug, Default)]
pub(crate) struct FetchCounter {
    limits: ReadLimits,
    counts: Mutex<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    total: Fetched,
    unreported: Fetched,
}

fn check(limit: FetchLimit, max: Option<u64>, used: u64) -> Result<(), FetchLimitError> {
    max.filter(|max| used > *max).map_or(Ok(()), |max| Err(FetchLimitError { limit, max, used }))
}

impl FetchCounter {
    pub(crate) fn new(limits: ReadLimits) -> Self {
        Self { limits, counts: Mutex::default() }
    }

    pub(crate) fn series(&self) -> u64 {
        self.counts.lock().total.series
    }

    pub(crate) fn limits_bytes(&self) -> bool {
        self.limits.chunk_bytes_max.is_some()
    }

    pub(crate) fn add(&self, more: Fetched) -> Result<(), FetchLimitError> {
        let counts = &mut *self.counts.lock();
        for count in [&mut counts.total, &mut counts.unreported] {
            count.series = count.series.saturating_add(more.series);
            count.chunk_bytes = count.chunk_bytes.saturating_add(more.chunk_bytes);
        }
        check(FetchLimit::Series, self.limits.series_max, counts.total.series)?;
        check(FetchLimit::ChunkBytes, self.limits.chunk_bytes_max, counts.total.chunk_bytes)
    }

    /// Returns what has been added since the last call.
    pub(crate) fn take_unreported(&self) -> Fetched {
        std::mem::take(&mut self.counts.lock().unreported)
    }

    /// Forgets the series, before the query reads the same ones for another time range.
    pub(crate) fn forget_series(&self) {
        self.counts.lock().total.series = 0;
    }
}
