//! Finds the selectors of a replay that matched nothing, and the periods in which none of them had a sample. Without
//! this, a misspelled name or an expired range would look like a quiet rule.

use std::collections::BTreeMap;
use std::ops::Range;

use pharos_model::labels::METRIC_NAME;
use pharos_model::matcher::all_match;
use pharos_model::{Matcher, Periods, TimeRange};

use super::Slice;
use super::history::{History, Parts, ReplayError, Steps, selector_text};
use super::output::Overlay;
use super::plan::Plan;

/// The range is divided into at most this many windows.
const WINDOWS_MAX: i64 = 1024;
/// A shorter window could fall between two scrapes.
const WINDOW_MS_MIN: i64 = 5 * 60_000;

/// What the selectors of a plan lack.
#[derive(Debug, Default)]
pub struct MissingData {
    /// The text of each selector without samples, and the index of the first rule that has it.
    pub selectors: Vec<(String, usize)>,
    /// In these periods, no selector has a stored sample. They may be up to a window longer at each end.
    pub periods: Vec<TimeRange>,
}

/// Follows a replay, and then looks for the stored samples of its selectors.
#[derive(Debug)]
pub struct Coverage<'a> {
    plan: &'a Plan,
    /// The selectors that no result of a rule has matched so far, by their text.
    selectors: BTreeMap<String, Selector<'a>>,
}

#[derive(Debug)]
struct Selector<'a> {
    matchers: &'a [Matcher],
    reach_ms: i64,
    rule: usize,
}

impl<'a> Coverage<'a> {
    pub fn new(plan: &'a Plan) -> Self {
        let mut selectors = BTreeMap::new();
        for (rule, planned) in plan.rules.iter().enumerate() {
            for (matchers, reach_ms) in &planned.selectors {
                let known =
                    selectors.entry(selector_text(matchers)).or_insert(Selector { matchers, reach_ms: 0, rule });
                let lead_ms = plan.range.start_ms - planned.start_ms + planned.offset_ms();
                known.reach_ms = known.reach_ms.max(reach_ms.saturating_add(lead_ms));
            }
        }
        Self { plan, selectors }
    }

    pub fn add(&mut self, slice: &Slice) {
        for output in &slice.outputs {
            self.selectors.retain(|_, selector| {
                let is_read = self.plan.rules[selector.rule].reads.contains_key(&output.rule);
                !(is_read && output.series.iter().any(|series| all_match(selector.matchers, &series.labels)))
            });
        }
    }

    /// A selector is read only in the windows that are still empty, so most samples are not read a second time.
    pub async fn missing_data(self, history: &dyn History) -> Result<MissingData, ReplayError> {
        let TimeRange { start_ms, end_ms } = self.plan.range;
        let width_ms = ((end_ms - start_ms) / WINDOWS_MAX + 1).max(WINDOW_MS_MIN);
        let count = ((end_ms - start_ms) / width_ms).max(1);
        let windows = Steps { start_ms: end_ms - (count - 1) * width_ms, interval_ms: width_ms, count: count as usize };

        let mut is_empty = vec![!self.selectors.is_empty(); windows.count];
        let mut missing = MissingData::default();
        for (text, Selector { reach_ms, rule, .. }) in self.selectors {
            let mut has_matched = false;
            for run in runs(&is_empty) {
                let found = has_samples(history, &text, width_ms, windows.part(run.clone())).await?;
                has_matched |= found.contains(&true);
                run.zip(found).for_each(|(window, found)| is_empty[window] = !found);
            }

            // The last window is much cheaper to read than the whole range, and is usually enough.
            for width_ms in [width_ms, (end_ms - start_ms).saturating_add(reach_ms).clamp(1, end_ms.max(1))] {
                let end = Steps { start_ms: end_ms, interval_ms: 1, count: 1 };
                has_matched = has_matched || has_samples(history, &text, width_ms, end).await?[0];
            }
            missing.selectors.extend((!has_matched).then_some((text, rule)));
        }

        missing.selectors.sort_by_key(|(_, rule)| *rule);
        let period = |run: Range<usize>| {
            TimeRange::new((windows.at(run.start) - width_ms).max(start_ms), windows.at(run.end - 1))
        };
        missing.periods = runs(&is_empty).into_iter().map(period).collect();
        Ok(missing)
    }
}

/// Returns the parts of a range in which a metric has no samples. They may be up to a window too long at each end.
pub async fn empty_periods(history: &dyn History, name: &str, range: TimeRange) -> Result<Periods, ReplayError> {
    let length_ms = range.end_ms - range.start_ms + 1;
    let count = (length_ms / WINDOW_MS_MIN).clamp(1, WINDOWS_MAX);
    let width_ms = length_ms / count;
    let windows =
        Steps { start_ms: range.end_ms - (count - 1) * width_ms, interval_ms: width_ms, count: count as usize };
    let found = has_samples(history, &selector_text(&[Matcher::equal(METRIC_NAME, name)]), width_ms, windows).await?;

    let empty = (0..windows.count).filter(|window| !found[*window]).map(|window| windows.at(window));
    let widened = |end_ms: i64| {
        TimeRange::new((end_ms - 2 * width_ms).max(range.start_ms), (end_ms + width_ms).min(range.end_ms))
    };
    Ok(empty.map(widened).collect())
}

/// Returns for each step whether the selector has a sample in the `width_ms` before it.
async fn has_samples(
    history: &dyn History,
    selector: &str,
    width_ms: i64,
    steps: Steps,
) -> Result<Vec<bool>, ReplayError> {
    // A step that exceeds a limit has samples.
    let mut found = vec![true; steps.count];
    let expression = format!("absent_over_time({selector}[{width_ms}ms])");
    let mut parts = Parts::new(steps, usize::MAX);
    while let Some((part, result)) = parts.next(|part| history.query(&expression, part, Overlay::default())).await {
        match result {
            Ok(result) => result.steps.iter().zip(&mut found[part]).for_each(|(absent, it)| *it = absent.is_empty()),
            Err(error @ ReplayError::Unavailable(_)) => return Err(error),
            Err(_) => {}
        }
    }
    Ok(found)
}

/// Returns the ranges of consecutive flags that are set.
fn runs(flags: &[bool]) -> Vec<Range<usize>> {
    let mut runs = Vec::new();
    let mut start = 0;
    for run in flags.chunk_by(|one, other| one == other) {
        runs.extend(run[0].then_some(start..start + run.len()));
        start += run.len();
    }
    runs
}
