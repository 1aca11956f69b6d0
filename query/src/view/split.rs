//! Divides an expression into leaves, which each source evaluates on its own series, and a tree that is evaluated here
//! on the concatenated results. Whatever is not known to be right at the sources stays here.

use pharos_model::labels::METRIC_NAME;
use pharos_model::{MatchOp, Matcher};
use pharos_promql::ast::{
    Aggregate, AggregateOp, Binary, BinaryOp, Call, Cardinality, ExprKind, StringLiteral, VectorMatching,
    VectorSelector,
};
use pharos_promql::duration::DurationValue;
use pharos_promql::{Expr, Function, FunctionId, Span, ValueType};

use crate::error::QueryError;
use crate::functions::RangeFunction;
use crate::plan::names::is_metadata_label;

/// Tells the counts of an average from its sums. One request returns both, so that they cover the same samples.
const COUNT_LABEL: &str = "__view_count__";

#[derive(Debug)]
pub(super) struct Split {
    /// Every selector in it stands for a leaf; see [`leaf_index`].
    pub tree: Expr,
    pub leaves: Vec<Leaf>,
}

#[derive(Debug)]
pub(super) struct Leaf {
    pub expr: Expr,
    pub kind: LeafKind,
    /// Selects the series of the response that the leaf stands for.
    pub filter: Vec<Matcher>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeafKind {
    /// Any response can be used.
    Exact,
    /// A partial sum, which lacks the groups that mix kinds of samples.
    Sum,
    /// The partial sums and counts of an average. A sum may also overflow, which an average does not.
    Mean,
}

/// Where `sum` and `avg` across sources begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sums {
    AtSources,
    Here,
}

/// Where a subtree can be evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// A scalar or a string that reads no series.
    Anywhere,
    /// Each series of the result has the view's label, and depends only on the series of that source.
    Source,
    Here,
}

/// Splits an expression whose times have been resolved, for a view with the given label.
pub(super) fn split(mut tree: Expr, label: &str, sums: Sums) -> Result<Split, QueryError> {
    let mut splitter = Splitter { label, sums, leaves: Vec::new() };
    if splitter.place(&mut tree)? == Place::Source {
        splitter.cut(&mut tree)?;
    }
    Ok(Split { tree, leaves: splitter.leaves })
}

/// Returns the position of the leaf that a selector of [`Split::tree`] stands for.
pub(super) fn leaf_index(matchers: &[Matcher]) -> usize {
    matchers[0].value.parse().expect("a split tree has only the selectors of leaves")
}

pub(super) fn not_equal(name: &str, value: &str) -> Matcher {
    Matcher::new(MatchOp::NotEqual, name, value).expect("it has no pattern")
}

struct Splitter<'a> {
    label: &'a str,
    sums: Sums,
    leaves: Vec<Leaf>,
}

