//! Lowering of function calls to operators.

use pharos_model::MatchOp;
use pharos_model::labels::LabelSet;
use pharos_promql::ast::{Call, ExprKind, VectorSelector};
use pharos_promql::{Expr, FunctionId, Span};

use super::selector::scan_plan;
use super::{Lowering, merged};
use crate::annotation::Annotation;
use crate::error::QueryError;
use crate::functions::{FunctionError, HistogramStat, RangeFunction, Selection, Severity};
use crate::plan::names::is_metadata_label;
use crate::plan::{
    DatePart, HistogramCall, MapFunction, NameRule, Op, Param, Plan, RangeCall, Read, Relabel, ScalarFunction, SortBy,
};
use crate::warning::WarningKind;

impl Lowering<'_> {
    pub(super) fn call(&mut self, call: &Call, span: Span) -> Result<Plan, QueryError> {
        use FunctionId as F;
        if let Some(function) = RangeFunction::of(call.function.id) {
            return self.range_call(function, call, span);
        }

        let args = &call.args;
        Ok(match call.function.id {
            F::Pi => Plan::constant(std::f64::consts::PI, span),
            F::Time => Plan::scalar(Op::Time, Vec::new(), span),
            F::Start => Plan::constant(self.settings.start_ms as f64 / 1000.0, span),
            F::End => Plan::constant(self.settings.end_ms as f64 / 1000.0, span),
            F::Step => Plan::constant(self.settings.step_secs(), span),
            F::Range => Plan::constant(self.settings.range_secs(), span),
            F::MinOf | F::MaxOf => {
                let function = if call.function.id == F::MinOf { ScalarFunction::MinOf } else { ScalarFunction::MaxOf };
                Plan::scalar(Op::ScalarBinary(function), self.plans(args)?, span)
            }
            F::Scalar => Plan::scalar(Op::ScalarOf, self.plans(args)?, span),
            F::Vector => Plan::vector(Op::VectorOf, self.plans(args)?, span),
            F::Timestamp => self.timestamp(&args[0], span)?,
            F::StartTimestamp => self.start_timestamp(&args[0], span)?,
            F::Absent => {
                let labels = absent_labels(&args[0]);
                Plan::vector(Op::Absent { labels }, self.plans(args)?, span)
            }
            F::AbsentOverTime => {
                let labels = absent_labels(&args[0]);
                let present = self.range_call(RangeFunction::PresentOverTime, call, span)?;
                // Skip the merge, because only the existence of a row matters, not whether rows are distinct.
                let present = if matches!(present.op, Op::Merge { .. }) { only_input(present) } else { present };
                Plan::vector(Op::Absent { labels }, vec![present], span)
            }
            F::Sort | F::SortDesc | F::SortByLabel | F::SortByLabelDesc => self.sort(call, span)?,
            F::LabelReplace | F::LabelJoin => self.relabel(call, span)?,
            F::Info => self.info(call, span)?,
            F::HistogramQuantile | F::HistogramQuantiles | F::HistogramFraction => self.histogram(call, span)?,
            id => match (date_part(id), histogram_stat(id)) {
                (Some(part), _) => self.date(part, args, span)?,
                (_, Some(stat)) => self.histogram_stat(stat, &args[0], span)?,
                _ => {
                    let inputs = self.plans(args)?;
                    self.map(MapFunction::Math(id), inputs, self.changed(), span)
                }
            },
        })
    }

    fn histogram_stat(&mut self, stat: HistogramStat, arg: &Expr, span: Span) -> Result<Plan, QueryError> {
        let input = self.plan(arg)?;
        let names = NameRule::of_histogram_stat(self.settings.delayed_names);
        Ok(self.map(MapFunction::HistogramStat(stat), vec![input], names, span))
    }

    fn plans(&mut self, args: &[Expr]) -> Result<Vec<Plan>, QueryError> {
        args.iter().map(|arg| self.plan(arg)).collect()
    }

    fn range_call(&mut self, function: RangeFunction, call: &Call, span: Span) -> Result<Plan, QueryError> {
        let is_matrix = |arg: &Expr| arg.value_type() == pharos_promql::ValueType::Matrix;
        let matrix_at = call.args.iter().position(is_matrix).expect("the parser checked the argument types");
        let mut scalars: Vec<Plan> =
            call.args.iter().filter(|arg| !is_matrix(arg)).map(|arg| self.plan(arg)).collect::<Result<_, _>>()?;
        if scalars.len() < function.parameters() {
            scalars.extend(function.default_parameter().map(|value| Plan::constant(value, span)));
        }

        let names = if function.keeps_name() { NameRule::Keep } else { self.changed() };
        let arg_spans = call.args.iter().map(|arg| arg.without_parens().span).collect();
        let range_call = |first: usize| RangeCall {
            function,
            params: (first..first + scalars.len()).map(Param::Input).collect(),
            arg_spans,
        };

        let matrix = call.args[matrix_at].without_parens();
        let (plan, source_unique) = match &matrix.kind {
            ExprKind::Matrix(selector) => {
                let range = self.range(selector)?;
                check_selection(call, range.selection)?;
                let call = range_call(0);
                let read = Read::Range {
                    range_ms: range.range_ms,
                    selection: range.selection,
                    lookback_ms: range.lookback_ms,
                    call,
                };

                let scan = self.scan(self.selector(&selector.selector)?, read, names);
                let unique = self.selects_one_name(&scan.selector);
                (scan_plan(scan, scalars, span), unique)
            }
            ExprKind::Subquery(subquery) => {
                let (window, inner) = self.subquery(subquery)?;
                let unique = self.is_unique_without_names(&inner);
                let call = range_call(1);
                let inputs = std::iter::once(inner).chain(scalars).collect();
                (Plan::vector(Op::RangeOverSubquery { window, call, names }, inputs, span), unique)
            }
            _ => unreachable!("nothing else is a range vector"),
        };

        Ok(if names == NameRule::Drop && !source_unique { merged(plan, true) } else { plan })
    }

    /// Lowers `start_timestamp`. Only a bare selector has start timestamps, so any other argument gives an empty
    /// result.
    fn start_timestamp(&mut self, arg: &Expr, span: Span) -> Result<Plan, QueryError> {
        match &arg.without_parens().kind {
            ExprKind::Vector(selector) if !selector.smoothed && self.settings.use_start_timestamps => {
                self.sample_time(selector, Read::StartTime { lookback_ms: self.settings.instant_lookback_ms() }, span)
            }
            _ => {
                // Lower the argument anyway, to report its errors.
                self.plan(arg)?;
                Ok(Plan::vector(Op::Empty, Vec::new(), span))
            }
        }
    }

    fn sample_time(&mut self, selector: &VectorSelector, read: Read, span: Span) -> Result<Plan, QueryError> {
        let scan = self.scan(self.selector(selector)?, read, self.changed());
        let dropped_from_many = scan.names == NameRule::Drop && !self.selects_one_name(&scan.selector);
        let plan = scan_plan(scan, Vec::new(), span);
        Ok(if dropped_from_many { merged(plan, false) } else { plan })
    }

    /// Lowers `timestamp`, which returns the sample's timestamp for a bare selector and the evaluation time for any
    /// other expression.
    fn timestamp(&mut self, arg: &Expr, span: Span) -> Result<Plan, QueryError> {
        match &arg.without_parens().kind {
            ExprKind::Vector(selector) => {
                self.sample_time(selector, Read::SampleTime { lookback_ms: self.settings.instant_lookback_ms() }, span)
            }
            _ => {
                let input = self.plan(arg)?;
                Ok(self.map(MapFunction::EvaluationTime, vec![input], self.changed(), span))
            }
        }
    }

    fn date(&mut self, part: DatePart, args: &[Expr], span: Span) -> Result<Plan, QueryError> {
        let Some(arg) = args.first() else {
            let time = Plan::scalar(Op::Time, Vec::new(), span);
            let now = Plan::vector(Op::VectorOf, vec![time], span);
            return Ok(self.map(MapFunction::Date(part), vec![now], NameRule::Keep, span));
        };
        let input = self.plan(arg)?;
        Ok(self.map(MapFunction::Date(part), vec![input], self.changed(), span))
    }

    fn sort(&mut self, call: &Call, span: Span) -> Result<Plan, QueryError> {
        let input = self.plan(&call.args[0])?;
        if self.settings.step_ms.is_some() && self.settings.start_ms != self.settings.end_ms {
            let text =
                "PromQL warning: sort is ineffective for range queries since results are always ordered by labels";
            self.annotations.push(Annotation::new(Severity::Warning(WarningKind::PromQl), text.into(), span));
            let by_value = matches!(call.function.id, FunctionId::Sort | FunctionId::SortDesc);
            return Ok(if by_value { self.only_floats(input) } else { input });
        }
        let names = || call.args[1..].iter().map(text_of).collect();
        let by = match call.function.id {
            FunctionId::Sort => SortBy::Value { descending: false },
            FunctionId::SortDesc => SortBy::Value { descending: true },
            FunctionId::SortByLabel => SortBy::Labels { names: names(), descending: false },
            _ => SortBy::Labels { names: names(), descending: true },
        };
        Ok(Plan::vector(Op::Sort(by), vec![input], span))
    }

    /// Drops histograms, which cannot be sorted by value. It uses `clamp_min(v, -Inf)`, which changes no float and
    /// which nodes of every version support.
    fn only_floats(&self, input: Plan) -> Plan {
        let span = input.span;
        let lowest = Plan::constant(f64::NEG_INFINITY, span);
        self.map(MapFunction::Math(FunctionId::ClampMin), vec![input, lowest], NameRule::Keep, span)
    }

    fn relabel(&mut self, call: &Call, span: Span) -> Result<Plan, QueryError> {
        let text = |i: usize| text_of(&call.args[i]);
        for (i, arg) in call.args.iter().enumerate().skip(1) {
            let what = match (i, call.function.id) {
                (1, _) => "destination label name",
                (3.., FunctionId::LabelJoin) => "source label name",
                _ => "UTF-8 string",
            };
            reject_invalid_text(call, arg, what)?;
        }

        let relabel = match call.function.id {
            FunctionId::LabelReplace => {
                Relabel::Replace { destination: text(1), replacement: text(2), source: text(3), pattern: text(4) }
            }
            _ => {
                let sources = (3..call.args.len()).map(text).collect();
                Relabel::Join { destination: text(1), separator: text(2), sources }
            }
        };

        // Validate the arguments here, before any series is read.
        relabel.kernel()?;
        let input = self.plan(&call.args[0])?;
        Ok(merged(Plan::vector(Op::Relabel(relabel), vec![input], span), false))
    }

    fn histogram(&mut self, call: &Call, span: Span) -> Result<Plan, QueryError> {
        let (vector_at, histogram) = match call.function.id {
            FunctionId::HistogramQuantile => (1, HistogramCall::Quantile),
            FunctionId::HistogramFraction => (2, HistogramCall::Fraction),
            _ => {
                let label = label_name(call, &call.args[1])?;
                (0, HistogramCall::Quantiles { label })
            }
        };

        let is_scalar = |arg: &&Expr| arg.value_type() == pharos_promql::ValueType::Scalar;
        let vector = &call.args[vector_at];
        let mut inputs = vec![self.plan(vector)?];
        for arg in call.args.iter().filter(is_scalar) {
            inputs.push(self.plan(arg)?);
        }

        let params = (1..inputs.len()).map(Param::Input).collect();
        let arg_spans = call.args.iter().map(|arg| arg.without_parens().span).collect();
        let op = Op::Histogram { call: histogram, params, names: self.changed(), arg_spans };
        Ok(Plan::vector(op, inputs, span))
    }
}

