//! The results of a rule that missing input may have influenced. [`crate::decide`] draws the consequences.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use pharos_model::LabelSet;
use pharos_model::vector::Element;

use crate::inputs::{Input, LabelNames};

/// What a doubt keeps a rule from concluding. Each includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// A firing alert is not resolved.
    HoldsResolution,
    /// A pending alert keeps its timer too.
    HoldsEnd,
    /// No alert starts or begins to fire either.
    HoldsAll,
}

/// Why a result is not certain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Doubt {
    pub effect: Effect,
    /// The series whose samples are missing, if the doubt is about one.
    pub series: Option<LabelSet>,
    /// The predicate of a sentence about the series, or else a whole clause.
    pub problem: Arc<str>,
    /// Whether the samples are expected within seconds.
    pub is_temporary: bool,
}

/// The results that are in doubt. Each is identified by the values of some of its labels.
#[derive(Clone, Debug, Default)]
pub struct Doubts(BTreeMap<LabelNames, HashMap<LabelSet, Doubt>>);

impl Doubt {
    pub fn new(effect: Effect, problem: impl Into<Arc<str>>) -> Self {
        Self { effect, series: None, problem: problem.into(), is_temporary: false }
    }

    pub fn reason(&self) -> String {
        match &self.series {
            Some(series) => format!("the series {series} {}", self.problem),
            None => self.problem.to_string(),
        }
    }
}

impl Doubts {
    /// Doubts the results that a series of `input` can influence.
    pub fn add(&mut self, input: &Input, series: LabelSet, doubt: Doubt) {
        self.insert(&input.preserved, &series, &Doubt { series: Some(series.clone()), ..doubt });
    }

    /// Doubts the results that have these labels. Without labels, that is all of them.
    pub fn add_for_labels(&mut self, labels: &LabelSet, doubt: Doubt) {
        let names = LabelNames::Only(labels.iter().map(|label| label.name.to_owned()).collect());
        self.insert(&names, labels, &doubt);
    }

    /// Adds the doubts about the results of a recording rule that `input` reads, and that sets `rule_labels`.
    pub fn inherit(&mut self, input: &Input, of_rule: &Self, rule_labels: &BTreeMap<String, String>) {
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

    /// Returns the doubts about the same results after the labels `replaced` have got other values.
    pub(crate) fn relabeled(&self, replaced: &[String]) -> Self {
        let mut relabeled = Self::default();
        for (names, doubts) in &self.0 {
            let mut kept = names.clone();
            kept.remove(replaced);
            doubts.iter().for_each(|(labels, doubt)| relabeled.insert(&kept, labels, doubt));
        }
        relabeled
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the doubt with the strongest effect on a result.
    pub fn about(&self, result: &LabelSet) -> Option<&Doubt> {
        let all = self.0.iter().filter_map(|(names, doubts)| doubts.get(&result.filter(|name| names.contains(name))));
        all.max_by_key(|doubt| doubt.effect)
    }

    /// Returns the doubt that keeps a result from counting as returned.
    pub fn withholding(&self, result: &Element) -> Option<&Doubt> {
        self.about(&result.labels).filter(|doubt| doubt.effect == Effect::HoldsAll)
    }

    /// Returns the results that are not withheld.
    pub fn trusted(&self, mut results: Vec<Element>) -> Vec<Element> {
        results.retain(|result| self.withholding(result).is_none());
        results
    }

    pub fn about_all_results(&self) -> Option<&Doubt> {
        self.0.get(&LabelNames::NONE)?.values().next()
    }

    pub fn example(&self) -> Option<&Doubt> {
        self.0.values().flat_map(HashMap::values).min_by_key(|doubt| &doubt.series)
    }

    fn insert(&mut self, names: &LabelNames, labels: &LabelSet, doubt: &Doubt) {
        let key = labels.filter(|name| names.contains(name));
        let known = self.0.entry(names.clone()).or_default().entry(key).or_insert_with(|| doubt.clone());
        if known.effect < doubt.effect {
            *known = doubt.clone();
        }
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
        doubts.add(&input_x(expression), labels("__name__=x job=a le=1"), Doubt::new(Effect::HoldsAll, ""));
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
}