impl Splitter<'_> {
    /// Returns the place of a subtree. It has been rewritten if that is [`Place::Here`], and is unchanged otherwise.
    fn place(&mut self, expr: &mut Expr) -> Result<Place, QueryError> {
        if expr.selector().is_some() {
            return Ok(Place::Source);
        }
        if matches!(&expr.kind, ExprKind::Call(call) if call.function.id == FunctionId::Info) {
            return Err(QueryError::Execution("a view does not support info(): use a join instead".to_owned()));
        }

        let mut places = Vec::new();
        for child in expr.children_mut() {
            places.push(self.place(child)?);
        }
        if places.iter().all(|place| *place == Place::Anywhere) {
            // Each source would return its own copy of `vector(0)`.
            let is_vector = matches!(&expr.kind, ExprKind::Call(call) if call.function.returns == ValueType::Vector);
            return Ok(if is_vector { Place::Here } else { Place::Anywhere });
        }

        if !places.contains(&Place::Here) {
            if self.keeps_sources_apart(expr) {
                return Ok(Place::Source);
            }
            if let Some(second) = self.in_two_stages(expr) {
                *expr = second;
                return Ok(Place::Here);
            }
        }

        for (child, place) in expr.children_mut().into_iter().zip(places) {
            if place == Place::Source {
                self.cut(child)?;
            }
        }
        Ok(Place::Here)
    }

    /// Makes a leaf of a subtree whose place is [`Place::Source`].
    fn cut(&mut self, expr: &mut Expr) -> Result<(), QueryError> {
        match &mut expr.kind {
            ExprKind::Paren(inner) => self.cut(inner),
            ExprKind::Subquery(subquery) => self.cut(&mut subquery.expr),
            ExprKind::Matrix(_) => Err(QueryError::Execution(
                "in a view, a function of a range selector takes only scalars that read no series: use a subquery"
                    .to_owned(),
            )),
            _ => {
                *expr = self.leaf(expr.clone(), LeafKind::Exact, Vec::new());
                Ok(())
            }
        }
    }

    /// Adds a leaf, and returns the selector that stands for it.
    fn leaf(&mut self, expr: Expr, kind: LeafKind, filter: Vec<Matcher>) -> Expr {
        // With this operator, lowering assumes nothing about the names of the series.
        let matchers = vec![not_equal(METRIC_NAME, &self.leaves.len().to_string())];
        let selector = VectorSelector {
            name: None,
            matchers,
            offset: DurationValue::ZERO,
            at: None,
            anchored: false,
            smoothed: false,
            bypass_empty_matcher_check: true,
        };
        let span = expr.span;
        self.leaves.push(Leaf { expr, kind, filter });
        Expr::new(span, ExprKind::Vector(selector))
    }

    /// Returns whether a node neither combines the series of different sources nor reads or changes the view's label.
    fn keeps_sources_apart(&self, expr: &Expr) -> bool {
        let is_label = |arg: &Expr| match &arg.without_parens().kind {
            ExprKind::String(literal) => literal.value == self.label.as_bytes(),
            _ => false,
        };
        if expr.children().into_iter().any(is_label) {
            return false;
        }

        let lists_label = |labels: &[String]| labels.iter().any(|name| name == self.label);
        match &expr.kind {
            ExprKind::Call(call) => is_per_series(call.function.id),
            ExprKind::Aggregate(aggregate) => {
                // The order of `topk` is significant, and the other two pick by labels, which include the view's.
                use AggregateOp as A;
                let picks = matches!(aggregate.op, A::Topk | A::Bottomk | A::Limitk | A::LimitRatio);
                !picks && lists_label(&aggregate.grouping) != aggregate.without
            }
            ExprKind::Binary(binary) => binary.matching.as_ref().is_none_or(|matching| {
                let fills = matching.fill_left.is_some() || matching.fill_right.is_some();
                !fills && lists_label(&matching.labels) == matching.on
            }),
            _ => true,
        }
    }

    /// Returns the second stage of a node whose first stage can run at the sources.
    fn in_two_stages(&mut self, expr: &Expr) -> Option<Expr> {
        use AggregateOp as A;
        let aggregate = match &expr.kind {
            ExprKind::Call(call) => return self.absent(call, expr.span),
            ExprKind::Aggregate(aggregate) => aggregate,
            _ => return None,
        };

        let splits_sums = self.sums == Sums::AtSources;
        // A division would drop the metric name.
        let keeps_name = !aggregate.without && aggregate.grouping.iter().any(|name| is_metadata_label(name));
        let (op, kind) = match aggregate.op {
            A::Min | A::Max | A::Group | A::Topk | A::Bottomk => (aggregate.op, LeafKind::Exact),
            A::Count => (A::Sum, LeafKind::Exact),
            A::Sum if splits_sums => (A::Sum, LeafKind::Sum),
            A::Avg if splits_sums && !keeps_name => return Some(self.mean(aggregate, expr.span)),
            _ => return None,
        };

        let partial = self.leaf(expr.clone(), kind, Vec::new());
        Some(aggregated(aggregate, op, partial, expr.span))
    }

    fn mean(&mut self, average: &Aggregate, span: Span) -> Expr {
        let partial = |op| aggregated(average, op, Expr::clone(&average.expr), span);
        let text = |text: &str| Expr::new(span, ExprKind::String(StringLiteral { value: text.into() }));
        let marked = vec![partial(AggregateOp::Count), text(COUNT_LABEL), text("1"), text(""), text("")];
        let both = joined(called("label_replace", marked, span), BinaryOp::Or, partial(AggregateOp::Sum));
        let mut total = average.clone();
        if total.without {
            total.grouping.push(COUNT_LABEL.to_owned());
        }
        let [sums, counts] = ["", "1"].map(|mark| {
            let partial = self.leaf(both.clone(), LeafKind::Mean, vec![Matcher::equal(COUNT_LABEL, mark)]);
            aggregated(&total, AggregateOp::Sum, partial, span)
        });
        joined(sums, BinaryOp::Div, counts)
    }

    /// Asks each source only whether it has any series.
    fn absent(&mut self, call: &Call, span: Span) -> Option<Expr> {
        let series = match call.function.id {
            FunctionId::Absent => call.args[0].clone(),
            // Unlike `present_over_time`, it keeps the names, so that series do not collide.
            FunctionId::AbsentOverTime => called("last_over_time", call.args.clone(), span),
            _ => return None,
        };
        let expr = Box::new(series);
        let op = AggregateOp::Group;
        let any = ExprKind::Aggregate(Aggregate { op, expr, param: None, grouping: Vec::new(), without: false });
        let mut present = self.leaf(Expr::new(span, any), LeafKind::Exact, Vec::new());
        // The labels of the result come from the matchers of a bare selector.
        if let (Some(selector), Some(written)) = (present.selector_mut(), call.args[0].without_parens().selector()) {
            selector.matchers.extend_from_slice(&written.matchers);
        }
        Some(called("absent", vec![present], span))
    }
}

