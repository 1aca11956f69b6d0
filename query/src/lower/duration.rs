//! Evaluation of duration expressions that depend on the query's times, such as `[step() * 5]` or `offset range() / 2`.

use pharos_promql::Span;
use pharos_promql::duration::{DurationExpr, DurationExprKind, DurationOp, DurationValue};

use super::Settings;
use crate::error::QueryError;
use crate::functions::math::{max_of, min_of};

/// Returns a range or subquery step in milliseconds. It must be positive.
pub(super) fn positive_ms(value: &DurationValue, settings: &Settings) -> Result<i64, QueryError> {
    match value {
        DurationValue::Ms(ms) => Ok(*ms),
        DurationValue::Expr(expr) => {
            let seconds = finite_seconds(expr, settings)?;
            if seconds <= 0.0 {
                return Err(rejected(expr.span, "duration must be greater than 0"));
            }
            to_ms(seconds, expr.span)
        }
    }
}

/// Returns an offset in milliseconds. It may be negative.
pub(super) fn offset_ms(value: &DurationValue, settings: &Settings) -> Result<i64, QueryError> {
    match value {
        DurationValue::Ms(ms) => Ok(*ms),
        DurationValue::Expr(expr) => to_ms(finite_seconds(expr, settings)?, expr.span),
    }
}

/// Maximum duration in seconds, equal to 2^63 nanoseconds.
const SECONDS_MAX: f64 = (1u64 << 63) as f64 / 1e9;

fn to_ms(seconds: f64, span: Span) -> Result<i64, QueryError> {
    if !(-SECONDS_MAX..=SECONDS_MAX).contains(&seconds) {
        return Err(rejected(span, "duration is out of range"));
    }
    Ok((seconds * 1000.0) as i64)
}

fn finite_seconds(expr: &DurationExpr, settings: &Settings) -> Result<f64, QueryError> {
    let seconds = seconds(expr, settings)?;
    if seconds.is_finite() { Ok(seconds) } else { Err(rejected(expr.span, "duration is NaN or infinite")) }
}

fn seconds(expr: &DurationExpr, settings: &Settings) -> Result<f64, QueryError> {
    Ok(match &expr.kind {
        DurationExprKind::Number(literal) => literal.value,
        // In a duration expression, `step()` is the query's step even if the query has only one. The PromQL function
        // `step()` returns zero in that case.
        DurationExprKind::Step => settings.step_ms.unwrap_or(0) as f64 / 1000.0,
        DurationExprKind::Range => settings.range_secs(),
        DurationExprKind::Plus(inner) => seconds(inner, settings)?,
        DurationExprKind::Minus(inner) => -seconds(inner, settings)?,
        DurationExprKind::Binary { op, lhs, rhs } => {
            let left = seconds(lhs, settings)?;
            let right = seconds(rhs, settings)?;
            match op {
                DurationOp::Add => left + right,
                DurationOp::Sub => left - right,
                DurationOp::Mul => left * right,
                DurationOp::Div if right == 0.0 => return Err(rejected(expr.span, "division by zero")),
                DurationOp::Div => left / right,
                DurationOp::Mod if right == 0.0 => return Err(rejected(expr.span, "modulo by zero")),
                DurationOp::Mod => left % right,
                DurationOp::Pow => left.powf(right),
                DurationOp::MinOf => min_of(left, right),
                DurationOp::MaxOf => max_of(left, right),
            }
        }
    })
}

fn rejected(span: Span, reason: &str) -> QueryError {
    QueryError::Parse(format!("{}:{}: {reason}", span.start, span.end))
}

impl Settings {
    /// Returns the value of the function `step()`, which is zero unless the query has more than one step.
    pub(super) fn step_secs(&self) -> f64 {
        match self.step_ms {
            Some(step_ms) if self.start_ms != self.end_ms => step_ms as f64 / 1000.0,
            _ => 0.0,
        }
    }

    /// Returns the value of the function `range()`.
    pub(super) fn range_secs(&self) -> f64 {
        self.end_ms.saturating_sub(self.start_ms) as f64 / 1000.0
    }
}
