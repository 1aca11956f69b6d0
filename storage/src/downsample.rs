//! Downsampled data files, for queries over months and years.
//!
//! For each series and window, the last raw sample is kept, as are the samples on both sides of each counter reset, and
//! of each change of a state such as `up`. A reader that treats them as raw data therefore sees the newest sample at the
//! end of each window, and every reset.
//! Each kept sample also has the count, sum, minimum and maximum of the samples that it represents
//! ([`Aggregates`](crate::datafile::Aggregates)). A window is `(end - resolution, end]`, like the range of a range
//! selector. A counter never decreases between two kept samples, so the minimum is also the first value. With the time
//! of that value, `rate` has all it needs.
//!
//! Downsampled files are written during compaction ([`crate::compact`]), from the rows that it has already decoded.
//!
//! Invariant: each raw sample is represented exactly once, by a sample of its own window.

mod series;

pub(crate) use series::Downsampled;
pub use series::{has_counter_name, may_be_counter, window_end};

pub use crate::read::{ESTIMATE_REACH_WINDOWS, RESOLUTIONS_MS};

#[cfg(test)]
mod tests;
