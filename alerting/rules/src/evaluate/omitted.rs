//! Summary alerts, which stand for the alerts of a rule that do not fit into the memory budget.
//!
//! A summary has the labels that its alerts have in common, so that it is routed, silenced and inhibited like them.

use std::collections::BTreeMap;

use pharos_alerting::budget::OverBudget;
use pharos_model::{Label, LabelSet};

use super::super::alert::{ALERT_NAME, ActiveAlert, Alert, Alerts, SUMMARY_MARKER};

/// Alerts get a summary for each combination of the rule's own labels, such as a templated severity. If there are more
/// combinations than this, they get one.
const SUMMARIES_MAX: usize = 8;
/// Summaries are never refused, so longer values are left out of them.
const VALUE_BYTES_MAX: usize = 256;
const LABELS_MAX: usize = 32;

#[derive(Debug, Default)]
pub(super) struct Omitted {
    /// The common labels and the number of the alerts, by the rule's expanded labels.
    summaries: BTreeMap<BTreeMap<String, String>, (LabelSet, usize)>,
    is_merged: bool,
}

impl Omitted {
    pub(super) fn count(&self) -> usize {
        self.summaries.values().map(|(_, count)| count).sum()
    }

    pub(super) fn add(&mut self, rule_labels: BTreeMap<String, String>, alert: &LabelSet) {
        self.merge(if self.is_merged { BTreeMap::new() } else { rule_labels }, alert, 1);
        if self.summaries.len() > SUMMARIES_MAX {
            self.is_merged = true;
            for (common, count) in std::mem::take(&mut self.summaries).into_values() {
                self.merge(BTreeMap::new(), &common, count);
            }
        }
    }

    fn merge(&mut self, key: BTreeMap<String, String>, labels: &LabelSet, more: usize) {
        let (common, count) = self.summaries.entry(key).or_insert_with(|| (labels.clone(), 0));
        *common = common.filter(|name| common.get(name) == labels.get(name));
        *count += more;
    }

    /// Adds the summaries to the alerts that an evaluation has returned. Their value is the number of omitted alerts.
    pub(super) fn summarize(
        &self,
        reason: OverBudget,
        alerts: &mut Alerts,
        active: &mut BTreeMap<LabelSet, ActiveAlert>,
    ) {
        let is_summary = |labels: &LabelSet, alert: &Alert| alert.is_active() && labels.get(SUMMARY_MARKER).is_some();
        let since = alerts.iter().filter(|(labels, it)| is_summary(labels, it)).map(|(_, it)| it.active_at).min();
        for (common, count) in self.summaries.values() {
            let labels = summary_labels(common);
            let name = common.get_or_empty(ALERT_NAME);
            // The common labels change with the omitted alerts, which must not restart the rule's `for`.
            if let Some(since) = since.filter(|_| !alerts.get(&labels).is_some_and(Alert::is_active)) {
                alerts.insert(labels.clone(), Alert::pending_since(since));
            }

            let texts = [
                ("summary", format!("{name} has more alerts than fit into memory")),
                ("description", format!("This alert stands for the omitted alerts of {name}: {reason}.")),
            ];
            active.entry(labels).or_insert(ActiveAlert { annotations: texts.into(), value: *count as f64 });
        }
    }
}

fn summary_labels(common: &LabelSet) -> LabelSet {
    let is_short = |label: &Label<'_>| label.name.len().max(label.value.len()) <= VALUE_BYTES_MAX;
    let short = common.iter().filter(is_short).take(LABELS_MAX).map(|label| (label.name, label.value));
    LabelSet::from_pairs(short.chain([(ALERT_NAME, common.get_or_empty(ALERT_NAME)), (SUMMARY_MARKER, "true")]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Omits two alerts for each severity, and returns the summaries with their values.
    fn summaries(severities: usize) -> Vec<String> {
        let mut omitted = Omitted::default();
        let mut active = BTreeMap::new();
        for (severity, pod) in
            (0..severities).flat_map(|severity| [(severity.to_string(), "a"), (severity.to_string(), "b")])
        {
            let labels = [("alertname", "A"), ("pod", pod), ("severity", severity.as_str()), ("team", "t")];
            omitted.add(BTreeMap::from([("severity".to_owned(), severity.clone())]), &LabelSet::from_pairs(labels));
        }
        omitted.summarize(OverBudget::Node { limit: 1 }, &mut Alerts::new(), &mut active);
        active.iter().map(|(labels, alert)| format!("{labels} {}", alert.value)).collect()
    }

    #[test]
    fn summaries_have_the_labels_that_decide_the_route() {
        let of = |severity| format!(r#"{{alertname="A", alerts_omitted="true", severity="{severity}", team="t"}} 2"#);
        assert_eq!(summaries(2), [of(0), of(1)]);
        assert_eq!(summaries(20), [r#"{alertname="A", alerts_omitted="true", team="t"} 40"#]);
    }
}
