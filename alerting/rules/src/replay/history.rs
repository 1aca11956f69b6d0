//! The interface to the stored samples that a replay reads.

use std::any::Any;
use std::fmt;

use futures::future::BoxFuture;
use pharos_model::vector::Point;
use pharos_model::{LabelSet, Matcher, TimestampMs};

use super::output::Overlay;

/// The stored samples of a tenant.
pub trait History: fmt::Debug + Send + Sync {
    fn inputs(&self, expression: &str) -> Result<Inputs, String>;

    /// Evaluates an expression at each step, with the series of `overlay` in place of the stored ones. A single step is
    /// evaluated as an instant query.
    fn query<'a>(
        &'a self,
        expression: &'a str,
        steps: Steps,
        overlay: Overlay,
    ) -> BoxFuture<'a, Result<RangeResult, ReplayError>>;

    /// Returns the most that [`Self::reserve`] can grant.
    fn memory_bytes_max(&self) -> usize;

    /// Sets the memory that the replay is charged for, in addition to that of its queries.
    fn reserve(&self, bytes: usize) -> Result<(), ReplayError>;
}

/// What an expression reads.
#[derive(Debug)]
pub struct Inputs {
    /// The matchers of each selector, and how many milliseconds before the evaluation time it reads.
    pub selectors: Vec<(Vec<Matcher>, i64)>,
    /// Whether a range query would give other results than instant queries, as with `@ end()`.
    pub needs_instant_queries: bool,
}

/// Evenly spaced times. There is at least one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Steps {
    pub start_ms: TimestampMs,
    pub interval_ms: i64,
    pub count: usize,
}

impl Steps {
    pub fn at(self, step: usize) -> TimestampMs {
        self.start_ms + step as i64 * self.interval_ms
    }

    pub fn end_ms(self) -> TimestampMs {
        self.at(self.count - 1)
    }
}

#[derive(Debug)]
pub struct RangeResult {
    pub series: Vec<LabelSet>,
    /// The elements at each step, with their indexes in `series`.
    pub steps: Vec<Vec<(usize, Point)>>,
    /// Keeps the result charged to the memory budget.
    pub memory: Box<dyn Any + Send>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    /// The expression fails on the data of at least one step.
    #[error("{0}")]
    Failed(String),
    /// A limit is exceeded, which fewer steps may avoid.
    #[error("{0}")]
    TooLarge(String),
    /// The failure says nothing about the rule, and a later attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
}