/// Returns whether each series of a function's result depends only on series that have the same labels, apart from `le`
/// and the labels that its arguments name.
fn is_per_series(function: FunctionId) -> bool {
    use FunctionId as F;
    let of_numbers = [F::Abs, F::Ceil, F::Floor, F::Round, F::Sgn, F::Sqrt, F::Exp, F::Ln, F::Log2, F::Log10];
    let clamps = [F::Clamp, F::ClampMax, F::ClampMin];
    let of_angles = [F::Sin, F::Cos, F::Tan, F::Asin, F::Acos, F::Atan, F::Deg, F::Rad];
    let hyperbolic = [F::Sinh, F::Cosh, F::Tanh, F::Asinh, F::Acosh, F::Atanh];
    let of_dates = [F::Year, F::Month, F::DayOfMonth, F::DayOfWeek, F::DayOfYear, F::DaysInMonth, F::Hour, F::Minute];
    let of_buckets = [F::HistogramQuantile, F::HistogramQuantiles, F::HistogramFraction];
    let statistics = [F::HistogramCount, F::HistogramSum, F::HistogramAvg, F::HistogramStddev, F::HistogramStdvar];
    let others = [F::Timestamp, F::StartTimestamp, F::LabelReplace, F::LabelJoin];
    let lists: [&[F]; 8] =
        [&of_numbers, &clamps, &of_angles, &hyperbolic, &of_dates, &of_buckets, &statistics, &others];
    RangeFunction::of(function).is_some() || lists.iter().any(|list| list.contains(&function))
}

/// Returns an aggregation with the grouping and the parameter of `like`.
fn aggregated(like: &Aggregate, op: AggregateOp, operand: Expr, span: Span) -> Expr {
    let param = like.param.clone();
    let grouping = like.grouping.clone();
    let aggregate = Aggregate { op, expr: Box::new(operand), param, grouping, without: like.without };
    Expr::new(span, ExprKind::Aggregate(aggregate))
}

fn called(name: &str, args: Vec<Expr>, span: Span) -> Expr {
    Expr::new(span, ExprKind::Call(Call { function: Function::by_name(name).expect("a function of PromQL"), args }))
}

/// Returns an operator that matches two vectors on all labels.
fn joined(lhs: Expr, op: BinaryOp, rhs: Expr) -> Expr {
    let card = if op.is_set() { Cardinality::ManyToMany } else { Cardinality::OneToOne };
    let matching =
        VectorMatching { card, labels: Vec::new(), on: false, include: Vec::new(), fill_left: None, fill_right: None };
    let span = lhs.span;
    let binary = Binary { op, lhs: Box::new(lhs), rhs: Box::new(rhs), return_bool: false, matching: Some(matching) };
    Expr::new(span, ExprKind::Binary(binary))
}

#[cfg(test)]
mod tests;
