//! Deduces the type and the unit of a recorded series (`auto-recording-metadata`).

use pharos_model::labels::{METRIC_NAME, TYPE_LABEL, UNIT_LABEL};
use pharos_model::vector::Point;
use pharos_model::{CounterResetHint, LabelSet, Metadata, MetricType};
use pharos_promql::ast::{AggregateOp, BinaryOp};
use pharos_promql::{Expr, ExprKind, FunctionId, ValueType};

/// The suffixes that show the type of a float series. Histograms and summaries share `_sum` and `_count`.
const SUFFIXES: [(&str, MetricType); 3] =
    [("_total", MetricType::Counter), ("_bucket", MetricType::Histogram), ("_info", MetricType::Info)];

/// Where a rule finds the type and the unit that its `metadata` lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deduction {
    /// The expression only selects series, so their labels and names still describe them.
    FromSeries,
    FromValue,
}

impl Deduction {
    pub(crate) fn for_expression(expr: &Expr) -> Self {
        if only_selects(expr) { Self::FromSeries } else { Self::FromValue }
    }

    /// Returns the type and the unit for an element of a rule's result.
    pub(crate) fn deduce<'a>(
        self,
        declared: Option<&'a Metadata>,
        labels: &'a LabelSet,
        point: &Point,
    ) -> (MetricType, &'a str) {
        let name = labels.metric_name().filter(|_| self == Self::FromSeries);
        let label = |label: &str| name.and_then(|_| labels.get(label));
        let by_name = SUFFIXES.iter().find(|(suffix, _)| name.is_some_and(|name| name.ends_with(suffix)));
        let by_value = match point {
            Point::Float(_) => by_name.map_or(MetricType::Gauge, |(_, metric_type)| *metric_type),
            Point::Histogram(it) if it.counter_reset_hint == CounterResetHint::Gauge => MetricType::GaugeHistogram,
            Point::Histogram(_) => MetricType::Histogram,
        };

        let fits = |metric_type: &MetricType| match point {
            Point::Float(_) => *metric_type != MetricType::Unknown,
            Point::Histogram(_) => matches!(metric_type, MetricType::Histogram | MetricType::GaugeHistogram),
        };
        let known = [declared.map(|it| it.metric_type), label(TYPE_LABEL).and_then(MetricType::parse)];
        let unit = declared.map(|it| it.unit.as_str()).filter(|unit| !unit.is_empty()).or_else(|| label(UNIT_LABEL));
        (known.into_iter().flatten().find(fits).unwrap_or(by_value), unit.unwrap_or_default())
    }
}

/// Returns whether every element of the result is a stored sample with its own name, type and unit.
fn only_selects(expr: &Expr) -> bool {
    use AggregateOp::{Bottomk, LimitRatio, Limitk, Topk};
    use FunctionId::{LabelJoin, LabelReplace, Sort, SortByLabel, SortByLabelDesc, SortDesc};

    match &expr.without_parens().kind {
        ExprKind::Vector(_) => true,
        ExprKind::Aggregate(it) => matches!(it.op, Topk | Bottomk | Limitk | LimitRatio) && only_selects(&it.expr),
        ExprKind::Binary(it) => match it.op {
            BinaryOp::And | BinaryOp::Unless => only_selects(&it.lhs),
            BinaryOp::Or => only_selects(&it.lhs) && only_selects(&it.rhs),
            op if !op.is_comparison() || it.return_bool => false,
            _ if it.rhs.value_type() == ValueType::Scalar => only_selects(&it.lhs),
            _ => it.lhs.value_type() == ValueType::Scalar && only_selects(&it.rhs),
        },
        ExprKind::Call(it) => match it.function.id {
            Sort | SortDesc | SortByLabel | SortByLabelDesc => only_selects(&it.args[0]),
            LabelReplace | LabelJoin => names_plain_label(&it.args[1]) && only_selects(&it.args[0]),
            _ => false,
        },
        _ => false,
    }
}

fn names_plain_label(expr: &Expr) -> bool {
    matches!(&expr.kind, ExprKind::String(name) if ![METRIC_NAME, TYPE_LABEL, UNIT_LABEL].contains(&&*name.text()))
}
