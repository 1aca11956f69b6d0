//! Decides which selectors may drop the buckets of native histograms.
//!
//! Only the operations that are listed here let their operands do so. Any other, including a new one, gets the buckets.

use pharos_promql::ast::{AggregateOp, BinaryOp, ExprKind};
use pharos_promql::{Expr, FunctionId};

/// What the operations that enclose an expression need of its native histograms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Buckets {
    Needed,
    /// A function such as `histogram_count` uses only the count and the sum, and nothing in between uses more.
    Unused,
    /// The expression is part of a subquery. Detecting counter resets between its steps needs the buckets, so no
    /// function within it drops them.
    InSubquery,
}

impl Buckets {
    /// Returns what `expr` needs of its operands, if `self` is what is needed of its result.
    pub(super) fn for_operands(self, expr: &Expr) -> Self {
        use FunctionId as F;
        match &expr.kind {
            _ if self == Self::InSubquery => self,
            ExprKind::Call(call)
                if matches!(call.function.id, F::HistogramCount | F::HistogramSum | F::HistogramAvg) =>
            {
                Self::Unused
            }
            _ if works_on_totals(expr) => self,
            _ => Self::Needed,
        }
    }
}

/// Returns whether the count and the sum of an operation's result are independent of the buckets of its operands.
fn works_on_totals(expr: &Expr) -> bool {
    use {AggregateOp as A, FunctionId as F};
    match &expr.kind {
        ExprKind::Vector(_) | ExprKind::Paren(_) | ExprKind::Unary(_) => true,
        // Dropping the buckets makes reset hints explicit, and `+` and `-` have no result if two hints conflict.
        ExprKind::Binary(binary) => binary.op.is_set() || matches!(binary.op, BinaryOp::Mul | BinaryOp::Div),
        ExprKind::Aggregate(aggregate) => {
            matches!(aggregate.op, A::Sum | A::Avg | A::Count | A::Group | A::Limitk | A::LimitRatio)
        }
        // The resets of a counter are detected before its buckets are dropped.
        ExprKind::Call(call) => matches!(
            call.function.id,
            F::Rate
                | F::Increase
                | F::Irate
                | F::Delta
                | F::Idelta
                | F::SumOverTime
                | F::AvgOverTime
                | F::FirstOverTime
                | F::LastOverTime
                | F::CountOverTime
                | F::PresentOverTime
                | F::AbsentOverTime
                | F::TsOfFirstOverTime
                | F::TsOfLastOverTime
                | F::LabelReplace
                | F::LabelJoin
                | F::SortByLabel
                | F::SortByLabelDesc
                | F::Info
        ),
        _ => false,
    }
}
