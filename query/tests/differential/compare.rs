//! Compares query results.

use pharos_model::{LabelSet, TimestampMs};
use pharos_promql::{Expr, ExprKind, FunctionId};
use pharos_query::{HistogramSample, Point, QueryError, QueryOutcome, Series, Value, VectorElement};

use crate::plain::native::{Histogram, spread};
use crate::plain::{Matrix, QueryResult};

/// The maximum difference at which two values count as equal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tolerance {
    pub relative: f64,
    /// The absolute tolerance, for the residue that remains when values cancel out.
    pub absolute: f64,
}

pub(crate) const TIGHT: Tolerance = Tolerance { relative: 1e-9, absolute: 1e-18 };
/// The tolerance for native histograms, where many results are differences of sums.
pub(crate) const NATIVE: Tolerance = Tolerance { relative: 1e-9, absolute: 1e-9 };
/// The tolerance for a view, which adds up rounded partial sums.
pub(crate) const VIEW: Tolerance = Tolerance { relative: 1e-12, absolute: 1e-12 };
/// The tolerance for Prometheus 2.42, which does not use compensated summation.
pub(crate) const LOOSE: Tolerance = Tolerance { relative: 1e-6, absolute: 1e-9 };

/// A result in canonical form, sorted by labels.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    Series(Matrix),
    /// The possible error messages. The actual error must equal or start with one of them.
    Error(Vec<String>),
}

/// A result and its annotations.
#[derive(Clone, Debug)]
pub(crate) struct Reply {
    pub outcome: Outcome,
    /// The sorted annotations, with positions and without numeric details.
    pub remarks: Vec<String>,
    /// Whether the result is in the order that the expression requires, if it requires one.
    pub is_sorted: bool,
}

impl Reply {
    pub(crate) fn of_plain(result: QueryResult, text: &str) -> Self {
        let outcome = match result.value {
            Err(refusal) => Outcome::Error(refusal.0),
            Ok(matrix) => series(matrix),
        };
        Self { outcome, remarks: result.remarks.render(text), is_sorted: true }
    }

    pub(crate) fn of_engine(result: Result<QueryOutcome, QueryError>, expr: &Expr) -> Self {
        match result {
            Err(error) => {
                let outcome = Outcome::Error(vec![error.to_string()]);
                Self { outcome, remarks: Vec::new(), is_sorted: true }
            }
            Ok(outcome) => {
                let remarks = outcome.warnings.iter().map(|warning| &warning.text).chain(&outcome.infos);
                let mut remarks: Vec<String> = remarks.map(|text| without_figures(text)).collect();
                remarks.sort();
                Self { outcome: of_value(&outcome.value), remarks, is_sorted: is_sorted(expr, &outcome.value) }
            }
        }
    }

    /// Drops the annotations, because the reference evaluator produces none for native histograms.
    pub(crate) fn without_remarks(self) -> Self {
        Self { remarks: Vec::new(), ..self }
    }
}

fn of_value(value: &Value) -> Outcome {
    series(match value {
        Value::Scalar(sample) => vec![(LabelSet::empty(), vec![(sample.ts, sample.value)])],
        Value::Vector(elements) => elements.iter().flat_map(of_element).collect(),
        Value::Matrix(series) => series.iter().flat_map(of_series).collect(),
        Value::String { .. } => unreachable!("no string is asked for"),
    })
}

fn of_element(element: &VectorElement) -> Matrix {
    match &element.point {
        Point::Float(value) => vec![(element.labels.clone(), vec![(element.ts, *value)])],
        Point::Histogram(histogram) => spread(&element.labels, &[(element.ts, Histogram::from(&**histogram))]),
    }
}

/// Converts a series into its float samples and one series per histogram field.
fn of_series(series: &Series) -> Matrix {
    let floats: Vec<(TimestampMs, f64)> = series.samples.iter().map(|sample| (sample.ts, sample.value)).collect();
    let of = |sample: &HistogramSample| (sample.ts, Histogram::from(&*sample.histogram));
    let mut all = spread(&series.labels, &series.histograms.iter().map(of).collect::<Vec<_>>());
    if !floats.is_empty() {
        all.push((series.labels.clone(), floats));
    }
    all
}

