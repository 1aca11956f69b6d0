//! The backlog of shared batches that not all consumers have read yet.

use std::sync::Arc;

use datafusion::common::{DataFusionError, Result};

use crate::batch::{RowBatch, RowBuffer};
use crate::exec::context::QueryContext;
use crate::exec::operator_context::OperatorContext;

pub(super) struct SharedBuffer {
    rows: RowBuffer,
    /// The number of batches that all consumers have read and that were dropped.
    gone: usize,
    consumers: Vec<ReaderState>,
    /// The outcome of the evaluation, once it has finished.
    end: Option<Result<(), Arc<DataFusionError>>>,
    most: BufferLimit,
    query: Arc<QueryContext>,
}

/// The maximum size of the backlog while a consumer has not started.
#[derive(Clone, Copy, Debug)]
pub(super) struct BufferLimit {
    pub bytes: usize,
    pub points: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReaderState {
    NotStarted,
    /// The consumer has read this many batches.
    Reads(usize),
    /// The consumer has finished, or it no longer uses the buffer and evaluates the subexpression on its own.
    Left,
}

impl SharedBuffer {
    /// Creates a buffer for `consumers` consumers. Consumers that have not started are detached when it exceeds `most`.
    pub(super) fn new(consumers: usize, most: BufferLimit, call: &OperatorContext) -> Self {
        Self {
            rows: RowBuffer::new(QueryContext::reserve(&call.task, "shared rows")),
            gone: 0,
            consumers: vec![ReaderState::NotStarted; consumers],
            end: None,
            most,
            query: Arc::clone(&call.query),
        }
    }

    /// Starts a consumer. Returns false if it has already started, or if it must evaluate the subexpression on its own
    /// because the buffer grew too large.
    pub(super) fn begin(&mut self, consumer: usize) -> bool {
        let begins = self.consumers[consumer] == ReaderState::NotStarted;
        if begins {
            self.consumers[consumer] = ReaderState::Reads(0);
        }
        begins
    }

    /// Returns a consumer's next batch or the end of the stream. The outer `None` means that the next batch has not
    /// been produced yet.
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

    /// Returns whether [`Self::next`] would return `Some`.
    pub(super) fn has_next(&self, consumer: usize) -> bool {
        matches!(self.consumers[consumer], ReaderState::Reads(had) if had < self.gone + self.rows.len())
            || self.end.is_some()
    }

    /// Adds the evaluation's next batch, or records its end or error.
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
            self.detach_unstarted();
        }
        self.pay(batch).or_else(|error| {
            // The query may have reached its limits elsewhere, so shrink the backlog and retry.
            if self.detach_unstarted() { self.pay(batch) } else { Err(error) }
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

    /// Detaches the consumers that have not started, so that they evaluate on their own. Returns whether there were
    /// any.
    fn detach_unstarted(&mut self) -> bool {
        let mut found = false;
        for consumer in self.consumers.iter_mut().filter(|consumer| **consumer == ReaderState::NotStarted) {
            *consumer = ReaderState::Left;
            found = true;
        }
        self.trim();
        found
    }

    /// Marks a consumer as finished.
    pub(super) fn leave(&mut self, consumer: usize) {
        self.consumers[consumer] = ReaderState::Left;
        self.trim();
    }

    /// Drops the batches that no consumer still needs.
    fn trim(&mut self) {
        let had = |consumer: &ReaderState| match consumer {
            ReaderState::NotStarted => Some(0),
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
