//! Merging of rows that have the same label set into one row.

use std::sync::Arc;

use datafusion::common::Result;
use futures::TryStreamExt;
use hashbrown::HashMap;

use super::RowStream;
use super::context::QueryContext;
use super::input::{BatchWriter, once};
use super::keys::Keys;
use super::operator_context::OperatorContext;
use crate::batch::{Row, RowBatch};
use crate::error::QueryError;
use crate::error::fail;
use crate::functions::HistogramSteps;
use crate::plan::Op;

/// The error that Prometheus returns when two series have the same labels after their metric names are dropped.
pub const SAME_LABELSET: &str = "vector cannot contain metrics with the same labelset";

pub(super) fn run(call: OperatorContext) -> Result<RowStream> {
    Ok(once(async move {
        let Op::Merge { strict } = *call.op else { unreachable!("planned as a merge") };
        let mut input = call.rows(0)?;
        let mut merger = RowMerger::new(call.grid.n);
        let reservation = QueryContext::reserve(&call.task, "merge");
        while let Some(batch) = input.try_next().await? {
            call.query.check_deadline()?;
            for row in batch.rows() {
                if strict && merger.contains(row.labels) {
                    return Err(fail(same_labelset()));
                }
                merger.add(row)?;
            }
            reservation.try_resize(merger.bytes())?;
        }
        merger.finish(&call.query)
    }))
}

pub(super) fn same_labelset() -> QueryError {
    QueryError::Execution(SAME_LABELSET.into())
}

/// A collector that merges rows with equal labels, in the order of their first appearance. Two values at the same step
/// are an error.
pub(super) struct RowMerger {
    steps: usize,
    words: usize,
    labels: Keys,
    drop_name: Vec<bool>,
    present: Vec<u64>,
    values: Vec<f64>,
    /// The histograms by row index, for the rows that have any.
    histograms: HashMap<usize, HistogramSteps>,
    histogram_bytes: usize,
}

impl RowMerger {
    pub(super) fn new(steps: usize) -> Self {
        Self {
            steps,
            words: steps.div_ceil(64),
            labels: Keys::default(),
            drop_name: Vec::new(),
            present: Vec::new(),
            values: Vec::new(),
            histograms: HashMap::new(),
            histogram_bytes: 0,
        }
    }

    pub(super) fn contains(&self, labels: &[u8]) -> bool {
        self.labels.find(labels).is_some()
    }

    /// Adds a row, merging it with an earlier row that has the same labels.
    pub(super) fn add(&mut self, row: Row<'_>) -> Result<()> {
        let at = self.slot(row.labels, row.drop_name);
        let present = &mut self.present[at * self.words..(at + 1) * self.words];
        if present.iter().zip(row.present).any(|(own, more)| own & more != 0) {
            return Err(fail(same_labelset()));
        }
        let values = &mut self.values[at * self.steps..(at + 1) * self.steps];
        if present.iter().all(|word| *word == 0) {
            values.copy_from_slice(row.values);
        } else {
            crate::functions::grid::set_steps(row.present).for_each(|step| values[step] = row.values[step]);
        }
        present.iter_mut().zip(row.present).for_each(|(own, more)| *own |= more);
        for (step, histogram) in row.histogram_steps() {
            self.histogram_bytes += histogram.size_bytes();
            self.histograms.entry(at).or_default().set(step, Arc::clone(histogram));
        }
        Ok(())
    }

    fn slot(&mut self, labels: &[u8], drop_name: bool) -> usize {
        let at = self.labels.intern(labels);
        if at == self.drop_name.len() {
            self.drop_name.push(drop_name);
            self.present.resize((at + 1) * self.words, 0);
            self.values.resize((at + 1) * self.steps, 0.0);
        }
        at
    }

    pub(super) fn bytes(&self) -> usize {
        let floats = (self.present.len() + self.values.len()) * 8;
        floats + self.histogram_bytes + self.labels.bytes()
    }

    pub(super) fn finish(self, query: &QueryContext) -> Result<Vec<RowBatch>> {
        let mut output = BatchWriter::new(self.steps);
        for (at, labels) in self.labels.iter().enumerate() {
            query.check_deadline_at(at)?;
            output.builder()?.push(Row {
                labels,
                drop_name: self.drop_name[at],
                present: &self.present[at * self.words..(at + 1) * self.words],
                values: &self.values[at * self.steps..(at + 1) * self.steps],
                histograms: self.histograms.get(&at),
            });
        }
        output.finish()
    }
}