fn only_input(mut plan: Plan) -> Plan {
    plan.inputs.swap_remove(0)
}

/// Returns the value of a string argument.
pub(super) fn text_of(arg: &Expr) -> String {
    match &arg.without_parens().kind {
        ExprKind::String(literal) => literal.text().into_owned(),
        _ => unreachable!("the parser checked the argument types"),
    }
}

/// Returns the value of a string argument, validated as a label name.
fn label_name(call: &Call, arg: &Expr) -> Result<String, QueryError> {
    reject_invalid_text(call, arg, "destination label name")?;
    match text_of(arg) {
        label if label.is_empty() => Err(QueryError::Execution(
            FunctionError::DestinationLabel { function: call.function.name, label }.to_string(),
        )),
        label => Ok(label),
    }
}

/// Rejects a string literal that is not valid UTF-8, because label names and values must be.
fn reject_invalid_text(call: &Call, arg: &Expr, what: &str) -> Result<(), QueryError> {
    match &arg.without_parens().kind {
        ExprKind::String(literal) if std::str::from_utf8(&literal.value).is_err() => {
            Err(QueryError::Execution(format!("invalid {what} in {}(): {}", call.function.name, literal.text())))
        }
        _ => Ok(()),
    }
}

fn check_selection(call: &Call, selection: Selection) -> Result<(), QueryError> {
    use FunctionId as F;
    let (modifier, allowed, fits) = match selection {
        Selection::Plain => return Ok(()),
        Selection::Anchored => (
            "anchored",
            "changes, delta, increase, rate, resets",
            matches!(call.function.id, F::Changes | F::Delta | F::Increase | F::Rate | F::Resets),
        ),
        Selection::Smoothed => {
            ("smoothed", "delta, increase, rate", matches!(call.function.id, F::Delta | F::Increase | F::Rate))
        }
    };
    if fits {
        return Ok(());
    }
    Err(QueryError::Execution(FunctionError::Modifier { modifier, allowed, function: call.function.name }.to_string()))
}

