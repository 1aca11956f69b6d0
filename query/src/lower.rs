//! Lowering of a syntax tree into a plan. It resolves times and durations, decides where metric names are dropped, and
//! chooses an operator for each node.
//!
//! Lowering is pure and reads neither the clock nor any data. The parser must have type-checked the tree.

mod aggregate;
mod binary;
mod buckets;
mod call;
mod duration;
mod info;
mod resolve;
mod selector;
mod unique;

use pharos_model::TimestampMs;
use pharos_promql::ast::{ExprKind, UnaryOp};
use pharos_promql::{Expr, ValueType};

use self::buckets::Buckets;
pub(crate) use self::resolve::resolve_times;
use crate::annotation::Annotation;
use crate::error::QueryError;
use crate::plan::{MapFunction, NameRule, Op, Plan, Query, Shape};

/// Everything that a plan depends on besides the expression.
#[derive(Clone, Debug)]
pub struct Settings {
    pub start_ms: TimestampMs,
    /// The requested end time, which may be after the last step.
    pub end_ms: TimestampMs,
    /// The interval between evaluation times, or `None` for an instant query.
    pub step_ms: Option<i64>,
    pub lookback_ms: i64,
    /// Extra lookback for instant selectors, in milliseconds, because downsampled data has only one sample per window
    /// of this length.
    pub window_ms: i64,
    /// The step of a subquery that specifies none.
    pub subquery_step_ms: i64,
    /// Whether metric names are kept until the query ends.
    pub delayed_names: bool,
    /// Whether series carry `__type__` and `__unit__` labels.
    pub type_and_unit_labels: bool,
    /// Whether start timestamps are used.
    pub use_start_timestamps: bool,
    /// Whether selectors of classic histograms also read native ones with custom buckets.
    pub histograms_as_classic: bool,
}

#[cfg(test)]
impl Settings {
    /// Settings for an instant query at the epoch with default flags, as a base for tests.
    pub(crate) const INSTANT: Self = Self {
        start_ms: 0,
        end_ms: 0,
        step_ms: None,
        lookback_ms: 300_000,
        window_ms: 0,
        subquery_step_ms: 60_000,
        delayed_names: false,
        type_and_unit_labels: false,
        use_start_timestamps: false,
        histograms_as_classic: false,
    };
}

/// A plan, and the annotations that do not depend on the data.
#[derive(Debug)]
pub struct Lowered {
    pub query: Query,
    pub annotations: Vec<Annotation>,
}

/// Lowers an expression into a plan.
///
/// # Errors
/// Returns [`QueryError::Parse`] for invalid types and durations that the parser cannot detect, and
/// [`QueryError::Execution`] for expressions that Prometheus rejects during evaluation.
pub fn lower(expr: &Expr, settings: &Settings) -> Result<Lowered, QueryError> {
    let mut lowering = Lowering { settings, annotations: Vec::new(), buckets: Buckets::Needed };
    let query = lowering.query(expr)?;
    Ok(Lowered { query, annotations: lowering.annotations })
}

impl Settings {
    fn instant_lookback_ms(&self) -> i64 {
        self.lookback_ms.saturating_add(self.window_ms)
    }
}

struct Lowering<'a> {
    settings: &'a Settings,
    annotations: Vec<Annotation>,
    buckets: Buckets,
}

impl Lowering<'_> {
    fn query(&mut self, expr: &Expr) -> Result<Query, QueryError> {
        let value_type = expr.value_type();
        if self.settings.step_ms.is_some() && !matches!(value_type, ValueType::Scalar | ValueType::Vector) {
            return Err(QueryError::Parse(format!(
                "invalid expression type \"{}\" for range query, must be Scalar or instant Vector",
                value_type.documented()
            )));
        }
        let expr = expr.without_parens();
        match &expr.kind {
            ExprKind::String(literal) => Ok(Query::Text(literal.text().into_owned())),
            ExprKind::Matrix(matrix) => self.raw(matrix, expr.span),
            ExprKind::Subquery(subquery) => {
                let (window, inner) = self.subquery(subquery)?;
                Ok(Query::Subquery { window, inner })
            }
            _ => Ok(Query::Rows(self.plan(expr)?)),
        }
    }

    /// Lowers a scalar or instant vector expression.
    fn plan(&mut self, expr: &Expr) -> Result<Plan, QueryError> {
        self.with_buckets(self.buckets.for_operands(expr), |lowering| lowering.operation(expr))
    }

    fn operation(&mut self, expr: &Expr) -> Result<Plan, QueryError> {
        match &expr.kind {
            ExprKind::Number(literal) => Ok(Plan::constant(literal.value, expr.span)),
            ExprKind::Vector(selector) => self.instant_selector(selector, expr.span),
            ExprKind::Call(call) => self.call(call, expr.span),
            ExprKind::Aggregate(aggregate) => self.aggregate(aggregate, expr.span),
            ExprKind::Binary(binary) => self.binary(binary, expr.span),
            ExprKind::Unary(unary) => {
                let input = self.plan(&unary.expr)?;
                match unary.op {
                    UnaryOp::Plus => Ok(input),
                    UnaryOp::Minus => Ok(self.negate(input, expr)),
                }
            }
            ExprKind::Paren(inner) => self.plan(inner),
            ExprKind::String(_) | ExprKind::Matrix(_) | ExprKind::Subquery(_) => {
                unreachable!("the parser lets a {} stand only where it is looked for", expr.value_type().documented())
            }
        }
    }

    fn negate(&self, input: Plan, expr: &Expr) -> Plan {
        let names = match input.shape {
            Shape::Scalar => NameRule::Keep,
            Shape::Vector => self.changed(),
        };
        self.map(MapFunction::Negate, vec![input], names, expr.span)
    }

    /// Runs `lower` for the operands of an expression with the given need for buckets.
    fn with_buckets<T>(&mut self, buckets: Buckets, lower: impl FnOnce(&mut Self) -> T) -> T {
        let outside = std::mem::replace(&mut self.buckets, buckets);
        let lowered = lower(self);
        self.buckets = outside;
        lowered
    }

    /// Returns how the metric name is dropped by an operation whose result is no longer the same metric.
    fn changed(&self) -> NameRule {
        NameRule::of_change(self.settings.delayed_names)
    }

    /// Returns a plan that applies `function` to each row of the first input. The other inputs are its scalar
    /// arguments.
    fn map(&self, function: MapFunction, inputs: Vec<Plan>, names: NameRule, span: pharos_promql::Span) -> Plan {
        let params = (1..inputs.len()).map(crate::plan::Param::Input).collect();
        let shape = inputs[0].shape;
        let unique = self.is_unique_without_names(&inputs[0]);
        let plan = Plan { op: Op::Map { function, params, names }, inputs, shape, span };
        if names.drops() && !unique { merged(plan, false) } else { plan }
    }
}

/// Wraps a plan in a merge node, which ensures that no two rows have the same labels.
fn merged(plan: Plan, strict: bool) -> Plan {
    let span = plan.span;
    Plan::vector(Op::Merge { strict }, vec![plan], span)
}

#[cfg(test)]
mod tests;
