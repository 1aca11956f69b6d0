//! Translates SQL filters into time ranges and label matchers.
//!
//! A time range is exact. A matcher may select more series than its filter, which DataFusion then applies again.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Like, Operator};
use pharos_model::{MatchOp, Matcher, TimeRange};

use super::columns::TS;

/// Returns the times that satisfy a comparison of `ts` with a constant.
pub(super) fn time_range(filter: &Expr) -> Option<TimeRange> {
    let (TS, op, &ScalarValue::TimestampMillisecond(Some(at), _)) = comparison(filter)? else { return None };
    let (start_ms, end_ms) = match op {
        Operator::Eq => (at, at),
        Operator::Gt => (at.checked_add(1)?, i64::MAX),
        Operator::GtEq => (at, i64::MAX),
        Operator::Lt => (i64::MIN, at.checked_sub(1)?),
        Operator::LtEq => (i64::MIN, at),
        _ => return None,
    };
    Some(TimeRange { start_ms, end_ms })
}

/// A condition on a text column, in which NULL counts as the empty text.
pub(super) struct Condition<'a> {
    pub column: &'a str,
    op: MatchOp,
    value: String,
}

impl<'a> Condition<'a> {
    /// Returns a condition that holds for all rows that pass the filter.
    pub(super) fn of(filter: &'a Expr) -> Option<Self> {
        let (column, op, value) = match filter {
            Expr::IsNull(inner) => (name(inner)?, MatchOp::Equal, String::new()),
            Expr::IsNotNull(inner) => (name(inner)?, MatchOp::NotEqual, String::new()),
            Expr::InList(it) => {
                let values: Option<Vec<_>> = it.list.iter().map(|value| text(value).map(escape)).collect();
                (name(&it.expr)?, regex_op(it.negated), values?.join("|"))
            }
            Expr::Like(Like { negated, expr, pattern, escape_char: None, case_insensitive: false }) => {
                (name(expr)?, regex_op(*negated), like_pattern(text(pattern)?)?)
            }
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
                let left = Self::of(left)?;
                let right = Self::of(right).filter(|right| right.column == left.column)?;
                (left.column, MatchOp::Regex, format!("{}|{}", left.pattern()?, right.pattern()?))
            }
            _ => {
                let (column, op, value) = comparison(filter)?;
                let value = value.try_as_str()??;
                match op {
                    Operator::Eq => (column, MatchOp::Equal, value.to_owned()),
                    Operator::NotEq => (column, MatchOp::NotEqual, value.to_owned()),
                    Operator::RegexMatch if is_portable(value) => (column, MatchOp::Regex, format!(".*(?:{value}).*")),
                    _ => return None,
                }
            }
        };

        Some(Self { column, op, value })
    }

    /// Returns `None` if the pattern cannot be compiled.
    pub(super) fn matcher(&self, label: &str) -> Option<Matcher> {
        Matcher::new(self.op, label, self.value.as_str()).ok()
    }

    fn pattern(&self) -> Option<String> {
        match self.op {
            MatchOp::Equal => Some(escape(&self.value)),
            MatchOp::Regex => Some(self.value.clone()),
            MatchOp::NotEqual | MatchOp::NotRegex => None,
        }
    }
}

fn comparison(filter: &Expr) -> Option<(&str, Operator, &ScalarValue)> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = filter else { return None };
    match (&**left, &**right) {
        (Expr::Column(column), Expr::Literal(value, _)) => Some((&column.name, *op, value)),
        (Expr::Literal(value, _), Expr::Column(column)) => Some((&column.name, op.swap()?, value)),
        _ => None,
    }
}

pub(super) fn name(expr: &Expr) -> Option<&str> {
    if let Expr::Column(column) = expr { Some(&column.name) } else { None }
}

pub(super) fn text(expr: &Expr) -> Option<&str> {
    if let Expr::Literal(value, _) = expr { value.try_as_str()? } else { None }
}

fn regex_op(is_negated: bool) -> MatchOp {
    if is_negated { MatchOp::NotRegex } else { MatchOp::Regex }
}

fn escape(text: &str) -> String {
    text.chars().flat_map(|c| r"\.+*?()|[]{}^$".contains(c).then_some('\\').into_iter().chain([c])).collect()
}

fn like_pattern(like: &str) -> Option<String> {
    (!like.contains('\\')).then(|| escape(like).replace('%', ".*").replace('_', "."))
}

/// Returns whether a pattern avoids the syntax in which SQL's regular expressions differ from those of PromQL.
fn is_portable(pattern: &str) -> bool {
    pattern.matches('[').count() <= 1 && !["\\", "(?", "{", "&&", "--", "~~"].iter().any(|it| pattern.contains(it))
}
