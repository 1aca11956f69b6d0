//! Makes times in a zone behave as local times.
//!
//! In DataFusion, `AT TIME ZONE` keeps the instant and attaches the zone, which some functions then ignore. In DuckDB
//! and PostgreSQL, it returns the local time. Expressions for which this matters are corrected or refused.

use std::ops::ControlFlow;
use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::{DFSchema, Result, plan_err};
use datafusion::logical_expr::{Between, BinaryExpr, Cast, Expr, ExprSchemable, Operator, TryCast, cast};
use datafusion::sql::sqlparser::ast::{self, Statement, visit_expressions};

use super::conversion::{Conversion, local_sum, nanoseconds};
use crate::sql::columns::UTC;
use crate::sql::filters::text;

pub(super) fn correct(mut term: Expr, schema: &DFSchema) -> Result<Expr> {
    let zone_of = |expr: &Expr| match expr.get_type(schema) {
        Ok(DataType::Timestamp(_, Some(zone))) if ![UTC, "+00", "+00:00"].contains(&&*zone) => Some(zone),
        _ => None,
    };

    // DataFusion would compare with midnight in UTC.
    let as_local_midnight = |date: &mut Expr, time: &Expr| {
        if zone_of(time).is_some() && date.get_type(schema).is_ok_and(|it| it == DataType::Date32) {
            *date = cast(std::mem::take(date), nanoseconds(None));
        }
    };
    let is_interval = |expr: &Expr| matches!(expr.get_type(schema), Ok(DataType::Interval(_)));

    match &mut term {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            as_local_midnight(left, right);
            as_local_midnight(right, left);

            // DataFusion would add hours to the instant, which gives another local time across a change of the clocks.
            if matches!(op, Operator::Plus | Operator::Minus) && (is_interval(left) || is_interval(right)) {
                let (time, interval) = if is_interval(left) { (right, left) } else { (left, right) };
                if let Some(zone) = zone_of(time) {
                    return Ok(local_sum(std::mem::take(time), *op, std::mem::take(interval), zone));
                }
            }
        }
        Expr::Between(Between { expr, low, high, .. }) => {
            as_local_midnight(low, expr);
            as_local_midnight(high, expr);
        }
        Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) => {
            if let (DataType::Timestamp(_, None), Some(zone)) = (field.data_type(), zone_of(expr)) {
                **expr = Conversion::ToLocal(zone).of(std::mem::take(&mut **expr));
            }
        }
        Expr::ScalarFunction(call) => match (call.func.name(), &mut call.args[..]) {
            ("date_bin", [_, times @ ..]) => {
                if let Some(zone) = times.first().and_then(zone_of) {
                    // The cast reads an origin without a zone as a local time.
                    for time in times {
                        let zoned = cast(std::mem::take(time), nanoseconds(Some(&zone)));
                        *time = Conversion::ToLocal(Arc::clone(&zone)).of(zoned);
                    }
                    return Ok(Conversion::FromLocal(zone).of(term));
                }
            }
            ("date_part", [part, time]) if is_epoch(part) && zone_of(time).is_some() => {
                return plan_err!("the epoch of a local time is ambiguous: use to_unixtime(), or cast to TIMESTAMP");
            }
            ("to_char", [_, pattern]) if text(pattern).is_some_and(|it| !it.contains('%')) => {
                return plan_err!("to_char takes a pattern of strftime, such as '%Y-%m-%d'");
            }
            _ => {}
        },
        _ => {}
    }

    Ok(term)
}

fn is_epoch(part: &Expr) -> bool {
    text(part).is_some_and(|it| it.trim_matches('\'').eq_ignore_ascii_case("epoch"))
}

/// Refuses a second `AT TIME ZONE`, unless the first applies to a time without a zone.
pub(super) fn check_syntax(statement: &Statement) -> Result<()> {
    let repeated = visit_expressions(statement, |expr| match zoned_operand(expr).and_then(zoned_operand) {
        Some(time) if !has_no_zone(time) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    if repeated.is_break() {
        return plan_err!("a repeated AT TIME ZONE is ambiguous: ts needs only one, or cast to TIMESTAMP in between");
    }
    Ok(())
}

fn zoned_operand(expr: &ast::Expr) -> Option<&ast::Expr> {
    match expr {
        ast::Expr::Nested(inner) => zoned_operand(inner),
        ast::Expr::AtTimeZone { timestamp, .. } => Some(timestamp),
        _ => None,
    }
}

fn has_no_zone(expr: &ast::Expr) -> bool {
    let is_plain = |it: &ast::DataType| {
        matches!(it, ast::DataType::Timestamp(_, ast::TimezoneInfo::None | ast::TimezoneInfo::WithoutTimeZone))
    };
    match expr {
        ast::Expr::Nested(inner) => has_no_zone(inner),
        ast::Expr::Cast { data_type, .. } => is_plain(data_type),
        ast::Expr::TypedString(constant) => is_plain(&constant.data_type),
        _ => false,
    }
}
