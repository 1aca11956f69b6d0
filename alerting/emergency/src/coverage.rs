//! Decides which results of a rule missing data may have influenced. It reads no clock and does no I/O.

use std::collections::{BTreeMap, HashMap};

use pharos_model::{LabelSet, TimestampMs};

use crate::inputs::{Input, LabelNames};

/// Why the current value of a series is unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Doubt {
    pub series: LabelSet,
    /// Whether its target is about to be scraped.
    pub is_temporary: bool,
}

/// The results that are in doubt. Each is identified by the values of some of its labels.
#[derive(Clone, Debug, Default)]
pub(crate) struct Doubts(BTreeMap<LabelNames, HashMap<LabelSet, Doubt>>);

/// The time between the last stored sample of a series and its first one in the temporary head.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Gap {
    pub last_stored: TimestampMs,
    pub resumed_at: TimestampMs,
    /// The usual distance between samples, or 0 if it is unknown.
    pub interval_ms: i64,
}

impl Doubt {
    pub(crate) fn reason(&self) -> String {
        let problem = if self.is_temporary { "has not been scraped yet" } else { "cannot be refreshed" };
        format!("the series {} {problem}", self.series)
    }
}

impl Doubts {
    pub(crate) fn add(&mut self, input: &Input, doubt: Doubt) {
        self.insert(&input.preserved, &doubt.series, &doubt);
    }

    /// Adds the doubts about the results of a recording rule that `input` reads, and that sets `rule_labels`.
    pub(crate) fn inherit(&mut self, input: &Input, of_rule: &Self, rule_labels: &BTreeMap<String, String>) {
        for (names, doubts) in &of_rule.0 {
            let mut known = names.clone();
            known.remove(rule_labels.keys());
            let preserved = known.intersection(&input.preserved);
            for (labels, doubt) in doubts {
                let mut decidable = input.matchers.iter().filter(|matcher| known.contains(&matcher.name));
                if decidable.all(|matcher| matcher.matches(labels.get_or_empty(&matcher.name))) {
                    self.insert(&preserved, labels, doubt);
                }
            }
        }
    }

    pub(crate) fn about(&self, result: &LabelSet) -> Option<&Doubt> {
        self.0.iter().find_map(|(names, doubts)| doubts.get(&result.filter(|name| names.contains(name))))
    }

    pub(crate) fn about_all_results(&self) -> Option<&Doubt> {
        self.0.get(&LabelNames::NONE)?.values().next()
    }

    pub(crate) fn example(&self) -> Option<&Doubt> {
        self.0.values().flat_map(HashMap::values).min_by_key(|doubt| &doubt.series)
    }

    fn insert(&mut self, names: &LabelNames, labels: &LabelSet, doubt: &Doubt) {
        let key = labels.filter(|name| names.contains(name));
        self.0.entry(names.clone()).or_default().entry(key).or_insert_with(|| doubt.clone());
    }
}

impl Gap {
    /// Returns whether the samples that are missing can falsify what `input` contributes to an evaluation at `at`.
    pub(crate) fn distorts(self, input: &Input, at: TimestampMs) -> bool {
        let window = input.window(at);
        let first_missing = self.last_stored + self.interval_ms;
        let last_missing = self.resumed_at - self.interval_ms;
        // Half an interval allows for scrapes that are late.
        if self.resumed_at <= first_missing + self.interval_ms / 2 || window.end_ms < first_missing {
            return false;
        }
        let is_too_wide = input.needs_most_samples && self.resumed_at - first_missing > input.range_ms / 2;
        let is_bridged = !input.needs_all_samples && !is_too_wide && window.start_ms < self.last_stored;
        window.end_ms < self.resumed_at || window.start_ms < last_missing && !is_bridged
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inputs::{fixed_name, of_expression};

    fn input_x(expression: &str) -> Input {
        of_expression(expression).unwrap().into_iter().find(|input| fixed_name(&input.matchers) == Some("x")).unwrap()
    }

    fn labels(text: &str) -> LabelSet {
        LabelSet::from_pairs(text.split(' ').filter_map(|pair| pair.split_once('=')))
    }

    fn doubts(expression: &str) -> Doubts {
        let mut doubts = Doubts::default();
        doubts.add(&input_x(expression), Doubt { series: labels("__name__=x job=a le=1"), is_temporary: false });
        doubts
    }

    #[test]
    fn an_unknown_series_withholds_the_results_that_it_can_influence() {
        for (expression, withheld, trusted) in [
            ("x == 0", "job=a le=1", "job=a le=2"),
            ("sum by (job) (rate(x[1m])) < 1", "job=a", "job=b"),
            ("topk without (le) (1, x)", "job=a le=2", "job=b le=1"),
            ("y unless on (job) x", "job=a other=1", "job=b"),
            ("x * ignoring (le) group_left (team) y", "job=a le=2 team=t", "job=b"),
            ("histogram_quantile(0.9, x)", "job=a", "job=b"),
            (r#"label_replace(x, "job", "b", "", "")"#, "job=b le=1", "job=b le=2"),
        ] {
            assert!(doubts(expression).about(&labels(withheld)).is_some(), "{expression}");
            assert!(doubts(expression).about(&labels(trusted)).is_none(), "{expression}");
        }
        for expression in ["count(x) < 3", "absent(x)", "y > scalar(x)", "x or on () vector(0)", "topk(1, x)"] {
            assert!(doubts(expression).about_all_results().is_some(), "{expression}");
        }
    }

    #[test]
    fn a_recording_rule_passes_its_doubts_to_the_selectors_that_can_match() {
        let is_inherited = |reader: &str, rule_labels: BTreeMap<String, String>| {
            let mut inherited = Doubts::default();
            inherited.inherit(&input_x(reader), &doubts("sum by (job) (x)"), &rule_labels);
            inherited.about_all_results().is_some()
        };
        assert!(is_inherited("sum(x)", BTreeMap::new()));
        assert!(!is_inherited("sum(x{job='b'})", BTreeMap::new()));
        assert!(is_inherited("sum(x{job='b'})", [("job".to_owned(), "b".to_owned())].into()));
    }

    #[test]
    fn a_rule_waits_while_the_gap_distorts_its_window() {
        let gap = Gap { last_stored: 0, resumed_at: 30_000, interval_ms: 10_000 };
        for (expression, seconds) in [
            ("x", 0..0),
            ("x offset 1m", 70..90),
            ("rate(x[1m])", 60..80),
            ("max_over_time(x[35s])", 30..55),
            ("count_over_time(x[1m])", 30..80),
            ("min_over_time(rate(x[1m])[1m:])", 30..140),
        ] {
            let input = input_x(expression);
            let waiting: Vec<i64> = (30..200).filter(|second| gap.distorts(&input, second * 1000)).collect();
            assert_eq!(waiting, Vec::from_iter(seconds), "{expression}");
        }
    }
}
