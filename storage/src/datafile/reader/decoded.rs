//! Open pages, and access to their rows.

use std::ops::Range;

use super::super::page::DecompressedPage;
use super::super::page::values::Values;
use super::super::schema::{DEF_VALUE, SampleColumn};
use super::{RowPosition, WantedSamples};

/// Number of values decoded at a time when they are only passed to a callback. This many fit into the L1 cache.
const PIECE_VALUES: usize = 2048;

/// An open page of a sample column, read one row at a time. Ascending order is fastest.
#[derive(Debug)]
pub(super) struct RowPage<V: Values> {
    pub(super) page: usize,
    column: SampleColumn,
    first_row: u32,
    open: DecompressedPage<V>,
    /// The values of the row that was read last.
    row: Vec<V::Value>,
}

/// The list value of one row in one column.
#[derive(Debug)]
pub(super) struct List<'a, V> {
    /// The non-null elements.
    pub(super) values: &'a [V],
    /// The definition level of each element, or `None` if no element is null.
    def: Option<&'a [u8]>,
}

impl<V: Values> RowPage<V> {
    pub(super) fn new(column: SampleColumn, position: RowPosition, open: DecompressedPage<V>) -> Self {
        let RowPosition { page, first_row } = position;
        Self { page, column, first_row, open, row: Vec::new() }
    }

    pub(super) fn row(&mut self, row: u32) -> Result<List<'_, V::Value>, String> {
        let range = self.values_of(row)?;
        self.row.clear();
        self.open.values.read(range, &mut self.row).map_err(|error| error.to_string())?;
        Ok(List { values: &self.row, def: self.open.rows.def_of((row - self.first_row) as usize) })
    }

    pub(super) fn append_row(&mut self, row: u32, out: &mut Vec<V::Value>) -> Result<(), String> {
        let range = self.values_of(row)?;
        self.open.values.read(range, out).map_err(|error| error.to_string())
    }

    /// Passes the requested values of a row to `take` and decodes no others. The row must have a value for every
    /// sample.
    pub(super) fn wanted(
        &mut self,
        row: u32,
        wanted: &WantedSamples,
        mut take: impl FnMut(&[V::Value]),
    ) -> Result<(), String> {
        let all = self.values_of(row)?;
        wanted.check(all.len())?;
        let end = all.start + wanted.kept.end;
        for start in (all.start + wanted.kept.start..end).step_by(PIECE_VALUES) {
            self.row.clear();
            let piece = start..end.min(start + PIECE_VALUES);
            self.open.values.read(piece, &mut self.row).map_err(|error| error.to_string())?;
            take(&self.row);
        }
        Ok(())
    }

    fn values_of(&self, row: u32) -> Result<Range<usize>, String> {
        let i = (row - self.first_row) as usize;
        if i >= self.open.rows.len() {
            return Err(format!("row {row} is not in its page of {}", self.column.path()));
        }
        Ok(self.open.rows.values_of(i))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.open.memory_bytes() + self.row.capacity() * size_of::<V::Value>()
    }
}

impl<'a, V> List<'a, V> {
    /// Returns the list of a row that lacks this column.
    pub(super) fn none() -> Self {
        Self { values: &[], def: None }
    }

    /// Returns the number of elements, including nulls.
    pub(super) fn len(&self) -> usize {
        self.def.map_or(self.values.len(), <[u8]>::len)
    }

    /// Returns whether the element at `position` is non-null.
    pub(super) fn has(&self, position: usize) -> bool {
        match self.def {
            Some(def) => def.get(position).is_some_and(|level| i16::from(*level) == DEF_VALUE),
            None => position < self.values.len(),
        }
    }
}
