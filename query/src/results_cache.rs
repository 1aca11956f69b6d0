//! Answers of range queries, kept by stretches of steps, so that a query that comes again computes only what it has not seen.
//!
//! What may be kept is decided by [`input_range`], how stretches are cut and joined by [`extents`]; [`lru`] is the memory with its limit.
//! All of that is pure. [`crate::engine`] evaluates what is missing, and learns from the source what has changed meanwhile
//! ([`crate::source::SeriesSource::rely`]).
//!
//! Invariant: an extent holds what a query of its steps alone would answer as long as no sample in the reach of its steps changes.

pub mod extents;
pub mod input_range;
pub mod lru;
pub mod metrics;

pub use extents::{Extent, Steps};
pub use input_range::{InputRange, is_of_each_step, reach_of};
pub use lru::{Entry, ExtentLru, Key};
pub use metrics::{Metrics, Outcome};
