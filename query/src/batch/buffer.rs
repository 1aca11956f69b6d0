//! A row buffer for operators that need their entire input.

use std::collections::VecDeque;

use datafusion::common::Result;
use datafusion::execution::memory_pool::MemoryReservation;

use super::rows::{Row, RowBatch};

/// Buffered batches, charged to the query's memory pool.
#[derive(Debug)]
pub struct RowBuffer {
    batches: VecDeque<RowBatch>,
    reservation: MemoryReservation,
    points: u64,
}

/// The position of a row in a [`RowBuffer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RowId {
    batch: u32,
    row: u32,
}

impl RowBuffer {
    pub fn new(reservation: MemoryReservation) -> Self {
        Self { batches: VecDeque::new(), reservation, points: 0 }
    }

    /// Appends a batch. Fails if the query's memory limit is reached.
    pub fn push(&mut self, batch: RowBatch) -> Result<()> {
        self.reservation.try_grow(batch.bytes())?;
        self.points += batch.points();
        self.batches.push_back(batch);
        Ok(())
    }

    /// Removes and returns the oldest batch. This invalidates all row IDs.
    pub fn pop(&mut self) -> Option<RowBatch> {
        let batch = self.batches.pop_front()?;
        self.reservation.shrink(batch.bytes());
        self.points -= batch.points();
        Some(batch)
    }

    /// Returns the number of buffered batches.
    pub fn len(&self) -> usize {
        self.batches.len()
    }

    pub fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Returns the `i`th oldest batch.
    pub fn batch(&self, i: usize) -> Option<&RowBatch> {
        self.batches.get(i)
    }

    /// Returns the number of bytes reserved in the memory pool.
    pub fn bytes(&self) -> usize {
        self.reservation.size()
    }

    /// Returns an empty reservation for data derived from the rows. It counts against the same limit.
    pub fn reserve_derived(&self) -> MemoryReservation {
        self.reservation.new_empty()
    }

    /// Returns the total number of samples in all rows.
    pub fn points(&self) -> u64 {
        self.points
    }

    pub fn get(&self, id: RowId) -> Row<'_> {
        self.batches[id.batch as usize].row(id.row as usize)
    }

    /// Returns the IDs of all rows in arrival order.
    pub fn ids(&self) -> impl Iterator<Item = RowId> + '_ {
        (0u32..)
            .zip(&self.batches)
            .flat_map(|(batch, rows)| (0..rows.len() as u32).map(move |row| RowId { batch, row }))
    }

    pub fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        self.batches.iter().flat_map(RowBatch::rows)
    }
}
