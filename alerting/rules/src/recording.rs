//! Conversion of a recording rule's query result into its output series.

use std::collections::HashSet;

use pharos_model::labels::{METRIC_NAME, TYPE_LABEL, UNIT_LABEL};
use pharos_model::vector::{Element, Point};
use pharos_model::{CounterResetHint, LabelSet};

use super::RuleError;
use super::group::RecordingRule;

/// Applies the rule's name and labels to each element. Fails on duplicate series, or if there are more than `limit`.
pub fn recorded(rule: &RecordingRule, result: Vec<Element>, limit: usize) -> Result<Vec<Element>, RuleError> {
    let mut seen = HashSet::with_capacity(result.len());
    let mut recorded = Vec::with_capacity(result.len());
    for Element { labels, point } in result {
        let labels = renamed(rule, &labels, &point);
        if !seen.insert(labels.clone()) {
            return Err(RuleError::SameSeries);
        }
        recorded.push(Element { labels, point });
    }
    if limit > 0 && recorded.len() > limit {
        return Err(RuleError::SeriesLimit { limit, series: recorded.len() });
    }
    Ok(recorded)
}

/// Numbers the three kinds of values that a [`Deduction`](crate::deduction::Deduction) tells apart.
pub(crate) fn kind_of(point: &Point) -> usize {
    match point {
        Point::Float(_) => 0,
        Point::Histogram(it) if it.counter_reset_hint == CounterResetHint::Gauge => 1,
        Point::Histogram(_) => 2,
    }
}

pub(crate) fn renamed(rule: &RecordingRule, original: &LabelSet, point: &Point) -> LabelSet {
    let mut labels = original.to_builder();
    if let Some(deduction) = rule.deduction {
        let (metric_type, unit) = deduction.deduce(rule.metadata.as_ref(), original, point);
        labels.set(TYPE_LABEL, metric_type.as_str()).set(UNIT_LABEL, unit);
    }
    labels.set(METRIC_NAME, &rule.name);
    for (name, value) in &rule.labels {
        labels.set(name, value);
    }
    labels.build()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(labels: &[(&str, &str)], series: &[&[(&str, &str)]], limit: usize) -> Result<Vec<String>, String> {
        let labels = labels.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let rule = RecordingRule {
            name: "r".to_owned(),
            query: "x".to_owned(),
            source: "x".to_owned(),
            labels,
            metadata: None,
            deduction: None,
        };
        let element = |labels: &&[(&str, &str)]| Element {
            labels: LabelSet::from_pairs(labels.iter().copied()),
            point: Point::Float(1.0),
        };
        let recorded = recorded(&rule, series.iter().map(element).collect(), limit);
        recorded.map(|all| all.iter().map(|one| one.labels.to_string()).collect()).map_err(|error| error.to_string())
    }

    #[test]
    fn a_result_gets_the_name_and_labels_of_its_rule() {
        let series: &[&[(&str, &str)]] = &[&[("__name__", "x"), ("a", "1"), ("b", "1")], &[("a", "2")]];
        let labels = [("b", "new"), ("a2", "")];
        assert_eq!(
            record(&labels, series, 2).unwrap(),
            [r#"{__name__="r", a="1", b="new"}"#, r#"{__name__="r", a="2", b="new"}"#]
        );
        assert_eq!(record(&labels, series, 1).unwrap_err(), "exceeded limit of 1 with 2 series");
        let same = record(&[("a", "")], series, 0);
        assert_eq!(same.unwrap().len(), 2);
        let same = record(&[("a", ""), ("b", "")], series, 0).unwrap_err();
        assert_eq!(same, "vector contains metrics with the same labelset after applying rule labels");
    }
}
