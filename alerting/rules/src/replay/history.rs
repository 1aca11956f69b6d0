//! The interface to the stored samples that a replay reads.

use std::any::Any;
use std::fmt;
use std::ops::Range;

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

/// Queries stored samples in as few parts as the limits allow, and passes each result with the index of its first step
/// to `take`, in order. A single step that fails is left out.
pub(super) async fn query_in_parts(
    history: &dyn History,
    expression: &str,
    steps: Steps,
    mut take: impl FnMut(usize, RangeResult),
) -> Result<(), ReplayError> {
    let (mut first, mut count) = (0, steps.count);
    while first < steps.count {
        count = count.min(steps.count - first);
        match history.query(expression, steps.part(first..first + count), Overlay::default()).await {
            Ok(result) => take(first, result),
            Err(error @ ReplayError::Unavailable(_)) => return Err(error),
            Err(_) if count > 1 => {
                count = count.div_ceil(super::RESIZE_FACTOR);
                continue;
            }
            Err(_) => {}
        }
        first += count;
    }
    Ok(())
}

pub(super) fn selector_text(matchers: &[Matcher]) -> String {
    format!("{{{}}}", matchers.iter().map(Matcher::to_string).collect::<Vec<_>>().join(", "))
}