/// Builds an outcome from series, sorted by labels.
pub(crate) fn series(mut list: Matrix) -> Outcome {
    list.sort_by(|a, b| a.0.cmp(&b.0));
    Outcome::Series(list)
}

/// Strips the numeric details that grow from step to step from an annotation. Its position is stripped with them,
/// because for `histogram_quantiles` upstream reports the position of the label instead of that of the buckets.
fn without_figures(text: &str) -> String {
    text.find(", from buckets ").map_or(text, |figures| &text[..figures]).to_owned()
}

/// Returns the first difference as the expected and the actual value, or `None` if the replies are equal.
pub(crate) fn difference(expected: &Reply, got: &Reply, tolerance: Tolerance) -> Option<(String, String)> {
    if let Some(found) = outcomes(&expected.outcome, &got.outcome, tolerance) {
        return Some(found);
    }
    if !got.is_sorted {
        return Some(("sorted values".into(), show(&got.outcome)));
    }
    let is_result = matches!(expected.outcome, Outcome::Series(_));
    let differ = is_result && expected.remarks != got.remarks;
    differ.then(|| (format!("{:#?}", expected.remarks), format!("{:#?}", got.remarks)))
}

/// Compares like [`difference`], but only the results.
pub(crate) fn outcomes(expected: &Outcome, got: &Outcome, tolerance: Tolerance) -> Option<(String, String)> {
    match (expected, got) {
        (Outcome::Error(texts), Outcome::Error(got)) => {
            let is_one = texts.iter().any(|text| got.iter().any(|got| got.starts_with(text.as_str())));
            (!is_one).then(|| (format!("error {texts:?}"), format!("error {got:?}")))
        }
        (Outcome::Series(series), Outcome::Series(got)) => {
            let labels = |list: &Matrix| -> Vec<LabelSet> { list.iter().map(|(labels, _)| labels.clone()).collect() };
            if labels(series) != labels(got) {
                return Some((show(expected), show(&Outcome::Series(got.clone()))));
            }
            let differing = series.iter().zip(got).find(|(a, b)| !same_samples(&a.1, &b.1, tolerance))?;
            Some((show_series(differing.0), show_series(differing.1)))
        }
        (expected, got) => Some((show(expected), show(got))),
    }
}

/// Returns whether an instant vector is in the order that its expression requires.
fn is_sorted(expr: &Expr, value: &Value) -> bool {
    let (ExprKind::Call(call), Value::Vector(elements)) = (&expr.kind, value) else { return true };
    let ascends = |a: f64, b: f64| b.is_nan() || a <= b;
    elements.windows(2).all(|pair| {
        // Histograms are not sorted.
        let (Point::Float(a), Point::Float(b)) = (&pair[0].point, &pair[1].point) else { return true };
        let a = *a;
        let b = *b;
        match call.function.id {
            FunctionId::Sort => ascends(a, b),
            FunctionId::SortDesc => ascends(-a, -b),
            _ => true,
        }
    })
}

fn same_samples(a: &[(TimestampMs, f64)], b: &[(TimestampMs, f64)], tolerance: Tolerance) -> bool {
    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.0 == b.0 && almost_equal(a.1, b.1, tolerance))
}

fn almost_equal(a: f64, b: f64, tolerance: Tolerance) -> bool {
    let allowed = tolerance.absolute.max(tolerance.relative * a.abs().max(b.abs()));
    a == b || (a.is_nan() && b.is_nan()) || (allowed.is_finite() && (a - b).abs() <= allowed)
}

fn show(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Error(texts) => format!("error {texts:?}"),
        Outcome::Series(list) if list.is_empty() => "nothing".into(),
        Outcome::Series(list) => list.iter().map(show_series).collect::<Vec<String>>().join("\n"),
    }
}

fn show_series((labels, samples): &(LabelSet, Vec<(TimestampMs, f64)>)) -> String {
    let samples: Vec<String> = samples.iter().map(|(ts, value)| format!("{value}@{ts}")).collect();
    format!("{labels} {}", samples.join(" "))
}

#[test]
fn infinity_equals_only_itself() {
    let equals = [f64::INFINITY, f64::NEG_INFINITY, 1.0, f64::NAN].map(|it| almost_equal(f64::INFINITY, it, TIGHT));
    assert_eq!(equals, [true, false, false, false]);
}
