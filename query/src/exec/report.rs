//! The annotations and statistics that accompany a query's rows.

use super::OperatorStats;
use crate::annotation::Annotation;

/// The annotations and statistics of a query or of one of its fragments.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QueryReport {
    pub annotations: Vec<Annotation>,
    pub samples_read: u64,
    pub samples_peak: u64,
    /// The samples read at each step of the query's grid. Empty unless per-step statistics were requested.
    pub samples_per_step: Vec<u64>,
    /// The statistics of a fragment's operators in pre-order. Empty unless they were requested.
    pub operators: Vec<OperatorStats>,
}

impl QueryReport {
    /// Multiplies the sample counts by `evaluations`, for a subexpression that was evaluated once but occurs that often
    /// in the query.
    pub(crate) fn counting(mut self, evaluations: u32) -> Self {
        self.samples_read *= u64::from(evaluations);
        self.samples_per_step.iter_mut().for_each(|samples| *samples *= u64::from(evaluations));
        self
    }
}
