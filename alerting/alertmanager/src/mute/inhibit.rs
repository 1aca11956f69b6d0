//! Inhibition, which mutes alerts while other alerts are firing.
//!
//! A source inhibits even if it is muted itself. An alert that matches both sides of a rule is not inhibited by alerts
//! that also match both sides. An alert therefore never inhibits itself, and a rule without matchers inhibits nothing.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use pharos_model::matcher::all_match;
use pharos_model::{LabelSet, TimestampMs};

use crate::alerts::{Alert, AsOf, End};
use crate::config::InhibitRule;
use crate::matcher::Index;

#[derive(Debug, Default)]
pub struct Inhibitor {
    rules: Vec<Rule>,
    by_source: Index,
    by_target: Index,
}

#[derive(Debug)]
struct Rule {
    rule: InhibitRule,
    sources: BTreeMap<SourceKey, Arc<Alert>>,
    /// The end under which each source is filed.
    ends: HashMap<LabelSet, TimestampMs>,
}

/// Orders the sources that can inhibit the same alerts so that the first of them fires if any does.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SourceKey {
    /// The source's values for the rule's `equal` labels.
    equal: LabelSet,
    /// Whether the source also matches the rule's target matchers.
    is_target: bool,
    end: Reverse<TimestampMs>,
    labels: LabelSet,
}

impl Inhibitor {
    pub fn new(rules: Vec<InhibitRule>) -> Self {
        let by_source = Index::from_lists(rules.iter().map(|rule| &rule.source_matchers));
        let by_target = Index::from_lists(rules.iter().map(|rule| &rule.target_matchers));
        let without_sources = |rule| Rule { rule, sources: BTreeMap::new(), ends: HashMap::new() };
        Self { rules: rules.into_iter().map(without_sources).collect(), by_source, by_target }
    }

    /// Adds or updates an alert as a source of the rules that it matches.
    pub fn put(&mut self, alert: &Arc<Alert>) {
        let end = match alert.end {
            End::Open => TimestampMs::MAX,
            End::ExpiresAt(at) | End::TimesOutAt(at) => at,
            End::Resolved(_) => return self.remove(&alert.labels),
        };
        for at in self.by_source.candidates(&alert.labels, 0) {
            let rule = &mut self.rules[at];
            if rule.ends.contains_key(&alert.labels) || all_match(&rule.rule.source_matchers, &alert.labels) {
                rule.put(alert, end);
            }
        }
    }

    /// Removes an alert that is resolved or has disappeared.
    pub fn remove(&mut self, labels: &LabelSet) {
        for at in self.by_source.candidates(labels, 0) {
            let rule = &mut self.rules[at];
            if let Some(end) = rule.ends.remove(labels) {
                rule.sources.remove(&rule.key(labels, end));
            }
        }
    }

    /// Drops sources that are no longer firing, and those for which `is_known` is false because they were removed
    /// without being resolved.
    pub fn retain(&mut self, as_of: AsOf, is_known: impl Fn(&LabelSet) -> bool) {
        for rule in &mut self.rules {
            rule.sources.retain(|key, alert| alert.fires(as_of) && is_known(&key.labels));
            rule.ends = rule.sources.keys().map(|key| (key.labels.clone(), key.end.0)).collect();
        }
    }

    /// Returns a firing alert that inhibits the alert with `labels`, and the rule that applies.
    pub fn inhibited_by(&self, labels: &LabelSet, as_of: AsOf) -> Option<(&Arc<Alert>, &InhibitRule)> {
        let candidates = self.by_target.candidates(labels, 0).into_iter().map(|at| &self.rules[at]);
        let mut targeted =
            candidates.filter(|it| !it.sources.is_empty() && all_match(&it.rule.target_matchers, labels));
        targeted.find_map(|rule| Some((rule.source_for(labels, as_of)?, &rule.rule)))
    }
}

impl Rule {
    fn put(&mut self, alert: &Arc<Alert>, end: TimestampMs) {
        let mut key = self.key(&alert.labels, end);
        if let Some(before) = self.ends.insert(alert.labels.clone(), end).filter(|before| *before != end) {
            key.end = Reverse(before);
            self.sources.remove(&key);
            key.end = Reverse(end);
        }
        self.sources.insert(key, alert.clone());
    }

    fn key(&self, labels: &LabelSet, end: TimestampMs) -> SourceKey {
        let is_target = all_match(&self.rule.target_matchers, labels);
        SourceKey { equal: self.rule.equal_labels(labels), is_target, end: Reverse(end), labels: labels.clone() }
    }

    fn source_for(&self, target: &LabelSet, as_of: AsOf) -> Option<&Arc<Alert>> {
        let equal = self.rule.equal_labels(target);
        let firing = |is_target| {
            let end = Reverse(TimestampMs::MAX);
            let first = SourceKey { equal: equal.clone(), is_target, end, labels: LabelSet::empty() };
            let (key, alert) = self.sources.range(first..).next()?;
            (key.equal == equal && key.is_target == is_target && alert.fires(as_of)).then_some(alert)
        };
        firing(false).or_else(|| firing(true).filter(|_| !all_match(&self.rule.source_matchers, target)))
    }
}

