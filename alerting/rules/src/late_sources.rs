//! The senders whose samples an evaluation lacks, and what that means for its alerts (ADR 68).

use std::collections::BTreeMap;

use pharos_alerting::annotations::Annotations;
use pharos_model::{LabelSet, TimestampMs};

use crate::alert::{ActiveAlert, Alerts};
use crate::doubt::{Doubt, Effect};

const ANNOTATION: &str = "late_sources";
/// Maximum number of sources that the annotation names.
const NAMED_MAX: usize = 10;

/// The late sources of one tenant that a rule reads.
#[derive(Clone, Debug)]
pub struct LateSources {
    /// The label that names a source.
    pub label: String,
    /// The time from which on the samples of each source are missing, or `None` if their progress cannot be read.
    pub missing_from: Option<BTreeMap<String, TimestampMs>>,
    /// A source that has been missing since before this time no longer holds its alerts.
    pub holds_from_ms: TimestampMs,
    /// The newest timestamp that any source has got through.
    pub progress_ms: Option<TimestampMs>,
}

impl LateSources {
    /// Returns why an alert must stay as it is. Only its own labels count, even if its rule has set them.
    pub(crate) fn doubt_about(&self, alert: &LabelSet) -> Option<Doubt> {
        let label = &self.label;
        let name = alert.get(label)?;
        let problem = match &self.missing_from {
            Some(missing) if *missing.get(name)? < self.holds_from_ms => return None,
            Some(_) => format!("the source {label}={name:?} is late"),
            None => format!("the progress of the source {label}={name:?} cannot be read"),
        };
        Some(Doubt::new(Effect::HoldsEnd, problem))
    }
}

/// Names the late sources in the returned alerts that began without their samples. `before` has the earlier alerts.
pub(crate) fn annotate(
    late: &[LateSources],
    before: &Alerts,
    returned: &mut BTreeMap<LabelSet, ActiveAlert>,
    slot: TimestampMs,
) {
    let missing: Vec<_> = late.iter().filter_map(|tenant| tenant.missing_from.as_ref()).flatten().collect();
    if missing.is_empty() {
        return;
    }

    for (labels, alert) in returned {
        let active_at = before.get(labels).filter(|alert| alert.is_active()).map_or(slot, |alert| alert.active_at);
        let mut names = missing.iter().filter(|(_, from_ms)| **from_ms <= active_at).map(|(name, _)| name.as_str());
        let mut text = names.by_ref().take(NAMED_MAX).collect::<Vec<_>>().join(", ");
        match names.count() {
            0 if text.is_empty() => continue,
            0 => {}
            others => text.push_str(&format!(" and {others} more")),
        }

        let mut annotations = alert.annotations.to_map();
        annotations.entry(ANNOTATION.to_owned()).or_insert(text);
        alert.annotations = Annotations::from(&annotations);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alert::Alert;

    fn late(missing: &[(&str, TimestampMs)]) -> LateSources {
        let missing_from = Some(missing.iter().map(|(name, from_ms)| ((*name).to_owned(), *from_ms)).collect());
        LateSources { label: "cluster".to_owned(), missing_from, holds_from_ms: 100, progress_ms: None }
    }

    #[test]
    fn only_the_alerts_of_a_late_source_are_held_and_only_within_the_window() {
        let held = |late: &LateSources| {
            [("cluster", "us"), ("cluster", "ap"), ("cluster", "eu"), ("job", "us")]
                .map(|label| late.doubt_about(&LabelSet::from_pairs([label])).is_some())
        };
        let known = late(&[("us", 100), ("ap", 99)]);
        assert_eq!(held(&known), [true, false, false, false]);
        assert_eq!(held(&LateSources { missing_from: None, ..known }), [true, true, true, false]);
    }

    #[test]
    fn an_alert_names_the_sources_that_were_missing_when_it_began() {
        let annotation = |late: LateSources, active_at: Option<TimestampMs>| {
            let before: Alerts =
                active_at.map(|at| (LabelSet::empty(), Alert::pending_since(at))).into_iter().collect();
            let alert = ActiveAlert { annotations: [("summary", "s")].into(), value: 1.0 };
            let mut returned = BTreeMap::from([(LabelSet::empty(), alert)]);
            annotate(&[late], &before, &mut returned, 500);

            let annotations = &returned[&LabelSet::empty()].annotations;
            assert_eq!(annotations.get("summary"), Some("s"));
            annotations.get(ANNOTATION).map(str::to_owned)
        };
        let two = || late(&[("us", 200), ("ap", 300)]);
        assert_eq!(annotation(two(), None).as_deref(), Some("ap, us"));
        assert_eq!(annotation(two(), Some(250)).as_deref(), Some("us"));
        assert_eq!(annotation(two(), Some(150)), None);

        let many = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"].map(|name| (name, 0));
        assert_eq!(annotation(late(&many), None).as_deref(), Some("a, b, c, d, e, f, g, h, i, j and 2 more"));
    }
}
