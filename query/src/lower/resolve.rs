//! Replaces everything in an expression that depends on the query's start, end or step, or on the engine's settings. A
//! part of the result then means the same in another query, or in another engine.

use pharos_promql::ast::{AtModifier, ExprKind, NumberLiteral, VectorSelector};
use pharos_promql::duration::DurationValue;
use pharos_promql::{Expr, FunctionId};

use super::{Buckets, Lowering, Settings};
use crate::error::QueryError;

/// Returns the expression with literal times and durations.
pub(crate) fn resolve_times(expr: &Expr, settings: &Settings) -> Result<Expr, QueryError> {
    let mut resolved = expr.clone();
    Lowering { settings, annotations: Vec::new(), buckets: Buckets::Needed }.resolve(&mut resolved)?;
    Ok(resolved)
}

impl Lowering<'_> {
    fn resolve(&self, expr: &mut Expr) -> Result<(), QueryError> {
        for child in expr.children_mut() {
            self.resolve(child)?;
        }

        if let ExprKind::Call(call) = &expr.kind
            && let Some(value) = self.settings.value_of(call.function.id)
        {
            // Without parentheses, the sign of a negative base would apply to the whole power.
            let number = Expr::new(expr.span, ExprKind::Number(NumberLiteral { value, is_duration: false }));
            expr.kind = ExprKind::Paren(Box::new(number));
        }

        match &mut expr.kind {
            // A duration is printed in whole milliseconds.
            ExprKind::Number(number) => number.is_duration = false,
            ExprKind::Vector(selector) => self.resolve_shift(selector)?,
            ExprKind::Matrix(matrix) => {
                matrix.range = DurationValue::Ms(self.range(matrix)?.range_ms);
                self.resolve_shift(&mut matrix.selector)?;
            }
            ExprKind::Subquery(subquery) => {
                let window = self.window(subquery)?;
                subquery.range = DurationValue::Ms(window.range_ms);
                subquery.step = Some(DurationValue::Ms(window.step_ms));
                subquery.offset = DurationValue::Ms(window.shift.offset_ms);
                subquery.at = window.shift.at.map(AtModifier::Timestamp);
            }
            _ => {}
        }

        Ok(())
    }

    fn resolve_shift(&self, selector: &mut VectorSelector) -> Result<(), QueryError> {
        let shift = self.shift(&selector.offset, selector.at)?;
        selector.offset = DurationValue::Ms(shift.offset_ms);
        selector.at = shift.at.map(AtModifier::Timestamp);
        Ok(())
    }
}

impl Settings {
    /// Returns the value of a function that depends only on the query's times.
    fn value_of(&self, function: FunctionId) -> Option<f64> {
        match function {
            FunctionId::Start => Some(self.start_ms as f64 / 1000.0),
            FunctionId::End => Some(self.end_ms as f64 / 1000.0),
            FunctionId::Step => Some(self.step_secs()),
            FunctionId::Range => Some(self.range_secs()),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use pharos_promql::{ParserOptions, parse_expr};

    use super::*;

    #[test]
    fn times_and_durations_become_literals() {
        let settings = Settings { start_ms: -2_000, end_ms: 58_000, step_ms: Some(15_000), ..Settings::INSTANT };
        for (text, resolved) in [
            ("rate(x[step() * 4] @ end())", "rate(x[1m] @ 58.000)"),
            ("x offset (range() / 2)", "x offset 30s"),
            ("max_over_time(x[5m:] @ start())", "max_over_time(x[5m:1m] @ -2.000)"),
            ("x * start() ^ 2 + step() + 1m", "x * (-2) ^ 2 + (15) + 60"),
        ] {
            let tree = parse_expr(text, &ParserOptions::ALL).unwrap();
            assert_eq!(resolve_times(&tree, &settings).unwrap().to_string(), resolved);
        }
    }
}