impl InhibitRule {
    fn equal_labels(&self, labels: &LabelSet) -> LabelSet {
        labels.filter(|name| self.equal.iter().any(|equal| equal == name))
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::Matcher;

    use super::*;

    fn labels(text: &str) -> LabelSet {
        LabelSet::from_pairs(text.split_whitespace().filter_map(|pair| pair.split_once('=')))
    }

    fn matchers(text: &str) -> Vec<Matcher> {
        labels(text).iter().map(|label| Matcher::equal(label.name, label.value)).collect()
    }

    fn rule(source: &str, target: &str, equal: &str) -> InhibitRule {
        let equal = equal.split_whitespace().map(str::to_owned).collect();
        InhibitRule { name: String::new(), source_matchers: matchers(source), target_matchers: matchers(target), equal }
    }

    const NOW: AsOf = AsOf { now: 10, has_quorum: true };

    fn alert(text: &str, end: End) -> Arc<Alert> {
        let (annotations, generator_url) = Default::default();
        Arc::new(Alert {
            labels: labels(text),
            annotations,
            starts_at: 0,
            end,
            generator_url,
            updated_at: 0,
            offsets: Default::default(),
            rule_labels: None,
        })
    }

    fn inhibitor(rule: InhibitRule, firing: &[&str]) -> Inhibitor {
        let mut inhibitor = Inhibitor::new(vec![rule]);
        firing.iter().for_each(|text| inhibitor.put(&alert(text, End::Open)));
        inhibitor
    }

    fn is_muted(inhibitor: &Inhibitor, target: &str) -> bool {
        inhibitor.inhibited_by(&labels(target), NOW).is_some()
    }

    #[test]
    fn a_target_is_mute_while_a_source_with_equal_labels_fires() {
        let mut inhibitor = inhibitor(rule("severity=page", "severity=warn", "site"), &["severity=page site=a"]);
        assert!(is_muted(&inhibitor, "severity=warn site=a"));
        assert!(!is_muted(&inhibitor, "severity=warn site=b"));
        assert!(!is_muted(&inhibitor, "severity=info site=a"));
        inhibitor.put(&alert("severity=page site=a", End::Resolved(9)));
        assert!(!is_muted(&inhibitor, "severity=warn site=a"));
    }

    #[test]
    fn an_absent_label_equals_an_absent_one() {
        let inhibitor = inhibitor(rule("severity=page", "severity=warn", "site"), &["severity=page"]);
        assert!(is_muted(&inhibitor, "severity=warn site="));
        assert!(!is_muted(&inhibitor, "severity=warn site=a"));
    }

    #[test]
    fn of_two_sources_the_last_one_to_end_ends_it() {
        let sources = ["severity=page site=a node=1", "severity=page site=a node=2"];
        let mut inhibitor = inhibitor(rule("severity=page", "severity=warn", "site"), &sources);
        inhibitor.put(&alert(sources[0], End::Resolved(9)));
        assert!(is_muted(&inhibitor, "severity=warn site=a"));
        inhibitor.put(&alert(sources[1], End::ExpiresAt(10)));
        assert!(!is_muted(&inhibitor, "severity=warn site=a"), "its time is over, nobody has to say so");
    }

    #[test]
    fn the_source_that_ends_last_is_tried_first_and_resolved_ones_are_dropped() {
        let mut inhibitor = inhibitor(rule("severity=page", "severity=warn", ""), &["severity=page node=0"]);
        for (node, end) in
            [(0, End::Resolved(20)), (1, End::ExpiresAt(30)), (2, End::ExpiresAt(20)), (1, End::ExpiresAt(5))]
        {
            inhibitor.put(&alert(&format!("severity=page node={node}"), end));
        }
        let nodes: Vec<_> = inhibitor.rules[0].sources.keys().map(|key| key.labels.get_or_empty("node")).collect();
        assert_eq!(nodes, ["2", "1"]);
        assert!(is_muted(&inhibitor, "severity=warn"));
    }

    #[test]
    fn an_alert_of_both_sides_is_muted_only_by_those_of_one() {
        let of_both = "severity=page kind=net node=1";
        let rule = rule("severity=page", "kind=net", "");
        let mut inhibitor = inhibitor(rule, &[of_both, "severity=page kind=net node=2"]);
        assert!(!is_muted(&inhibitor, of_both));
        assert!(is_muted(&inhibitor, "kind=net"), "a mere target is muted by any source");
        inhibitor.put(&alert("severity=page kind=disk", End::Open));
        assert!(is_muted(&inhibitor, of_both), "hidden by no source of both sides");
    }

    #[test]
    fn an_empty_rule_mutes_nothing() {
        assert!(!is_muted(&inhibitor(rule("", "", ""), &["a=1", "a=2"]), "a=1"));
    }

    #[test]
    fn sources_that_are_gone_are_forgotten() {
        let mut inhibitor = inhibitor(rule("severity=page", "severity=warn", ""), &["severity=page node=1"]);
        inhibitor.retain(NOW, |_| true);
        assert!(is_muted(&inhibitor, "severity=warn"));
        inhibitor.retain(NOW, |_| false);
        assert!(!is_muted(&inhibitor, "severity=warn"));
        assert!(inhibitor.rules[0].sources.is_empty());
    }
}
