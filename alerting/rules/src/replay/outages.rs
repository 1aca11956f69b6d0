//! Finds the outages that have left a hole in the series of a selector. Senders deliver their samples afterwards, but
//! scrapes are not made up, so only the stored samples can tell.

use std::collections::BTreeMap;

use pharos_model::{Matcher, TimeRange};

use super::gaps::{Gap, GapKind, slots_lacking};
use super::history::{History, ReplayError, Steps, selector_text};
use super::output::Overlay;
use super::plan::Plan;
use crate::gap::times::{CATCH_UP_MS, DETECTION_MS};

/// A series that has had no two samples in this time before an outage has ended by itself.
const ACTIVE_MS: i64 = 600_000;

/// The outages of each selector, by its text.
#[derive(Clone, Debug, Default)]
pub struct OutageHoles(BTreeMap<String, Vec<Gap>>);

impl OutageHoles {
    /// Runs one query for each selector and each of the `outages` that it may read.
    pub async fn find(plan: &Plan, outages: &[TimeRange], history: &dyn History) -> Result<Self, ReplayError> {
        let mut holes = Self::default();
        for (selector, gaps) in Self::possible(plan, outages).0 {
            for gap in gaps {
                if has_hole(history, &selector, gap.range).await? {
                    holes.0.entry(selector.clone()).or_default().push(gap);
                }
            }
        }
        Ok(holes)
    }

    fn possible(plan: &Plan, outages: &[TimeRange]) -> Self {
        let mut possible = Self::default();
        for planned in &plan.rules {
            let evaluated = TimeRange::new(planned.start_ms, planned.end_ms);
            for (matchers, window) in &planned.windows {
                let gaps = outages.iter().map(|range| Gap { kind: GapKind::Outage, range: *range });
                for gap in
                    gaps.filter(|gap| slots_lacking(planned, *window, *gap).is_some_and(|it| it.overlaps(evaluated)))
                {
                    let known = possible.0.entry(selector_text(matchers)).or_default();
                    if !known.contains(&gap) {
                        known.push(gap);
                    }
                }
            }
        }
        possible
    }

    pub fn of_selector(&self, matchers: &[Matcher]) -> &[Gap] {
        self.0.get(&selector_text(matchers)).map(Vec::as_slice).unwrap_or_default()
    }
}

/// Returns whether a series has samples before and after an outage, and none where its interval lets one expect them.
async fn has_hole(history: &dyn History, selector: &str, outage: TimeRange) -> Result<bool, ReplayError> {
    // The bounds of an outage are only known roughly.
    let end_ms = outage.end_ms - DETECTION_MS;
    let length_ms = end_ms - (outage.start_ms + DETECTION_MS);
    if length_ms <= 0 {
        return Ok(false);
    }

    let before =
        format!("count_over_time({selector}[{}ms] offset {}ms) > 1", length_ms.min(ACTIVE_MS), CATCH_UP_MS + length_ms);
    let during = format!("present_over_time({selector}[{length_ms}ms] offset {CATCH_UP_MS}ms)");
    let after = format!("present_over_time({selector}[{CATCH_UP_MS}ms])");
    let expression = format!("count({before} and {after} unless {during})");

    let at = Steps { start_ms: end_ms + CATCH_UP_MS, interval_ms: 1, count: 1 };
    match history.query(&expression, at, Overlay::default()).await {
        Ok(result) => Ok(!result.series.is_empty()),
        Err(error @ ReplayError::Unavailable(_)) => Err(error),
        // A check that cannot run has not passed.
        Err(ReplayError::Failed(_) | ReplayError::TooLarge(_)) => Ok(true),
    }
}
