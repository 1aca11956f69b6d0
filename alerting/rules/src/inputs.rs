//! Finds the selectors of an expression, and how a series that each of them matches can influence the result.

use std::collections::BTreeSet;

use pharos_model::labels::{BUCKET_LABEL, METRIC_NAME};
use pharos_model::{Matcher, TimeRange, TimestampMs};
use pharos_promql::ast::{AggregateOp, AtModifier, Binary, BinaryOp, Call};
use pharos_promql::duration::DurationValue;
use pharos_promql::{Expr, ExprKind, ParserOptions, ValueType, parse_expr};

/// The functions whose result remains meaningful if samples in the middle of their range are missing.
const BRIDGING_FUNCTIONS: [&str; 14] = [
    "absent_over_time",
    "avg_over_time",
    "delta",
    "deriv",
    "first_over_time",
    "increase",
    "irate",
    "last_over_time",
    "max_over_time",
    "min_over_time",
    "predict_linear",
    "present_over_time",
    "quantile_over_time",
    "rate",
];

/// The functions whose result can only grow with further samples in their range.
const ACCUMULATING_FUNCTIONS: [&str; 6] = ["changes", "count_over_time", "increase", "max_over_time", "rate", "resets"];

/// One selector in its place in an expression.
#[derive(Clone, Debug, Default)]
pub struct Input {
    pub matchers: Vec<Matcher>,
    /// The range and the offset, including those of enclosing subqueries.
    pub range_ms: i64,
    pub offset_ms: i64,
    /// A series influences only the results that agree with it on these labels.
    pub preserved: LabelNames,
    /// Whether a gap in the middle of the range can falsify the result.
    pub needs_all_samples: bool,
    /// Whether that holds only for a gap that covers most of the range.
    pub needs_most_samples: bool,
    /// Whether the result depends on how the samples are spaced.
    pub weighs_samples: bool,
    pub is_tested_for_absence: bool,
    /// Whether its samples pass through a function whose result can only grow with further samples.
    pub accumulates: bool,
    /// Whether a value that is too low can make the expression return a result.
    pub fires_when_low: bool,
    /// Whether it is part of a ratio or a quantile, in which a gap in all series cancels out.
    pub is_ratio: bool,
    /// Whether it reads a recording rule, whose own selectors are inputs too.
    pub is_recorded: bool,
    /// How much earlier the recording rules between the selector and the expression may have run.
    pub lag_ms: i64,
}

/// A set of label names. It never includes the metric name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LabelNames {
    AllExcept(BTreeSet<String>),
    Only(BTreeSet<String>),
}

/// Fails if it cannot be told what the expression reads.
pub fn of_expression(text: &str) -> Result<Vec<Input>, String> {
    of_expression_in(text, Input::default())
}

/// Like [`of_expression`], for an expression whose result is read at `place`.
pub(crate) fn of_expression_in(text: &str, place: Input) -> Result<Vec<Input>, String> {
    let expr = parse_expr(text, &ParserOptions::ALL).map_err(|error| error.to_string())?;
    let mut inputs = Vec::new();
    collect(&expr, place, &mut inputs)?;
    Ok(inputs)
}

/// `place` has what the enclosing expressions do to the result of `expr`.
fn collect(expr: &Expr, mut place: Input, inputs: &mut Vec<Input>) -> Result<(), String> {
    // A scalar is applied to every series.
    if expr.value_type() == ValueType::Scalar {
        place.preserved = LabelNames::NONE;
    }

    match &expr.kind {
        ExprKind::Matrix(matrix) => place.range_ms = place.range_ms.saturating_add(literal_ms(&matrix.range)?),
        ExprKind::Subquery(subquery) => {
            place.shift(&subquery.offset, subquery.at)?;
            place.range_ms = place.range_ms.saturating_add(literal_ms(&subquery.range)?);
            place.needs_all_samples = true;
        }
        ExprKind::Call(call) => place.enter_call(call)?,
        ExprKind::Aggregate(aggregate) if aggregate.op == AggregateOp::CountValues => {
            place.preserved = LabelNames::NONE
        }
        ExprKind::Aggregate(aggregate) if aggregate.without => place.preserved.remove(&aggregate.grouping),
        ExprKind::Aggregate(aggregate) => place.preserved.keep(&aggregate.grouping),
        ExprKind::Binary(binary) => {
            if let Some(matching) = &binary.matching {
                place.preserved.remove(&matching.include);
                if matching.on {
                    place.preserved.keep(&matching.labels)
                } else {
                    place.preserved.remove(&matching.labels)
                }
            }
            let (left, right) = place.enter_operands(binary);
            return collect(&binary.lhs, left, inputs).and_then(|()| collect(&binary.rhs, right, inputs));
        }
        ExprKind::Unary(_) => place.fires_when_low = true,
        ExprKind::Number(_) | ExprKind::String(_) | ExprKind::Vector(_) | ExprKind::Paren(_) => {}
    }

    if let Some(selector) = expr.selector() {
        place.shift(&selector.offset, selector.at)?;
        inputs.push(Input { matchers: selector.matchers.clone(), ..place });
        return Ok(());
    }
    expr.children().into_iter().try_for_each(|child| collect(child, place.clone(), inputs))
}