/// Returns the labels of the result of `absent`. They are the labels that a bare selector fixes with an `=` matcher and
/// names only once.
fn absent_labels(arg: &Expr) -> LabelSet {
    let Some(selector) = arg.without_parens().selector() else { return LabelSet::empty() };
    let mut builder = pharos_model::LabelSetBuilder::default();
    let mut seen: Vec<&str> = Vec::new();
    for matcher in selector.matchers.iter().filter(|matcher| !is_metadata_label(&matcher.name)) {
        if matcher.op == MatchOp::Equal && !seen.contains(&matcher.name.as_str()) {
            builder.set(&matcher.name, &matcher.value);
            seen.push(&matcher.name);
        } else {
            builder.remove(&matcher.name);
        }
    }
    builder.build()
}

fn date_part(id: FunctionId) -> Option<DatePart> {
    use {DatePart as D, FunctionId as F};
    Some(match id {
        F::DayOfMonth => D::DayOfMonth,
        F::DayOfWeek => D::DayOfWeek,
        F::DayOfYear => D::DayOfYear,
        F::DaysInMonth => D::DaysInMonth,
        F::Hour => D::Hour,
        F::Minute => D::Minute,
        F::Month => D::Month,
        F::Year => D::Year,
        _ => return None,
    })
}

fn histogram_stat(id: FunctionId) -> Option<HistogramStat> {
    use {FunctionId as F, HistogramStat as H};
    Some(match id {
        F::HistogramCount => H::Count,
        F::HistogramSum => H::Sum,
        F::HistogramAvg => H::Avg,
        F::HistogramStddev => H::Stddev,
        F::HistogramStdvar => H::Stdvar,
        _ => return None,
    })
}
