//! Functions and operators on native histograms, either at one step or over the windows of one series.
//!
//! [`pharos_model::FloatHistogram`] implements the arithmetic. This module adds the PromQL semantics: which operands
//! have a result, which annotations are produced, and how a series with both floats and histograms is handled.

pub(super) mod counts;
pub(super) mod extended;
pub(super) mod last_two;
pub(super) mod over_time;
pub(super) mod rate;
mod samples;
mod steps;

pub mod binary;
pub mod smoothed;
pub mod stats;

pub use binary::Outcome;
pub use samples::{HistogramSamples, SeriesSamples};
pub use stats::HistogramStat;
pub use steps::{HistogramSteps, PointsOut};

use crate::functions::annotations::{self, Operation};
use crate::functions::function_annotation::FunctionAnnotations;
use pharos_model::histogram::add::{Adjustments, IncompatibleSchemas};

/// A sink for annotations about the histograms of one series, with that series' metric name.
pub(super) struct Report<'a> {
    pub(super) annotations: &'a mut FunctionAnnotations,
    pub(super) metric_name: &'a str,
}

impl Report<'_> {
    /// Adds the annotations for combining histograms and returns whether it succeeded. Conflicting reset hints are not
    /// reported here, because callers that combine the histograms of one series handle resets themselves.
    fn combined(&mut self, result: Result<Adjustments, IncompatibleSchemas>, operation: Operation) -> bool {
        match result {
            Ok(settled) => {
                if settled.bounds_reconciled {
                    self.annotations.add(annotations::bounds_reconciled(operation));
                }
                true
            }
            Err(IncompatibleSchemas) => {
                self.mixed_schemas();
                false
            }
        }
    }

    fn mixed_schemas(&mut self) {
        self.annotations.add(annotations::mixed_schemas(self.metric_name));
    }

    pub(super) fn mixed_kinds(&mut self) {
        self.annotations.add(annotations::mixed_kinds(self.metric_name));
    }
}
