//! Finds the slots at which the rules of a replay lack some of their input. It reads nothing: the caller says which
//! samples are missing.
//!
//! Invariant: a slot is incomplete if one of its selectors may read a gap, or the result of an incomplete slot.

use std::collections::BTreeMap;
use std::fmt;

use pharos_model::{Matcher, Periods, TimeRange, TimestampMs};

use super::history::Window;
use super::plan::{Plan, PlannedRule, selects};
use crate::gap::NEGLIGIBLE_SHARE_DIVISOR;

/// Why a slot is incomplete. If several kinds apply, the first is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GapKind {
    Expired,
    /// The samples are from before the manifests recorded what is removed.
    BeforeRecords,
    Deleted,
    Lost,
    Downsampled,
    /// Series have a hole where Pharos could not store samples.
    Outage,
    /// An earlier job has skipped the times of a recorded series, and they have no samples.
    Skipped,
    /// The input is complete, but the samples that the rule has already recorded cannot be seen.
    UnreadableOutput,
}

impl fmt::Display for GapKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Expired => "its input is past the retention",
            Self::BeforeRecords => "an earlier release may have removed its input",
            Self::Deleted => "a deletion may have removed its input",
            Self::Lost => "a data file with its input was lost",
            Self::Downsampled => "only downsampled data is left of its input",
            Self::Outage => "an outage has left a hole in its input",
            Self::Skipped => "an earlier backfill has skipped its input",
            Self::UnreadableOutput => "its series may already exist in downsampled or lost data",
        })
    }
}

/// A time for which the raw samples may be missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    pub kind: GapKind,
    pub range: TimeRange,
}

/// What is missing from the raw samples of a tenant.
pub struct Gaps<'a> {
    pub of_all_series: &'a [Gap],
    /// Returns the further gaps that some series of a selector have.
    pub of_selector: &'a dyn Fn(&[Matcher]) -> Vec<Gap>,
}

impl fmt::Debug for Gaps<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gaps").field("of_all_series", &self.of_all_series).finish_non_exhaustive()
    }
}

/// Consecutive slots of one rule that are incomplete for the same reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IncompletePeriod {
    /// The rule's index in the plan.
    pub rule: usize,
    pub kind: GapKind,
    /// The first slot and the last one.
    pub slots: TimeRange,
    pub evaluations: u64,
}

/// The incomplete slots of each rule of a plan.
#[derive(Debug)]
pub struct IncompleteSlots(Vec<BTreeMap<GapKind, Periods>>);

impl IncompleteSlots {
    /// `begun_ms` is where the range of the plan began, before a job resumed with the rest of it.
    pub fn from_inputs(plan: &Plan, gaps: &Gaps<'_>, begun_ms: TimestampMs) -> Self {
        let mut incomplete = Self(vec![BTreeMap::new(); plan.rules.len()]);
        let resumed_after_ms = plan.range.start_ms - begun_ms;
        let in_order = || plan.levels.iter().flatten().chain(&plan.stepwise).copied();
        let mut is_in_cycle = vec![false; plan.rules.len()];
        for &rule in &plan.stepwise {
            is_in_cycle[rule] = plan.transitive_inputs(rule)[rule];
        }

        // Only the stepwise rules can read a later one, so there are few passes.
        let mut has_grown = true;
        while std::mem::take(&mut has_grown) {
            for rule in in_order() {
                let first_ms = plan.rules[rule].start_ms - resumed_after_ms;
                for (kind, slots) in incomplete.slots_reading_gaps(plan, rule, gaps) {
                    let evaluated = slots.into_iter().filter(|slots| slots.end_ms >= first_ms).map(|slots| {
                        // A rule that reads its own results never recovers from a wrong one.
                        let end_ms = if is_in_cycle[rule] { TimestampMs::MAX } else { slots.end_ms };
                        TimeRange::new(slots.start_ms.max(first_ms), end_ms)
                    });
                    has_grown |= incomplete.0[rule].entry(kind).or_default().insert_all(evaluated);
                }
            }
        }
        incomplete
    }

    /// Adds the slots at which a backfill cannot see whether a series is already recorded, and so might double it.
    pub fn with_unreadable_outputs(mut self, plan: &Plan, gaps: &[Gap]) -> Self {
        let unreadable = || gaps.iter().filter(|gap| matches!(gap.kind, GapKind::Lost | GapKind::Downsampled));
        for (planned, by_kind) in plan.rules.iter().zip(&mut self.0) {
            let interval_ms = planned.group.interval_ms;
            let checked = Window::Moving(TimeRange::new(-interval_ms, interval_ms));
            let slots = unreadable().filter_map(|gap| slots_reading(planned, checked, gap.range));
            by_kind.entry(GapKind::UnreadableOutput).or_default().insert_all(slots);
        }
        self
    }

