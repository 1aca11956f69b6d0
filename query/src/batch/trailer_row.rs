//! Trailer rows, which carry a message within a stream of rows.
//!
//! A trailer is a single row with no presence bit set, which no operator ever sends. Its `labels` column holds the
//! message. The final report of a plan fragment thus travels with its rows, over any transport.

use std::sync::Arc;

use arrow::array::{BinaryArray, BooleanArray, FixedSizeBinaryArray, FixedSizeListArray, Float64Array, RecordBatch};
use arrow::buffer::Buffer;
use datafusion::common::Result;

use super::rows::RowBatch;
use super::schema::{batch_schema, item_field};

/// Returns the final batch of a stream, which carries the message `trailer` instead of series. `steps` is the number of
/// evaluation steps in the stream's schema.
pub fn trailer_row(steps: usize, trailer: &[u8]) -> Result<RecordBatch> {
    let list = i32::try_from(steps).expect("checked by batch_schema");
    let words = i32::try_from(steps.div_ceil(64) * 8).expect("checked by batch_schema");
    let values = Float64Array::from(vec![0.0; steps]);
    let columns = RecordBatch::try_new(
        batch_schema(steps),
        vec![
            Arc::new(BinaryArray::from_vec(vec![trailer])),
            Arc::new(BooleanArray::from(vec![false])),
            Arc::new(FixedSizeBinaryArray::new(words, Buffer::from_vec(vec![0u64; steps.div_ceil(64)]), None)),
            Arc::new(FixedSizeListArray::new(item_field(), list, Arc::new(values), None)),
            Arc::new(BinaryArray::new_null(1)),
        ],
    )?;
    Ok(columns)
}

impl RowBatch {
    /// Returns the message if this batch is the trailer that ends a stream, and `None` if it holds series.
    pub fn as_trailer(&self) -> Option<&[u8]> {
        let first = (self.len() == 1).then(|| self.row(0))?;
        first.present.iter().all(|word| *word == 0).then_some(first.labels)
    }
}
