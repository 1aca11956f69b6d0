//! The results cache for range queries. Results are cached as extents of consecutive steps, so that a repeated query
//! computes only the new steps.
//!
//! [`input_range`] decides what can be cached, [`extents`] splits and joins extents, and [`store`] holds them within a
//! size limit. All three are pure. [`crate::engine`] evaluates the missing steps and asks the source which samples have
//! changed ([`crate::source::SeriesSource::track_changes`]).
//!
//! Invariant: an extent equals the result of a query for just its steps, as long as no sample that those steps depend
//! on changes.

pub mod extents;
pub mod input_range;
pub mod metrics;
pub mod store;

pub use extents::{Extent, Steps};
pub use input_range::{InputRange, is_of_each_step, reach_of};
pub use metrics::{Metrics, Outcome};
pub use store::{Entry, ExtentStore, Key};
