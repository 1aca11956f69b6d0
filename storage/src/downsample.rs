//! Copies of data files with fewer samples, for queries of months and years.
//!
//! Of each series and window the last sample is kept, as it was scraped, and those around each reset of a counter: whoever reads them
//! as if they were all sees the newest sample at each window's end, and every reset. Beside each stands what the others said: how many there were, their
//! sum, the least and the greatest ([`Aggregates`](crate::datafile::Aggregates)). A window ends with its last millisecond: `(end - resolution, end]`, as that of a
//! range selector. A counter does not fall between two of them, so the least is the first; with its time, that is all that `rate` needs.
//!
//! Copies are made where data files are compacted ([`crate::compact`]), of the rows that are open there.
//!
//! Invariant: each sample is stood for once, by one of its own window.

mod series;

/// Resolutions of the copies that are made of each compacted file, ascending. Each divides the next.
pub const RESOLUTIONS_MS: [i64; 2] = [300_000, 3_600_000];

pub(crate) use series::{Downsampled, window_end};

#[cfg(test)]
mod tests;
