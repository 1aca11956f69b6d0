//! The typed plan of a query. It describes what to compute, independently of data, clocks and DataFusion.
//!
//! [`crate::lower`] builds a plan from a syntax tree, the passes in this module rewrite it, and [`crate::exec`] binds
//! it to a grid of evaluation times and runs it. The parser has checked the types, durations are in milliseconds, and
//! functions such as `start()` and `end()` are resolved to numbers.
//!
//! Nodes do not store their grid, so a pass may move subtrees freely. The query's grid applies to all nodes except
//! those below an [`Op::RangeOverSubquery`], which has its own grid, and below an [`Op::Repeat`], which has one step.
//!
//! A scalar is a vector of one row without labels that has a value at every step ([`Shape::Scalar`]).

pub mod arithmetic;
pub(crate) mod classic;
mod estimate;
mod explain;
pub mod names;
pub mod op;
pub mod passes;
pub mod time;

pub use estimate::PlanEstimate;
pub use names::NameRule;
pub use op::{
    AggregateKind, DatePart, FloatBits, Grouping, HistogramCall, InfoCall, MapFunction, Matching, Op, Param, RangeCall,
    Read, Relabel, ScalarFunction, Scan, Selector, SetOp, SharedPlan, SortBy, TopKKind,
};
use pharos_promql::Span;
pub use time::{STEPS_MAX, SubqueryWindow, TimeShift};

/// The shape of a node's output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Shape {
    /// One row without labels, with a value at each step.
    Scalar,
    /// Any number of rows.
    Vector,
}

/// One node with its inputs.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    pub op: Op,
    pub inputs: Vec<Plan>,
    pub shape: Shape,
    /// The span of the query text that warnings point to.
    pub span: Span,
}

/// A whole query.
#[derive(Clone, Debug, PartialEq)]
pub enum Query {
    /// A scalar, or a vector at each step.
    Rows(Plan),
    /// A string literal.
    Text(String),
    /// A range selector that is evaluated once and returns raw samples.
    Raw { selector: Selector, range: RawRange, span: Span },
    /// A subquery that is evaluated once and returns the result of its inner plan at the subquery's own evaluation
    /// times.
    Subquery { window: SubqueryWindow, inner: Plan },
}

/// The window of a range selector whose raw samples are returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RawRange {
    pub range_ms: i64,
    pub selection: crate::functions::Selection,
    pub lookback_ms: i64,
}

impl RawRange {
    /// A sentinel lookback that makes a plain range selector include staleness markers. Plain selectors do not
    /// otherwise use the lookback, and no query has a lookback of 0.
    pub const WITH_MARKERS: i64 = 0;
}

impl Plan {
    pub fn vector(op: Op, inputs: Vec<Plan>, span: Span) -> Self {
        Self { op, inputs, shape: Shape::Vector, span }
    }

    pub fn scalar(op: Op, inputs: Vec<Plan>, span: Span) -> Self {
        Self { op, inputs, shape: Shape::Scalar, span }
    }

    pub fn constant(value: f64, span: Span) -> Self {
        Self::scalar(Op::Constant(FloatBits(value)), Vec::new(), span)
    }

    /// Returns the value if the plan is a constant scalar.
    pub fn as_constant(&self) -> Option<f64> {
        match self.op {
            Op::Constant(value) => Some(value.0),
            _ => None,
        }
    }

    /// Returns whether the order of the rows is significant and must be preserved in the result of an instant query.
    pub fn is_ordered(&self) -> bool {
        match &self.op {
            Op::Sort(_) => true,
            Op::AggregateK { kind, .. } => matches!(kind, TopKKind::Topk | TopKKind::Bottomk),
            Op::Map { .. }
            | Op::Relabel(_)
            | Op::Merge { .. }
            | Op::Repeat
            | Op::Share(_)
            | Op::Match { .. }
            | Op::Set { .. } => self.inputs[0].is_ordered(),
            _ => false,
        }
    }
}
