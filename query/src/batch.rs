//! The batch format that all operators exchange, with one row per series.
//!
//! | column | type | meaning |
//! |---|---|---|
//! | `labels` | `Binary` | canonical bytes of the label set: identity, group key and join key |
//! | `drop_name` | `Boolean` | the metric name is to be removed when the query ends (delayed name removal) |
//! | `present` | `FixedSizeBinary(8 * ceil(n / 64))` | bit `i` (little-endian words): the series has a value at step `i` |
//! | `values` | `FixedSizeList<Float64>[n]` | value at each step; undefined if the bit is clear or the step holds a histogram |
//! | `hist` | `Binary`, nullable | the native histograms and their steps (see `batch/hist.rs`); null if the row has only floats |
//!
//! `n` is the number of steps on the plan edge. Rows with no bit set are not sent. NaN is an ordinary value and never
//! marks a missing sample. Batches are limited by size, not by row count, to about [`BATCH_BYTES`]. Operators use the
//! typed views in this module and never access Arrow arrays directly.

mod buffer;
mod builder;
pub(crate) mod frames;
mod hist;
mod rows;
mod schema;
mod trailer_row;

pub use buffer::{RowBuffer, RowId};
pub use builder::BatchBuilder;
pub use rows::{Row, RowBatch};
pub use schema::{batch_schema, steps_of};
pub use trailer_row::trailer_row;

/// Size in bytes at which a batch is full and is sent.
pub const BATCH_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests;