    /// Returns the incomplete slots in `range`, by rule and time.
    pub fn periods(&self, plan: &Plan, range: TimeRange) -> Vec<IncompletePeriod> {
        let mut periods: Vec<IncompletePeriod> = Vec::new();
        for (rule, planned) in plan.rules.iter().enumerate() {
            let interval_ms = planned.group.interval_ms;
            let mut slot = planned.first_slot(range.start_ms);
            let end_ms = range.end_ms.min(planned.end_ms);
            while slot <= end_ms {
                let until_ms = self.0[rule].values().map(|it| it.unchanged_until(slot)).fold(end_ms, i64::min);
                let count = (until_ms - slot) / interval_ms + 1;
                let slots = TimeRange::new(slot, slot + (count - 1) * interval_ms);
                slot = slots.end_ms + interval_ms;
                let Some(kind) = self.kind_at(rule, slots.start_ms) else { continue };

                match periods.last_mut() {
                    Some(last)
                        if (last.rule, last.kind, last.slots.end_ms + interval_ms) == (rule, kind, slots.start_ms) =>
                    {
                        last.slots.end_ms = slots.end_ms;
                        last.evaluations += count.unsigned_abs();
                    }
                    _ => periods.push(IncompletePeriod { rule, kind, slots, evaluations: count.unsigned_abs() }),
                }
            }
        }
        periods
    }

    pub(super) fn kind_at(&self, rule: usize, slot: TimestampMs) -> Option<GapKind> {
        self.0[rule].iter().find(|(_, slots)| slots.contains(slot)).map(|(kind, _)| *kind)
    }

    /// Returns the slots at which a rule reads a gap, or a result that is known to be incomplete so far.
    fn slots_reading_gaps(&self, plan: &Plan, rule: usize, gaps: &Gaps<'_>) -> BTreeMap<GapKind, Vec<TimeRange>> {
        let reader = &plan.rules[rule];
        let is_stepwise = plan.stepwise.binary_search(&rule).is_ok();
        let mut found: BTreeMap<GapKind, Vec<TimeRange>> = BTreeMap::new();
        for (matchers, window) in &reader.windows {
            for gap in gaps.of_all_series.iter().chain(&(gaps.of_selector)(matchers)) {
                found.entry(gap.kind).or_default().extend(slots_lacking(reader, *window, *gap));
            }

            for &read in reader.reads.keys().filter(|read| selects(matchers, plan.rules[**read].rule())) {
                let offset_ms = plan.rules[read].offset_ms();
                for (kind, periods) in &self.0[read] {
                    let reading = periods.iter().filter_map(|written| {
                        let slots = slots_reading(reader, *window, shifted(*written, -offset_ms))?;
                        // A stepwise rule sees no later results, so a negative offset cannot lead a cycle backwards.
                        let start_ms = if is_stepwise { slots.start_ms.max(written.start_ms) } else { slots.start_ms };
                        Some(TimeRange::new(start_ms, slots.end_ms))
                    });
                    found.entry(*kind).or_default().extend(reading);
                }
            }
        }
        found
    }
}

/// Returns the slots at which a window of the rule lacks the stored samples of a gap.
pub(super) fn slots_lacking(planned: &PlannedRule, window: Window, gap: Gap) -> Option<TimeRange> {
    if gap.kind != GapKind::Outage {
        return slots_reading(planned, window, gap.range);
    }

    let (Window::Moving(read) | Window::Pinned(read)) = window;
    if gap.range.end_ms - gap.range.start_ms <= read.end_ms.saturating_sub(read.start_ms) / NEGLIGIBLE_SHARE_DIVISOR {
        return None;
    }

    // After the outage, the live rule has read the same hole, and a repair only adds late samples to that.
    let window = match window {
        Window::Moving(_) if planned.is_in_repair() => Window::Moving(TimeRange::new(read.end_ms, read.end_ms)),
        _ => window,
    };
    slots_reading(planned, window, gap.range)
}

/// Returns the slots at which a window of the rule overlaps the times of `samples`.
fn slots_reading(planned: &PlannedRule, window: Window, samples: TimeRange) -> Option<TimeRange> {
    match window {
        Window::Pinned(range) => range.overlaps(samples).then_some(TimeRange::ALL),
        Window::Moving(range) => {
            let start_ms = samples.start_ms.saturating_sub(range.end_ms);
            let end_ms = samples.end_ms.saturating_sub(range.start_ms);
            Some(shifted(TimeRange::new(start_ms, end_ms), planned.offset_ms()))
        }
    }
}

fn shifted(range: TimeRange, by_ms: i64) -> TimeRange {
    TimeRange::new(range.start_ms.saturating_add(by_ms), range.end_ms.saturating_add(by_ms))
}

#[cfg(test)]
mod tests;
