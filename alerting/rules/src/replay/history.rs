//! The interface to the stored samples that a replay reads.

use std::any::Any;
use std::fmt;
use std::ops::Range;

use futures::future::BoxFuture;
use pharos_model::vector::Point;
use pharos_model::{LabelSet, Matcher, TimeRange, TimestampMs};
use tokio::task::coop::consume_budget;

use super::RESIZE_FACTOR;
use super::output::{OutputSeries, Overlay};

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

    /// Returns the raw samples of the matching series, including their staleness markers.
    fn samples(&self, matchers: Vec<Matcher>, range: TimeRange) -> BoxFuture<'_, Result<StoredSamples, ReplayError>>;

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
    /// The matchers of each selector, and the times of the samples that it may read.
    pub windows: Vec<(Vec<Matcher>, Window)>,
}

/// The times of the samples that one evaluation of a selector may read.
#[derive(Clone, Copy, Debug)]
pub enum Window {
    /// Relative to the evaluation time.
    Moving(TimeRange),
    /// The same for all evaluations, because of an `@`.
    Pinned(TimeRange),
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

    pub(super) fn part(self, steps: Range<usize>) -> Self {
        Self { start_ms: self.at(steps.start), count: steps.len(), ..self }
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

#[derive(Debug)]
pub struct StoredSamples {
    pub series: Vec<OutputSeries>,
    /// Keeps the samples charged to the memory budget.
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

/// Divides steps into as few queries as possible. One bad step fails a whole range query, so the parts shrink until the
/// steps that fail are found, and grow again afterwards.
#[derive(Debug)]
pub(super) struct Parts {
    steps: Steps,
    done: usize,
    count: usize,
    count_max: usize,
}

impl Parts {
    pub(super) fn new(steps: Steps, count_max: usize) -> Self {
        Self { steps, done: 0, count: count_max, count_max }
    }

    /// Returns the indexes of the next steps and their result. Only [`ReplayError::Unavailable`] concerns more than one.
    pub(super) async fn next<'a, T>(
        &mut self,
        query: impl Fn(Steps) -> BoxFuture<'a, Result<T, ReplayError>>,
    ) -> Option<(Range<usize>, Result<T, ReplayError>)> {
        while self.done < self.steps.count {
            consume_budget().await;
            let count = self.count.min(self.count_max).min(self.steps.count - self.done);
            let part = self.done..self.done + count;

            match query(self.steps.part(part.clone())).await {
                Err(error @ (ReplayError::Failed(_) | ReplayError::TooLarge(_))) if count > 1 => {
                    self.count = count.div_ceil(RESIZE_FACTOR);
                    if matches!(error, ReplayError::TooLarge(_)) {
                        self.count_max = self.count;
                    }
                }
                result => {
                    (self.done, self.count) = (part.end, if result.is_ok() { count * RESIZE_FACTOR } else { count });
                    return Some((part, result));
                }
            }
        }

        None
    }
}

pub(super) fn selector_text(matchers: &[Matcher]) -> String {
    format!("{{{}}}", matchers.iter().map(Matcher::to_string).collect::<Vec<_>>().join(", "))
}
