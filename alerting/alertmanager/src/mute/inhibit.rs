//! Inhibition, which mutes alerts while other alerts are firing.
//!
//! A source inhibits even if it is muted itself. An alert that matches both sides of a rule is not inhibited by alerts
//! that also match both sides. An alert therefore never inhibits itself, and a rule without matchers inhibits nothing.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use pharos_model::LabelSet;
use pharos_model::matcher::all_match;

use crate::alerts::{Alert, AsOf};
use crate::config::InhibitRule;

#[derive(Debug, Default)]
pub struct Inhibitor {
    rules: Vec<Rule>,
}

#[derive(Debug)]
struct Rule {
    rule: InhibitRule,
    /// The rule's source alerts, indexed by their values for its `equal` labels.
    sources: HashMap<LabelSet, Sources>,
}

#[derive(Debug, Default)]
struct Sources {
    one_sided: BTreeMap<LabelSet, Arc<Alert>>,
    /// Sources that also match the rule's target matchers.
    two_sided: BTreeMap<LabelSet, Arc<Alert>>,
}

impl Inhibitor {
    pub fn new(rules: Vec<InhibitRule>) -> Self {
        let without_sources = |rule| Rule { rule, sources: HashMap::new() };
        Self { rules: rules.into_iter().map(without_sources).collect() }
    }

    /// Adds or updates an alert as a source of the rules that it matches.
    pub fn put(&mut self, alert: &Arc<Alert>) {
        for rule in self.rules.iter_mut().filter(|rule| all_match(&rule.rule.source_matchers, &alert.labels)) {
            let sources = rule.sources.entry(rule.rule.equal_labels(&alert.labels)).or_default();
            let is_target = all_match(&rule.rule.target_matchers, &alert.labels);
            let side = if is_target { &mut sources.two_sided } else { &mut sources.one_sided };
            side.insert(alert.labels.clone(), alert.clone());
        }
    }

    /// Removes an alert that has disappeared without being resolved.
    pub fn remove(&mut self, labels: &LabelSet) {
        for rule in self.rules.iter_mut().filter(|rule| all_match(&rule.rule.source_matchers, labels)) {
            if let Some(sources) = rule.sources.get_mut(&rule.rule.equal_labels(labels)) {
                sources.one_sided.remove(labels);
                sources.two_sided.remove(labels);
            }
        }
    }

    /// Drops sources that are no longer firing, and those for which `is_known` is false because they were removed
    /// without being resolved.
    pub fn retain(&mut self, as_of: AsOf, is_known: impl Fn(&LabelSet) -> bool) {
        let keep = |labels: &LabelSet, alert: &mut Arc<Alert>| alert.fires(as_of) && is_known(labels);
        for rule in &mut self.rules {
            rule.sources.retain(|_, Sources { one_sided, two_sided }| {
                one_sided.retain(keep);
                two_sided.retain(keep);
                !(one_sided.is_empty() && two_sided.is_empty())
            });
        }
    }

    /// Returns a firing alert that inhibits the alert with `labels`, and the rule that applies.
    pub fn inhibited_by(&self, labels: &LabelSet, as_of: AsOf) -> Option<(&Arc<Alert>, &InhibitRule)> {
        let targeted = self.rules.iter().filter(|rule| all_match(&rule.rule.target_matchers, labels));
        targeted.filter_map(|rule| Some((rule.source_for(labels, as_of)?, &rule.rule))).next()
    }
}

impl Rule {
    fn source_for(&self, target: &LabelSet, as_of: AsOf) -> Option<&Arc<Alert>> {
        let Sources { one_sided, two_sided } = self.sources.get(&self.rule.equal_labels(target))?;
        let is_source = || all_match(&self.rule.source_matchers, target);
        let one = one_sided.values().find(|alert| alert.fires(as_of));
        one.or_else(|| two_sided.values().find(|alert| alert.fires(as_of)).filter(|_| !is_source()))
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
    use crate::alerts::End;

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
