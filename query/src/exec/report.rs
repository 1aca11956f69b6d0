//! What a query has to say besides its rows.

use super::OperatorStats;
use crate::annotation::Annotation;

/// The annotations and counts of a query, or of a part of it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QueryReport {
    pub annotations: Vec<Annotation>,
    pub samples_read: u64,
    pub samples_peak: u64,
    /// For each step of the query's grid; empty when they are not counted.
    pub samples_per_step: Vec<u64>,
    /// What each operator of a part gave, a node before its inputs; empty unless that was asked for.
    pub operators: Vec<OperatorStats>,
}

impl QueryReport {
    /// Where one evaluation stands for several.
    pub(crate) fn counting(mut self, evaluations: u32) -> Self {
        self.samples_read *= u64::from(evaluations);
        self.samples_per_step.iter_mut().for_each(|samples| *samples *= u64::from(evaluations));
        self
    }
}
