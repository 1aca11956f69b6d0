//! A slow reference evaluator, written for this test directly from the semantics of PromQL. It has no plan and no
//! kernels, and shares only the syntax tree and the data model with the engine.
//!
//! Every node is evaluated over a whole [`Grid`], to rows with one optional value per step. That is necessary because
//! some rules span several steps: the parameter of `topk`, series that collide after their names are dropped, and the
//! flag for delayed name removal. Anything that is defined per step is implemented per step. See [`rows::assemble`].
//!
//! Most of the evaluator handles only floats. Data with native histograms is evaluated by [`native`] instead.

mod aggregate;
mod arithmetic;
mod binary;
mod buckets;
mod date;
mod instant;
mod labels;
mod matching;
pub(crate) mod native;
mod notes;
mod pick;
mod range;
mod rate;
mod rows;
mod scalar;
mod select;
mod windows;

use std::cell::{Cell, RefCell};

use pharos_model::{LabelSet, TimestampMs};
use pharos_promql::ast::{ExprKind, UnaryOp};
use pharos_promql::{Expr, ValueType};

pub(crate) use self::notes::Remarks;
use self::rows::{Grid, Row, Rows};
use crate::data::Series;

/// The error for two series with identical labels.
pub(crate) const SAME_LABELSET: &str = "vector cannot contain metrics with the same labelset";

/// The inputs of a query other than its expression and data.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
    /// The step, or `None` for an instant query.
    pub step_ms: Option<i64>,
    pub lookback_ms: i64,
    pub subquery_step_ms: i64,
    /// Whether metric names are dropped at the end of the query instead of immediately.
    pub delayed_names: bool,
    /// Whether the data has native histograms.
    pub native: bool,
}

/// The errors with which a query may fail. There can be several, because it is unspecified which of two failing
/// operands is reported.
#[derive(Clone, Debug)]
pub(crate) struct Rejection(pub Vec<String>);

pub(crate) type Result<T> = std::result::Result<T, Rejection>;

/// Series and their samples.
pub(crate) type Matrix = Vec<(LabelSet, Vec<(TimestampMs, f64)>)>;

/// The result of an evaluation.
#[derive(Debug)]
pub(crate) struct QueryResult {
    pub value: Result<Matrix>,
    pub remarks: Remarks,
    /// Whether the result depends on something that PromQL leaves unspecified, such as the year of a date far out of
    /// range.
    pub is_open: bool,
}

/// Evaluates an expression over series in the order given.
pub(crate) fn evaluate(expr: &Expr, series: &[Series], settings: Settings) -> QueryResult {
    let plain = Plain { series, settings, remarks: RefCell::default(), is_open: Cell::new(false) };
    let grid = settings.grid();
    let value = match expr.value_type() {
        ValueType::Vector if settings.native => plain.native_result(expr, &grid),
        ValueType::Scalar => plain.scalar(expr, &grid).map(|values| rows::samples(vec![Row::of_scalar(values)], &grid)),
        ValueType::Matrix => plain.range_vector(expr, &grid).and_then(|vector| vector.samples_at(settings.start_ms)),
        _ => plain.vector(expr, &grid).and_then(rows::finish).map(|rows| rows::samples(rows, &grid)),
    };
    QueryResult { value, remarks: plain.remarks.into_inner(), is_open: plain.is_open.get() }
}

impl Settings {
    /// Returns the steps of the query.
    fn grid(&self) -> Grid {
        match self.step_ms {
            None => Grid { start_ms: self.start_ms, step_ms: 1, steps: 1 },
            Some(step_ms) => Grid::covering(self.start_ms, self.end_ms, step_ms),
        }
    }

    /// Returns the value of `step()`.
    fn step_secs(&self) -> f64 {
        match self.step_ms {
            Some(step_ms) if self.start_ms != self.end_ms => step_ms as f64 / 1000.0,
            _ => 0.0,
        }
    }
}

/// The state of one evaluation.
struct Plain<'a> {
    series: &'a [Series],
    settings: Settings,
    remarks: RefCell<Remarks>,
    is_open: Cell<bool>,
}

impl Plain<'_> {
    /// Evaluates an instant vector at each step.
    fn vector(&self, expr: &Expr, grid: &Grid) -> Result<Rows> {
        match &expr.kind {
            ExprKind::Vector(selector) => self.selector(selector, grid),
            ExprKind::Call(call) => self.call(call, expr, grid),
            ExprKind::Aggregate(aggregate) => self.aggregate(aggregate, grid),
            ExprKind::Binary(binary) => self.binary(binary, grid),
            ExprKind::Unary(unary) => {
                let rows = self.vector(&unary.expr, grid)?;
                match unary.op {
                    UnaryOp::Plus => Ok(rows),
                    UnaryOp::Minus => self.negate(rows),
                }
            }
            ExprKind::Paren(inner) => self.vector(inner, grid),
            other => unreachable!("no instant vector: {other:?}"),
        }
    }

    fn negate(&self, mut rows: Rows) -> Result<Rows> {
        for row in &mut rows {
            self.rename(row);
            row.values.iter_mut().flatten().for_each(|value| *value = -*value);
        }
        if self.settings.delayed_names { Ok(rows) } else { rows::merge(rows) }
    }

    /// Marks the result as unspecified. See [`QueryResult::is_open`].
    fn leave_open(&self) {
        self.is_open.set(true);
    }
}

impl Rejection {
    fn new(text: impl Into<String>) -> Self {
        Self(vec![text.into()])
    }
}

/// Returns both results, or all their errors.
fn both<A, B>(left: Result<A>, right: Result<B>) -> Result<(A, B)> {
    match (left, right) {
        (Ok(left), Ok(right)) => Ok((left, right)),
        (Err(Rejection(mut left)), Err(Rejection(right))) => {
            left.extend(right);
            Err(Rejection(left))
        }
        (Err(refusal), _) | (_, Err(refusal)) => Err(refusal),
    }
}

/// Returns all results, or all their errors.
fn all<T>(results: impl Iterator<Item = Result<T>>) -> Result<Vec<T>> {
    let mut done = Vec::new();
    let mut reasons = Vec::new();
    for result in results {
        match result {
            Ok(value) => done.push(value),
            Err(Rejection(more)) => reasons.extend(more),
        }
    }
    if reasons.is_empty() { Ok(done) } else { Err(Rejection(reasons)) }
}
