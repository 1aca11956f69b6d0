//! Lowering of `info()`. The info metrics are selected at the same time as the first argument is read.

use pharos_model::labels::METRIC_NAME;
use pharos_model::{MatchOp, Matcher};
use pharos_promql::ast::{Call, ExprKind};
use pharos_promql::{Expr, FunctionId, Span, ValueType};

use super::Lowering;
use crate::error::QueryError;
use crate::plan::{InfoCall, NameRule, Op, Plan, Read, Selector, TimeShift};

/// The default info metric.
const TARGET_INFO: &str = "target_info";

impl Lowering<'_> {
    pub(super) fn info(&mut self, call: &Call, span: Span) -> Result<Plan, QueryError> {
        let base = self.plan(&call.args[0])?;

        let given = call.args.get(1).and_then(|arg| arg.without_parens().selector());
        let matchers = given.map(|selector| selector.matchers.clone()).unwrap_or_default();
        let (mut names, labels): (Vec<Matcher>, Vec<Matcher>) =
            matchers.into_iter().partition(|matcher| matcher.name == METRIC_NAME);
        if names.is_empty() {
            names.push(Matcher::equal(METRIC_NAME, TARGET_INFO));
        } else if names.iter().all(|name| matches!(name.op, MatchOp::NotEqual | MatchOp::NotRegex)) {
            // If all name matchers are negative, they apply to the set of all info metrics.
            let any_info = Matcher::new(MatchOp::Regex, METRIC_NAME, ".+_info").expect("a constant that compiles");
            names.push(any_info);
        }

        let matchers = labels.iter().chain(&names).cloned().collect();
        let shift = self.common_shift(&call.args[0])?;
        let read = Read::FloatTime { lookback_ms: self.settings.instant_lookback_ms() };
        let scan = Op::Scan(self.scan(Selector { matchers, shift }, read, NameRule::Keep));
        let infos = Plan::vector(scan, Vec::new(), span);
        Ok(Plan::vector(Op::Info(InfoCall { names, labels }), vec![base, infos], span))
    }

    /// Returns the time shift that all vectors of an expression are read with. Returns no shift if they differ or if a
    /// vector does not come from a selector.
    fn common_shift(&self, expr: &Expr) -> Result<TimeShift, QueryError> {
        let mut found = Vec::new();
        self.collect_shifts(expr, TimeShift::default(), &mut found)?;
        let Some((Some(first), others)) = found.split_first() else { return Ok(TimeShift::default()) };
        let is_common = others.iter().all(|other| other.is_some_and(|other| reads_at_one_time(*first, other)));
        Ok(if is_common { *first } else { TimeShift::default() })
    }

    /// Appends the time shift of each vector, or `None` for a vector built from scalars. Returns whether the expression
    /// contains a selector.
    fn collect_shifts(
        &self,
        expr: &Expr,
        outer: TimeShift,
        found: &mut Vec<Option<TimeShift>>,
    ) -> Result<bool, QueryError> {
        if !matches!(expr.value_type(), ValueType::Vector | ValueType::Matrix) {
            return Ok(false);
        }
        if let Some(selector) = expr.selector() {
            found.push(Some(within(outer, self.shift(&selector.offset, selector.at)?)));
            return Ok(true);
        }

        let (outer, children) = match &expr.kind {
            ExprKind::Subquery(subquery) => {
                (within(outer, self.shift(&subquery.offset, subquery.at)?), expr.children())
            }
            // The second argument of `info` is a set of label matchers, not a vector.
            ExprKind::Call(call) if call.function.id == FunctionId::Info => (outer, vec![&call.args[0]]),
            _ => (outer, expr.children()),
        };

        let mut has_selector = false;
        for child in children {
            has_selector |= self.collect_shifts(child, outer, found)?;
        }
        if !has_selector {
            found.push(None);
        }
        Ok(has_selector)
    }
}

/// Combines the time shifts of a subquery and an expression within it. Offsets add up, but an inner `@` overrides the
/// outer shift.
fn within(outer: TimeShift, inner: TimeShift) -> TimeShift {
    match inner.at {
        Some(_) => inner,
        None => TimeShift { at: outer.at, offset_ms: outer.offset_ms.saturating_add(inner.offset_ms) },
    }
}

fn reads_at_one_time(a: TimeShift, b: TimeShift) -> bool {
    match (a.at, b.at) {
        (Some(at_a), Some(at_b)) => at_a.saturating_sub(a.offset_ms) == at_b.saturating_sub(b.offset_ms),
        (None, None) => a.offset_ms == b.offset_ms,
        _ => false,
    }
}
