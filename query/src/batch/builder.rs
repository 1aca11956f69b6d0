//! Builds a batch row by row.

use std::sync::Arc;

use arrow::array::{
    ArrayBuilder, ArrayRef, BinaryBuilder, BooleanBuilder, FixedSizeBinaryArray, FixedSizeListArray, Float64Array,
    RecordBatch,
};
use arrow::buffer::{Buffer, ScalarBuffer};
use arrow::datatypes::SchemaRef;
use datafusion::common::Result;

use super::rows::RowBatch;
use super::schema::{batch_schema, item_field};
use super::{BATCH_BYTES, Row, hist};
use crate::functions::{HistogramSteps, PointsOut, StepWriter};

/// Collects rows until [`BatchBuilder::is_full`]; reusable after [`BatchBuilder::finish`].
#[derive(Debug)]
pub struct BatchBuilder {
    schema: SchemaRef,
    steps: usize,
    words: usize,
    labels: BinaryBuilder,
    label_bytes: usize,
    drop_name: BooleanBuilder,
    present: Vec<u64>,
    values: Vec<f64>,
    histograms: HistogramColumn,
    /// The histograms of the row being built.
    row_histograms: HistogramSteps,
}

/// Builder of the `hist` column. The column is not allocated until the first histogram arrives.
#[derive(Debug, Default)]
struct HistogramColumn {
    column: Option<BinaryBuilder>,
    bytes: usize,
    row: Vec<u8>,
}

impl BatchBuilder {
    pub fn new(steps: usize) -> Self {
        Self {
            schema: batch_schema(steps),
            steps,
            words: steps.div_ceil(64),
            // Do not preallocate, because most batches of short queries are small.
            labels: BinaryBuilder::with_capacity(0, 0),
            label_bytes: 0,
            drop_name: BooleanBuilder::with_capacity(0),
            present: Vec::new(),
            values: Vec::new(),
            histograms: HistogramColumn::default(),
            row_histograms: HistogramSteps::default(),
        }
    }

    /// Calls `write` to fill a new row of floats, in which all presence bits start out clear. The row is discarded if
    /// no bit is set afterwards.
    pub fn push_with<E>(
        &mut self,
        labels: &[u8],
        drop_name: bool,
        write: impl FnOnce(StepWriter<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        self.push_points(labels, drop_name, |mut points| write(points.floats()))
    }

    /// Adds a row like [`BatchBuilder::push_with`], but with both floats and native histograms.
    pub fn push_points<E>(
        &mut self,
        labels: &[u8],
        drop_name: bool,
        write: impl FnOnce(PointsOut<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let bits = self.present.len();
        let floats = self.values.len();
        self.present.resize(bits + self.words, 0);
        self.values.resize(floats + self.steps, 0.0);
        self.row_histograms.clear();

        let present = &mut self.present[bits..];
        let values = &mut self.values[floats..];
        let written = write(PointsOut { present, values, histograms: &mut self.row_histograms });
        if written.is_err() || self.present[bits..].iter().all(|word| *word == 0) {
            self.present.truncate(bits);
            self.values.truncate(floats);
            return written;
        }

        self.histograms.push(self.drop_name.len(), Some(&self.row_histograms), &self.present[bits..]);
        self.labels.append_value(labels);
        self.label_bytes += labels.len();
        self.drop_name.append_value(drop_name);
        Ok(())
    }

    /// Appends a row unchanged. A row with no bit set is skipped.
    pub fn push(&mut self, row: Row<'_>) {
        if row.present.iter().all(|word| *word == 0) {
            return;
        }
        self.present.extend_from_slice(row.present);
        self.values.extend_from_slice(row.values);
        self.histograms.push(self.drop_name.len(), row.histograms, row.present);
        self.labels.append_value(row.labels);
        self.label_bytes += row.labels.len();
        self.drop_name.append_value(row.drop_name);
    }

    pub fn is_empty(&self) -> bool {
        self.present.is_empty()
    }

    /// Returns whether the rows have reached the batch size.
    pub fn is_full(&self) -> bool {
        self.bytes() >= BATCH_BYTES
    }

    /// Returns the size in bytes of the rows added so far.
    pub fn bytes(&self) -> usize {
        (self.present.len() + self.values.len()) * 8 + self.label_bytes + self.histograms.bytes
    }

    /// Returns a batch of all rows added so far and leaves the builder empty.
    pub fn finish(&mut self) -> Result<RowBatch> {
        let words = i32::try_from(self.words * 8).expect("checked by batch_schema");
        let list = i32::try_from(self.steps).expect("checked by batch_schema");
        let present = Buffer::from_vec(std::mem::take(&mut self.present));
        let values = Float64Array::new(ScalarBuffer::from(std::mem::take(&mut self.values)), None);
        let histograms = self.histograms.finish(self.drop_name.len());
        let columns: Vec<ArrayRef> = vec![
            Arc::new(self.labels.finish()),
            Arc::new(self.drop_name.finish()),
            Arc::new(FixedSizeBinaryArray::new(words, present, None)),
            Arc::new(FixedSizeListArray::new(item_field(), list, Arc::new(values), None)),
            histograms,
        ];
        self.label_bytes = 0;
        RowBatch::new(RecordBatch::try_new(Arc::clone(&self.schema), columns)?)
    }
}

impl HistogramColumn {
    /// Appends a row's histograms at the steps set in `present`. `rows` is the number of preceding rows.
    fn push(&mut self, rows: usize, histograms: Option<&HistogramSteps>, present: &[u64]) {
        let histograms = histograms.filter(|histograms| histograms.is_among(present));
        match (histograms, &mut self.column) {
            (None, None) => {}
            (None, Some(column)) => column.append_null(),
            (Some(histograms), column) => {
                self.row.clear();
                hist::encode(histograms, present, &mut self.row);
                self.bytes += self.row.len();
                column.get_or_insert_with(|| nulls(rows)).append_value(&self.row);
            }
        }
    }

    fn finish(&mut self, rows: usize) -> ArrayRef {
        self.bytes = 0;
        Arc::new(self.column.take().unwrap_or_else(|| nulls(rows)).finish())
    }
}

fn nulls(rows: usize) -> BinaryBuilder {
    let mut column = BinaryBuilder::with_capacity(rows, 0);
    column.append_nulls(rows);
    column
}
