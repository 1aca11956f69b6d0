//! The built-in alert about work that no node does, because its owner lacks the input.

use pharos_model::LabelSet;

/// Returns an alert if there are problems. Its labels name no node, so all nodes raise the same alert.
pub(super) fn alert(problems: &[String]) -> Option<(LabelSet, String)> {
    let labels = || LabelSet::from_pairs([("alertname", "PharosWorkNotDone"), ("severity", "critical")]);
    (!problems.is_empty()).then(|| (labels(), problems.join(" ")))
}
