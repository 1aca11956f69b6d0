//! The decoded rows that the page cache keeps in place of their pages. `reader/excerpt.rs` decides when.

use std::ops::Range;

use hashbrown::HashMap;
use pharos_model::TimestampMs;

use crate::read::SampleColumns;
use crate::start_timestamps;

/// The floats of some rows of a file.
#[derive(Clone, Debug, Default)]
pub(super) struct Excerpt {
    /// The place of each row in the columns below.
    rows: HashMap<u32, Range<u32>>,
    ts: Vec<TimestampMs>,
    values: Vec<f64>,
    /// Empty unless the rows have aggregates.
    left_out: Vec<i64>,
}

impl Excerpt {
    /// Appends the floats of a row to `out`.
    pub(super) fn read(&self, row: u32, out: &mut SampleColumns) -> Result<(), String> {
        let span = self.rows.get(&row).ok_or_else(|| format!("row {row} was not selected"))?;
        let span = span.start as usize..span.end as usize;
        start_timestamps::append(&mut out.left_out, out.ts.len(), self.left_out.get(span.clone()).unwrap_or_default());
        out.ts.extend_from_slice(&self.ts[span.clone()]);
        out.values.extend_from_slice(&self.values[span]);
        Ok(())
    }

    /// Adds a row that begins at `start` in `from`, and ends with it.
    pub(super) fn push(&mut self, row: u32, from: &SampleColumns, start: usize) {
        let before = self.ts.len();
        self.ts.extend_from_slice(&from.ts[start..]);
        self.values.extend_from_slice(&from.values[start..]);
        start_timestamps::append(&mut self.left_out, before, from.left_out.get(start..).unwrap_or_default());
        start_timestamps::complete(&mut self.left_out, self.ts.len());
        self.rows.insert(row, before as u32..self.ts.len() as u32);
    }

    pub(super) fn rows(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn samples(&self) -> usize {
        self.ts.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let values = self.ts.capacity() + self.values.capacity() + self.left_out.capacity();
        self.rows.allocation_size() + values * size_of::<f64>()
    }
}
