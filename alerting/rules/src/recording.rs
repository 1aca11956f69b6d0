//! Conversion of a recording rule's query result into its output series.

use std::collections::HashSet;

use pharos_model::LabelSet;
use pharos_model::labels::METRIC_NAME;
use pharos_model::vector::Element;

use super::RuleError;
use super::group::RecordingRule;

/// Applies the rule's name and labels to each element. Fails on duplicate series, or if there are more than `limit`.
pub fn recorded(rule: &RecordingRule, result: Vec<Element>, limit: usize) -> Result<Vec<Element>, RuleError> {
    let mut seen = HashSet::with_capacity(result.len());
    let mut recorded = Vec::with_capacity(result.len());
    for Element { labels, point } in result {
        let labels = renamed(rule, &labels);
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

pub(crate) fn renamed(rule: &RecordingRule, labels: &LabelSet) -> LabelSet {
    let mut labels = labels.to_builder();
    labels.set(METRIC_NAME, &rule.name);
    for (name, value) in &rule.labels {
        labels.set(name, value);
    }
    labels.build()
}

#[cfg(test)]
mod tests {
    use pharos_model::vector::Point;

    use super::*;

    fn record(labels: &[(&str, &str)], series: &[&[(&str, &str)]], limit: usize) -> Result<Vec<String>, String> {
        let labels = labels.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let rule = RecordingRule {
            name: "r".to_owned(),
            query: "x".to_owned(),
            source: "x".to_owned(),
            labels,
            metadata: None,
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