fn literal_ms(duration: &DurationValue) -> Result<i64, String> {
    match duration {
        DurationValue::Ms(ms) => Ok(*ms),
        DurationValue::Expr(_) => Err("it computes a duration".to_owned()),
    }
}

/// Returns the metric name, if the matchers allow only one.
pub fn fixed_name(matchers: &[Matcher]) -> Option<&str> {
    matchers.iter().filter(|matcher| matcher.name == METRIC_NAME).find_map(Matcher::single_value)
}

impl Input {
    /// Returns the times that an evaluation at `at` reads, without the lookback.
    pub fn window(&self, at: TimestampMs) -> TimeRange {
        let end_ms = at.saturating_sub(self.offset_ms);
        TimeRange::new(end_ms.saturating_sub(self.range_ms), end_ms)
    }

    /// Returns whether a series with this label can match.
    pub fn allows(&self, name: &str, value: &str) -> bool {
        self.matchers.iter().all(|matcher| matcher.name != name || matcher.matches(value))
    }

    fn shift(&mut self, offset: &DurationValue, at: Option<AtModifier>) -> Result<(), String> {
        self.offset_ms = self.offset_ms.saturating_add(literal_ms(offset)?);
        at.map_or(Ok(()), |_| Err("it uses the @ modifier".to_owned()))
    }

    /// Returns the places of the left and the right operand.
    fn enter_operands(mut self, binary: &Binary) -> (Self, Self) {
        use BinaryOp as Op;
        self.is_ratio |= binary.op == Op::Div && binary.matching.is_some();
        let (left, right) = match binary.op {
            Op::Eq | Op::NotEq => (true, true),
            Op::Less | Op::LessEq => (true, false),
            Op::Greater | Op::GreaterEq | Op::Sub | Op::Div | Op::Unless => (false, true),
            _ => (false, false),
        };
        let operand = |is_inverted: bool| Self { fires_when_low: self.fires_when_low || is_inverted, ..self.clone() };
        (operand(left), operand(right))
    }

    fn enter_call(&mut self, call: &Call) -> Result<(), String> {
        let name = call.function.name;
        self.accumulates |= ACCUMULATING_FUNCTIONS.contains(&name);
        self.is_ratio |= name.starts_with("histogram_quantile");
        self.needs_all_samples |=
            call.function.args.contains(&ValueType::Matrix) && !BRIDGING_FUNCTIONS.contains(&name);

        match name {
            "info" => return Err("it uses the function info".to_owned()),
            "abs" => self.fires_when_low = true,
            "max_over_time" | "min_over_time" => self.needs_most_samples = true,
            "avg_over_time" | "quantile_over_time" => {
                self.needs_most_samples = true;
                self.weighs_samples = true;
            }
            "delta" | "deriv" | "increase" | "irate" | "predict_linear" | "rate" => self.weighs_samples = true,
            "absent" | "absent_over_time" => {
                self.preserved = LabelNames::NONE;
                self.is_tested_for_absence = true;
                self.fires_when_low = true;
            }
            "label_replace" | "label_join" | "histogram_quantiles" => {
                match call.args.get(1).map(|label| &label.without_parens().kind) {
                    Some(ExprKind::String(label)) => self.preserved.remove(&[label.text().into_owned()]),
                    _ => self.preserved = LabelNames::NONE,
                }
            }
            _ => {}
        }

        if name.starts_with("histogram_") {
            self.preserved.remove(&[BUCKET_LABEL.to_owned()]);
        }
        Ok(())
    }
}

impl Default for LabelNames {
    /// Returns all labels but those that are dropped together with the metric name.
    fn default() -> Self {
        Self::AllExcept([METRIC_NAME, "__type__", "__unit__"].map(str::to_owned).into())
    }
}

impl LabelNames {
    pub const NONE: Self = Self::Only(BTreeSet::new());

    pub fn contains(&self, name: &str) -> bool {
        match self {
            Self::AllExcept(names) => !names.contains(name),
            Self::Only(names) => names.contains(name),
        }
    }

    pub fn intersection(&self, other: &Self) -> Self {
        let mut both = self.clone();
        match other {
            Self::AllExcept(names) => both.remove(names),
            Self::Only(names) => both.keep(names),
        }
        both
    }

    pub fn remove<'a>(&mut self, removed: impl IntoIterator<Item = &'a String>) {
        for name in removed {
            match self {
                Self::AllExcept(names) => names.insert(name.clone()),
                Self::Only(names) => names.remove(name),
            };
        }
    }

    fn keep<'a>(&mut self, kept: impl IntoIterator<Item = &'a String>) {
        *self = Self::Only(kept.into_iter().filter(|name| self.contains(name)).cloned().collect());
    }
}
