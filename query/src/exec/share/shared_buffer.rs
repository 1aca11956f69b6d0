//! Batches that some consumers have had and others have not.

use std::sync::Arc;

use datafusion::common::{DataFusionError, Result};

use crate::batch::{RowBatch, RowBuffer};
use crate::exec::context::QueryContext;
use crate::exec::operator_context::OperatorContext;

pub(super) struct SharedBuffer {
    rows: RowBuffer,
    /// Batches that all consumers have had.
    gone: usize,
    consumers: Vec<ReaderState>,
    /// How the evaluation ended.
    end: Option<Result<(), Arc<DataFusionError>>>,
    most: BufferLimit,
    query: Arc<QueryContext>,
}

/// How large it may be while a consumer has not begun.
#[derive(Clone, Copy, Debug)]
pub(super) struct BufferLimit {
    pub bytes: usize,
    pub points: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReaderState {
    NotBegun,
    /// Has had so many batches.
    Reads(usize),
    /// Needs no batch any more, or reads elsewhere.
    Left,
}

impl SharedBuffer {
    /// For so many `consumers`; those that have not begun are left alone when it is larger than `most`.
    pub(super) fn new(consumers: usize, most: BufferLimit, call: &OperatorContext) -> Self {
        Self {
            rows: RowBuffer::new(QueryContext::reserve(&call.task, "shared rows")),
            gone: 0,
            consumers: vec![ReaderState::NotBegun; consumers],
            end: None,
            most,
            query: Arc::clone(&call.query),
        }
    }

    /// Lets a consumer read from here. Not when it was left alone, nor a second time.
    pub(super) fn begin(&mut self, consumer: usize) -> bool {
        let begins = self.consumers[consumer] == ReaderState::NotBegun;
        if begins {
            self.consumers[consumer] = ReaderState::Reads(0);
        }
        begins
    }

    /// The next batch of a consumer, or that there is none; `None` when it is still to be made.
    pub(super) fn next(&mut self, consumer: usize) -> Option<Result<Option<RowBatch>>> {
        let ReaderState::Reads(had) = self.consumers[consumer] else {
            unreachable!("a consumer reads between begin and leave")
        };
        match self.rows.batch(had - self.gone).cloned() {
            Some(batch) => {
                self.consumers[consumer] = ReaderState::Reads(had + 1);
                self.trim();
                Some(Ok(Some(batch)))
            }
            None => match &self.end {
                None => None,
                Some(Ok(())) => Some(Ok(None)),
                Some(Err(error)) => Some(Err(DataFusionError::Shared(Arc::clone(error)))),
            },
        }
    }

    /// Whether [`Self::next`] knows what comes next.
    pub(super) fn has_next(&self, consumer: usize) -> bool {
        matches!(self.consumers[consumer], ReaderState::Reads(had) if had < self.gone + self.rows.len())
            || self.end.is_some()
    }

    /// Takes what the evaluation has made.
    pub(super) fn push(&mut self, made: Result<Option<RowBatch>>) {
        let kept = match made {
            Ok(Some(batch)) => self.keep(&batch),
            Ok(None) => {
                self.end = Some(Ok(()));
                Ok(())
            }
            Err(error) => Err(error),
        };
        if let Err(error) = kept {
            self.end = Some(Err(Arc::new(error)));
        }
    }

    fn keep(&mut self, batch: &RowBatch) -> Result<()> {
        let bytes = self.rows.bytes() + batch.bytes();
        if bytes > self.most.bytes || self.rows.points() + batch.points() > self.most.points {
            self.leave_alone();
        }
        self.pay(batch).or_else(|error| {
            // There may be too much of it elsewhere.
            if self.leave_alone() { self.pay(batch) } else { Err(error) }
        })
    }

    fn pay(&mut self, batch: &RowBatch) -> Result<()> {
        let points = batch.points();
        let paid = self.query.reserve_samples(points).and_then(|()| self.rows.push(batch.clone()));
        if paid.is_err() {
            self.query.release_samples(points);
        }
        paid
    }

    /// Has consumers that have not begun evaluate for themselves. Whether there were any.
    fn leave_alone(&mut self) -> bool {
        let mut found = false;
        for consumer in self.consumers.iter_mut().filter(|consumer| **consumer == ReaderState::NotBegun) {
            *consumer = ReaderState::Left;
            found = true;
        }
        self.trim();
        found
    }

    /// A consumer wants no more.
    pub(super) fn leave(&mut self, consumer: usize) {
        self.consumers[consumer] = ReaderState::Left;
        self.trim();
    }

    /// Drops what no consumer will read.
    fn trim(&mut self) {
        let had = |consumer: &ReaderState| match consumer {
            ReaderState::NotBegun => Some(0),
            ReaderState::Reads(had) => Some(*had),
            ReaderState::Left => None,
        };
        let needed = self.consumers.iter().filter_map(had).min().unwrap_or(usize::MAX);
        while self.gone < needed
            && let Some(batch) = self.rows.pop()
        {
            self.query.release_samples(batch.points());
            self.gone += 1;
        }
    }
}

impl Drop for SharedBuffer {
    fn drop(&mut self) {
        self.query.release_samples(self.rows.points());
    }
}
