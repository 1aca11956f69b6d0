//! Open pages, and where in them each row is.

use std::ops::Range;

use bytes::Bytes;

use super::super::page::values::Values;
use super::super::page::{DecompressedPage, PageMetadata};
use super::super::schema::{DEF_VALUE, SampleColumn};
use super::{RowPosition, WantedSamples};

/// Values that are decoded at a time where they are only looked at: they stay in the first-level cache.
const PIECE_VALUES: usize = 2048;

/// A page of a sample column, from which row after row is read: cheapest in ascending order.
#[derive(Debug)]
pub(super) struct RowPage<V: Values> {
    pub(super) page: usize,
    column: SampleColumn,
    first_row: u32,
    open: DecompressedPage<V>,
    /// The values of the row that was read last.
    row: Vec<V::Value>,
}

/// The list of a row.
#[derive(Debug)]
pub(super) struct List<'a, V> {
    /// Those that are there.
    pub(super) values: &'a [V],
    /// Definition level of each element; `None` when all are there.
    def: Option<&'a [u8]>,
}

impl<V: Values> RowPage<V> {
    pub(super) fn open(
        column: SampleColumn,
        position: RowPosition,
        mark: PageMetadata,
        bytes: Bytes,
    ) -> Result<Self, String> {
        let RowPosition { page, first_row } = position;
        let open = DecompressedPage::new(column, bytes, mark.rows).map_err(|error| error.to_string())?;
        Ok(Self { page, column, first_row, open, row: Vec::new() })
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

    /// Lets `take` see the wanted values of a row that has one for each sample. No others are decoded.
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
    /// A list that is not there.
    pub(super) fn none() -> Self {
        Self { values: &[], def: None }
    }

    /// Its elements, those that are not there included.
    pub(super) fn len(&self) -> usize {
        self.def.map_or(self.values.len(), <[u8]>::len)
    }

    /// Whether the element at a position is there.
    pub(super) fn has(&self, position: usize) -> bool {
        match self.def {
            Some(def) => def.get(position).is_some_and(|level| i16::from(*level) == DEF_VALUE),
            None => position < self.values.len(),
        }
    }
}
